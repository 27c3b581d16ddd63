//! Change of Members: a Raft cluster grows from three nodes to five and shrinks back to three,
//! while a client writes. No write is lost.
//!
//! Run with `cargo example consensus_membership`.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::Duration;

use quorate_consensus::raft::{Change, Config, Delivery, Output, Raft, Role};
use quorate_consensus::{Instant, Membership, NodeId, Payload, Protocol as _};

fn main() -> Result<(), Box<dyn Error>> {
    let founders = Membership::of((1..=3).map(NodeId));
    let mut cluster = Cluster::default();
    for id in founders.nodes() {
        cluster.nodes.insert(id, Raft::new(Config::new(id), founders.clone(), id.0, cluster.now)?);
    }
    cluster.wait(Duration::from_secs(3));
    let mut written = 0;

    for change in [
        Change::Add(NodeId(4)),
        Change::Add(NodeId(5)),
        Change::Remove(NodeId(1)),
        Change::Remove(NodeId(2)),
    ] {
        if let Change::Add(id) = change {
            // The new node knows no members, and waits until the leader contacts it.
            let raft = Raft::new(Config::new(id), Membership::default(), id.0, cluster.now)?;
            cluster.nodes.insert(id, raft);
        }
        let leader = cluster.leader().ok_or("there is no leader")?;
        cluster.with(leader, |raft, now| raft.change_membership(now, change.clone()))?;
        written += write(&mut cluster);
        let leader = cluster.leader().ok_or("there is no leader")?;
        let members = cluster.with(leader, |raft, _| raft.membership().to_string());
        println!("{change:<10} {members}");
    }

    let leader = cluster.leader().ok_or("there is no leader")?;
    let members = cluster.with(leader, |raft, _| raft.membership().clone());
    assert_eq!(members, Membership::of([3, 4, 5].map(NodeId)));
    for id in members.nodes() {
        let held = cluster.delivered.iter().filter(|(node, _)| *node == id);
        let held: usize = held.map(|(_, delivery)| count(delivery)).sum();
        println!("{id} has {held} of {written} writes");
        assert_eq!(held, written);
    }
    Ok(())
}

/// Proposes ten writes a second at the leader, for three seconds. Returns how many were accepted.
fn write(cluster: &mut Cluster) -> usize {
    let mut written = 0;
    for _ in 0..30 {
        if let Some(leader) = cluster.leader() {
            // A leader that transfers its leadership accepts no proposals.
            let proposed = cluster.with(leader, |raft, now| raft.propose(now, "x".into()));
            if proposed.is_ok() {
                written += 1;
            }
        }
        cluster.wait(Duration::from_millis(100));
    }
    written
}

/// Returns the number of committed writes in a delivery.
fn count(delivery: &Delivery) -> usize {
    let Delivery::Committed(entries) = delivery else { return 0 };
    entries.iter().filter(|entry| matches!(entry.payload, Payload::Data(_))).count()
}

/// Raft nodes in one thread. Messages arrive at once and in order, and disks take no time.
#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<NodeId, Raft>,
    now: Instant,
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
