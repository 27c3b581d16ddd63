//! Three nodes that count their work. They share one thread, and their clock stands still after the
//! election, so the schedule is fixed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate::simulated::NodeConfig;
use quorate::{Node, NodeId, StateMachine, simulated};
use quorate_core::{Closed, Instant, Timer, Transport};
use quorate_raft_store::RaftStore;
use quorate_transport::Network;
use quorate_wal::Memory;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

pub(crate) struct Cluster<S: StateMachine> {
    pub(crate) runtime: Runtime,
    nodes: Vec<Node<S>>,
    stores: Vec<RaftStore<Memory>>,
    messages: Arc<AtomicU64>,
}

/// The work of all nodes and callers for one write.
#[derive(Debug)]
pub(crate) struct Costs {
    pub(crate) syncs: f64,
    /// Only those between nodes.
    pub(crate) messages: f64,
    /// Includes the zeros that the logs write ahead.
    pub(crate) written_bytes: f64,
    pub(crate) allocations: f64,
}

impl<S: StateMachine> Cluster<S> {
    pub(crate) fn new() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("tokio starts");
        let mut cluster =
            Self { runtime, nodes: Vec::new(), stores: Vec::new(), messages: Arc::default() };

        let network = Network::new();
        let clock = Clock(watch::Sender::default());
        for id in IDS {
            cluster.start(id, &network, clock.clone());
        }

        // Ten seconds pass, in which the nodes elect a leader.
        cluster.runtime.block_on(async {
            for _ in 0..1000 {
                clock.0.send_modify(|now| *now = *now + Duration::from_millis(10));
                tokio::task::yield_now().await;
            }
        });
        cluster
    }

    pub(crate) fn leader(&self) -> Node<S> {
        let status = self.runtime.block_on(self.nodes[0].status()).expect("the node runs");
        let at = IDS.iter().position(|id| status.raft.leader == Some(*id));
        self.nodes[at.expect("ten seconds are enough for an election")].clone()
    }

    /// Lets `callers` write in loops, and returns the mean costs in a warm cluster.
    pub(crate) fn measure(&self, callers: u32, write: impl AsyncFn(Bytes, Bytes)) -> Costs {
        let run = |writes: u32| {
            let write_in_loop = async |caller: u32| {
                let key = Bytes::from(format!("key-{caller:06}"));
                for _ in 0..writes / callers {
                    write(key.clone(), Bytes::from_static(&[7; 256])).await;
                }
            };
            self.runtime.block_on(join_all((0..callers).map(write_in_loop)));
        };
        run(WARMUP_ROUNDS * callers);

        let before = self.totals();
        let memory = allocation_counter::measure(|| run(WRITES));
        let after = self.totals();

        let mean = |total: u64| total as f64 / f64::from(WRITES);
        Costs {
            syncs: mean(after.syncs - before.syncs),
            messages: mean(after.messages - before.messages),
            written_bytes: mean(after.written_bytes - before.written_bytes),
            allocations: mean(memory.count_total),
        }
    }

    fn start(&mut self, id: NodeId, network: &Network, clock: Clock) {
        let opened = RaftStore::inline_marked(Memory::new(), quorate_wal::Config::default());
        let (store, _) = opened.expect("the disk is empty");
        let config = NodeConfig::new(id, "", IDS.map(|id| (id, id)));
        let transport = Counted { inner: network.join(id), messages: Arc::clone(&self.messages) };

        let started = simulated::drive(config, id.0, store.clone(), transport, clock);
        let (node, running) = started.expect("the configuration is valid");
        self.runtime.spawn(running);
        self.nodes.push(node);
        self.stores.push(store);
    }

    fn totals(&self) -> Totals {
        let logs = || self.stores.iter().map(|store| store.records().wal().stats());
        Totals {
            syncs: logs().map(|log| log.syncs).sum(),
            messages: self.messages.load(Ordering::Relaxed),
            written_bytes: logs().map(|log| log.bytes_written).sum(),
        }
    }
}

impl Costs {
    #[track_caller]
    pub(crate) fn assert_at_most(&self, max: &Self) {
        let is_within = self.syncs <= max.syncs
            && self.messages <= max.messages
            && self.written_bytes <= max.written_bytes
            && self.allocations <= max.allocations;
        assert!(is_within, "{self:?} exceed {max:?}");
    }
}

struct Totals {
    syncs: u64,
    messages: u64,
    written_bytes: u64,
}

#[derive(Clone)]
struct Clock(watch::Sender<Instant>);

impl Timer for Clock {
    fn now(&self) -> Instant {
        *self.0.borrow()
    }

    async fn sleep_until(&self, at: Instant) {
        self.0.subscribe().wait_for(|now| *now >= at).await.expect("`self` keeps it open");
    }
}

struct Counted<T> {
    inner: T,
    messages: Arc<AtomicU64>,
}

impl<T: Transport> Transport for Counted<T> {
    async fn send(&self, to: NodeId, frame: Bytes) {
        self.messages.fetch_add(1, Ordering::Relaxed);
        self.inner.send(to, frame).await;
    }

    async fn recv(&self) -> Result<(NodeId, Bytes), Closed> {
        self.inner.recv().await
    }
}

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Enough for the congestion windows to open, and for the leader to defer its announcements.
const WARMUP_ROUNDS: u32 = 50;

const WRITES: u32 = 2048;
