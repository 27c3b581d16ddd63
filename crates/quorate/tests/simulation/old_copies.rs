//! Nodes whose disks are restored from snapshots, with real logs and histories, under all faults.

use std::time::Duration;

use quorate::quorate_core::Storage as _;
use quorate::simulated::{self, NodeConfig, Notes, Options, Relay};
use quorate_harness::campaign;
use quorate_raft_store::RaftStore;
use quorate_sim::check::Linearizable;
use quorate_sim::{Boot, Disk, Family, Faults, Refused, Remedy, Suite};

use super::cluster::{Cluster, Machines, SameStates, draw_limits};
use super::directory::{open_log, read_numbers};
use super::list::{Operation, Words};
use super::{SEEDS, agree, claims, hurry};

#[test]
fn old_copies_lose_no_write_that_has_a_witness() {
    suite("old_copies_lose_no_write_that_has_a_witness")
        .adjust(|plan| {
            hurry(plan);
            plan.add_accidents();
        })
        .must_see(["old copy refused", "old copy repaired", "deleted log", "fork"])
        .seeds(campaign::seeds(4 * SEEDS))
        .run();
}

/// The world fails a run in which a node with an intact disk is refused.
#[test]
fn crashes_and_partitions_need_no_rebuild() {
    suite("crashes_and_partitions_need_no_rebuild")
        .must_see(["crash", "power cut", "partition"])
        .seeds(campaign::seeds(SEEDS))
        .run();
}

fn suite(name: &'static str) -> Suite<Cluster<Guarded>> {
    Suite::new(name, Cluster(Guarded))
        .nodes(3..=5)
        .clients(3)
        .time(Duration::from_secs(10))
        .faults(Faults::all().without(Family::Reconfigure))
        .adjust(hurry)
        .workload(Operation::draw)
        .law(SameStates::default())
        .impaired(|world, id| world.law().is_some_and(|it: &SameStates| !it.voters.contains(&id)))
        .judge(Linearizable::whole(Words))
        .converges(Duration::from_secs(60), agree)
}

struct Guarded;

impl Machines for Guarded {
    type Storage = RaftStore<Disk>;

    fn boot(&self, boot: &Boot<'_, Relay>) -> Result<(Relay, RaftStore<Disk>), Refused> {
        let mut config =
            NodeConfig::new(boot.id(), "", boot.ids().iter().map(|node| (*node, node)));
        config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
        config.heartbeat_interval = Duration::from_millis(50);
        config.request_timeout = Duration::from_secs(1);

        // A new log needs room, and so does the note of a doubt. The operator frees it.
        let storage = open_log(boot.disk(), boot.seed()).or_else(|_| {
            boot.disk().clear_capacity();
            open_log(boot.disk(), boot.seed())
        });
        let storage = storage.map_err(Refused::new)?;
        let logs = vec![storage.records().wal().clone()];
        claims::guard(boot, boot.disk(), logs, Remedy::Rebuild)?.stand_back_after_forks("recover");

        let options = Options {
            limits: boot.tuning().map(draw_limits).unwrap_or_default(),
            notes: Notes {
                is_in_doubt: storage.is_in_doubt(),
                directories: read_numbers(&boot.disk()),
                start_millis: boot.incarnation(),
                ..Notes::default()
            },
        };
        let relay = simulated::start(&config, options, boot.seed(), storage.replay(), boot.now());
        Ok((relay.map_err(Refused::new)?, storage))
    }
}
