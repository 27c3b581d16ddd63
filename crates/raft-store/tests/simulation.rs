//! Runs Raft with this store in the simulator, on disks that lose power.
//!
//! The suites and their laws are those of `quorate-consensus`, whose own tests keep the records in
//! memory. Here, every vote and every entry is written to a log and recovered from it.

use std::thread;

use quorate_consensus::raft::Raft;
use quorate_harness::campaign;
use quorate_raft_store::RaftStore;
use quorate_sim::{Boot, Disk, Mistake, World, check_seeds};
use quorate_wal::{Config, Preallocate, RecordStore};

mod groups;
#[path = "../../../consensus/tests/simulation/raft.rs"]
mod raft;

impl raft::RaftStorage for RaftStore<Disk> {
    fn open(boot: &Boot<'_, Raft>) -> Result<Self, String> {
        let mut config = Config::default();
        config.seed = Some(boot.seed());
        // Short segments, so that a run has several.
        config.segment_bytes = 16 << 10;
        config.preallocate = Preallocate::ZeroAhead { step: 4096 };
        let opened = RecordStore::open_inline(boot.disk(), config);
        opened.map(|(records, _)| Self::inline(records)).map_err(|error| error.to_string())
    }
}

type Node = RaftStore<Disk>;

/// `cargo xtask sim kv` runs more seeds.
const SEEDS: u64 = 2;
const HUNTED_SEEDS: u64 = 1;

#[test]
fn kv_nodes_keep_the_laws_of_raft() {
    raft::suite::<Node>("kv_nodes_keep_the_laws_of_raft").seeds(campaign::seeds(SEEDS)).run();
}

#[test]
fn kv_nodes_keep_the_laws_of_raft_with_a_witness() {
    let name = "kv_nodes_keep_the_laws_of_raft_with_a_witness";
    raft::witnessed::<Node>(name).seeds(campaign::seeds(SEEDS)).run();
}

#[test]
fn kv_nodes_keep_the_laws_of_raft_while_members_change() {
    let name = "kv_nodes_keep_the_laws_of_raft_while_members_change";
    raft::churn::<Node>(name).seeds(campaign::seeds(SEEDS)).run();
}

#[test]
fn kv_nodes_keep_the_laws_of_raft_while_they_look_for_lost_storages() {
    let name = "kv_nodes_keep_the_laws_of_raft_while_they_look_for_lost_storages";
    raft::opened::<Node>(name).seeds(campaign::seeds(SEEDS)).run();
}

#[test]
fn kv_nodes_keep_the_laws_of_raft_while_power_fails() {
    let name = "kv_nodes_keep_the_laws_of_raft_while_power_fails";
    raft::shaky::<Node>(name).seeds(campaign::seeds(SEEDS)).run();
}

#[test]
#[ignore = "campaign"]
fn kv_nodes_keep_the_laws_of_raft_while_leaders_are_hunted() {
    let name = "kv_nodes_keep_the_laws_of_raft_while_leaders_are_hunted";
    let members = |seed| raft::hunts::members::<Node>(seed, 200);
    let hunts = [
        raft::hunts::leaders,
        members,
        raft::hunts::leases,
        raft::hunts::deposed,
        raft::hunts::disks,
        raft::hunts::successors,
        raft::hunts::slow_applications,
    ];
    thread::scope(|scope| {
        for hunt in hunts {
            scope.spawn(move || {
                check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(HUNTED_SEEDS), |seed| {
                    hunt(seed).map(World::into_trace)
                });
            });
        }
    });
}

#[test]
fn kv_nodes_keep_the_laws_of_raft_across_bridges() {
    let name = "kv_nodes_keep_the_laws_of_raft_across_bridges";
    let lasting = |seed| raft::bridges::lasting::<Node>(seed, true);
    for run in [lasting, raft::bridges::interrupted] {
        check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(HUNTED_SEEDS), |seed| {
            run(seed).map(World::into_trace)
        });
    }
}

#[test]
fn kv_nodes_keep_the_laws_of_raft_while_zones_are_lost() {
    let name = "kv_nodes_keep_the_laws_of_raft_while_zones_are_lost";
    let runs = [
        raft::zones::lost_and_replaced::<Node>,
        raft::zones::cut_off_from_the_leader,
        raft::zones::deaf,
    ];
    for run in runs {
        check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(HUNTED_SEEDS), |seed| {
            run(seed).map(World::into_trace)
        });
    }
}

#[test]
fn a_hasty_driver_is_detected() {
    let caught = raft::shaky::<Node>("hasty").mistake(Mistake::Hasty).count_caught(0..SEEDS);
    println!("Hasty: {caught}");
    assert!(0 < caught.count, "{caught}");
}
