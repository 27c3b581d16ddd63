//! Runs sharded nodes under all faults, while ranges split, merge, move and sleep.

#[path = "../../quorate/tests/simulation/claims.rs"]
mod claims;
mod cluster;
mod counter;
mod forks;
#[path = "../../quorate/tests/simulation/hurry.rs"]
mod hurry;
mod laws;
mod members;
mod memory;
mod merges;
mod moves;
mod recovery;
mod routes;
mod scene;
mod splits;
pub(super) mod stories;

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::SplitMix64;
use quorate_harness::campaign;
use quorate_shards::Layout;
use quorate_sim::check::Linearizable;
use quorate_sim::{Delay, Family, Fault, FaultKind, Faults, NodeId, Plan, Ratio, Suite};

use self::cluster::Cluster;
use self::counter::{Counter, Operation};
use self::laws::{Replicas, is_at_rest};

#[test]
fn shards_keep_their_laws() {
    suite("shards_keep_their_laws", Cluster::of(Layout::ordered()))
        .must_see([
            "crash",
            "partition",
            "split",
            "merge",
            "skipped split",
            "deletion",
            "lost folder",
            "sleep",
        ])
        .seeds(campaign::seeds(24))
        .run();
}

/// Many requests meet each split, while links stall and repeat, and nodes lose their power.
#[test]
fn requests_that_meet_a_split_are_applied_once() {
    suite("requests_that_meet_a_split_are_applied_once", Cluster::of(Layout::ordered()))
        .nodes(3..=5)
        .clients(12)
        .time(Duration::from_secs(5))
        .faults(Faults::none())
        .adjust(|plan| {
            let millis = Duration::from_millis;
            let mut random = SplitMix64::new(plan.seed);
            plan.knobs.repeat = Ratio::percent(20);
            plan.knobs.reorder = Ratio::percent(50);
            plan.knobs.loss = Ratio::percent(2);
            plan.knobs.sync_latency = Delay::Exponential { min_nanos: 0, mean_nanos: 10_000_000 };
            for at in (800..5000).step_by(300) {
                let [from, to] = [(); 2].map(|()| NodeId(1 + random.below(3)));
                let kind = if from == to {
                    FaultKind::Crash { node: to }
                } else {
                    FaultKind::Clog { from, to }
                };
                plan.faults.push(Fault { at: millis(at), lasts: millis(random.below(500)), kind });
            }
            plan.max_down = 1;
        })
        .seeds(campaign::seeds(24))
        .run();
}

#[test]
fn replicas_agree_through_upgrades_rollbacks_and_skips() {
    suite(
        "replicas_agree_through_upgrades_rollbacks_and_skips",
        Cluster { has_upgrades: true, ..Cluster::of(Layout::ordered()) },
    )
    .nodes(3..=5)
    .time(Duration::from_secs(10))
    .must_see(["halt", "skip", "merge"])
    .seeds(campaign::seeds(12))
    .run();
}

#[test]
#[ignore = "campaign"]
fn shards_on_redb_keep_their_laws() {
    suite(
        "shards_on_redb_keep_their_laws",
        Cluster { has_redb: true, ..Cluster::of(Layout::ordered()) },
    )
    .seeds(campaign::seeds(2))
    .run();
}

#[test]
fn old_copies_lose_no_write_that_has_a_witness() {
    guarded_suite("old_copies_lose_no_write_that_has_a_witness")
        .adjust(|plan| {
            hurry::hurry(plan);
            plan.max_down = 1;
            plan.add_accidents();
        })
        .must_see(["old copy refused", "old copy repaired", "deleted log", "fork"])
        .run();
}

/// The world fails a run in which a node with an intact disk is refused.
#[test]
fn crashes_and_partitions_need_no_rebuild() {
    guarded_suite("crashes_and_partitions_need_no_rebuild").run();
}

#[test]
#[ignore = "campaign"]
fn fifty_nodes_replace_a_lost_folder_and_spread_over_zones() {
    let mut plan = Plan::calm(50).with_clients(4);
    plan.time = Duration::from_secs(4);
    plan.faults.push(Fault {
        at: Duration::from_secs(2),
        lasts: Duration::from_millis(200),
        kind: FaultKind::Wipe { node: NodeId(2) },
    });
    let cluster = Cluster { founders: 50, ..Cluster::of(Layout::hashed(50)) };
    let world = suite("fifty_nodes", cluster)
        .play(plan)
        .map_err(|it| it.to_string().lines().take(3).collect::<String>())
        .unwrap();
    let wiped = &world.node(NodeId(2)).unwrap().core;
    assert!(wiped.groups().stats().replicas > 1);
    for range in wiped.ranges() {
        assert_eq!(BTreeSet::from_iter(range.nodes.iter().map(|node| node.0 % 3)).len(), 3);
    }
}

fn suite(name: &'static str, cluster: Cluster) -> Suite<Cluster> {
    Suite::new(name, cluster)
        .nodes(3..=6)
        .clients(4)
        .time(Duration::from_secs(15))
        .workload(Operation::draw)
        .faults(Faults::all().with(Family::Wipe).with(Family::Rot))
        .spare(|_| 0)
        .adjust(|plan| {
            hurry::hurry(plan);
            // A range of three replicas survives one lost directory.
            plan.max_down = 1;
            // A founder that refuses to start would keep the others from founding.
            plan.faults.retain(|it| it.at.as_secs() >= 5 || it.kind.family() != Family::Rot);
            lose_one_disk(plan);
        })
        .law(Replicas::default())
        .converges(Duration::from_secs(90), is_at_rest)
        .judge(Linearizable::by_key(Counter))
}

fn guarded_suite(name: &'static str) -> Suite<Cluster> {
    suite(name, Cluster { has_claims: true, ..Cluster::of(Layout::ordered()) })
        .nodes(3..=4)
        .clients(2)
        .time(Duration::from_secs(8))
        .faults(Faults::all().without(Family::Reconfigure))
        .seeds(campaign::seeds(12))
}

/// A node with a rotten disk may never start again. The simulator allows that after the wipe of
/// another node, although a range may then have lost two of its three replicas.
fn lose_one_disk(plan: &mut Plan) {
    let wipes = plan.faults.iter().filter(|fault| fault.kind.family() == Family::Wipe);
    let wipes = Vec::from_iter(wipes.cloned());
    plan.faults.retain(|fault| {
        let is_second_loss =
            |wipe: &Fault| wipe.at <= fault.at && wipe.kind.nodes() != fault.kind.nodes();
        fault.kind.family() != Family::Rot || !wipes.iter().any(is_second_loss)
    });
}
