//! Replicas with their register and their real files, in simulated worlds.

mod key_compaction;
mod laws;
mod members;
mod old_copies;
mod slow_links;
mod subdirectory;
mod system;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_harness::campaign;
use quorate_replication::Copies;
use quorate_sim::{Family, FaultKind, Faults, Plan, Suite};

use self::laws::{Ledger, Tally};
use self::system::{Operation, Replicas, Scenario, VICTIM};

#[test]
fn appends_with_all_survive_every_failover() {
    let totals = Arc::new(Mutex::new(BTreeMap::new()));
    let shared = Arc::clone(&totals);
    suite("appends_with_all_survive_every_failover", Scenario::Failovers)
        .converges(WITHIN, move |world| {
            laws::converged(world)?;
            // A suite runs some seeds twice.
            shared.lock().unwrap().insert(world.plan().seed, Ledger::of(world).tallies());
            Ok(())
        })
        .must_see(["lost with one", "Back", "First", "Yield", "bytes", "crash", "partition"])
        .run();
    let totals = totals.lock().unwrap();
    for (kind, copies) in KINDS.iter().enumerate() {
        let sum = |count: fn(Tally) -> usize| totals.values().map(|it| count(it[kind])).sum();
        let lost: usize = sum(|tally| tally.lost);
        let acknowledged: usize = sum(|tally| tally.acknowledged);
        println!("{lost} of {acknowledged} appends with copies={copies} are lost");
    }
}

#[test]
fn appends_with_all_survive_a_lost_or_corrupt_disk() {
    suite("appends_with_all_survive_a_lost_or_corrupt_disk", Scenario::LostDisks)
        .faults(Faults::all().with(Family::Wipe).with(Family::Rot).with(Family::Misread))
        .adjust(damage_only_the_victim)
        .must_see(["incomplete in sync"])
        .run();
}

#[test]
fn logs_converge_after_any_take_over() {
    suite("logs_converge_after_any_take_over", Scenario::TakeOvers).must_see(["Rewound"]).run();
}

fn suite(name: &'static str, scenario: Scenario) -> Suite<Replicas> {
    suite_without_laws(name, scenario)
        .law(Ledger::new(scenario))
        .impaired(laws::is_impaired)
        .converges(WITHIN, laws::converged)
}

fn suite_without_laws(name: &'static str, scenario: Scenario) -> Suite<Replicas> {
    Suite::new(name, Replicas { scenario })
        .nodes(3..=5)
        .clients(3)
        .seeds(campaign::seeds(SEEDS))
        .workload(move |draw| {
            let tag = draw.id().unique();
            let copies = KINDS[usize::try_from(draw.kind(4)).unwrap()];
            match draw.below(40) {
                // Without the only disk in sync, a log rightly takes no appends.
                0 if matches!(scenario, Scenario::LostDisks | Scenario::OldCopies) => {
                    Operation::Status
                }
                1 => Operation::Append { tag, copies, bytes: 2_500 },
                _ => Operation::Append { tag, copies, bytes: 8 },
            }
        })
}

/// `min_in_sync` is 2, so a log survives the loss of one disk.
fn damage_only_the_victim(plan: &mut Plan) {
    for fault in &mut plan.faults {
        if let FaultKind::Wipe { node } | FaultKind::Rot { node } | FaultKind::Misread { node } =
            &mut fault.kind
        {
            *node = VICTIM;
        }
    }
}

const KINDS: [Copies; 4] = [Copies::One, Copies::Number(2), Copies::Quorum, Copies::All];
const WITHIN: Duration = Duration::from_secs(60);
const SEEDS: u64 = 12;
