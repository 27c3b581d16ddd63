//! `Range`, with its filters, orders and limits.

use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use quorate::coordination::{KeyValueRef, Keys, Store};
use tonic::Status;

use crate::errors::{EMPTY_KEY, INVALID_SORT, Result, status_of};
use crate::member::{Consistency, Member};
use crate::proto::range_request::{SortOrder, SortTarget};
use crate::proto::{self, KeyValue, RangeRequest, RangeResponse, signed};
use crate::wire::connection::Caller;

/// The work that a read may still do.
pub(super) struct Budget {
    /// The entries that it may examine.
    entries: usize,
    /// The size of the entries that it may return.
    bytes: usize,
    is_exceeded: bool,
}

pub(crate) async fn range(caller: Caller, request: RangeRequest) -> Result<RangeResponse> {
    check(&request)?;
    let is_serializable = request.serializable;
    let read = move |member: &Member, store: &Store, budget: &mut Budget| {
        let response = evaluate(member, store, &request, budget)?;
        Ok(RangeResponse { header: member.header(store.revision()), ..response })
    };
    read_with_budget(&caller, is_serializable, read).await
}

pub(super) fn check(request: &RangeRequest) -> Result<()> {
    if request.key.is_empty() {
        return Err(EMPTY_KEY.into());
    }
    if !SortOrder::is_valid(request.sort_order) || !SortTarget::is_valid(request.sort_target) {
        return Err(INVALID_SORT.into());
    }
    Ok(())
}

/// Tries `read` between two commands. If it is too long for that, repeats it on another thread.
pub(super) async fn read_with_budget<T: Send + 'static>(
    caller: &Caller,
    is_serializable: bool,
    read: impl Fn(&Member, &Store, &mut Budget) -> Result<T> + Send + 'static,
) -> Result<T> {
    let consistency =
        if is_serializable { Consistency::Serializable } else { Consistency::Linearizable };
    let member = Arc::clone(&caller.member);
    let attempt = caller.member.read(consistency, move |store| {
        let mut budget = Budget::SHORT;
        let result = read(&member, store, &mut budget);
        if !budget.is_exceeded {
            return Attempt::Finished(result);
        }
        Attempt::TooLong(move |store: &Store| read(&member, store, &mut Budget::long()))
    });
    match attempt.await? {
        Attempt::Finished(result) => result,
        // The store only moves forward, so the second read is as fresh as the first one.
        Attempt::TooLong(scan) => Box::pin(caller.scan(Consistency::Serializable, scan)).await,
    }
}

enum Attempt<T, F> {
    Finished(T),
    TooLong(F),
}

/// Answers `request` from `store`, without a header.
pub(super) fn evaluate(
    member: &Member,
    store: &Store,
    request: &RangeRequest,
    budget: &mut Budget,
) -> Result<RangeResponse> {
    let keys = proto::keys(&request.key, &request.range_end);
    let at = proto::revision(request.revision).unwrap_or_else(|| store.revision());
    budget.spend_on_scan(store, &keys)?;
    let mut entries = store.entries(&keys, at).map_err(status_of)?;
    let Some(limit) = page_limit(request) else { return select(&mut entries, request, budget) };

    let response = match member.page_counts.get(&keys, at) {
        Some(count) => {
            let mut page = entries.take(limit.saturating_add(1));
            RangeResponse { count, ..select(&mut page, request, budget)? }
        }
        None => select(&mut entries, request, budget)?,
    };
    member.page_counts.note(request, &response, at);
    Ok(response)
}

/// Applies the options of `request` to all `entries` of its range.
pub(super) fn select(
    entries: &mut dyn Iterator<Item = KeyValueRef<'_>>,
    request: &RangeRequest,
    budget: &mut Budget,
) -> Result<RangeResponse> {
    let limit = limit_of(request).unwrap_or(usize::MAX);
    // One entry above the limit shows that there are more. etcd also stops there if the request
    // has a sort target without an order.
    let may_stop = is_in_key_order(request)
        || (request.sort_order() == SortOrder::None && !has_filter(request));
    let needed = match (request.count_only, may_stop) {
        (true, _) => 0,
        (false, true) => limit.saturating_add(1),
        (false, false) => usize::MAX,
    };
    let mut count = 0;
    let mut chosen = Vec::new();
    for entry in entries {
        count += 1;
        if chosen.len() < needed && passes_filters(&entry, request) {
            chosen.push(entry);
        }
    }
    if !is_in_key_order(request) {
        chosen.sort_by(|left, right| compare(left, right, request));
    }

    let more = chosen.len() > limit;
    chosen.truncate(limit);
    let mut kvs = Vec::with_capacity(chosen.len());
    for mut entry in chosen {
        if request.keys_only {
            entry.value = &NO_VALUE;
        }
        budget.spend(0, size_of::<KeyValue>() + entry.key.len() + entry.value.len())?;
        kvs.push(entry.into());
    }
    Ok(RangeResponse { header: None, kvs, more, count })
}

/// Returns the limit of a request for the first keys of a range.
fn page_limit(request: &RangeRequest) -> Option<usize> {
    limit_of(request).filter(|_| is_in_key_order(request) && !has_filter(request))
}

fn limit_of(request: &RangeRequest) -> Option<usize> {
    usize::try_from(request.limit).ok().filter(|limit| *limit > 0)
}

fn is_in_key_order(request: &RangeRequest) -> bool {
    request.sort_target() == SortTarget::Key && request.sort_order() != SortOrder::Descend
}

const fn has_filter(request: &RangeRequest) -> bool {
    request.min_mod_revision != 0
        || request.max_mod_revision != 0
        || request.min_create_revision != 0
        || request.max_create_revision != 0
}

fn passes_filters(entry: &KeyValueRef<'_>, request: &RangeRequest) -> bool {
    let is_within = |revision: i64, min, max| revision >= min && (max == 0 || revision <= max);
    let modified = signed(entry.mod_revision.0);
    let created = signed(entry.create_revision.0);
    is_within(modified, request.min_mod_revision, request.max_mod_revision)
        && is_within(created, request.min_create_revision, request.max_create_revision)
}

fn compare(left: &KeyValueRef<'_>, right: &KeyValueRef<'_>, request: &RangeRequest) -> Ordering {
    let ascending = match request.sort_target() {
        SortTarget::Key => left.key.cmp(right.key),
        SortTarget::Version => left.version.cmp(&right.version),
        SortTarget::Create => left.create_revision.cmp(&right.create_revision),
        SortTarget::Mod => left.mod_revision.cmp(&right.mod_revision),
        SortTarget::Value => left.value.cmp(right.value),
    };
    if request.sort_order() == SortOrder::Descend { ascending.reverse() } else { ascending }
}

impl Budget {
    /// Some tens of microseconds.
    const SHORT: Self = Self { entries: 1024, bytes: 64 << 10, is_exceeded: false };

    pub(super) const fn long() -> Self {
        Self { entries: usize::MAX, bytes: 1 << 30, is_exceeded: false }
    }

    pub(super) fn spend_on_scan(&mut self, store: &Store, keys: &Keys) -> Result<()> {
        // Without a limit, the keys need not be counted.
        let Some(too_many) = self.entries.checked_add(1) else { return Ok(()) };
        self.spend(store.scan_length(keys, too_many), 0)
    }

    fn spend(&mut self, entries: usize, bytes: usize) -> Result<()> {
        if entries > self.entries || bytes > self.bytes {
            self.is_exceeded = true;
            let text = "mini-etcd: the answer would have over 1 GiB: read pages with a limit";
            return Err(Status::resource_exhausted(text));
        }
        self.entries -= entries;
        self.bytes -= bytes;
        Ok(())
    }
}

static NO_VALUE: Bytes = Bytes::new();
