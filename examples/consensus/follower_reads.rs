//! Follower Reads: the read policies of Raft, and how many messages each of them costs.
//!
//! Run with `cargo example consensus_follower_reads`.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::Duration;

use quorate_consensus::raft::{Config, Delivery, Output, Raft, ReadPolicy, Role};
use quorate_consensus::{Index, Instant, Membership, NodeId, Protocol as _};

fn main() -> Result<(), Box<dyn Error>> {
    let founders = Membership::of((1..=3).map(NodeId));
    let mut cluster = Cluster::default();
    for id in founders.nodes() {
        let mut config = Config::new(id);
        config.lease_reads = true;
        cluster.nodes.insert(id, Raft::new(config, founders.clone(), id.0, cluster.now)?);
    }
    cluster.wait(Duration::from_secs(4));
    let leader = cluster.leader().ok_or("there is no leader")?;
    let follower = NodeId(1 + leader.0 % 3);
    let written = cluster.with(leader, |raft, now| raft.propose(now, "x=1".into()))?.index;
    // With the next heartbeats, the followers learn the commit index and its age.
    cluster.wait(Duration::from_secs(1));

    let stale = ReadPolicy::Stale { max_age: Duration::from_secs(1), max_lag: 0 };
    for (name, node, policy, expected) in [
        ("follower, linearizable", follower, ReadPolicy::Index, 6),
        ("follower, at least a known write", follower, ReadPolicy::AtLeast(written), 0),
        ("follower, at most a second old", follower, stale, 0),
        ("leader, linearizable", leader, ReadPolicy::Index, 4),
        ("leader, linearizable by its lease", leader, ReadPolicy::Lease, 0),
    ] {
        let (index, messages) = read(&mut cluster, node, policy)?;
        println!("{name:<33}  index {index}, {messages} messages");
        assert_eq!((index, messages), (written, expected));
    }
    Ok(())
}

/// Reads at a node. Returns the index that the node must have applied before it answers, and the
/// number of messages that this took.
fn read(
    cluster: &mut Cluster,
    node: NodeId,
    policy: ReadPolicy,
) -> Result<(Index, u64), Box<dyn Error>> {
    let before = cluster.sent;
    let id = cluster.with(node, |raft, now| raft.read(now, policy))?;
    cluster.settle();
    for (_, delivery) in std::mem::take(&mut cluster.delivered) {
        if let Delivery::Read { read, outcome } = delivery
            && read == id
        {
            return Ok((outcome?, cluster.sent - before));
        }
    }
    Err("there is no answer".into())
}

/// Raft nodes in one thread. Messages arrive at once and in order, and disks take no time.
#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<NodeId, Raft>,
    now: Instant,
    /// The number of messages so far.
    sent: u64,
    delivered: Vec<(NodeId, Delivery)>,
}

impl Cluster {
    fn with<R>(&mut self, id: NodeId, command: impl FnOnce(&mut Raft, Instant) -> R) -> R {
        command(self.nodes.get_mut(&id).expect("the node runs"), self.now)
    }

    /// Advances the clock by `time`, in steps of 10 ms.
    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        self.settle();
        while self.now < end {
            self.now = self.now + Duration::from_millis(10);
            for raft in self.nodes.values_mut() {
                raft.handle_timeout(self.now);
            }
            self.settle();
        }
    }

    /// Delivers messages until no node has any output left.
    fn settle(&mut self) {
        let mut messages = VecDeque::new();
        loop {
            for (id, raft) in &mut self.nodes {
                while let Some(output) = raft.poll_output() {
                    match output {
                        Output::Send { to, message } => messages.push_back((*id, to, message)),
                        Output::Persist { write, .. } => raft.handle_persisted(self.now, write),
                        Output::Fetch { .. } => unreachable!("the whole log fits into the cache"),
                        Output::Deliver(delivery) => self.delivered.push((*id, delivery)),
                        Output::Event(_) => {}
                    }
                }
            }
            let Some((from, to, message)) = messages.pop_front() else { return };
            self.sent += 1;
            if let Some(raft) = self.nodes.get_mut(&to) {
                raft.handle_message(self.now, from, message);
            }
        }
    }

    /// Returns the leader with the highest term.
    fn leader(&self) -> Option<NodeId> {
        let leaders = self.nodes.iter().filter(|(_, raft)| raft.status().role == Role::Leader);
        leaders.max_by_key(|(_, raft)| raft.status().term).map(|(id, _)| *id)
    }
}
