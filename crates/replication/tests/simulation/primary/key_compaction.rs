//! Replicas that compact by key, each at its own times, and soon remove tombstones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate::replication::simulated::{Combined, Packet, Stores};
use quorate_core::{NodeId, SplitMix64};
use quorate_harness::campaign;
use quorate_replication::Copies;
use quorate_replication::primary::{Answer, AppendError, Delivery, Entry, Index, Position, Role};
use quorate_sim::{
    Badge, Boot, Done, Family, Faults, Invoked, Law, Node, Nodes, OpId, Refused, Suite, System,
    World,
};
use quorate_wal::Compaction;

use super::subdirectory::Subdirectory;
use super::system::{Operation, Replicas, Scenario};
use super::{SEEDS, WITHIN, damage_only_the_victim};
use crate::key_compaction::{Table, apply, table_of};
use crate::pairs::Pairs;

#[test]
fn compacted_logs_keep_their_table_in_every_failover() {
    suite("compacted_logs_keep_their_table_in_every_failover", Scenario::Failovers).run();
}

#[test]
fn compacted_logs_keep_their_table_after_a_lost_disk() {
    suite("compacted_logs_keep_their_table_after_a_lost_disk", Scenario::LostDisks)
        .faults(Faults::all().with(Family::Wipe))
        .adjust(damage_only_the_victim)
        .run();
}

#[test]
fn compacted_logs_have_one_table_after_any_take_over() {
    suite("compacted_logs_have_one_table_after_any_take_over", Scenario::TakeOvers)
        .must_see(["lost history"])
        .run();
}

fn suite(name: &'static str, scenario: Scenario) -> Suite<Compacting> {
    Suite::new(name, Compacting(Replicas { scenario }))
        .nodes(3..=5)
        .clients(3)
        .seeds(campaign::seeds(SEEDS))
        .workload(move |draw| {
            let tag = draw.id().unique();
            match draw.below(40) {
                // Without the only disk in sync, a log rightly takes no appends.
                0 if scenario == Scenario::LostDisks => Operation::Status,
                1 | 2 => Operation::Append { tag, copies: Copies::One, bytes: 900 },
                3..20 => Operation::Append { tag, copies: Copies::One, bytes: 8 },
                _ => Operation::Append { tag, copies: Copies::All, bytes: 8 },
            }
        })
        .law(History::new(scenario))
        .impaired(|_, _| true)
        .converges(WITHIN, converged)
        .must_see(["gap", "horizon", "copied again", "crash", "partition"])
}

struct Compacting(Replicas);

#[derive(Default)]
struct Clients {
    open: BTreeMap<Index, OpId>,
}

impl System for Compacting {
    type Core = Combined;
    type Storage = Stores<Subdirectory>;
    type Application = Clients;
    type Operation = Operation;
    type Return = Index;

    fn boot(&self, boot: &Boot<'_, Combined>) -> Result<(Combined, Self::Storage), Refused> {
        self.0.boot(boot)
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        operation: &Operation,
        done: &mut Done<Index>,
    ) -> Invoked {
        let now = node.now();
        let status = node.core.replica.status();
        let is_alone = node.core.replica.roles().is_some_and(|it| it.in_sync == [node.id].into());
        if self.0.scenario == Scenario::TakeOvers && is_alone && !status.is_complete {
            // The operator repeats a take-over that was interrupted.
            node.core.replica.take_over(now);
        }

        let Operation::Append { tag, copies, bytes } = *operation else {
            done.ok(id, status.commit_index);
            return Invoked::Started;
        };
        match node.core.replica.append(now, draw_entry(tag, bytes).into(), copies) {
            Ok(index) => {
                node.application.open.insert(index, id);
                Invoked::Started
            }
            Err(AppendError::NotPrimary { primary }) => Invoked::redirect(primary),
            Err(_) => Invoked::BUSY,
        }
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<Index>) {
        node.storage.log.protect(&mut node.core.replica);
        match delivery {
            Delivery::Appended { index, outcome } => {
                let id = node.application.open.remove(&index).expect("an append has one outcome");
                if outcome.is_ok() { done.ok(id, index) } else { done.info(id) }
            }
            // The law must see each entry before a compaction changes it.
            Delivery::Committed(entries) => {
                sometimes_compact(node, entries.last().unwrap().index.next());
            }
            _ => {}
        }
    }

    fn reconfigure(&self, node: &mut Node<Self>, random: &mut SplitMix64) -> Option<String> {
        let now = node.now();
        if self.0.scenario == Scenario::TakeOvers {
            node.core.replica.take_over(now);
            return Some("takes over".to_owned());
        }

        let other = NodeId(1 + random.below(3));
        node.core.replica.transfer(now, other).ok()?;
        Some(format!("transfers to {other}"))
    }

    fn badge(&self, core: &Combined) -> Badge {
        self.0.badge(core)
    }

    fn bytes(&self, packet: &Packet) -> u64 {
        self.0.bytes(packet)
    }

    fn damage(&self, packet: &Packet, random: &mut SplitMix64) -> Option<Packet> {
        self.0.damage(packet, random)
    }
}

fn draw_entry(tag: u64, value_bytes: usize) -> String {
    let mut random = SplitMix64::new(tag);
    let pairs = (0..=random.below(3)).map(|_| {
        // Some keys are rare, so that the next write does not hide a wrong value.
        let keys = 1 + random.below(40);
        let key = random.below(keys);
        if random.below(3) == 0 { key.to_string() } else { format!("{key}={tag:0value_bytes$}") }
    });
    pairs.collect::<Vec<_>>().join(",")
}

fn sometimes_compact(node: &mut Node<Compacting>, end: Index) {
    let nanos = node.now().as_nanos();
    let mut random = SplitMix64::new(nanos ^ end.0);
    if random.below(10 * node.id.0) != 0 {
        return;
    }

    let log = &node.storage.log;
    let Some(compaction) = log.compaction_by_key(&mut node.core.replica, end) else { return };
    let tombstone_age = Duration::from_millis(300 * random.below(2));
    let policy = Compaction { tombstone_age, ..Compaction::default() };

    // Faults of the disk interrupt both steps, and the next compaction continues.
    _ = log.roll();
    _ = compaction.run(&policy, nanos / 1_000_000, &mut Pairs);
}

/// The committed entries, as they were first delivered. Tables are compared only at the end of the
/// history, because a prefix of a compacted log lacks the values that later entries replace.
#[derive(Clone)]
struct History {
    scenario: Scenario,
    committed: BTreeSet<Position>,
    /// The table at the end of the history, and at each end that a take-over has abandoned.
    ends: BTreeMap<Position, Table>,
    readers: BTreeMap<NodeId, Reader>,
    seen: BTreeSet<&'static str>,
}

/// The state that the deliveries of one node have built.
#[derive(Clone, Default)]
struct Reader {
    entries: Vec<Entry>,
    table: Table,
}

impl Reader {
    fn last(&self) -> Position {
        self.entries.last().map(Entry::position).unwrap_or_default()
    }
}

impl History {
    fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            committed: BTreeSet::new(),
            ends: [(Position::default(), Table::new())].into(),
            readers: BTreeMap::new(),
            seen: BTreeSet::new(),
        }
    }

    fn note_entry(&mut self, id: NodeId, entry: &Entry) -> Result<(), String> {
        let reader = self.readers.entry(id).or_default();
        let previous = reader.last();
        let position = entry.position();
        let is_new = self.committed.insert(position);
        if entry.data.is_empty() && !is_new && entry.index > previous.index {
            self.seen.insert("gap");
        } else if entry.data.is_empty() || entry.index != previous.index.next() {
            return Err(format!("{id} has skipped data between {previous} and {position}"));
        }

        apply(&mut reader.table, &entry.data);
        reader.entries.push(entry.clone());
        if !is_new {
            let expected = self.ends.get(&position);
            return expected.map_or(Ok(()), |expected| compare(id, &reader.table, expected));
        }

        // The table was compared at `previous`, unless a take-over has begun another history there.
        if self.ends.remove(&previous).is_none() {
            if self.scenario != Scenario::TakeOvers {
                return Err(format!("{position} replaces a committed entry"));
            }
            self.seen.insert("lost history");
        }
        self.ends.insert(position, reader.table.clone());
        Ok(())
    }
}

impl Law<Compacting> for History {
    fn name(&self) -> &'static str {
        "each replica has the table of the committed history"
    }

    fn booted(&mut self, node: &Node<Compacting>) {
        self.readers.insert(node.id, Reader::default());
    }

    fn delivered(&mut self, node: &Node<Compacting>, delivery: &Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Committed(entries) => {
                self.seen.extend((entries.horizon() > Index(0)).then_some("horizon"));
                for entry in entries {
                    self.note_entry(node.id, entry)?;
                }
            }
            Delivery::Reset { .. } => self.booted(node),
            Delivery::Rewound { first } => {
                self.seen.extend((*first == Index(1)).then_some("copied again"));
                let reader = self.readers.entry(node.id).or_default();
                reader.entries.retain(|entry| entry.index < *first);
                reader.table = table_of(&reader.entries);
            }
            _ => {}
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Compacting>, node: &Node<Compacting>) -> Result<(), String> {
        let replica = &node.core.replica;
        if replica.stats().invalid > 0 {
            return Err("a correct message counts as invalid".to_owned());
        }
        replica.status().fork.map_or(Ok(()), |fork| Err(fork.to_string()))
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

/// Each replica has delivered the whole history, and its stored log yields the same table.
fn converged(world: &World<Compacting>) -> Result<(), String> {
    let history: &History = world.law().unwrap();
    let known_roles = world.nodes().iter().filter_map(|node| node.core.replica.roles());
    let roles = known_roles.max_by_key(|roles| roles.version).ok_or("no replica has roles")?;
    let status_of = |id: NodeId| world.node(id).map(|node| node.core.replica.status());
    let is_incomplete = |id: &NodeId| status_of(*id).is_some_and(|it| !it.is_complete);
    if history.scenario == Scenario::LostDisks && roles.in_sync.iter().all(is_incomplete) {
        // The only disk in sync is lost, so the log waits for a take-over.
        return Ok(());
    }

    let primary = status_of(roles.primary).filter(|it| it.role == Role::Primary);
    let last = primary.ok_or_else(|| format!("no replica leads {roles}"))?.last;
    let expected = history.ends.get(&last).ok_or_else(|| format!("no history ends at {last}"))?;
    for node in world.nodes().iter().filter(|node| roles.replicas.contains(&node.id)) {
        if !roles.in_sync.contains(&node.id) || history.readers[&node.id].last() != last {
            return Err(format!("{} is behind: {}", node.id, node.core.replica.status()));
        }

        let log = &node.storage.log;
        match log.read(log.range(), usize::MAX) {
            Ok(Answer::Entries(entries)) => compare(node.id, &table_of(&entries), expected)?,
            other => return Err(format!("the log of {} is unreadable: {other:?}", node.id)),
        }
    }
    Ok(())
}

fn compare(id: NodeId, found: &Table, expected: &Table) -> Result<(), String> {
    let mut keys = found.keys().chain(expected.keys());
    let Some(key) = keys.find(|key| found.get(*key) != expected.get(*key)) else { return Ok(()) };
    Err(format!("{id} has {:?} for the key {key}, not {:?}", found.get(key), expected.get(key)))
}
