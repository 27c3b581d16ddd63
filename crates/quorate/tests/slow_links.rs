//! An emptied follower catches up over a slow link.
//!
//! This command chooses the size and the speed of the test with sockets, and prints its figures:
//!
//! ```text
//! STATE_BYTES=44000000 BYTES_PER_SECOND=1500000 cargo test -p quorate a_stall_once -- --nocapture
//! ```

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate::quorate_core::Timer as _;
use quorate::{Config, Node, NodeId, StateMachine, Status, StopError, simulated};
use quorate_harness::Ports;
use quorate_raft_store::RaftStore;
use quorate_sim::{Bandwidth, Delay, Disk, Knobs, Network, VirtualTime};
use quorate_wal::RecordStore;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, sleep_until};

/// Texts in numbered slots. Overwriting a slot makes the log grow, but not the state.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Slots(BTreeMap<u64, String>);

#[derive(Deserialize, Serialize)]
struct Put {
    slot: u64,
    text: String,
}

impl StateMachine for Slots {
    type Command = Put;
    type Answer = ();

    fn apply(&mut self, put: Put) {
        self.0.insert(put.slot, put.text);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "campaign"]
async fn a_snapshot_crosses_a_slow_link_with_a_stall_once() {
    let slots = setting("STATE_BYTES", 8_000_000) / TEXT_BYTES;
    let state_bytes = slots * TEXT_BYTES;
    let link = Arc::new(Link {
        bytes_per_second: setting("BYTES_PER_SECOND", 4_000_000),
        stall_after_bytes: state_bytes / 3,
        is_slow: AtomicBool::new(false),
        carried_bytes: AtomicU64::new(0),
    });
    let directory = tempfile::tempdir().expect("there is a place for a directory");
    let ports = Ports::for_test(3);
    let mut peers = BTreeMap::new();
    for (id, address) in IDS.into_iter().zip(ports.addresses()) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("there is a free port");
        peers.insert(id, listener.local_addr().expect("the socket is bound"));
        tokio::spawn(Arc::clone(&link).relay(listener, *address));
    }
    let mut configs = BTreeMap::new();
    let mut nodes = BTreeMap::new();
    for (id, address) in IDS.into_iter().zip(ports.addresses()) {
        let mut config = Config::new(id, directory.path().join(id.to_string()), peers.clone());
        config.listen = Some(address.to_string());
        nodes.insert(id, Node::<Slots>::start(config.clone()).await.expect("the port is free"));
        configs.insert(id, config);
    }

    let mut written = 0;
    for slot in 0..slots {
        nodes[&IDS[0]].write(put(slot)).await.expect("there is a leader");
    }
    let filled = status(&nodes[&IDS[0]]).await.applied;
    let leader = status(&nodes[&IDS[0]]).await.raft.leader.expect("it has just committed");
    while status(&nodes[&leader]).await.raft.snapshot_index < filled {
        nodes[&leader].write(put(written % slots)).await.expect("there is a leader");
        written += 1;
    }
    let before = status(&nodes[&leader]).await.raft;
    let entry_bytes = (before.last_index.0 - before.snapshot_index.0) * TEXT_BYTES;

    let follower = IDS.into_iter().rfind(|id| *id != leader).expect("there are three nodes");
    nodes.remove(&follower).expect("it runs").stop().await;
    std::fs::remove_dir_all(&configs[&follower].data).expect("the node has stopped");
    link.is_slow.store(true, Ordering::Relaxed);
    let began = Instant::now();
    let node = Node::<Slots>::start(configs[&follower].clone()).await.expect("the port is free");
    let max_bytes = state_bytes * 6 / 5 + entry_bytes;
    let mut carried_bytes = 0;
    while status(&node).await.applied < before.last_index {
        sleep(Duration::from_millis(20)).await;
        carried_bytes = link.carried_bytes.load(Ordering::Relaxed);
        assert!(carried_bytes <= max_bytes, "the links carry more than {max_bytes} bytes");
    }
    println!(
        "a state of {state_bytes} bytes and later entries of {entry_bytes} bytes arrived after \
         {:.1?}; the links carried {carried_bytes} bytes",
        began.elapsed()
    );
    assert!(carried_bytes >= state_bytes, "the state has passed the relays");
    assert_eq!(node.read(|slots| slots.0.len() as u64).await, Ok(slots));
}

/// The settings and the counter of all relays.
struct Link {
    bytes_per_second: u64,
    /// A connection stalls for a second after it has carried this much in one direction.
    stall_after_bytes: u64,
    /// Until this is set, the relays are fast and count nothing.
    is_slow: AtomicBool,
    carried_bytes: AtomicU64,
}

impl Link {
    /// Passes all connections to `listener` on to `target`.
    async fn relay(self: Arc<Self>, listener: TcpListener, target: SocketAddr) {
        while let Ok((caller, _)) = listener.accept().await {
            let link = Arc::clone(&self);
            tokio::spawn(async move {
                let callee = TcpStream::connect(target).await?;
                caller.set_nodelay(true)?;
                callee.set_nodelay(true)?;
                tokio::select! {
                    ended = link.copy(&caller, &callee) => ended,
                    ended = link.copy(&callee, &caller) => ended,
                }
            });
        }
    }

    async fn copy(&self, from: &TcpStream, to: &TcpStream) -> io::Result<()> {
        let mut buffer = vec![0; 16 << 10];
        let mut free_at = Instant::now();
        let mut carried_bytes = 0;
        loop {
            from.readable().await?;
            let length = match from.try_read(&mut buffer) {
                Ok(0) => return Ok(()),
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                outcome => outcome?,
            };
            if self.is_slow.load(Ordering::Relaxed) {
                let bytes = length as u64;
                self.carried_bytes.fetch_add(bytes, Ordering::Relaxed);
                // Timers are a little late, so a busy link may make up for some milliseconds.
                free_at = free_at.max(Instant::now() - Duration::from_millis(5));
                free_at += Duration::from_nanos(bytes * 1_000_000_000 / self.bytes_per_second);
                if (carried_bytes..carried_bytes + bytes).contains(&self.stall_after_bytes) {
                    free_at += Duration::from_secs(1);
                }
                carried_bytes += bytes;
                sleep_until(free_at).await;
            }
            write_all(to, &buffer[..length]).await?;
        }
    }
}

async fn write_all(to: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        to.writable().await?;
        match to.try_write(bytes) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            written => bytes = &bytes[written?..],
        }
    }
    Ok(())
}

/// The log reaches its limit before the follower has caught up. If the leader then took a snapshot,
/// the follower would need that one too, and so on.
#[test]
#[ignore = "campaign"]
fn a_follower_catches_up_on_a_link_that_is_half_again_as_fast_as_the_writes() {
    const SLOTS: u64 = 128;
    const WRITES_PER_SECOND: u64 = 10;
    let mut cluster = VirtualCluster::new();
    let mut written = 0;
    while written < SLOTS || cluster.status(IDS[0]).raft.snapshot_index.0 == 0 {
        cluster.write(IDS[0], written % SLOTS);
        written += 1;
    }
    let leader = cluster.status(IDS[0]).raft.leader.expect("it has just committed");
    while cluster.status(leader).raft.snapshot_index.0 == 0 {
        cluster.write(leader, 0);
    }

    let follower = IDS.into_iter().rfind(|id| *id != leader).expect("there are three nodes");
    let bandwidth = Bandwidth::new(WRITES_PER_SECOND * TEXT_BYTES * 3 / 2);
    cluster.network.throttle(leader, follower, bandwidth);
    cluster.start_empty(follower);
    let timer = cluster.time.timer();
    let mut next_write_at = timer.now();
    for written in 0.. {
        let lag = cluster.status(leader).applied.0 - cluster.status(follower).applied.0;
        if lag <= WRITES_PER_SECOND / 2 {
            break;
        }
        // The link gains a third of its speed on the writes, so it needs about 2 x SLOTS of them.
        assert!(written < 4 * SLOTS, "the follower lacks {lag} entries");
        cluster.write(leader, written % SLOTS);
        next_write_at = next_write_at + Duration::from_millis(1000 / WRITES_PER_SECOND);
        cluster.run(timer.sleep_until(next_write_at));
    }
}

#[test]
fn distant_nodes_with_the_timeouts_of_the_operating_guide_are_ready() {
    let mut knobs = Knobs::calm();
    knobs.delay = Delay::Const { nanos: 300_000_000 };
    let mut cluster = VirtualCluster::with(&knobs, |config| {
        config.election_timeout = Duration::from_secs(6)..Duration::from_secs(12);
        config.heartbeat_interval = Duration::from_millis(900);
        config.request_timeout = Duration::from_secs(60);
    });

    for id in IDS {
        cluster.write(id, 0);
        let node = cluster.nodes[&id].clone();
        for _ in 0..10 {
            let health = cluster.run(node.health());
            assert!(health.is_ready, "{id}: {health:?}");
        }
    }
}

/// Three nodes in virtual time.
struct VirtualCluster {
    time: VirtualTime,
    network: Network,
    nodes: BTreeMap<NodeId, Node<Slots>>,
    running: BTreeMap<NodeId, Running>,
    starts: u64,
    configure: fn(&mut simulated::NodeConfig),
}

type Running = Pin<Box<dyn Future<Output = Result<(), StopError>>>>;

impl VirtualCluster {
    fn new() -> Self {
        Self::with(&Knobs::calm(), |_| {})
    }

    fn with(knobs: &Knobs, configure: fn(&mut simulated::NodeConfig)) -> Self {
        let time = VirtualTime::new();
        let network = Network::new(&time, IDS.len(), 1, knobs);
        let mut cluster = Self {
            time,
            network,
            nodes: BTreeMap::new(),
            running: BTreeMap::new(),
            starts: 0,
            configure,
        };
        for id in IDS {
            cluster.start_empty(id);
        }
        cluster
    }

    /// Starts a node on an empty disk. A node with this id that runs is killed.
    fn start_empty(&mut self, id: NodeId) {
        self.running.remove(&id);
        self.starts += 1;
        let mut config =
            simulated::NodeConfig::new(id, "", IDS.map(|id| (id, format!("{id}:7100"))));
        (self.configure)(&mut config);
        let mut log = quorate_wal::Config::default();
        log.seed = Some(self.starts);
        let (records, _) = RecordStore::open_inline(Disk::default(), log).expect("it is empty");
        let storage = RaftStore::inline(records);
        let endpoint = self.network.join(id);
        let started = simulated::drive(config, self.starts, storage, endpoint, self.time.timer());
        let (node, running) = started.expect("the configuration is valid");
        self.nodes.insert(id, node);
        self.running.insert(id, Box::pin(running));
    }

    fn write(&mut self, id: NodeId, slot: u64) {
        let node = self.nodes[&id].clone();
        self.run(node.write(put(slot))).expect("there is a leader");
    }

    fn status(&mut self, id: NodeId) -> Status {
        let node = self.nodes[&id].clone();
        self.run(status(&node))
    }

    /// Runs all nodes until `future` is done.
    fn run<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        let running = &mut self.running;
        self.time.run(poll_fn(|cx| {
            running.retain(|_, node| node.as_mut().poll(cx).is_pending());
            future.as_mut().poll(cx)
        }))
    }
}

fn put(slot: u64) -> Put {
    Put { slot, text: "x".repeat(usize::try_from(TEXT_BYTES).expect("the number is small")) }
}

async fn status(node: &Node<Slots>) -> Status {
    node.status().await.expect("the node runs")
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("the variable is a number"))
}

const IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

const TEXT_BYTES: u64 = 250_000;
