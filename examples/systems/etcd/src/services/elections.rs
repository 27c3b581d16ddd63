//! Elections: locks whose holder publishes a value.

use std::cmp::Ordering::Equal;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt as _, TryStreamExt as _};
use quorate::coordination::{Change, Command, Compare, KeyValue, Revision, Store, Txn, Watch};
use tonic::Status;

use super::{alarms, kv, locks};
use crate::errors::{Result, status_of};
use crate::member::Consistency;
use crate::proto::{
    Acknowledgement, CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse,
    ProclaimRequest, ResignRequest,
};
use crate::wire::connection::Caller;
use crate::wire::method::Messages;

/// The keys of an election, by their create revision. The first one leads.
type Candidates = BTreeMap<(Revision, Bytes), KeyValue>;

pub(crate) async fn campaign(caller: Caller, request: CampaignRequest) -> Result<CampaignResponse> {
    let leader = locks::acquire(Arc::clone(&caller), request).await?;
    Ok(CampaignResponse { header: caller.member.present_header(), leader: Some(leader) })
}

pub(crate) async fn proclaim(caller: Caller, request: ProclaimRequest) -> Result<Acknowledgement> {
    kv::check_size(&request)?;
    alarms::check(&caller.member).await?;
    let leader = request.leader.ok_or_else(no_leader_field)?;
    let txn = as_leader(&leader).set_value(&leader.key, request.value);
    let applied = caller.member.write(Command::Txn(txn)).await?;
    if !applied.succeeded {
        return Err(Status::unknown("election: not leader"));
    }
    Ok(caller.member.acknowledge(&applied))
}

pub(crate) async fn resign(caller: Caller, request: ResignRequest) -> Result<Acknowledgement> {
    let leader = request.leader.ok_or_else(no_leader_field)?;
    let applied = caller.member.write(Command::Txn(as_leader(&leader).delete(&leader.key))).await?;
    Ok(caller.member.acknowledge(&applied))
}

pub(crate) async fn leader(caller: Caller, request: LeaderRequest) -> Result<LeaderResponse> {
    let present = Observer::begin(caller, request).await?.answers.pop_front();
    present.ok_or_else(|| Status::unknown("election: no leader"))
}

/// Sends the present leader, and then each new leader or value.
pub(crate) fn observe(
    caller: Caller,
    requests: Messages<LeaderRequest>,
) -> impl Stream<Item = Result<LeaderResponse>> {
    let observer =
        requests.take(1).and_then(move |request| Observer::begin(Arc::clone(&caller), request));
    let step =
        |mut observer: Observer| async { Result::Ok(Some((observer.next().await?, observer))) };
    observer.map_ok(move |observer| stream::try_unfold(observer, step)).try_flatten()
}

fn as_leader(leader: &LeaderKey) -> Txn {
    Txn::new().when(Compare::created(&leader.key, Equal, Revision(leader.rev.cast_unsigned())))
}

fn no_leader_field() -> Status {
    Status::unknown(r#""leader" field must be provided"#)
}

struct Observer {
    caller: Caller,
    watch: Watch,
    candidates: Candidates,
    announced: Option<KeyValue>,
    answers: VecDeque<LeaderResponse>,
}

impl Observer {
    async fn begin(caller: Caller, request: LeaderRequest) -> Result<Self> {
        let keys = locks::keys_of(&request.name);
        let member = Arc::clone(&caller.member);
        let list = move |store: &Store| {
            let entries = store.list(&keys, store.revision()).map_err(status_of)?;
            Ok((
                entries.into_iter().map(|entry| (place(&entry), entry)).collect(),
                store.revision(),
            ))
        };
        let (candidates, revision) = caller.scan(Consistency::Linearizable, list).await?;
        let watch = member.core.watch_from(locks::keys_of(&request.name), Revision(revision.0 + 1));
        let mut observer =
            Self { caller, watch, candidates, announced: None, answers: VecDeque::new() };
        observer.announce(revision);
        Ok(observer)
    }

    async fn next(&mut self) -> Result<LeaderResponse> {
        loop {
            if let Some(answer) = self.answers.pop_front() {
                return Ok(answer);
            }
            let changes = self.watch.next().await.map_err(status_of)?.changes;
            for of_one_revision in changes.chunk_by(|one, next| one.revision == next.revision) {
                for Change { before, now, .. } in of_one_revision {
                    if let Some(before) = before {
                        self.candidates.remove(&place(before));
                    }
                    if let Some(now) = now {
                        self.candidates.insert(place(now), now.clone());
                    }
                }
                self.announce(of_one_revision[0].revision);
            }
        }
    }

    fn announce(&mut self, revision: Revision) {
        let Some(leader) = self.candidates.values().next() else { return };
        if self.announced.as_ref() != Some(leader) {
            self.announced = Some(leader.clone());
            let header = self.caller.member.header(revision);
            self.answers.push_back(LeaderResponse { header, kv: Some(leader.clone().into()) });
        }
    }
}

fn place(entry: &KeyValue) -> (Revision, Bytes) {
    (entry.create_revision, entry.key.clone())
}
