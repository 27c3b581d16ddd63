//! Replicas whose disks, or only whose logs, are restored from snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_core::{Disk as _, Storage as _};
use quorate_harness::campaign;
use quorate_replication::NodeId;
use quorate_replication::primary::{Delivery, Index, Position, Record, Role};
use quorate_sim::{Disk, Family, Fault, FaultKind, Faults, Law, Node, Nodes, Plan, World};

use super::system::{Replicas, Scenario, VICTIM};
use super::{SEEDS, WITHIN, suite, suite_without_laws};

#[test]
fn old_copies_lose_no_append_that_has_a_witness() {
    suite("old_copies_lose_no_append_that_has_a_witness", Scenario::OldCopies)
        // Of five nodes, the world may rebuild both copies of an entry. A host waits for a primary.
        .nodes(3..=4)
        .adjust(Plan::add_accidents)
        .law(KeptCommits::default())
        .must_see(["old copy refused", "old copy repaired", "deleted log"])
        .run();
}

/// The world fails a run in which a node is refused, and the ledger one in which a replica stops.
#[test]
fn crashes_and_partitions_stop_no_replica() {
    suite("crashes_and_partitions_stop_no_replica", Scenario::Claims)
        .must_see(["crash", "power cut", "partition"])
        .run();
}

#[test]
#[ignore = "campaign"]
fn an_old_log_makes_no_replica_discard_a_committed_entry() {
    // With these faults, an inspection could fail to sync the commit.
    let faults = [Family::Full, Family::ReadError, Family::SyncError];
    suite_without_laws("an_old_log_makes_no_replica_discard_a_committed_entry", Scenario::OldLogs)
        .faults(faults.into_iter().fold(Faults::all(), Faults::without))
        .adjust(restart_the_victim)
        .seeds(campaign::seeds(8 * SEEDS))
        .law(KeptCommits { has_old_log: true, ..KeptCommits::default() })
        .impaired(|_, _| true)
        .converges(WITHIN, has_one_history)
        .must_see(["stopped", "saved"])
        .run();
}

/// A fork needs the old log to become the primary, which random faults seldom achieve. So the
/// victim restarts just when another replica, which may be the primary, goes down for a while.
fn restart_the_victim(plan: &mut Plan) {
    let crash = |at, lasts, node| Fault { at, lasts, kind: FaultKind::Crash { node } };
    let period = plan.time / 5;
    for (round, other) in (1..).zip([3, 2, 3, 2]) {
        plan.faults.push(crash(period * round, Duration::from_millis(10), VICTIM));
        plan.faults.push(crash(period * round, period * 3 / 4, NodeId(other)));
    }
    plan.max_down = plan.nodes;
    plan.faults.sort_by_key(|fault| fault.at);
}

/// Copies the files of the log aside at some starts, and puts them back at the next one.
pub(super) fn copy_or_restore_log(disk: &Disk, seed: u64) {
    let names = disk.list().unwrap();
    let starting_with = |prefix| names.iter().filter(move |name| name.starts_with(prefix));
    let has_entries = starting_with("log-COMMIT").count() > 0;

    if starting_with("copy-").count() > 0 {
        for name in starting_with("log-") {
            disk.remove(name).unwrap();
        }
        for name in starting_with("copy-") {
            disk.rename(name, &name["copy-".len()..]).unwrap();
        }
        disk.sync_dir().unwrap();
    } else if has_entries && !seed.is_multiple_of(4) {
        for name in starting_with("log-") {
            disk.install(&format!("copy-{name}"), &disk.content(name).unwrap());
        }
    }
}

fn has_one_history(world: &World<Replicas>) -> Result<(), String> {
    let statuses = world.nodes().iter().map(|node| node.core.replica.status());
    let replicas: Vec<_> = statuses.filter(|it| it.role != Role::Removed).collect();
    // The operator acts only while clients send requests.
    let following = replicas.iter().filter(|it| it.role != Role::Forked);
    let ends: BTreeSet<_> = following.map(|it| it.last).collect();
    if ends.len() == 1 { Ok(()) } else { Err(format!("the replicas differ: {replicas:?}")) }
}

/// A replica keeps the entries that it knows to be committed, or saves them after a take-over.
#[derive(Clone, Default)]
struct KeptCommits {
    has_old_log: bool,
    known: BTreeMap<NodeId, Position>,
    /// The part of that knowledge that survives a crash.
    synced: BTreeMap<NodeId, Position>,
    /// The greatest index at which each log has begun. A compaction saves no entries.
    firsts: BTreeMap<NodeId, Index>,
    seen: BTreeSet<&'static str>,
}

impl Law<Replicas> for KeptCommits {
    fn name(&self) -> &'static str {
        "no replica discards an entry that it knows to be committed"
    }

    fn survives_forks(&self) -> bool {
        true
    }

    fn booted(&mut self, node: &Node<Replicas>) {
        self.known.insert(node.id, self.synced.get(&node.id).copied().unwrap_or_default());
    }

    fn delivered(&mut self, node: &Node<Replicas>, delivery: &Delivery) -> Result<(), String> {
        if node.application.has_taken_over {
            self.seen.insert("stopped");
        }
        if let Delivery::Committed(entries) = delivery {
            let known = self.known.entry(node.id).or_default();
            *known = entries.last().unwrap().position().max(*known);
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Replicas>, node: &Node<Replicas>) -> Result<(), String> {
        let first = self.firsts.entry(node.id).or_default();
        *first = node.core.replica.status().first.max(*first);

        let known = self.known[&node.id];
        if !has_discarded(node, known) {
            if self.has_old_log && node.id != VICTIM && node.application.inspected == known {
                self.synced.insert(node.id, known);
            }
            return Ok(());
        }

        if !self.seen.contains("stopped") {
            return Err(format!("{} has cut {known} without a take-over", node.id));
        }
        if has_saved(node, known) {
            self.seen.insert("saved");
        } else if known.index >= self.firsts[&node.id] {
            return Err(format!("{} has not saved {known}", node.id));
        }
        self.known.insert(node.id, Position::default());
        self.synced.remove(&node.id);
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

/// Returns whether the stored log ends before `position`, or has another entry there.
fn has_discarded(node: &Node<Replicas>, position: Position) -> bool {
    for record in node.storage.log.replay() {
        match record.unwrap() {
            Record::Reset { boundary } if boundary.index > position.index => return false,
            Record::Reset { boundary: last } | Record::Stored { last }
                if last.index >= position.index =>
            {
                return last.generation != position.generation;
            }
            _ => {}
        }
    }
    true
}

fn has_saved(node: &Node<Replicas>, position: Position) -> bool {
    let disk = node.storage.logs()[1].disk().disk.clone();
    let names = disk.list().unwrap().into_iter().filter(|name| name.starts_with("log-cut-"));
    let mut files = names.filter_map(|name| disk.durable_content(&name));
    files.any(|file| String::from_utf8_lossy(&file).contains(&format!("{position} ")))
}
