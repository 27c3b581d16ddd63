//! The copy that this node has of one `leaderless::Store`.

mod lifecycle;
mod log;
mod set_aside;
mod writes;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::{DecodeError, Instant, RequestId};
use quorate_replication::Copies;
use quorate_replication::leaderless::{Condition, Failed, Found, Refused, Stats, Status, Store};
use quorate_transport::{CallError, Callers, Handle};
use tokio::time::sleep;

use self::log::Log;
use self::writes::Queues;
use crate::call::{Answer, Listing, Miss, Operation, Outcome};
use crate::error::{Error, invalid};
use crate::partition::Partition;
use crate::schema::TableId;

pub(crate) use lifecycle::{Opened, store_config};

pub(crate) struct Replica {
    pub(crate) name: String,
    pub(crate) log: Log,
    handle: Handle<Store, Replies>,
    timeout: Duration,
    /// Up to a second old.
    status: Mutex<Status>,
    queues: Mutex<Queues>,
}

type Replies = Callers<Result<Found, Failed>>;

impl Replica {
    pub(crate) async fn perform(self: &Arc<Self>, operation: Operation) -> Outcome {
        match operation {
            Operation::Write { key, cells, copies } => {
                self.write(key, cells, copies).await.map(|()| Answer::Done)
            }
            Operation::Read { key, slice, copies } => {
                let siblings = self.get(key, Copies::Number(copies)).await?;
                Ok(Answer::Rows(Partition::from_siblings(&siblings)?.read(&slice)))
            }
            Operation::List { table, after } => self.list(table, after).await.map(Answer::Keys),
        }
    }

    /// Returns the siblings of `key`, after read repair has brought them to `copies` replicas.
    pub(crate) async fn get(&self, key: Bytes, copies: Copies) -> Outcome<Vec<Bytes>> {
        let found = self.request(move |store, now| Ok(store.get(now, key.clone(), copies)?));
        Ok(found.await?.values)
    }

    /// Replaces the siblings at this replica by the result of `change`, in one step.
    ///
    /// `Store::put` would also replace values that only other replicas hold, and lose their cells.
    pub(crate) async fn update(
        &self,
        key: Bytes,
        copies: Copies,
        change: impl Fn(&[Bytes]) -> Outcome<Option<Bytes>> + Send + Sync + 'static,
    ) -> Outcome<()> {
        let replacing = self.request(move |store, now| {
            let own = store.peek(&key);
            Ok(store.replace(now, key.clone(), change(&own.values)?, own.seen, copies)?)
        });
        replacing.await.map(drop)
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

    async fn list(&self, table: TableId, after: Option<Bytes>) -> Outcome<Listing> {
        let listing = self.inspect(move |store| {
            require_complete(store)?;
            let prefix = table.store_key(&[]);
            let mut listing = Listing::default();
            for ((key, _), examined) in store.iter(after.as_deref()).zip(1..) {
                if key.starts_with(&prefix) {
                    listing.keys.push(key.clone());
                }
                if listing.keys.len() == LISTED_MAX || examined == EXAMINED_MAX {
                    listing.reached = Some(key);
                    break;
                }
            }
            Ok(listing)
        });
        listing.await?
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
            let call = self.handle.call(move |store, now| {
                require_complete(store)?;
                begin(store, now)
            });
            let miss = match call.await {
                Ok(Ok(found)) => return Ok(found),
                Ok(Err(Failed::Refused(refused))) => refused.into(),
                Ok(Err(Failed::TooFew { answered, .. })) => Miss::TimedOut { answered },
                Err(CallError::Refused(miss)) => miss,
                Err(CallError::Command(_)) => Miss::Busy,
                Ok(Err(_)) | Err(_) => Miss::TimedOut { answered: 0 },
            };
            if !matches!(miss, Miss::Busy) || pause > self.timeout / 4 {
                return Err(miss);
            }
            sleep(pause).await;
            pause *= 2;
        }
    }
}

/// The store would let a request wait for the refill, while another replica can serve it at once.
fn require_complete(store: &Store) -> Outcome<()> {
    if store.status().condition == Condition::Complete { Ok(()) } else { Err(Miss::Absent) }
}

impl From<Refused> for Miss {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Full => Self::Busy,
            Refused::DiskFull => Self::DiskFull,
            Refused::Refilling | Refused::Outdated => Self::Absent,
            Refused::StoreFull { bytes, max_store_bytes } => {
                let sizes = format!("{bytes}, and the limit is {max_store_bytes}");
                let remedy = "delete partitions, or raise --max-store-mib";
                invalid(format!("too many bytes in a store: {sizes}; {remedy}")).into()
            }
            other => invalid(other).into(),
        }
    }
}

impl From<DecodeError> for Miss {
    fn from(error: DecodeError) -> Self {
        Error::Server(format!("a stored value cannot be read: {error}")).into()
    }
}

const LISTED_MAX: usize = 128;

/// Other requests wait during a listing.
const EXAMINED_MAX: usize = 4096;
