//! Translates the operations of etcd to those of a `Txn`, and their results back.

use std::cmp::Ordering;

use bytes::Bytes;
use quorate::coordination::{self as store, Applied, Compare, Done, Revision, Txn};

use super::range::{self, Budget};
use crate::errors::{
    EMPTY_KEY, KEY_NOT_FOUND, LEASE_PROVIDED, Result, TOO_MANY_OPERATIONS, VALUE_PROVIDED,
    unsupported,
};
use crate::proto::compare::{Operand, Relation, Target};
use crate::proto::request_op::Request;
use crate::proto::response_op::Response;
use crate::proto::{
    self, DeleteRangeRequest, DeleteRangeResponse, NestedCounts, NestedTxns, PutRequest,
    PutResponse, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnCounts, TxnRequest,
    TxnResponse, signed,
};
use crate::wire::method::decode;

type Results = std::vec::IntoIter<Done>;

/// Counts the operations of an encoded request, before memory is reserved for them.
pub(crate) fn check_counts(request: &Bytes) -> Result<()> {
    let mut nested_count = 0;
    // Each request with the number of operations that its ancestors have left for it.
    let mut unchecked = vec![(request.clone(), OPERATIONS_MAX)];
    while let Some((request, allowed)) = unchecked.pop() {
        let TxnCounts { compare, success, failure } = decode(&request[..])?;
        let longest = compare.len().max(success.len()).max(failure.len());
        let left = allowed.checked_sub(longest).ok_or(TOO_MANY_OPERATIONS)?;

        let NestedCounts { success, failure } = decode(&request[..])?;
        for branch in success.iter().chain(&failure) {
            nested_count += branch.request_txn.len();
        }
        if nested_count > NESTED_MAX {
            return Err(TOO_MANY_OPERATIONS.into());
        }

        let NestedTxns { success, failure } = decode(request)?;
        for branch in success.into_iter().chain(failure) {
            unchecked.extend(branch.request_txn.into_iter().map(|inner| (inner, left)));
        }
    }
    Ok(())
}

pub(super) fn translate(request: &TxnRequest) -> Result<Txn> {
    let conditions = conditions(request)?;
    let success = branch(&request.success)?;
    let failure = branch(&request.failure)?;
    Ok(conditions.into_iter().fold(success, Txn::when).otherwise(failure))
}

pub(super) fn conditions(request: &TxnRequest) -> Result<Vec<Compare>> {
    request.compare.iter().map(condition).collect()
}

/// Returns whether any branch, at any level, has a put.
pub(super) fn has_put(request: &TxnRequest) -> bool {
    request.success.iter().chain(&request.failure).any(|operation| match &operation.request {
        Some(Request::RequestPut(_)) => true,
        Some(Request::RequestTxn(inner)) => has_put(inner),
        _ => false,
    })
}

fn condition(compare: &proto::Compare) -> Result<Compare> {
    if compare.key.is_empty() {
        return Err(EMPTY_KEY.into());
    }
    if !Relation::is_valid(compare.result) || !Target::is_valid(compare.target) {
        return Err(unsupported("this kind of condition"));
    }
    let is = match compare.result() {
        Relation::Equal | Relation::NotEqual => Ordering::Equal,
        Relation::Greater => Ordering::Greater,
        Relation::Less => Ordering::Less,
    };
    // A missing operand, or that of another target, counts as 0.
    let number = match (compare.target(), &compare.operand) {
        (Target::Version, Some(Operand::Version(number)))
        | (Target::Create, Some(Operand::CreateRevision(number)))
        | (Target::Mod, Some(Operand::ModRevision(number)))
        | (Target::Lease, Some(Operand::Lease(number))) => *number,
        _ => 0,
    };
    let keys = proto::keys(&compare.key, &compare.range_end);
    let never = || Compare::version(&compare.key, Ordering::Less, 0);
    let condition = match (compare.target(), u64::try_from(number)) {
        (Target::Value, _) => match &compare.operand {
            Some(Operand::Value(value)) => Compare::value(keys, is, value),
            _ => Compare::value(keys, is, ""),
        },
        (Target::Lease, _) => Compare::signed_lease(keys, is, number),
        (Target::Version, Ok(version)) => Compare::version(keys, is, version),
        (Target::Create, Ok(revision)) => Compare::created(keys, is, Revision(revision)),
        (Target::Mod, Ok(revision)) => Compare::modified(keys, is, Revision(revision)),
        // Versions and revisions are greater than every negative number.
        (_, Err(_)) if is.is_gt() => !never(),
        (_, Err(_)) => never(),
    };
    Ok(if compare.result() == Relation::NotEqual { !condition } else { condition })
}

fn branch(operations: &[RequestOp]) -> Result<Txn> {
    let mut txn = Txn::new();
    for operation in operations {
        txn = match operation.request.as_ref().ok_or(KEY_NOT_FOUND)? {
            Request::RequestPut(put) => add_put(txn, put)?,
            Request::RequestDeleteRange(delete) => add_delete(txn, delete)?,
            Request::RequestRange(range) => {
                range::check(range)?;
                let keys = proto::keys(&range.key, &range.range_end);
                match proto::revision(range.revision) {
                    Some(at) => txn.get_at(keys, at),
                    None => txn.get(keys),
                }
            }
            Request::RequestTxn(inner) => txn.nest(translate(inner)?),
        };
    }
    Ok(txn)
}

pub(super) fn add_put(mut txn: Txn, request: &PutRequest) -> Result<Txn> {
    let PutRequest { key, value, .. } = request;
    let lease = proto::lease(request.lease);
    if key.is_empty() {
        return Err(EMPTY_KEY.into());
    }
    if request.ignore_value && !value.is_empty() {
        return Err(VALUE_PROVIDED.into());
    }
    if request.ignore_lease && lease.is_some() {
        return Err(LEASE_PROVIDED.into());
    }
    if request.prev_kv {
        txn = txn.get(key);
    }
    Ok(match lease {
        _ if request.ignore_value && request.ignore_lease => txn.touch(key),
        _ if request.ignore_value => txn.set_lease(key, lease),
        _ if request.ignore_lease => txn.set_value(key, value),
        Some(lease) => txn.put_leased(key, value, lease),
        None => txn.put(key, value),
    })
}

pub(super) fn add_delete(mut txn: Txn, request: &DeleteRangeRequest) -> Result<Txn> {
    if request.key.is_empty() {
        return Err(EMPTY_KEY.into());
    }
    let keys = proto::keys(&request.key, &request.range_end);
    if request.prev_kv {
        txn = txn.get(&keys);
    }
    Ok(txn.delete(keys))
}

/// Returns the answers to the operations of the branch that has run.
pub(super) fn responses(request: &TxnRequest, applied: Applied) -> Result<Vec<ResponseOp>> {
    // The answers before the first change name the former revision.
    let has_changed = applied.results.iter().any(is_change);
    let former = Revision(applied.revision.0 - u64::from(has_changed));
    let mut headers =
        Headers { present: inner_header(former), after_change: inner_header(applied.revision) };
    respond(taken(request, applied.succeeded), applied.results, &mut headers)
}

pub(super) fn taken(request: &TxnRequest, succeeded: bool) -> &[RequestOp] {
    if succeeded { &request.success } else { &request.failure }
}

struct Headers {
    present: Option<ResponseHeader>,
    after_change: Option<ResponseHeader>,
}

fn is_change(done: &Done) -> bool {
    match done {
        Done::Put | Done::Deleted(1..) => true,
        Done::Nested { results, .. } => results.iter().any(is_change),
        _ => false,
    }
}

fn respond(
    operations: &[RequestOp],
    results: Vec<Done>,
    headers: &mut Headers,
) -> Result<Vec<ResponseOp>> {
    let mut results = results.into_iter();
    let mut responses = Vec::new();
    for operation in operations {
        let response = match operation.request.as_ref().expect("`branch` has refused an empty one")
        {
            Request::RequestRange(range) => {
                let found = take_found(&mut results);
                let mut entries = found.iter().map(Into::into);
                let response = range::select(&mut entries, range, &mut Budget::long())?;
                Response::ResponseRange(RangeResponse { header: headers.present, ..response })
            }
            Request::RequestPut(put) => {
                headers.present = headers.after_change;
                let response = put_response(put, &mut results);
                Response::ResponsePut(PutResponse { header: headers.present, ..response })
            }
            Request::RequestDeleteRange(delete) => {
                let response = delete_response(delete, &mut results);
                if response.deleted > 0 {
                    headers.present = headers.after_change;
                }
                Response::ResponseDeleteRange(DeleteRangeResponse {
                    header: headers.present,
                    ..response
                })
            }
            Request::RequestTxn(inner) => {
                let Some(Done::Nested { succeeded, results }) = results.next() else {
                    unreachable!("a nested transaction has its results")
                };
                let responses = respond(taken(inner, succeeded), results, headers)?;
                // etcd leaves this header empty.
                let header = Some(ResponseHeader::default());
                Response::ResponseTxn(TxnResponse { header, succeeded, responses })
            }
        };
        responses.push(ResponseOp { response: Some(response) });
    }
    Ok(responses)
}

/// Takes the results of the operations that [`add_put`] has added.
pub(super) fn put_response(request: &PutRequest, results: &mut Results) -> PutResponse {
    let previous = if request.prev_kv { take_found(results).pop() } else { None };
    assert_eq!(results.next(), Some(Done::Put));
    PutResponse { header: None, prev_kv: previous.map(Into::into) }
}

/// Takes the results of the operations that [`add_delete`] has added.
pub(super) fn delete_response(
    request: &DeleteRangeRequest,
    results: &mut Results,
) -> DeleteRangeResponse {
    let previous = if request.prev_kv { take_found(results) } else { Vec::new() };
    let Some(Done::Deleted(count)) = results.next() else { unreachable!("a deletion counts") };
    let prev_kvs = previous.into_iter().map(Into::into).collect();
    DeleteRangeResponse { header: None, deleted: signed(count), prev_kvs }
}

/// Returns the header of an answer inside a transaction.
pub(super) fn inner_header(revision: Revision) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision: signed(revision.0), ..ResponseHeader::default() })
}

fn take_found(results: &mut Results) -> Vec<store::KeyValue> {
    let Some(Done::Found(entries)) = results.next() else { unreachable!("a read has entries") };
    entries
}

/// The limit of etcd, for the conditions and for each branch. A nested transaction gets the rest.
const OPERATIONS_MAX: usize = 128;

/// The limit of the store, for all levels together.
const NESTED_MAX: usize = 128;
