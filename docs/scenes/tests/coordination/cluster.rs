//! Three members in virtual time, each in a process that can be suspended.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::future::{FutureExt as _, LocalBoxFuture, join};
use quorate::simulated::NodeConfig;
use quorate::{Node, StateMachine, simulated};
use quorate_book::{Cost, Sequence};
use quorate_consensus::raft::{Answer, Query, Record, Role};
use quorate_core::{Instant, NodeId, Storage, StorageError, Timer as _, WriteId};
use quorate_sim::{Delay, Knobs, Network, VirtualTime, VirtualTimer};

pub(super) struct Cluster {
    pub(super) sequence: Sequence,
    /// Whether the process A stands still. If it never resumes, it has crashed.
    pub(super) is_a_suspended: bool,
    processes: Vec<LocalBoxFuture<'static, ()>>,
    time: VirtualTime,
    network: Network,
    syncs: Arc<AtomicU64>,
    began_at: Instant,
}

impl Cluster {
    /// Returns an idle cluster, and the handles of the followers A and B and of the leader.
    pub(super) fn start<S: StateMachine, M, F: Future<Output = ()> + 'static>(
        lanes: &[&str],
        over: impl Fn(Node<S>, VirtualTimer) -> (M, F),
    ) -> (Self, [M; 3]) {
        let time = VirtualTime::new();
        let mut knobs = Knobs::calm();
        knobs.delay = Delay::Const { nanos: 1_000_000 };
        let mut cluster = Self {
            sequence: Sequence::new(lanes),
            is_a_suspended: false,
            processes: Vec::new(),
            network: Network::new(&time, 3, 1, &knobs),
            syncs: Arc::default(),
            began_at: time.now(),
            time: time.clone(),
        };
        let mut nodes = Vec::new();
        let mut members = [1, 2, 3].map(|id| {
            let config = NodeConfig::new(NodeId(id), "", (1..=3).map(|peer| (NodeId(peer), peer)));
            let log = CountingLog { last_write: 0.into(), syncs: Arc::clone(&cluster.syncs) };
            let transport = cluster.network.join(NodeId(id));
            let (node, running) =
                simulated::drive(config, id, log, transport, time.timer()).unwrap();
            nodes.push(node.clone());
            let (member, task) = over(node, time.timer());
            cluster.processes.push(join(running.map(Result::unwrap), task).map(drop).boxed_local());
            member
        });
        cluster.wait(5000);
        let leads = |node: &Node<S>| cluster.run(node.status()).unwrap().raft.role == Role::Leader;
        let leader = nodes.iter().position(leads).unwrap();
        members.swap(leader, 2);
        cluster.processes.swap(leader, 2);
        cluster.began_at = time.now();
        cluster.sequence.at(0);
        (cluster, members)
    }

    /// Runs the processes until `future` ends.
    pub(super) fn run<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        let output = self.time.run(poll_fn(|cx| {
            for process in self.processes.iter_mut().skip(self.is_a_suspended.into()) {
                assert!(process.poll_unpin(cx).is_pending(), "a member has stopped");
            }
            assert!(self.time.now() < self.began_at + Duration::from_secs(100), "the scene hangs");
            future.as_mut().poll(cx)
        }));
        let elapsed = self.time.now().saturating_duration_since(self.began_at);
        self.sequence.at(elapsed.as_millis().try_into().unwrap());
        output
    }

    pub(super) fn wait(&mut self, millis: u64) {
        let timer = self.time.timer();
        self.run(timer.sleep_until(timer.now() + Duration::from_millis(millis)));
    }

    /// Returns the work of all members during `action`, including heartbeats.
    pub(super) fn cost(&mut self, action: impl FnOnce(&mut Self)) -> Cost {
        self.wait(5);
        let messages = self.network.stats().sent;
        self.syncs.store(0, Relaxed);
        action(self);
        self.wait(5);
        Cost { messages: self.network.stats().sent - messages, syncs: self.syncs.load(Relaxed) }
    }
}

/// Counts syncs, and keeps no records, because no member restarts.
struct CountingLog {
    last_write: AtomicU64,
    syncs: Arc<AtomicU64>,
}

impl Storage<Record> for CountingLog {
    type Query = Query;
    type Answer = Answer;

    fn replay(&self) -> impl Iterator<Item = Result<Record, StorageError>> {
        std::iter::empty()
    }

    fn append(&self, write: WriteId, _: Record) -> Result<(), StorageError> {
        self.last_write.store(write.0, Relaxed);
        Ok(())
    }

    async fn sync(&self) -> Result<WriteId, StorageError> {
        self.syncs.fetch_add(1, Relaxed);
        Ok(WriteId(self.last_write.load(Relaxed)))
    }

    async fn fetch(&self, _: Query) -> Result<Answer, StorageError> {
        panic!("the log of a scene must fit into the cache")
    }

    async fn compact(&self, _: WriteId) -> Result<(), StorageError> {
        Ok(())
    }
}
