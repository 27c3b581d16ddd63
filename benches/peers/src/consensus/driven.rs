//! `quorate-consensus` on tokio, with the driver of `quorate-transport`. Messages are encoded as
//! frames.

use std::sync::Mutex;

use bytes::Bytes;
use quorate_consensus::raft::{
    Answer, Config, Delivery, Event, Query, Raft, ReadId, ReadPolicy, Record, Role,
};
use quorate_consensus::{Membership, NodeId, Outcome, Proposals};
use quorate_core::{Instant, Storage, StorageError, Timer as _, WriteId};
use quorate_transport::{Application, Driver, Handle, Network, TokioTimer, drive};
use tokio::sync::oneshot::{Receiver, Sender, channel};

/// The handle of the leader.
#[derive(Clone)]
pub struct Leader(Handle<Raft, Callers>);

/// The callers that wait for an entry or a read.
pub struct Callers {
    proposals: Proposals<Sender<()>>,
    reads: Vec<(ReadId, Sender<()>)>,
}

/// Starts three nodes, and returns the leader.
pub async fn elect() -> Leader {
    let network = Network::new();
    let timer = TokioTimer::new();
    let founders = Membership::of((1..=3).map(NodeId));
    let start = |id| {
        let now = timer.now();
        let raft = Raft::new(Config::new(NodeId(id)), founders.clone(), id, now);
        let callers = Callers { proposals: Proposals::new(WAITING_MAX), reads: Vec::new() };
        let (driver, handle) =
            Driver::new(raft.expect("there are three voters"), callers, WAITING_MAX);
        tokio::spawn(drive(driver, network.join(NodeId(id)), NoDisk::default(), timer));
        handle
    };
    let handles = [1, 2, 3].map(start);
    let leader = Leader(handles[0].clone());
    leader.with(|raft, _, now| raft.campaign(now)).await;
    while leader.with(|raft, _, _| raft.status().role).await != Role::Leader {
        tokio::task::yield_now().await;
    }
    leader
}

impl Leader {
    async fn with<R: Send + 'static>(
        &self,
        command: impl FnOnce(&mut Raft, &mut Callers, Instant) -> R + Send + 'static,
    ) -> R {
        self.0.with(command).expect("the queue has room").await.expect("the node runs")
    }

    /// Proposes an entry, and waits until it is applied.
    pub async fn write(&self, payload: Bytes) {
        let (done, is_done) = channel();
        let command = move |raft: &mut Raft, callers: &mut Callers, now| {
            let id = raft.propose(now, payload).expect("the node is the leader");
            callers.proposals.insert(id, done).expect("the queue has room");
        };
        self.wait(command, is_done).await;
    }

    /// Makes a linearizable read.
    pub async fn read(&self) {
        let (done, is_done) = channel();
        let command = move |raft: &mut Raft, callers: &mut Callers, now| {
            let read = raft.read(now, ReadPolicy::Index).expect("the queue has room");
            callers.reads.push((read, done));
        };
        self.wait(command, is_done).await;
    }

    async fn wait(
        &self,
        command: impl FnOnce(&mut Raft, &mut Callers, Instant) + Send + 'static,
        is_done: Receiver<()>,
    ) {
        drop(self.0.with(command).expect("the queue has room"));
        is_done.await.expect("the entry is committed");
    }
}

impl Application<Raft> for Callers {
    fn deliver(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Committed(entries) => {
                for (caller, outcome) in entries.iter().flat_map(|it| self.proposals.settle(it)) {
                    assert_eq!(outcome, Outcome::Committed);
                    _ = caller.send(());
                }
            }
            Delivery::Read { read, outcome } => {
                outcome.expect("the node is the leader");
                let at =
                    self.reads.iter().position(|(id, _)| *id == read).expect("the read is waiting");
                _ = self.reads.swap_remove(at).1.send(());
            }
            _ => {}
        }
    }

    fn event(&mut self, _event: Event) {}
}

/// A disk that takes no time and stores nothing. The core reads no entries from it, because the
/// newest ones are in memory.
#[derive(Default)]
struct NoDisk(Mutex<WriteId>);

impl Storage<Record> for NoDisk {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        std::iter::empty()
    }

    fn append(&self, write: WriteId, _record: Record) -> Result<(), StorageError> {
        *self.0.lock().expect("no thread panics while it holds the lock") = write;
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        Ok(*self.0.lock().expect("no thread panics while it holds the lock"))
    }

    async fn fetch(&self, _query: Query) -> Result<Answer, StorageError> {
        unreachable!("no follower lags")
    }

    async fn compact(&self, _before: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}

const WAITING_MAX: usize = 10_000;
