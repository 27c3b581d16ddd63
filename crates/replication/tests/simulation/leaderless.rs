//! Stores with their real files, in simulated worlds.

mod authority;
mod chain;
mod laws;
mod restores;
mod scaled;
mod slow_links;
mod system;

use std::time::Duration;

use quorate_harness::campaign;
use quorate_replication::{Copies, NodeId};
use quorate_sim::{Family, FaultKind, Faults, Plan, Suite};

use self::laws::SharedLedger;
use self::system::{KEYS, Operation, Scenario, Stores, Verb};

#[test]
fn quorum_reads_cover_quorum_writes() {
    suite("quorum_reads_cover_quorum_writes", Scenario::Seconds)
        .must_see(["siblings", "Forget", "Item", "Part", "crash", "partition"])
        .run();
}

#[test]
fn no_deleted_value_returns_with_emptied_disks_and_messages_that_are_days_late() {
    let name = "no_deleted_value_returns_with_emptied_disks_and_messages_that_are_days_late";
    suite(name, Scenario::Days)
        .faults(Faults::all().with(Family::Wipe))
        .adjust(wipe_only_one_node)
        .must_see(["Forget", "refilled", "days late"])
        .run();
}

#[test]
#[ignore = "campaign"]
fn old_copies_lose_no_write_that_has_a_witness() {
    suite("old_copies_lose_no_write_that_has_a_witness", Scenario::Claims)
        .adjust(Plan::add_accidents)
        .must_see(["old copy refused", "old copy repaired", "deleted log"])
        .run();
}

#[test]
#[ignore = "campaign"]
fn old_copies_without_claims_reuse_no_version_and_keep_their_writes() {
    suite("old_copies_without_claims_reuse_no_version_and_keep_their_writes", Scenario::Seconds)
        .adjust(Plan::add_restores)
        .must_see(["quarantine", "set aside"])
        .run();
}

/// The world and the ledger fail a run in which an intact disk is taken for an old copy.
#[test]
#[ignore = "campaign"]
fn crashes_and_partitions_refuse_no_replica() {
    suite("crashes_and_partitions_refuse_no_replica", Scenario::Claims)
        .must_see(["crash", "power cut", "partition"])
        .run();
}

#[test]
fn reads_scans_and_paxos_stay_correct_while_keys_move() {
    suite("reads_scans_and_paxos_stay_correct_while_keys_move", Scenario::Moves)
        .must_see(["move finished", "move redirected", "move canceled", "layouts skipped"])
        .must_see(["Forget", "Scanned", "chosen", "contended", "crash", "partition"])
        .run();
}

#[test]
#[ignore = "campaign"]
fn moves_survive_emptied_disks() {
    suite("moves_survive_emptied_disks", Scenario::Moves)
        .faults(Faults::all().with(Family::Wipe))
        .adjust(wipe_only_one_node)
        .must_see(["move finished", "refilled"])
        .run();
}

#[test]
#[ignore = "campaign"]
fn moves_survive_old_copies() {
    suite("moves_survive_old_copies", Scenario::Moves)
        .adjust(Plan::add_restores)
        .must_see(["move finished", "quarantine"])
        .run();
}

fn suite(name: &'static str, scenario: Scenario) -> Suite<Stores> {
    let has_moves = scenario == Scenario::Moves;
    Suite::new(name, Stores { scenario })
        .nodes(if has_moves { 5..=5 } else { 3..=5 })
        .clients(3)
        .seeds(campaign::seeds(if has_moves { SEEDS * 2 / 3 } else { SEEDS }))
        .workload(move |draw| {
            let mut pick = |end| usize::try_from(draw.below(end)).unwrap();
            // High keys are rare, so that their tombstones are removed.
            let key = pick(KEYS as u64).min(pick(KEYS as u64)).min(pick(KEYS as u64));
            let verbs =
                [Verb::Get, Verb::Get, Verb::Replace, Verb::Remove, Verb::Put, Verb::Delete];
            // Without `put` and `delete`, the ledger knows exactly which values may go.
            let mut verb = verbs[pick(if key.is_multiple_of(2) { 4 } else { 6 })];
            if has_moves && pick(3) == 0 {
                verb = [Verb::Scan, Verb::Prepare][pick(2)];
            }
            let copies = COPIES[pick(6)];
            Operation { verb, key, copies, tag: draw.id().unique() }
        })
        .law(SharedLedger::default())
        // Replicas become equal, and tombstones go, only when all are healed.
        .impaired(|_, _| true)
        .converges(Duration::from_secs(60), laws::converged)
}

/// A quorum of three replicas survives the loss of one disk. n1 is also the remover of tombstones.
fn wipe_only_one_node(plan: &mut Plan) {
    for fault in &mut plan.faults {
        if let FaultKind::Wipe { node } = &mut fault.kind {
            *node = NodeId(1 + plan.seed % 2);
        }
    }
}

const COPIES: [Copies; 6] =
    [Copies::One, Copies::Number(2), Copies::Quorum, Copies::Quorum, Copies::Quorum, Copies::All];
const SEEDS: u64 = 12;
