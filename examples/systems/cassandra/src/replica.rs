//! The copy that this node has of the `leaderless::Store`.

mod counters;
mod lifecycle;
mod log;
mod paxos;
mod purges;
mod reads;
mod set_aside;
mod staging;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use quorate_core::{DecodeError, Instant, RequestId};
use quorate_replication::Copies;
use quorate_replication::leaderless::{
    Condition, Failed, Found, Page, Refused, Scan, Stats, Status, Store,
};
use quorate_transport::{CallError, Callers, Handle};
use tokio::time::sleep;

use self::log::Log;
use self::paxos::Queues;
use crate::arguments::Options;
use crate::call::{Miss, Outcome};
use crate::error::{Error, invalid};
use crate::operation::Answer;
use crate::uuid::random;

pub(crate) use lifecycle::{Opened, read_store, store_config};
pub(crate) use paxos::Turn;
pub(crate) use purges::Dead;
pub(crate) use writes::Spread;

pub(crate) struct Replica {
    pub(crate) log: Log,
    handle: Handle<Store, Replies>,
    timeout: Duration,
    /// The store has no limit of its own, because deletions and decided writes must pass.
    max_bytes: u64,
    /// Random for each start.
    run: u64,
    /// Up to a second old.
    status: Mutex<Status>,
    queues: Mutex<Queues>,
}

type Replies = Callers<Result<Found, Failed>>;

impl Replica {
    fn new(log: Log, handle: Handle<Store, Replies>, status: Status, options: &Options) -> Self {
        Self {
            log,
            handle,
            timeout: options.request_timeout,
            max_bytes: u64::from(options.max_store_mib) << 20,
            run: random(),
            status: Mutex::new(status),
            queues: Mutex::default(),
        }
    }

    /// Returns the siblings of `key`, after read repair has brought them to `copies` replicas.
    pub(crate) async fn get(&self, key: Bytes, copies: Copies) -> Outcome<Found> {
        self.request(move |store, now| Ok(store.get(now, key.clone(), copies)?)).await
    }

    /// Returns the next entries of the own copy, as many as delay other requests only briefly.
    pub(crate) async fn peek_chunk(&self, scan: Scan) -> Outcome<Vec<(Bytes, Found)>> {
        let peeking = self.inspect(move |store| {
            require_complete(store)?;
            let mut chunk = Vec::new();
            let mut bytes = 0;
            for (key, found) in store.peek_range(&scan).take(CHUNK_KEYS_MAX) {
                bytes += entry_bytes(&key, &found);
                chunk.push((key, found));
                if bytes > CHUNK_BYTES {
                    break;
                }
            }
            Ok(chunk)
        });
        peeking.await?
    }

    /// Runs `look` on the own copy, even if that is incomplete or not durable.
    pub(crate) async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> Outcome<T> {
        let call = self.handle.with(|store, _, _| look(store)).map_err(|_| Miss::Busy)?;
        call.await.map_err(|_| Miss::Absent)
    }

    pub(crate) async fn measure(&self) -> Outcome<(Status, Stats)> {
        self.inspect(|store| (store.status(), store.stats())).await
    }

    pub(crate) fn status(&self) -> Status {
        self.status.lock().clone()
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.status.lock().condition == Condition::Complete
    }

    /// Like [`get`](Self::get), for the first page of `scan`.
    async fn scan(&self, scan: Scan, copies: Copies) -> Outcome<Box<Page>> {
        let found = self.request(move |store, now| Ok(store.scan(now, scan.clone(), copies)?));
        Ok(found.await?.page.ok_or_else(Answer::unexpected)?)
    }

    /// Backpressure: while the store is busy, a request waits for up to half of its time.
    async fn request(
        &self,
        begin: impl Fn(&mut Store, Instant) -> Outcome<RequestId> + Send + Sync + 'static,
    ) -> Outcome<Found> {
        let begin = Arc::new(begin);
        let mut pause = Duration::from_millis(4);
        loop {
            let begin = Arc::clone(&begin);
            let outcome = self.request_once(move |store, now| begin(store, now)).await;
            if !matches!(outcome, Err(Miss::Busy)) || pause > self.timeout / 4 {
                return outcome;
            }
            sleep(pause).await;
            pause *= 2;
        }
    }

    async fn request_once(
        &self,
        begin: impl FnOnce(&mut Store, Instant) -> Outcome<RequestId> + Send + 'static,
    ) -> Outcome<Found> {
        let call = self.handle.call(move |store, now| {
            require_complete(store)?;
            begin(store, now)
        });
        match call.await {
            Ok(Ok(found)) => Ok(found),
            Ok(Err(Failed::Refused(refused))) => Err(refused.into()),
            Ok(Err(Failed::TooFew { answered, .. })) => Err(Miss::TimedOut { answered }),
            Err(CallError::Refused(miss)) => Err(miss),
            Err(CallError::Command(_)) => Err(Miss::Busy),
            Ok(Err(_)) | Err(_) => Err(Miss::TimedOut { answered: 0 }),
        }
    }
}

/// Runs a bounded number of `requests` at a time, until one fails.
pub(crate) async fn run_all<T, E>(
    requests: impl IntoIterator<Item = impl Future<Output = Result<T, E>>>,
) -> Result<(), E> {
    let mut requests = requests.into_iter();
    let mut running: FuturesUnordered<_> = requests.by_ref().take(CONCURRENT_MAX).collect();
    while let Some(outcome) = running.next().await {
        outcome?;
        running.extend(requests.next());
    }
    Ok(())
}

fn entry_bytes(key: &[u8], found: &Found) -> usize {
    key.len() + found.values.iter().map(Bytes::len).sum::<usize>()
}

/// The store would let a request wait for the refill, while another replica can serve it at once.
fn require_complete(store: &Store) -> Outcome<()> {
    if store.status().condition == Condition::Complete { Ok(()) } else { Err(Miss::Absent) }
}

impl From<Refused> for Miss {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Full | Refused::Preempted => Self::Busy,
            Refused::DiskFull => Self::DiskFull,
            Refused::Refilling | Refused::Outdated => Self::Absent,
            Refused::NotReplica | Refused::NoMember | Refused::Impossible { .. } => Self::Moved,
            other => invalid(other).into(),
        }
    }
}

impl From<DecodeError> for Miss {
    fn from(error: DecodeError) -> Self {
        Error::Server(format!("a stored value cannot be read: {error}")).into()
    }
}

const CHUNK_KEYS_MAX: usize = 256;
const CHUNK_BYTES: usize = 256 << 10;

/// Concurrent requests share syncs.
const CONCURRENT_MAX: usize = 256;
