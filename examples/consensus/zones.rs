//! Majority Quorum with zones: every commit is in two data centers. When the smaller one is lost,
//! writes wait until the operator lowers the number of zones.
//!
//! Run with `cargo example consensus_zones`.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::Duration;

use quorate_consensus::raft::{Config, Output, Raft, Role};
use quorate_consensus::{Index, Instant, Membership, NodeId, Protocol as _};

fn main() -> Result<(), Box<dyn Error>> {
    let zones = BTreeMap::from([(LEADER, WEST), (NodeId(2), WEST), (NodeId(3), EAST)]);
    let founders = Membership::of(zones.keys().copied());
    let mut cluster = Cluster::default();
    for id in founders.nodes() {
        let mut config = Config::new(id);
        config.zones = zones.clone();
        config.min_zones = 2;
        cluster.nodes.insert(id, Raft::new(config, founders.clone(), id.0, cluster.now)?);
    }
    cluster.with(LEADER, |raft, now| raft.campaign(now));
    cluster.settle();

    let first = cluster.with(LEADER, |raft, now| raft.propose(now, "x=1".into()))?;
    assert!(report("both zones work", &mut cluster, first.index));

    cluster.nodes.remove(&NodeId(3));
    let second = cluster.with(LEADER, |raft, now| raft.propose(now, "x=2".into()))?;
    assert!(!report("the east is lost", &mut cluster, second.index));

    // The next leader uses its own values, so all nodes get them.
    for id in [LEADER, NodeId(2)] {
        cluster.with(id, |raft, now| raft.set_zones(now, zones.clone(), 1))?;
    }
    assert!(report("min_zones is 1", &mut cluster, second.index));
    Ok(())
}

/// Waits for five seconds. Prints and returns whether the entry at `index` is then committed.
fn report(situation: &str, cluster: &mut Cluster, index: Index) -> bool {
    cluster.wait(Duration::from_secs(5));
    assert_eq!(cluster.leader(), Some(LEADER), "a leader needs no second zone");
    let is_committed = index <= cluster.with(LEADER, |raft, _| raft.status().commit_index);
    let state = if is_committed { "is committed" } else { "waits" };
    println!("{situation:<18}{LEADER} leads, entry {index} {state}");
    is_committed
}

/// Raft nodes in one thread. Messages arrive at once and in order, and disks take no time.
#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<NodeId, Raft>,
    now: Instant,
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
                        Output::Deliver(_) | Output::Event(_) => {}
                    }
                }
            }
            let Some((from, to, message)) = messages.pop_front() else { return };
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

const LEADER: NodeId = NodeId(1);
const WEST: u32 = 1;
const EAST: u32 = 2;
