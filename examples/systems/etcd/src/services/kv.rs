//! The writes of keys. `Put` and `DeleteRange` are transactions with one operation.

use prost::Message;
use quorate::coordination::{Command, Revision, Store, Txn};

use super::range::{self, Budget};
use super::{alarms, txn};
use crate::errors::{COMPACTED, Result, TIMED_OUT, TOO_LARGE};
use crate::member::Member;
use crate::proto::request_op::Request;
use crate::proto::response_op::Response;
use crate::proto::{
    self, Acknowledgement, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RequestOp, ResponseOp, TxnRequest, TxnResponse,
};
use crate::wire::connection::Caller;

pub(crate) async fn put(caller: Caller, request: PutRequest) -> Result<PutResponse> {
    let member = &caller.member;
    let command = Command::Txn(txn::add_put(Txn::new(), &request)?);
    check_size(&request)?;
    alarms::check(member).await?;
    let applied = member.write(command).await?;
    let response = txn::put_response(&request, &mut applied.results.into_iter());
    Ok(PutResponse { header: member.header(applied.revision), ..response })
}

pub(crate) async fn delete_range(
    caller: Caller,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse> {
    let command = Command::Txn(txn::add_delete(Txn::new(), &request)?);
    check_size(&request)?;
    let applied = caller.member.write(command).await?;
    let response = txn::delete_response(&request, &mut applied.results.into_iter());
    Ok(DeleteRangeResponse { header: caller.member.header(applied.revision), ..response })
}

pub(crate) async fn txn(caller: Caller, request: TxnRequest) -> Result<TxnResponse> {
    let member = &caller.member;
    // This also validates a request that only reads.
    let command = Command::Txn(txn::translate(&request)?);
    let mut operations = request.success.iter().chain(&request.failure);
    if operations.all(|operation| as_range(operation).is_some()) {
        return Box::pin(read_only(&caller, request)).await;
    }

    check_size(&request)?;
    if txn::has_put(&request) {
        alarms::check(member).await?;
    }
    let applied = member.write(command).await?;
    let header = member.header(applied.revision);
    let succeeded = applied.succeeded;
    Ok(TxnResponse { header, succeeded, responses: txn::responses(&request, applied)? })
}

pub(crate) async fn compact(caller: Caller, request: CompactionRequest) -> Result<Acknowledgement> {
    let first = Revision(u64::try_from(request.revision).map_err(|_| COMPACTED)?);
    let trimmed = caller.member.write(Command::Trim { first }).await;
    // Also after a refusal, because the first attempt of the client may have ended here.
    alarms::clear_if_relieved(&caller.member).await.map_err(|_| TIMED_OUT)?;
    Ok(caller.member.acknowledge(&trimmed?))
}

pub(super) fn check_size(request: &impl Message) -> Result<()> {
    if request.encoded_len() > REQUEST_BYTES_MAX { Err(TOO_LARGE.into()) } else { Ok(()) }
}

/// Answers a transaction without writes by a read, which needs no entry in the log.
async fn read_only(caller: &Caller, request: TxnRequest) -> Result<TxnResponse> {
    let conditions = txn::conditions(&request)?;
    let operations = request.success.iter().chain(&request.failure);
    let choices: Vec<bool> = operations.filter_map(as_range).map(|it| it.serializable).collect();
    // Conditions alone often check a lock, and must not see an old state.
    let is_serializable = !choices.is_empty() && !choices.contains(&false);
    let read = move |member: &Member, store: &Store, budget: &mut Budget| {
        for compare in request.compare.iter().filter(|compare| !compare.range_end.is_empty()) {
            budget.spend_on_scan(store, &proto::keys(&compare.key, &compare.range_end))?;
        }
        let succeeded = store.are_true(&conditions);

        let mut responses = Vec::new();
        for range in txn::taken(&request, succeeded).iter().filter_map(as_range) {
            let mut response = range::evaluate(member, store, range, budget)?;
            response.header = txn::inner_header(store.revision());
            responses.push(ResponseOp { response: Some(Response::ResponseRange(response)) });
        }
        Ok(TxnResponse { header: member.header(store.revision()), succeeded, responses })
    };
    range::read_with_budget(caller, is_serializable, read).await
}

const fn as_range(operation: &RequestOp) -> Option<&RangeRequest> {
    match &operation.request {
        Some(Request::RequestRange(range)) => Some(range),
        _ => None,
    }
}

/// The limit of etcd for a write.
pub(super) const REQUEST_BYTES_MAX: usize = 3 << 19;
