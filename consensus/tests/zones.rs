//! Quorums in several zones, and the procedure of the manual for a lost data center.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use proptest::prelude::*;
use quorate_consensus::raft::{
    Change, Config, ConfigError, Delivery, HardState, Output, Raft, Record, Recovered, Role,
};
use quorate_consensus::{
    Entry, Flexible, Index, Instant, LogId, Majority, Membership, NodeId, Payload, Protocol as _,
    Quorum as _, QuorumError, Rule, Term, Zoned,
};
use quorate_core::SplitMix64;

type AnyError = Box<dyn std::error::Error>;

#[test]
fn the_committed_index_needs_a_majority_and_two_zones() -> Result<(), AnyError> {
    let cases: [(&[u32], &[u64], u64); 4] = [
        (&[1, 1, 2], &[9, 7, 3], 3),
        (&[1, 1, 2], &[3, 7, 9], 7),
        (&[1, 1, 2, 2, 3], &[9, 9, 4, 4, 4], 4),
        (&[1, 1, 2, 2, 3], &[9, 9, 9, 4, 4], 9),
    ];
    for (zones, reached, expect) in cases {
        let zones = by_node(zones);
        let reached = by_node(reached);
        let voters = Zoned::new(Majority::new(zones.keys().copied())?, zones, 2)?;
        assert_eq!(voters.committed(&|node| Index(reached[&node])), Index(expect), "{reached:?}");
    }
    Ok(())
}

proptest! {
    /// Some voters have no zone, and some nodes with a zone are no voters.
    #[test]
    fn zones_restrict_only_write_quorums(
        reached in prop::collection::btree_map((0..9_u64).prop_map(NodeId), 0..6_u64, 1..9),
        zones in prop::collection::btree_map((0..9_u64).prop_map(NodeId), 0..4_u32, 0..12),
        min_zones in 0..4_usize,
    ) {
        let majority = Majority::new(reached.keys().copied())?;
        let zones_with = |index| {
            let has = |node: &NodeId| reached.get(node).is_some_and(|it| index <= *it);
            (0..4).filter(|zone| zones.iter().any(|(node, it)| it == zone && has(node))).count()
        };
        let is_spread = |index| min_zones <= 1 || min_zones <= zones_with(index);
        let made = Zoned::new(majority.clone(), zones.clone(), min_zones);
        if !is_spread(0) {
            let zones = zones_with(0);
            prop_assert_eq!(made, Err(QuorumError::TooFewZones { zones, min_zones }));
            return Ok(());
        }
        let zoned = made?;
        let committed = zoned.committed(&|node| Index(reached[&node]));
        for index in 0..7 {
            let has = |node| index <= reached[&node];
            let expect = majority.is_write_quorum(&has) && is_spread(index);
            prop_assert_eq!(zoned.is_write_quorum(&has), expect);
            prop_assert_eq!(Index(index) <= committed, expect);
            prop_assert_eq!(zoned.is_read_quorum(&has), majority.is_read_quorum(&has));
        }
    }
}

/// Source: the replication and view-change quorums of `TigerBeetle`, for 1 to 6 replicas.
#[test]
fn raft_accepts_quorum_sizes_only_if_read_quorums_meet() {
    let found = |voters, read, write| {
        let founders = Membership::of((1..=voters).map(NodeId));
        let founders = founders.with_rule(Rule::Flexible { read, write });
        Raft::new(Config::new(NodeId(1)), founders, 1, Instant::default()).err()
    };
    for (voters, write, read) in [(1, 1, 1), (2, 2, 2), (3, 2, 2), (4, 2, 3), (5, 3, 3), (6, 3, 4)]
    {
        assert_eq!(found(voters, read, write), None, "{voters} voters");
    }
    assert_eq!(found(4, 2, 3), Some(ConfigError::Quorum(QuorumError::ReadsApart)));
}

#[test]
fn zones_do_not_change_whether_read_quorums_meet() -> Result<(), AnyError> {
    let zones = by_node(&[1, 1, 2, 2]);
    for (read, reads_meet) in [(2, false), (3, true)] {
        let inner = Flexible::new(zones.keys().copied(), read, 3)?;
        assert_eq!(Zoned::new(inner, zones.clone(), 2)?.reads_meet(), reads_meet, "{read} read");
    }
    Ok(())
}

#[test]
fn a_cluster_continues_from_the_newest_log_of_the_smaller_data_center() -> Result<(), AnyError> {
    let mut runs_with_loss = 0;
    for seed in 0..40 {
        assert_eq!(lose_the_majority(seed, 2)?, 0, "seed {seed}");
        runs_with_loss += usize::from(0 < lose_the_majority(seed, 1)?);
    }
    assert!(0 < runs_with_loss, "with one zone, acknowledged writes are lost in some runs");
    Ok(())
}

/// Writes to n1, n2 and n3 in one zone and n4 and n5 in another, loses the first zone, and follows
/// the manual. Returns the number of acknowledged entries that n4 or n5 lack afterwards.
fn lose_the_majority(seed: u64, min_zones: usize) -> Result<usize, AnyError> {
    let mut cluster = Cluster::default();
    let zones = by_node(&[1, 1, 1, 2, 2]);
    for &id in zones.keys() {
        let mut config = Config::new(id);
        config.zones = zones.clone();
        config.min_zones = min_zones;
        let raft = Raft::new(config, Membership::of(zones.keys().copied()), id.0, cluster.now)?;
        cluster.nodes.insert(id, raft);
    }
    cluster.with(NodeId(1), Raft::campaign);
    let mut random = SplitMix64::new(seed);
    for number in 0..20 {
        cluster.unreachable = [4, 5].map(NodeId).into();
        cluster.unreachable.retain(|_| random.below(3) != 0);
        cluster.with(NodeId(1), |raft, now| raft.propose(now, format!("v{number}").into()))?;
        cluster.wait(Duration::from_millis(random.below(200)));
    }
    let acknowledged = cluster.delivered[&NodeId(1)].clone();
    cluster.nodes.retain(|id, _| zones[id] == 2);
    cluster.unreachable.clear();

    cluster.restart_all()?;
    let (&newest, raft) = cluster.nodes.iter().max_by_key(|(_, it)| last(it)).ok_or("no node")?;
    let term = cluster.nodes.values().map(|raft| raft.status().term).max().ok_or("no node")?;
    let stored = cluster.records[&newest].iter().rev().find_map(|record| match record {
        Record::HardState(state) => Some(*state),
        _ => None,
    });
    let records = sole_voter(newest, raft.status().last_index, term, stored.ok_or("no state")?);
    cluster.records.entry(newest).or_default().extend(records);
    cluster.restart_all()?;
    cluster.wait(Duration::from_secs(3));
    assert_eq!(cluster.nodes[&newest].status().role, Role::Leader);
    let other = if newest == NodeId(4) { NodeId(5) } else { NodeId(4) };
    cluster.with(newest, |raft, now| raft.change_membership(now, Change::Add(other)))?;
    cluster.wait(Duration::from_secs(1));
    let written = cluster.with(newest, |raft, now| raft.propose(now, "after".into()))?;
    cluster.wait(Duration::from_secs(1));

    assert_eq!(*cluster.nodes[&other].membership(), Membership::of([newest, other]));
    assert_eq!(cluster.nodes[&other].status().last_delivered, written.index);
    assert_eq!(cluster.delivered[&other], cluster.delivered[&newest]);
    Ok(acknowledged.iter().filter(|entry| !cluster.delivered[&other].contains(entry)).count())
}

/// The function of the manual.
fn sole_voter(id: NodeId, last_index: Index, latest: Term, stored: HardState) -> [Record; 2] {
    let term = Term(latest.0 + 1_000_000);
    let generation = stored.generation + 1_000_000;
    let state = HardState { term, vote: Some(id), generation, is_log_lost: false };
    let payload = Payload::Membership(Membership::of([id]).into());
    let entry = Entry { index: last_index.next(), term, payload };
    [Record::HardState(state), Record::Entries(vec![entry])]
}

fn last(raft: &Raft) -> Option<LogId> {
    let index = raft.status().last_index;
    raft.term_at(index).map(|term| LogId { term, index })
}

/// Numbers `values` from n1 on.
fn by_node<T: Copy>(values: &[T]) -> BTreeMap<NodeId, T> {
    (1..).map(NodeId).zip(values.iter().copied()).collect()
}

/// Nodes whose messages arrive and whose writes are durable at once.
#[derive(Default)]
struct Cluster {
    nodes: BTreeMap<NodeId, Raft>,
    records: BTreeMap<NodeId, Vec<Record>>,
    delivered: BTreeMap<NodeId, Vec<Entry>>,
    /// The nodes that receive no messages.
    unreachable: Vec<NodeId>,
    now: Instant,
}

impl Cluster {
    /// Calls a command at a node, and carries out all that follows from it.
    fn with<T>(&mut self, id: NodeId, command: impl FnOnce(&mut Raft, Instant) -> T) -> T {
        let result = command(self.nodes.get_mut(&id).expect("the node runs"), self.now);
        let mut busy = VecDeque::from([id]);
        while let Some(id) = busy.pop_front() {
            while let Some(output) = self.nodes.get_mut(&id).and_then(Raft::poll_output) {
                busy.extend(self.carry_out(id, output));
            }
        }
        result
    }

    /// Returns the receiver if `output` is a message that arrives.
    fn carry_out(&mut self, id: NodeId, output: Output) -> Option<NodeId> {
        match output {
            Output::Send { to, message } if !self.unreachable.contains(&to) => {
                self.nodes.get_mut(&to)?.handle_message(self.now, id, message);
                return Some(to);
            }
            Output::Persist { write, record } => {
                self.records.entry(id).or_default().push(record);
                self.nodes.get_mut(&id)?.handle_persisted(self.now, write);
            }
            Output::Deliver(Delivery::Committed(entries)) => {
                self.delivered.entry(id).or_default().extend(entries);
            }
            Output::Fetch { .. } => panic!("all entries are in memory"),
            Output::Send { .. } | Output::Deliver(_) | Output::Event(_) => {}
        }
        None
    }

    /// Restores the nodes from their records, without zones.
    fn restart_all(&mut self) -> Result<(), AnyError> {
        for (&id, raft) in &mut self.nodes {
            let records = self.records[&id].clone();
            *raft = Raft::restore(Config::new(id), records, Recovered::default(), id.0, self.now)?;
        }
        self.delivered.clear();
        Ok(())
    }

    fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            self.now = self.now + Duration::from_millis(50);
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                self.with(id, Raft::handle_timeout);
            }
        }
    }
}
