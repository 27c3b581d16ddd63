//! The promises of a log, and the count of the appends that it loses.

use std::collections::{BTreeMap, BTreeSet};

use quorate::replication::simulated::Packet;
use quorate_replication::primary::{Delivery, Entry, Index, Position, Role, Roles};
use quorate_replication::{Bytes, Copies, Generation, NodeId};
use quorate_sim::{Law, Node, Nodes, World};

use super::KINDS;
use super::system::{Replicas, Scenario, VICTIM};

#[derive(Clone)]
pub(super) struct Ledger {
    scenario: Scenario,
    /// The data of each position that was acknowledged or delivered.
    data: BTreeMap<Position, Bytes>,
    committed: BTreeMap<Index, Position>,
    /// The last committed entry, by the generation in which it was first delivered.
    commits: BTreeMap<Generation, Position>,
    acknowledged: Vec<(Copies, Position)>,
    /// The node and the run that has led each generation.
    primaries: BTreeMap<Generation, (NodeId, u64)>,
    commit_indexes: BTreeMap<NodeId, Index>,
    /// The last entry that each node has delivered in this run, unless it was reset or rewound.
    last_delivered: BTreeMap<NodeId, Position>,
    /// The number of events so far, and that of the last one at each node.
    events: u64,
    last_events: BTreeMap<NodeId, u64>,
    has_full_disk: BTreeMap<NodeId, bool>,
    newest: Roles,
    /// The proposals that the register may hold instead of `newest`.
    proposals: Vec<Roles>,
    /// The nodes whose disks may be lost, and those among them that run on an old copy.
    victims: BTreeSet<NodeId>,
    old_copies: BTreeSet<NodeId>,
    seen: BTreeSet<&'static str>,
}

#[derive(Clone, Copy)]
pub(super) struct Tally {
    pub(super) acknowledged: usize,
    pub(super) lost: usize,
}

macro_rules! ensure {
    ($holds:expr, $($why:tt)+) => {
        if !$holds {
            return Err(format!($($why)+));
        }
    };
}

impl Ledger {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            data: BTreeMap::new(),
            committed: BTreeMap::new(),
            commits: BTreeMap::new(),
            acknowledged: Vec::new(),
            primaries: BTreeMap::new(),
            commit_indexes: BTreeMap::new(),
            last_delivered: BTreeMap::new(),
            events: 0,
            last_events: BTreeMap::new(),
            has_full_disk: BTreeMap::new(),
            newest: Roles::new(NodeId(1), []),
            proposals: Vec::new(),
            victims: (scenario == Scenario::LostDisks).then_some(VICTIM).into_iter().collect(),
            old_copies: BTreeSet::new(),
            seen: BTreeSet::new(),
        }
    }

    pub(super) fn of(world: &World<Replicas>) -> &Self {
        world.law().unwrap()
    }

    /// Counts the appends of each of `KINDS`, once the log has converged.
    pub(super) fn tallies(&self) -> [Tally; 4] {
        KINDS.map(|kind| {
            let appends = self.acknowledged.iter().filter(|(copies, _)| *copies == kind);
            let lost = appends.clone().filter(|(_, it)| self.committed.get(&it.index) != Some(it));
            Tally { lost: lost.count(), acknowledged: appends.count() }
        })
    }

    fn note_roles(&mut self, node: &Node<Replicas>) {
        let replica = &node.core.replica;
        if let Some(roles) = replica.roles().filter(|it| it.version > self.newest.version) {
            self.newest = roles.clone();
        }
    }

    fn note_data(&mut self, entry: &Entry) -> Result<(), String> {
        let data = self.data.entry(entry.position()).or_insert_with(|| entry.data.clone());
        ensure!(*data == entry.data, "{} names two entries", entry.position());
        Ok(())
    }

    fn note_commit(&mut self, node: &Node<Replicas>, position: Position) -> Result<(), String> {
        match self.committed.insert(position.index, position) {
            Some(former) if self.scenario != Scenario::TakeOvers => {
                ensure!(former == position, "{position} replaces the committed {former}");
            }
            _ => {
                let last = self.commits.entry(node.core.replica.status().generation).or_default();
                *last = position.max(*last);
            }
        }
        Ok(())
    }

    fn note_append(
        &mut self,
        node: &Node<Replicas>,
        index: Index,
        found: usize,
    ) -> Result<(), String> {
        let Some(append) = node.application.open.get(&index) else { return Ok(()) };
        ensure!(index < node.storage.log.range().end, "{index} is not durable at the primary");
        ensure!(found >= 2 || append.copies == Copies::One, "{index} has only one copy");
        self.acknowledged.push((append.copies, append.entry.position()));
        if matches!(append.copies, Copies::Quorum | Copies::All) {
            self.note_commit(node, append.entry.position())?;
        }
        self.note_data(&append.entry)
    }

    /// Each complete member of the in-sync set has all committed entries on its disk.
    fn check_in_sync(&mut self, nodes: &Nodes<Replicas>) -> Result<(), String> {
        let Some(&last) = self.committed.values().next_back() else { return Ok(()) };
        for node in nodes.iter().filter(|node| self.newest.in_sync.contains(&node.id)) {
            let status = node.core.replica.status();
            if self.old_copies.contains(&node.id) {
                ensure!(status.role == Role::Unassigned, "the old copy of {} takes part", node.id);
            } else if status.is_complete {
                let has_all = status.last >= last && last.index < node.storage.log.range().end;
                ensure!(has_all, "{} is in sync without the committed {last}: {status}", node.id);
            } else {
                self.seen.insert("incomplete in sync");
            }
        }
        Ok(())
    }
}

impl Law<Replicas> for Ledger {
    fn name(&self) -> &'static str {
        "committed entries stay"
    }

    fn booted(&mut self, node: &Node<Replicas>) {
        self.commit_indexes.remove(&node.id);
        self.last_delivered.remove(&node.id);
        if !node.core.replica.status().is_complete {
            self.old_copies.remove(&node.id);
        }
    }

    fn restored(&mut self, node: NodeId) {
        self.victims.insert(node);
        self.old_copies.insert(node);
    }

    fn sent(&mut self, node: &Node<Replicas>, _: NodeId, packet: &Packet) -> Result<(), String> {
        let text = packet.to_string();
        if text.starts_with("Pull") {
            self.has_full_disk.insert(node.id, text.ends_with("full"));
        }
        let words = ["Back", "First", "Yield", "bytes"];
        self.seen.extend(words.into_iter().filter(|word| text.contains(word)));
        Ok(())
    }

    fn delivered(&mut self, node: &Node<Replicas>, delivery: &Delivery) -> Result<(), String> {
        // The node may crash before its next check.
        self.note_roles(node);
        let due = node.application.delivered.next();
        match delivery {
            Delivery::Committed(entries) => {
                for (index, entry) in (due.0..).zip(entries) {
                    ensure!(entry.index.0 == index, "{} is delivered as {index}", entry.index);
                    self.note_data(entry)?;
                    self.note_commit(node, entry.position())?;
                    self.last_delivered.insert(node.id, entry.position());
                }
            }
            Delivery::Appended { index, outcome: Ok(found) } => {
                self.note_append(node, *index, *found)?;
            }
            Delivery::Appended { .. } => {}
            Delivery::Propose(roles) => self.proposals.push(roles.clone()),
            Delivery::Reset { first } => {
                ensure!(*first > due, "a reset from {due} to {first}");
                self.last_delivered.remove(&node.id);
            }
            Delivery::Rewound { first } => {
                ensure!(self.scenario == Scenario::TakeOvers, "entries from {first} are rewound");
                self.last_delivered.remove(&node.id);
                self.seen.insert("Rewound");
            }
        }
        Ok(())
    }

    fn check(&mut self, nodes: &Nodes<Replicas>, changed: &Node<Replicas>) -> Result<(), String> {
        self.events += 1;
        self.last_events.insert(changed.id, self.events);
        let replica = &changed.core.replica;
        let status = replica.status();
        ensure!(replica.stats().invalid == 0, "a correct message counts as invalid");
        ensure!(status.role != Role::Foreign, "a replica counts as foreign");
        ensure!(status.fork.is_none(), "a replica has stopped: {:?}", status.fork);
        self.note_roles(changed);
        self.proposals.retain(|roles| roles.version > self.newest.version);
        if status.role == Role::Primary {
            let run = (changed.id, changed.incarnation());
            let first = *self.primaries.entry(status.generation).or_insert(run);
            ensure!(first == run, "generation {} has two primaries", status.generation);
        }
        if self.scenario == Scenario::TakeOvers {
            return Ok(());
        }
        let former = self.commit_indexes.insert(changed.id, status.commit_index);
        ensure!(former.unwrap_or_default() <= status.commit_index, "the commit index has fallen");
        if let Some((_, last)) = self.commits.range(..status.generation).next_back() {
            ensure!(
                status.role != Role::Primary || status.last >= *last,
                "the primary lacks {last}"
            );
        }
        self.check_in_sync(nodes)
    }

    fn seen(&self) -> Vec<&'static str> {
        let loss = (self.tallies()[0].lost > 0).then_some("lost with one");
        self.seen.iter().copied().chain(loss).collect()
    }
}

/// A world heals only a majority if each of its nodes can take over.
pub(super) fn is_impaired(world: &World<Replicas>, id: NodeId) -> bool {
    let ledger = Ledger::of(world);
    let is_in_sync =
        ledger.proposals.iter().chain([&ledger.newest]).all(|it| it.in_sync.contains(&id));
    let status = world.node(id).map(|node| node.core.replica.status());
    // The ledger does not see the proposals of the operator.
    let is_reconfigured = world.plan().families.contains(quorate_sim::Family::Reconfigure);
    // A primary that hears nothing can still drop all its backups, unless they are held.
    let may_be_dropped = world.plan().families.contains(quorate_sim::Family::OneWay)
        && !world.system().holds_commits(world.tuning_number());
    is_reconfigured
        || may_be_dropped
        || !is_in_sync
        || !status.is_some_and(|it| it.is_complete && it.role != Role::Unassigned)
}

/// The primary has committed its log, and each backup that hears it is in sync and up to date.
pub(super) fn converged(world: &World<Replicas>) -> Result<(), String> {
    let ledger = Ledger::of(world);
    let roles = &ledger.newest;
    let status_of = |id| world.node(id).map(|node| node.core.replica.status());
    let mut with_all = ledger
        .acknowledged
        .iter()
        .filter(|(copies, _)| matches!(copies, Copies::Quorum | Copies::All));
    let is_incomplete = |id: &NodeId| status_of(*id).is_some_and(|it| !it.is_complete);
    let has_lost_disk = !ledger.victims.is_disjoint(&roles.in_sync);
    if has_lost_disk && roles.version > 0 && roles.in_sync.iter().all(is_incomplete) {
        // The log waits for a take-over, which loses no such append at the right replica.
        let best = world.nodes().iter().map(|node| node.core.replica.status().last).max().unwrap();
        ensure!(with_all.all(|(_, it)| *it <= best), "the best replica ends at {best}");
        return Ok(());
    }
    let primary = status_of(roles.primary).filter(|it| it.role == Role::Primary);
    let last = primary.ok_or_else(|| format!("no replica leads {roles}"))?.last;
    ensure!(roles.in_sync.len() >= 2, "no backup has joined {roles}");
    for node in world.nodes().iter() {
        let status = node.core.replica.status();
        let is_in_sync = roles.in_sync.contains(&node.id);
        // A node outside the healed majority may stay paused or full.
        let is_full = ledger.has_full_disk.get(&node.id) == Some(&true);
        let is_paused = ledger.last_events.get(&node.id).is_none_or(|at| at + 200 < ledger.events);
        let hears_primary = status.primary.is_some() && status.generation == roles.generation;
        if is_in_sync || (hears_primary && !is_paused && !is_full) {
            let has_delivered = node.application.delivered == last.index
                && ledger.last_delivered.get(&node.id).is_none_or(|it| *it == last);
            ensure!(is_in_sync && has_delivered && status.last == last, "{}: {status}", node.id);
        }
    }
    let is_kept = with_all.all(|(_, position)| position.index <= last.index);
    ensure!(is_kept || ledger.scenario == Scenario::TakeOvers, "the log ends at {last}");
    Ok(())
}
