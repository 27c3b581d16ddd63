//! Leader and Followers, Replicated Log: three Raft nodes on threads, with a network and logs in
//! memory.
//!
//! Each thread runs `drive`, which sends messages, writes and syncs records, and delivers entries
//! to the application. The nodes elect a leader, a client finds it and proposes three values, and
//! all three applications receive them in the same order.
//!
//! Run with `cargo example consensus_cluster`.

use std::error::Error;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use bytes::Bytes;
use futures::executor::block_on;
use quorate_consensus::raft::{Config, Delivery, MemoryStore, ProposeError, Raft};
use quorate_consensus::{Membership, Payload};
use quorate_core::{NodeId, Timer as _};
use quorate_transport::{Application, DriveError, Driver, Handle, Network, ThreadTimer, drive};

fn main() -> Result<(), Box<dyn Error>> {
    let network = Network::new();
    let timer = ThreadTimer::start()?;
    let start = |id| start(NodeId(id), &network, &timer);
    let nodes: Vec<Node> = (1..=NODES).map(start).collect::<Result<_, _>>()?;

    for value in VALUES {
        block_on(propose(&nodes, value, &timer))?;
        println!("{value} is proposed");
    }
    for (id, node) in (1..).zip(&nodes) {
        let next = |_| node.delivered.recv_timeout(PATIENCE);
        let delivered: Vec<Bytes> = VALUES.iter().map(next).collect::<Result<_, _>>()?;
        assert_eq!(delivered, VALUES);
        println!("n{id} delivers {}", VALUES.join(", "));
    }

    // `join` replaces the endpoint of a node. Its driver then receives nothing more, and ends.
    for (id, node) in (1..).zip(nodes) {
        drop(network.join(NodeId(id)));
        node.thread.join().map_err(|_| "a driver panicked")??;
    }
    Ok(())
}

/// The handles of a node that runs on its own thread.
struct Node {
    handle: Handle<Raft, Forward>,
    delivered: Receiver<Bytes>,
    thread: JoinHandle<Result<(), DriveError>>,
}

fn start(id: NodeId, network: &Network, timer: &ThreadTimer) -> Result<Node, Box<dyn Error>> {
    let mut config = Config::new(id);
    config.election_timeout = Duration::from_millis(500)..Duration::from_secs(1);
    config.heartbeat_interval = Duration::from_millis(50);
    let founders = Membership::of((1..=NODES).map(NodeId));
    let store = MemoryStore::new();
    let raft = Raft::open(config, founders, &store, id.0, timer.now())?;

    let (sender, delivered) = channel();
    let (driver, handle) = Driver::new(raft, Forward(sender), 100);
    let driver = drive(driver, network.join(id), store, timer.clone());
    let thread = thread::Builder::new().name(id.to_string()).spawn(|| block_on(driver))?;
    Ok(Node { handle, delivered, thread })
}

/// Proposes `value` at one node after the other, until the leader accepts it.
async fn propose(
    nodes: &[Node],
    value: &'static str,
    timer: &ThreadTimer,
) -> Result<(), Box<dyn Error>> {
    loop {
        for node in nodes {
            let data = Bytes::from(value);
            match node.handle.with(|raft, _, now| raft.propose(now, data))?.await? {
                Err(ProposeError::NotLeader { .. }) => {}
                outcome => return Ok(outcome.map(drop)?),
            }
        }
        timer.sleep_until(timer.now() + Duration::from_millis(10)).await;
    }
}

/// An application that sends the committed data to a channel.
struct Forward(Sender<Bytes>);

impl Application<Raft> for Forward {
    fn deliver(&mut self, delivery: Delivery) {
        let Delivery::Committed(entries) = delivery else { return };
        for entry in entries {
            if let Payload::Data(data) = entry.payload {
                _ = self.0.send(data);
            }
        }
    }
}

const NODES: u64 = 3;
const VALUES: [&str; 3] = ["x=1", "y=2", "x=3"];
/// The example fails if an entry is not delivered in this time, which is longer than any election.
const PATIENCE: Duration = Duration::from_secs(20);
