//! Leases that clients renew. The members end those that are not renewed.

use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, TryStreamExt as _};
use quorate::coordination::{Command, Done, LeaseId, Store};

use super::alarms;
use crate::errors::{NO_SPACE, Result, TTL_TOO_LARGE, status_of};
use crate::member::Consistency;
use crate::proto::{
    self, Acknowledgement, Empty, Lease, LeaseGrantRequest, LeaseLeasesResponse, LeaseResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, signed,
};
use crate::wire::connection::Caller;
use crate::wire::method::Messages;

pub(crate) async fn grant(caller: Caller, request: LeaseGrantRequest) -> Result<LeaseResponse> {
    if request.ttl > TTL_SECONDS_MAX {
        return Err(TTL_TOO_LARGE.into());
    }
    let member = &caller.member;
    alarms::check(member).await?;
    if member.facts().leases >= LEASES_MAX {
        return Err(NO_SPACE.into());
    }
    let seconds = request.ttl.max(TTL_SECONDS_MIN);
    let ttl = Duration::from_secs(seconds.cast_unsigned());
    let applied =
        member.write(Command::Grant { id: proto::lease(request.id), ttl, entry: None }).await?;
    let [Done::Lease(Some(id))] = applied.results[..] else { unreachable!("a grant has a lease") };
    Ok(LeaseResponse {
        header: member.header(applied.revision),
        id: id.0.cast_signed(),
        ttl: seconds,
    })
}

pub(crate) async fn revoke(caller: Caller, lease: Lease) -> Result<Acknowledgement> {
    let applied = caller.member.write(Command::Revoke(LeaseId(lease.id.cast_unsigned()))).await?;
    Ok(caller.member.acknowledge(&applied))
}

/// Answers in the order of the requests. A lease that has ended has the ttl 0.
pub(crate) fn keep_alive(
    caller: Caller,
    requests: Messages<Lease>,
) -> impl Stream<Item = Result<LeaseResponse>> {
    let renew = move |Lease { id }| {
        let member = Arc::clone(&caller.member);
        async move {
            let ttl = member.renewals.renew(LeaseId(id.cast_unsigned())).await?;
            let ttl = ttl.map_or(0, |ttl| signed(ttl.as_secs()));
            Ok(LeaseResponse { header: member.present_header(), id, ttl })
        }
    };
    requests.map_ok(renew).try_buffered(OPEN_RENEWALS_MAX)
}

/// A lease that has ended has the ttl -1.
pub(crate) async fn time_to_live(
    caller: Caller,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse> {
    let member = &caller.member;
    let id = LeaseId(request.id.cast_unsigned());
    member.admit()?;
    let left = member.core.time_left(id).await.map_err(status_of)?;
    let header = member.present_header();
    let mut response =
        LeaseTimeToLiveResponse { header, id: request.id, ttl: -1, ..Default::default() };
    let complete = move |store: &Store| {
        let (Some(left), Some(ttl)) = (left, store.ttl(id)) else { return Ok(response) };
        // The member measures once a second, so a part of the present second has passed.
        response.ttl = signed(left.saturating_sub(Duration::from_millis(500)).as_secs());
        response.granted_ttl = signed(ttl.as_secs());
        if request.keys {
            response.keys = store.keys_of(id).cloned().collect();
        }
        Ok(response)
    };
    if request.keys {
        caller.scan(Consistency::Serializable, complete).await
    } else {
        member.read(Consistency::Serializable, complete).await?
    }
}

pub(crate) async fn list(caller: Caller, _: Empty) -> Result<LeaseLeasesResponse> {
    let list =
        |store: &Store| Ok(store.leases().map(|id| Lease { id: id.0.cast_signed() }).collect());
    let leases = caller.scan(Consistency::Linearizable, list).await?;
    Ok(LeaseLeasesResponse { header: caller.member.present_header(), leases })
}

/// The limits of etcd. A shorter ttl is raised.
const TTL_SECONDS_MIN: i64 = 2;
const TTL_SECONDS_MAX: i64 = 9_000_000_000;

/// The renewals of one stream that share a commit.
const OPEN_RENEWALS_MAX: usize = 256;

/// Each member passes all leases once a second.
const LEASES_MAX: usize = 1_000_000;
