//! Replicated Log in many groups: three nodes run a thousand Raft groups.
//!
//! Each group has its own core and its own deadline. The messages that all groups of a node send to
//! another node at the same time share one packet.
//!
//! Run with `cargo run --release --example consensus_many_groups`.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::time::Duration;

use quorate_consensus::raft::{Config, Message, Output, Raft, Role};
use quorate_consensus::{Instant, Membership, NodeId, Protocol as _};

/// Messages from one node to another, with the number of the group of each.
type Packet = Vec<(usize, Message)>;

/// One node, with its member of every group.
struct Node {
    id: NodeId,
    groups: Vec<Raft>,
    /// The next deadline of each group, and outdated deadlines before it.
    deadlines: BTreeSet<(Instant, usize)>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut nodes = (1..=3).map(|id| Node::new(NodeId(id))).collect::<Result<Vec<_>, _>>()?;
    let mut now = Instant::default();
    let mut messages = 0;
    let mut packets = 0;
    let mut in_flight: Vec<(NodeId, NodeId, Packet)> = Vec::new();
    for step in 0..500 {
        now = now + Duration::from_millis(10);
        let mut sent = Vec::new();
        for node in &mut nodes {
            let received = in_flight.extract_if(.., |(_, to, _)| *to == node.id);
            let received: Vec<_> = received.collect();
            sent.extend(node.step(now, received).into_iter().map(|(to, it)| (node.id, to, it)));
        }
        in_flight = sent;
        // The last second, after all elections.
        if 400 <= step {
            packets += in_flight.len();
            messages += in_flight.iter().map(|(_, _, packet)| packet.len()).sum::<usize>();
        }
    }
    let leads = |node: &Node| {
        node.groups.iter().filter(|group| group.status().role == Role::Leader).count()
    };
    let leaders: Vec<usize> = nodes.iter().map(leads).collect();
    println!("{GROUPS} groups, led by {leaders:?}");
    println!("in a second: {messages} messages in {packets} packets");
    assert_eq!(leaders.iter().sum::<usize>(), GROUPS);
    assert!(20 * packets < messages, "messages share packets");
    Ok(())
}

impl Node {
    fn new(id: NodeId) -> Result<Self, Box<dyn Error>> {
        let founders = Membership::of((1..=3).map(NodeId));
        let group = |number: usize| {
            let seed = 10 * number as u64 + id.0;
            Raft::new(Config::new(id), founders.clone(), seed, Instant::default())
        };
        let groups = (0..GROUPS).map(group).collect::<Result<Vec<_>, _>>()?;
        let mut node = Self { id, groups, deadlines: BTreeSet::new() };
        (0..GROUPS).for_each(|group| node.schedule(group));
        Ok(node)
    }

    /// Handles the received packets and the expired deadlines, and returns a packet for each node
    /// that has messages.
    fn step(
        &mut self,
        now: Instant,
        received: Vec<(NodeId, NodeId, Packet)>,
    ) -> BTreeMap<NodeId, Packet> {
        let mut busy = BTreeSet::new();
        for (from, _, packet) in received {
            for (group, message) in packet {
                self.groups[group].handle_message(now, from, message);
                busy.insert(group);
            }
        }
        // The cost depends only on the groups whose deadline has expired.
        while let Some(&(at, group)) = self.deadlines.first()
            && at <= now
        {
            self.deadlines.pop_first();
            self.groups[group].handle_timeout(now);
            busy.insert(group);
        }
        let mut packets: BTreeMap<NodeId, Packet> = BTreeMap::new();
        for group in busy {
            while let Some(output) = self.groups[group].poll_output() {
                match output {
                    Output::Persist { write, .. } => {
                        self.groups[group].handle_persisted(now, write);
                    }
                    Output::Send { to, message } => {
                        packets.entry(to).or_default().push((group, message));
                    }
                    _ => {}
                }
            }
            self.schedule(group);
        }
        packets
    }

    /// Adds the next deadline of a group. The old one stays: a core ignores timeouts that come
    /// early.
    fn schedule(&mut self, group: usize) {
        let at = self.groups[group].poll_timeout();
        self.deadlines.extend(at.map(|at| (at, group)));
    }
}

const GROUPS: usize = 1_000;
