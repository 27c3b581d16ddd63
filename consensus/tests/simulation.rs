//! Checks the laws of Raft in simulated clusters with faults, which are drawn from seeds.
//!
//! `SEED=17 cargo test -p quorate-consensus simulation:: -- --nocapture` replays one run and prints
//! its trace. `tests/mutants` has mistakes that break these laws.

use quorate_consensus::raft::Raft;
use quorate_sim::{Mistake, Plan, Records, World, check_seeds};

mod guarded;
mod paxos;
mod paxos_links;
#[path = "simulation/raft.rs"]
pub(crate) mod raft;
mod slow_links;

/// The storage of these tests. The tests of `examples` run the same worlds on a real write-ahead
/// log.
type Memory = Records<Raft>;

/// Enough to detect each mistake of a driver. `cargo xtask sim` runs more.
const SEEDS: u64 = 6;

/// Fewer, because the runs of the `hunts` module are long.
const HUNTS: u64 = 2;

/// More, because these runs are short, and each one draws only one speed.
const SLOW_LINKS: u64 = 24;

#[test]
fn raft_keeps_its_laws() {
    raft::suite::<Memory>("raft_keeps_its_laws").seeds(0..SEEDS).run();
}

#[test]
fn seven_nodes_keep_the_laws_of_raft() {
    let suite = raft::suite::<Memory>("seven_nodes_keep_the_laws_of_raft");
    suite.nodes(7..=7).seeds(0..SEEDS / 2).run();
}

#[test]
fn raft_keeps_its_laws_with_a_witness() {
    raft::witnessed::<Memory>("raft_keeps_its_laws_with_a_witness").seeds(0..SEEDS).run();
}

#[test]
fn raft_keeps_its_laws_while_members_change() {
    raft::churn::<Memory>("raft_keeps_its_laws_while_members_change").seeds(0..SEEDS).run();
}

#[test]
fn raft_keeps_its_laws_while_nodes_look_for_lost_storages() {
    let name = "raft_keeps_its_laws_while_nodes_look_for_lost_storages";
    raft::opened::<Memory>(name).seeds(0..SEEDS).run();
}

/// A follower replaces its last entry, and crashes in the same event. The new entry survives.
#[test]
fn an_entry_that_survives_a_crash_counts_for_its_zone() {
    let suite = raft::churn::<Memory>("an_entry_that_survives_a_crash_counts_for_its_zone");
    let violation = suite.play(suite.plan(1_798_273_222_453)).err();
    assert!(violation.is_none(), "{violation:?}");
}

#[test]
fn raft_keeps_its_laws_while_power_fails() {
    raft::shaky::<Memory>("raft_keeps_its_laws_while_power_fails").seeds(0..SEEDS).run();
}

#[test]
fn raft_keeps_its_laws_while_leaders_crash() {
    check_seeds(
        env!("CARGO_PKG_NAME"),
        "raft_keeps_its_laws_while_leaders_crash",
        0..HUNTS,
        |seed| raft::hunts::leaders::<Memory>(seed).map(World::into_trace),
    );
}

#[test]
fn raft_keeps_its_laws_while_members_change_and_leaders_crash() {
    let name = "raft_keeps_its_laws_while_members_change_and_leaders_crash";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..HUNTS, |seed| {
        raft::hunts::members::<Memory>(seed, 200).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_while_new_leaders_change_members() {
    let name = "raft_keeps_its_laws_while_new_leaders_change_members";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..HUNTS, |seed| {
        raft::hunts::successors::<Memory>(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_while_leaders_are_cut_off() {
    let name = "raft_keeps_its_laws_while_leaders_are_cut_off";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..HUNTS, |seed| {
        raft::hunts::leases::<Memory>(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_while_leaders_are_replaced() {
    let name = "raft_keeps_its_laws_while_leaders_are_replaced";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..HUNTS, |seed| {
        raft::hunts::deposed::<Memory>(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_while_disks_are_full_or_hang() {
    let name = "raft_keeps_its_laws_while_disks_are_full_or_hang";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..HUNTS, |seed| {
        raft::hunts::disks::<Memory>(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_while_applications_fall_behind() {
    let name = "raft_keeps_its_laws_while_applications_fall_behind";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..HUNTS, |seed| {
        raft::hunts::slow_applications::<Memory>(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_and_commits_across_a_bridge() {
    let name = "raft_keeps_its_laws_and_commits_across_a_bridge";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..SEEDS, |seed| {
        raft::bridges::lasting::<Memory>(seed, true).map(World::into_trace)
    });
}

#[test]
fn without_paxos_elections_commits_across_a_bridge_end() {
    let violation = (0..SEEDS).find_map(|seed| raft::bridges::lasting::<Memory>(seed, false).err());
    let violation = violation.expect("the bridge falls behind in some run").to_string();
    assert!(violation.contains("is acknowledged across the bridge"), "{violation}");
}

#[test]
fn raft_keeps_its_laws_while_candidates_take_newer_logs() {
    let name = "raft_keeps_its_laws_while_candidates_take_newer_logs";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..SEEDS, |seed| {
        raft::bridges::interrupted::<Memory>(seed).map(World::into_trace)
    });
}

#[test]
fn candidates_take_newer_logs_in_the_simulation() {
    let has_pull = |seed| {
        raft::bridges::interrupted::<Memory>(seed).is_ok_and(|world| world.seen().contains(&"pull"))
    };
    assert!((0..SEEDS).any(has_pull));
}

#[test]
fn raft_keeps_its_laws_while_zones_are_lost_and_replaced() {
    let name = "raft_keeps_its_laws_while_zones_are_lost_and_replaced";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..SEEDS, |seed| {
        raft::zones::lost_and_replaced::<Memory>(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_and_hands_over_only_to_reach_a_zone() {
    let name = "raft_keeps_its_laws_and_hands_over_only_to_reach_a_zone";
    for run in [raft::zones::cut_off_from_the_leader::<Memory>, raft::zones::deaf] {
        check_seeds(env!("CARGO_PKG_NAME"), name, 0..4, |seed| run(seed).map(World::into_trace));
    }
}

#[test]
fn raft_keeps_its_laws_and_repeats_little_on_a_slow_link() {
    let name = "raft_keeps_its_laws_and_repeats_little_on_a_slow_link";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..SLOW_LINKS, |seed| {
        slow_links::catch_up(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_and_catches_up_with_steady_writes() {
    let name = "raft_keeps_its_laws_and_catches_up_with_steady_writes";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..SLOW_LINKS, |seed| {
        slow_links::steady_writes(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_and_catches_up_on_a_slow_lossy_link() {
    let name = "raft_keeps_its_laws_and_catches_up_on_a_slow_lossy_link";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..SLOW_LINKS, |seed| {
        slow_links::lossy(seed).map(World::into_trace)
    });
}

#[test]
fn raft_keeps_its_laws_and_pulls_entries_once_on_a_slow_link() {
    let name = "raft_keeps_its_laws_and_pulls_entries_once_on_a_slow_link";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..SLOW_LINKS, |seed| {
        slow_links::pull(seed).map(World::into_trace)
    });
}

#[test]
fn a_snapshot_is_postponed_until_its_receiver_is_silent_or_the_log_is_too_long() {
    for (follower_crashes, limits) in [(true, 1), (false, 8)] {
        let reached = slow_links::postponed_log_limits(follower_crashes);
        assert_eq!(reached.map_err(|violation| violation.to_string()), Ok(limits));
    }
}

#[test]
fn paxos_keeps_its_laws() {
    paxos::majorities("paxos_keeps_its_laws").run();
}

#[test]
fn paxos_keeps_its_laws_with_small_write_quorums() {
    paxos::small_writes("paxos_keeps_its_laws_with_small_write_quorums").run();
}

#[test]
fn paxos_keeps_its_laws_with_old_copies() {
    paxos::with_claims("paxos_keeps_its_laws_with_old_copies")
        .adjust(Plan::add_accidents)
        .must_see(["adopted", "old copy refused", "old copy repaired", "deleted log", "fork"])
        .run();
}

/// The world fails a run in which a node with an intact disk is refused.
#[test]
fn paxos_keeps_its_laws_and_crashes_need_no_rebuild() {
    paxos::with_claims("paxos_keeps_its_laws_and_crashes_need_no_rebuild").run();
}

#[test]
fn paxos_keeps_its_laws_in_a_grid() {
    paxos::grid("paxos_keeps_its_laws_in_a_grid").run();
}

#[test]
fn paxos_keeps_its_laws_and_repeats_no_value_on_slow_links() {
    let name = "paxos_keeps_its_laws_and_repeats_no_value_on_slow_links";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..14, paxos_links::compare_bytes);
}

#[test]
fn paxos_keeps_its_laws_under_any_schedule() {
    let name = "paxos_keeps_its_laws_under_any_schedule";
    check_seeds(env!("CARGO_PKG_NAME"), name, 0..300, crate::paxos::schedule::run);
}

#[test]
fn every_mistake_of_a_driver_is_caught() {
    for mistake in [Mistake::Hasty, Mistake::ForgetsDeadlines, Mistake::ReordersDeliveries] {
        let caught = raft::suite::<Memory>("mistake").mistake(mistake).count_caught(0..SEEDS);
        println!("{mistake:?}: {caught}");
        assert!(caught.runs <= caught.count * 100, "{mistake:?} is hardly ever caught: {caught}");
    }
}
