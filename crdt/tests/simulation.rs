//! Replicators under all faults. Each value carries its own history, so every node can be checked
//! at any time: its content must be that which follows from the events that it knows.
//!
//! `SEED=17 cargo test -p quorate-crdt simulation:: -- --nocapture` repeats one run and prints its
//! events.

mod document;
mod marks;
mod member;
mod named;
mod slow_links;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::WriteId;
use quorate_crdt::{Event, LwwMap, OrMap, RwSet};
use quorate_harness::campaign;
use quorate_sim::{Faults, Law, Node, NodeId, Nodes, OpId, Plan, Reply, Suite, World};

use document::{Change, Document};
use member::{Group, Logs, Notice, Path};

use crate::limits::has_garbage;

#[test]
fn copies_have_the_meaning_of_their_events() {
    suite::<OrMap<u64, u64>>("copies_have_the_meaning_of_their_events", Logs::Kept)
        .must_see(["crash", "power cut", "parts", "full comparison", "spread"])
        .seeds(campaign::seeds(60))
        .run();
}

/// In this run, n1 holds a delta of each of its peers, and can merge neither. Both peers replace
/// their transfers, and both first parts are lost.
#[test]
fn a_lost_transfer_is_repeated_while_a_former_one_waits() {
    let plan = Plan::from_json(include_str!("simulation/plans/two_waiting_deltas.json"));
    let name = "a_lost_transfer_is_repeated_while_a_former_one_waits";
    let suite = suite::<OrMap<u64, u64>>(name, Logs::Kept);
    if let Err(violation) = suite.play(plan.expect("the plan is valid")) {
        panic!("{violation}");
    }
}

/// One node continues from an old copy of its log.
#[test]
fn restored_backups_do_no_harm() {
    suite::<OrMap<u64, u64>>("restored_backups_do_no_harm", Logs::Restored)
        .must_see(["backup", "renewed"])
        .seeds(campaign::seeds(60))
        .run();
}

/// The node later returns to the log that the backup had replaced. A counter keeps the additions of
/// only one of them, so its value is checked only for agreement.
#[test]
#[ignore = "campaign"]
fn former_directories_lose_no_element() {
    suite::<OrMap<u64, u64>>("former_directories_lose_no_element", Logs::BroughtBack)
        .must_see(["former directory", "diverged"])
        .seeds(campaign::seeds(60))
        .run();
}

/// No backup is restored here: its writes may be concurrent with marks that are already collected.
#[test]
fn removals_win_while_their_marks_are_collected() {
    suite::<RwSet<Path>>("removals_win_while_their_marks_are_collected", Logs::Kept)
        .must_see(["crash", "power cut", "parts", "full comparison", "collected"])
        .seeds(campaign::seeds(40))
        .run();
}

#[test]
fn the_latest_change_wins_with_skewed_clocks() {
    suite::<LwwMap<Path, u64>>("the_latest_change_wins_with_skewed_clocks", Logs::Kept)
        .must_see(["crash", "power cut", "parts", "full comparison", "collected"])
        .seeds(campaign::seeds(40))
        .run();
}

fn suite<T: Document>(name: &'static str, logs: Logs) -> Suite<Group<T>> {
    Suite::new(name, Group::new(logs))
        .nodes(2..=4)
        .spare(|_| 0)
        .adjust(|plan| plan.max_down = plan.nodes)
        .clients(3)
        .operations(25)
        .time(Duration::from_secs(10))
        .faults(Faults::all())
        .workload(|draw| Change::random(draw.below(1 << 32)))
        .law(Meaning::default())
        .converges(Duration::from_secs(60), agree)
}

/// The content of each node follows from its events, and no acknowledged event is lost.
#[derive(Clone, Debug, Default)]
struct Meaning {
    acknowledged: BTreeSet<u64>,
    /// The events that a node has had on a former directory that was brought back.
    brought_back: BTreeSet<u64>,
    /// The number of events and the digest that each node had at its last check.
    checked: BTreeMap<NodeId, (usize, Digest)>,
    /// The last record of each node at its last check.
    last_writes: BTreeMap<NodeId, WriteId>,
    /// The events that each node had at its last start.
    at_start: BTreeMap<NodeId, Vec<u64>>,
    seen: BTreeSet<&'static str>,
}

impl<T: Document> Law<Group<T>> for Meaning {
    fn name(&self) -> &'static str {
        "meaning"
    }

    fn booted(&mut self, node: &Node<Group<T>>) {
        self.seen.extend(node.core.seen());
        self.last_writes.remove(&node.id);
        self.at_start.insert(node.id, node.core.value().events().collect());
    }

    fn completed(&mut self, id: OpId, _: &Change, reply: &Reply<Change>) -> Result<(), String> {
        if let Reply::Ok(_) = reply {
            self.acknowledged.insert(id.unique());
        }
        Ok(())
    }

    fn told(&mut self, _: &Node<Group<T>>, event: &Notice) -> Result<(), String> {
        match event.0 {
            Event::Renewed { .. } => _ = self.seen.insert("renewed"),
            Event::IdentityLost => {
                return Err("a node has stopped for a second process that does not exist".into());
            }
            Event::Diverged { .. } if !self.seen.contains("backup") => {
                return Err("a node reports a divergence, although every log is whole".into());
            }
            Event::Diverged { .. } => _ = self.seen.insert("diverged"),
            _ => {}
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Group<T>>, changed: &Node<Group<T>>) -> Result<(), String> {
        self.seen.extend(changed.core.seen());
        if changed.core.is_on_former_directory() {
            self.brought_back.extend(self.at_start.remove(&changed.id).into_iter().flatten());
        }
        let value = changed.core.value();
        let count = value.events().count();
        let last_write = self.last_writes.insert(changed.id, changed.core.last_write);
        let has_same_events = self.checked.get(&changed.id).is_some_and(|it| it.0 == count);
        if has_same_events && last_write == Some(changed.core.last_write) {
            return Ok(());
        }
        let state = (count, value.digest());
        match self.checked.insert(changed.id, state.clone()) {
            Some(before) if before == state => return Ok(()),
            // Only the removal of garbage changes a value without an event.
            Some(_) if has_same_events => _ = self.seen.insert("collected"),
            _ => {}
        }
        value.check(!self.seen.contains("former directory"))
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

/// All values are equal, and have all acknowledged events and no garbage.
fn agree<T: Document>(world: &World<Group<T>>) -> Result<(), String> {
    let nodes: Vec<_> = world.nodes().iter().collect();
    let first = nodes.first().ok_or("no node runs")?;
    if let Some(other) = nodes.iter().find(|it| it.core.value() != first.core.value()) {
        return Err(format!("{} and {} differ", first.id, other.id));
    }
    if has_garbage(first.core.value()) {
        return Err("garbage is left".into());
    }
    let law = world.law::<Meaning>().ok_or("there is no law")?;
    let events: BTreeSet<u64> = first.core.value().events().collect();
    // A backup has forgotten the changes that had not left its node.
    let kept = if law.seen.contains("backup") { &law.brought_back } else { &law.acknowledged };
    match kept.iter().find(|event| !events.contains(event)) {
        Some(lost) => Err(format!("event {lost} is lost")),
        None => Ok(()),
    }
}
