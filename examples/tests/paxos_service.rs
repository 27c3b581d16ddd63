//! Registers on logs and TCP, behind slow relays.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::paxos::{Config, Failed, Register, State};
use quorate_consensus::{Majority, NodeId};
use quorate_core::Timer as _;
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Callers, Driver, Handle, Tokio, TokioTimer, drive};
use quorate_wal::RecordStore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::link::{Link, setting};

/// `BYTES_PER_SECOND=1250000` runs 10 Mbit/s instead of 128 kbit/s.
#[tokio::test]
async fn values_cross_slow_links_about_as_often_as_fast_ones() {
    let bytes_per_second = setting("BYTES_PER_SECOND", 16_000);
    // One value keeps a link busy for half a second, which is many times the first delay of a
    // repetition.
    let value_bytes = bytes_per_second / 2;
    let fast = timeout(PATIENCE, write_in_turns(value_bytes, 1 << 40)).await.unwrap();
    let slow = timeout(PATIENCE, write_in_turns(value_bytes, bytes_per_second)).await.unwrap();
    println!("{fast} bytes on fast links, and {slow} at {bytes_per_second} bytes per second");
    assert!(slow >= 4 * value_bytes, "the values have passed the relays");
    assert!(slow * 10 <= fast * 12, "{slow} bytes instead of {fast}");
}

/// Writes at two nodes, and reads at the third. Returns the bytes through the relays.
async fn write_in_turns(value_bytes: u64, bytes_per_second: u64) -> u64 {
    let directory = tempfile::tempdir().expect("there is room");
    let link = Link::new(bytes_per_second);
    let mut drivers = JoinSet::new();
    let nodes = VOTERS.map(|id| Node::start(id, directory.path(), &mut drivers));
    for node in &nodes {
        for other in nodes.iter().filter(|other| other.id != node.id) {
            node.tcp.set_peer(other.id, link.to(other.tcp.local_address()).await);
        }
    }
    for node in &nodes {
        node.read().await;
    }

    link.take_carried_bytes();
    let length = usize::try_from(value_bytes).expect("it is short");
    nodes[0].write(vec![1; length].into()).await;
    nodes[1].write(vec![2; length].into()).await;
    assert_eq!(nodes[2].read().await.value, vec![2; length]);
    // A request ends with the answers of a majority, so further messages are on their way.
    let mut carried_bytes = 0;
    while let bytes @ 100.. = link.take_carried_bytes() {
        carried_bytes += bytes;
        sleep(Duration::from_millis(600)).await;
    }
    for node in &nodes {
        assert_eq!(node.tcp.stats().sessions, 2, "no connection of {} was closed", node.id);
    }
    carried_bytes
}

struct Node {
    id: NodeId,
    handle: Handle<Register, Callers<Result<State, Failed>>>,
    tcp: Tcp,
}

impl Node {
    fn start(id: NodeId, parent: &Path, drivers: &mut JoinSet<()>) -> Self {
        let config = tcp::Config::new(id, (Ipv4Addr::LOCALHOST, 0).into(), BTreeMap::new(), 1);
        let tcp = Tcp::start(Tokio, config).expect("a port is free");
        let directory = parent.join(id.to_string());
        let (log, _) = RecordStore::open(directory, quorate_wal::Config::default())
            .expect("the directory is new");
        let mut config = Config::new(id);
        config.timeout = PATIENCE;
        let voters = Majority::new(VOTERS).expect("they differ");
        let timer = TokioTimer::new();
        let register = Register::new(config, voters, [], id.0, timer.now()).expect("it is valid");
        let (driver, handle) = Driver::new(register, Callers::default(), 100);
        let transport = tcp.clone();
        drivers.spawn(async move { drive(driver, transport, log, timer).await.expect("it runs") });
        Self { id, handle, tcp }
    }

    async fn read(&self) -> State {
        let outcome = self.handle.call(|register, now| register.read(now)).await;
        outcome.expect("the node runs").expect("the read succeeds")
    }

    async fn write(&self, value: Bytes) {
        let outcome = self.handle.call(|register, now| register.write(now, value)).await;
        outcome.expect("the node runs").expect("the write succeeds");
    }
}

const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// Ends a test that would hang.
const PATIENCE: Duration = Duration::from_secs(120);
