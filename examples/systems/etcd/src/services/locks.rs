//! Locks under the leases of clients.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate::coordination::{Candidate, Failed, Keys, LeaseId, Refused, Revision, Store};
use quorate::quorate_core::Certainty as _;
use tokio::sync::oneshot;
use tonic::{Code, Status};

use super::{alarms, kv, leases};
use crate::errors::{NO_LEADER, Result, STOPPED, status_of};
use crate::member::{Consistency, Member};
use crate::proto::{
    Acknowledgement, CampaignRequest, DeleteRangeRequest, LeaderKey, LeaseGrantRequest,
    LockRequest, LockResponse, UnlockRequest, signed,
};
use crate::wire::connection::Caller;

pub(crate) async fn lock(caller: Caller, request: LockRequest) -> Result<LockResponse> {
    let request = CampaignRequest { name: request.name, lease: request.lease, value: Bytes::new() };
    let LeaderKey { key, .. } = acquire(Arc::clone(&caller), request).await?;
    Ok(LockResponse { header: caller.member.present_header(), key })
}

pub(crate) async fn unlock(caller: Caller, request: UnlockRequest) -> Result<Acknowledgement> {
    let request = DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() };
    Ok(Acknowledgement { header: kv::delete_range(caller, request).await?.header })
}

/// Waits until the lease of `request` holds the lock. Dropping the future leaves the queue.
pub(super) async fn acquire(caller: Caller, mut request: CampaignRequest) -> Result<LeaderKey> {
    kv::check_size(&request)?;
    alarms::check(&caller.member).await?;
    if request.lease == 0 {
        let grant = LeaseGrantRequest { ttl: DEFAULT_TTL_SECONDS, id: 0 };
        request.lease = leases::grant(Arc::clone(&caller), grant).await?.id;
    }
    // A task outlives a canceled call, so it can still remove the key.
    let (sender, result) = oneshot::channel();
    tokio::spawn(queue(caller, request, sender));
    result.await.map_err(|_| STOPPED)?
}

/// Returns all keys that compete for the lock `name` in etcd.
pub(super) fn keys_of(name: &[u8]) -> Keys {
    Keys::prefix([name, b"/"].concat())
}

async fn queue(
    caller: Caller,
    request: CampaignRequest,
    mut client: oneshot::Sender<Result<LeaderKey>>,
) {
    let member = &caller.member;
    let candidate = match enqueue(member, &request).await {
        Ok(candidate) => candidate,
        Err(status) => {
            _ = client.send(Err(status));
            return;
        }
    };
    let waited = tokio::select! {
        waited = wait_for_turn(&caller, &candidate, &request.name) => waited,
        // The client can continue at another member, with its place in the queue.
        () = member.cut_off.notified() => Err(NO_LEADER.into()),
        () = client.closed() => Err(Status::cancelled("the client has given up")),
    };
    let has_won = waited.is_ok();
    let CampaignRequest { name, lease, .. } = request;
    let leader =
        LeaderKey { name, key: candidate.key().clone(), rev: signed(candidate.token().0), lease };
    let is_delivered = client.send(waited.map(|()| leader)).is_ok();
    if !has_won || !is_delivered {
        withdraw(member, &candidate).await;
    }
}

async fn enqueue(member: &Member, request: &CampaignRequest) -> Result<Candidate> {
    member.wait_until_registered().await?;
    member.admit()?;
    let lease = LeaseId(request.lease.cast_unsigned());
    member.settle(member.core.enqueue(&request.name, &request.value, lease).await).await
}

async fn wait_for_turn(caller: &Caller, candidate: &Candidate, name: &[u8]) -> Result<()> {
    let expired = || Status::unknown("mutex: session is expired");
    match candidate.turn().await {
        Err(Failed::Refused(Refused::NoLease(_))) => return Err(expired()),
        result => result.map_err(status_of)?,
    }
    // The queue has only keys that end with their lease. Clients that lock by themselves may use
    // other names, and etcd also waits for those.
    let created = Revision(candidate.token().0);
    loop {
        let keys = keys_of(name);
        let own = candidate.key().clone();
        let find_older = move |store: &Store| {
            if store.get(&own).is_none_or(|entry| entry.create_revision != created) {
                return Err(expired());
            }
            let mut entries = store.entries(&keys, store.revision()).map_err(status_of)?;
            Ok(entries.any(|entry| entry.create_revision < created).then(|| store.revision()))
        };
        let blocked_at = match caller.member.scan(Consistency::Linearizable, find_older).await {
            // The candidate may hold the lock, so a passing error must not end the call.
            Err(status) if matches!(status.code(), Code::Unavailable | Code::ResourceExhausted) => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            result => result?,
        };
        let Some(Revision(blocked_at)) = blocked_at else { return Ok(()) };
        // After an error too, the next round decides.
        _ = caller.member.core.watch_from(keys_of(name), Revision(blocked_at + 1)).next().await;
    }
}

/// Tries until it succeeds: the key would block the lock for as long as its lease is renewed.
async fn withdraw(member: &Member, candidate: &Candidate) {
    while member.status().await.is_ok() {
        if member.admit().is_ok() && !member.is_cut_off() {
            let error = candidate.withdraw().await.err();
            if error.is_none_or(|error| error.is_permanent()) {
                return;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// A call without a lease gets one that nobody renews, as in etcd.
const DEFAULT_TTL_SECONDS: i64 = 60;

const PAUSE: Duration = Duration::from_millis(250);
