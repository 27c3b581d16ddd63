//! The replica of one partition at this broker, as requests see it.
//!
//! ```text
//! Produce --> append --> Sequencer --> Replica <--> other brokers
//!                            | View       |
//! Fetch <------ Reader <-----+------- LogStore
//! ```

mod aborts;
mod compaction;
mod entry;
mod inspection;
mod lifecycle;
mod markers;
mod moving;
mod producers;
mod reader;
mod retention;
mod sequencer;
mod summary;
mod take_over;
mod upkeep;
mod view;

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_replication::primary::{Index, LogStore, Replica, Roles};
use quorate_replication::quorate_wal::Directory;
use quorate_replication::{Copies, Generation, Instant, NodeId};
use quorate_systems::Guarded;
use quorate_transactions::streams::Serial;
use quorate_transport::Handle;
use tokio::sync::{Semaphore, oneshot, watch};

use self::inspection::Findings;
pub(crate) use self::inspection::inspect_all;
pub(crate) use self::lifecycle::keep_running;
pub(crate) use self::markers::{finish_transactions, settle};
use self::reader::Reader;
pub(crate) use self::reader::Wanted;
use self::sequencer::leader::{Leader, Output};
use self::sequencer::{Producer, Sequencer};
pub(crate) use self::view::{Isolation, View};
use crate::batch::Checked;
use crate::broker::Broker;
use crate::catalog::{Log, Settings};
use crate::errors::{Error, Result};

pub(crate) struct Partition {
    /// Has the roles and the replicas from the time of opening.
    pub(crate) log: Arc<Log>,
    pub(crate) reader: Arc<Reader>,
    handle: Handle<Replica, Sequencer>,
    view: watch::Receiver<View>,
    roles: watch::Receiver<Roles>,
    /// Keeps a stalled partition from taking all room of the broker.
    appending_bytes: Arc<Semaphore>,
    findings: Mutex<Findings>,
    compaction_failure: Mutex<Option<String>>,
}

type Store = LogStore<Guarded<Directory>>;

pub(crate) type Appending = oneshot::Receiver<Result<Appended>>;

#[derive(Clone, Copy)]
pub(crate) struct Appended {
    pub(crate) offset: i64,
    pub(crate) start_offset: i64,
}

impl Partition {
    /// Queues a batch. Backpressure: waits for room in this partition, and in `broker_bytes`.
    pub(crate) async fn append(
        &self,
        checked: Checked,
        copies: Copies,
        serial: Option<Serial>,
        broker_bytes: &Arc<Semaphore>,
    ) -> Result<Appending> {
        let bytes = checked.batch.bytes().len();
        let weight = u32::try_from(bytes + APPEND_BYTES).map_err(|_| Error::MessageTooLarge)?;
        let take = async |room: &Arc<Semaphore>| {
            Arc::clone(room).acquire_many_owned(weight).await.expect("nothing closes the semaphore")
        };
        let room = [take(&self.appending_bytes).await, take(broker_bytes).await];
        let (reply, appending) = oneshot::channel();
        let producer =
            Producer { copies, serial, may_continue: self.log.is_recreated, reply, _room: room };
        // A command that is refused drops its reply.
        _ = self.handle.with(move |replica, sequencer, now| {
            sequencer.produce(replica, now, &checked, producer);
        });
        Ok(appending)
    }

    /// Hides the records before `offset` at all replicas, and returns the new start of the log.
    pub(crate) async fn delete_before(&self, offset: i64) -> Result<i64> {
        let generation = self.leader_view()?.generation;
        let index = self.lead(move |leader, output| leader.delete_before(output, offset)).await?;
        Ok(self.wait_for_commit(generation, index).await?.start_offset())
    }

    /// Asks another replica to lead, if this one does. Returns whether one was asked.
    pub(crate) async fn resign(&self) -> bool {
        let roles = self.roles();
        let mut others = roles.replicas.clone();
        others.retain(|id| *id != roles.primary);
        let asking = self.call(move |replica, _, now| {
            others.into_iter().any(|successor| replica.transfer(now, successor).is_ok())
        });
        asking.await.unwrap_or(false)
    }

    /// Returns whether all replicas are in sync, and this one has the log and a working leader. The
    /// in-sync set alone still lists a replica that has just lost its disk.
    pub(crate) async fn is_fully_replicated(&self) -> bool {
        let status = self.call(|replica, _, _| replica.status()).await;
        let roles = self.roles();
        status.is_some_and(|it| it.is_complete && it.primary.is_some() && it.held_backups == 0)
            && roles.in_sync == roles.replicas
    }

    pub(crate) async fn working_leader(&self) -> Option<NodeId> {
        self.call(|replica, _, _| replica.status().primary).await?
    }

    pub(crate) fn view(&self) -> View {
        *self.view.borrow()
    }

    /// Returns the view if this replica may answer clients.
    pub(crate) fn leader_view(&self) -> Result<View> {
        // The channel is closed once the driver has ended.
        self.view.has_changed().map_err(|_| Error::NotLeaderOrFollower)?;
        let view = self.view();
        view.leadership.map(|()| view)
    }

    /// Returns the view if this replica leads, or may answer consumers in place of its leader.
    pub(crate) fn replica_view(&self) -> Result<View> {
        let view = self.view();
        let is_running = self.view.has_changed().is_ok();
        if is_running && view.is_working_follower && view.is_exact {
            return Ok(view);
        }
        self.leader_view()
    }

    /// Returns the present settings of the topic.
    pub(crate) fn settings(&self, broker: &Broker) -> Settings {
        broker.topology().logs.get(&self.log.id).unwrap_or(&self.log).settings
    }

    /// Returns a receiver that wakes at later commits and changes of the leadership.
    pub(crate) fn watch(&self) -> watch::Receiver<View> {
        let mut watch = self.view.clone();
        watch.mark_unchanged();
        watch
    }

    pub(crate) fn roles(&self) -> Roles {
        self.roles.borrow().clone()
    }

    /// Waits until the entry `index` is committed, unless this leader's `generation` ends first.
    async fn wait_for_commit(&self, generation: Generation, index: Index) -> Result<View> {
        let leads = |view: &View| view.leadership.is_ok() && view.generation == generation;
        let mut watch = self.watch();
        let ended = watch.wait_for(|view| !leads(view) || view.committed.index >= index).await;
        ended.ok().map(|view| *view).filter(leads).ok_or(Error::NotLeaderOrFollower)
    }

    /// Runs `act` in the driver, if this replica leads.
    async fn lead<T: Send + 'static>(
        &self,
        act: impl FnOnce(&mut Leader, &mut Output<'_>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let outcome = self.call(|replica, sequencer, now| sequencer.lead(replica, now, act)).await;
        outcome.unwrap_or(Err(Error::NotLeaderOrFollower))
    }

    /// Runs `command` in the driver. Returns `None` if that has ended.
    async fn call<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Replica, &mut Sequencer, Instant) -> T + Send + 'static,
    ) -> Option<T> {
        self.handle.with(command).ok()?.await.ok()
    }
}

pub(crate) fn leader_epoch(generation: Generation) -> i32 {
    i32::try_from(generation.0).unwrap_or(i32::MAX)
}

/// The batches of one partition that wait for their copies.
const APPENDING_BYTES_MAX: usize = 12 << 20;

/// The memory of an append besides its batch.
const APPEND_BYTES: usize = 1 << 10;

/// The appends that can be under way, and as many other commands.
const COMMANDS_MAX: usize = 2 * APPENDING_BYTES_MAX / APPEND_BYTES;
