//! Nodes that run, but lag or cannot reach each other.

use futures::FutureExt as _;
use quorate::NodeId;
use quorate_shards::Layout;
use quorate_sim::Bandwidth;

use super::programs::{Command, Program, add};
use super::site::Site;

#[test]
fn a_node_that_lags_is_degraded_and_its_peers_must_not_stop() {
    let mut site = Site::hashed(3);
    site.until(|site| site.counts(2).critical == Some(0));
    site.stop(3);
    // Long keys make long entries.
    for _ in 0..4 {
        assert_eq!(site.write_keys(1, &"k".repeat(4000), 120, &add(1)), 0);
    }
    site.pass(2500);

    for node in [1, 2] {
        site.network.throttle(NodeId(node), NodeId(3), Bandwidth::new(100_000));
    }
    site.start(3, Program::Old);
    for _ in 0..15 {
        site.pass(200);
        assert!(!site.health(3).is_ready);
        assert!(site.counts(2).degraded > 0 && site.counts(2).critical > Some(0));
    }
    assert!(site.ranges(1).iter().any(|range| range.lag > 0 && range.degraded == [NodeId(3)]));
    let settling = site.shards(1).settle().map(|_| panic!("the cluster has settled"));
    site.run(smol::future::or(settling, site.sleep(500)));

    site.until(|site| site.counts(2).critical == Some(0));
    site.stop(2);
    assert_eq!(site.write_keys(1, "k", 120, &add(1)), 0);
}

#[test]
fn a_copy_that_only_rebalances_leaves_all_nodes_ready() {
    let mut site =
        Site::new(Some(Layout::hashed(4)), 3, |config| config.copy_bytes_per_second = 20_000);
    assert_eq!(site.write_keys(1, "k", 40, &Command::Pad(10_000)), 0);
    site.add(4);
    site.until(|site| site.counts(4).replicas > 0);

    for _ in 0..20 {
        site.pass(200);
        assert!(site.counts(1).changing > 0);
        assert!((1..=4).all(|node| site.health(node).is_ready && site.counts(node).degraded == 0));
    }
}

#[test]
fn requests_are_forwarded_around_a_cut_link() {
    for (ranges, is_mutual) in [(12, true), (12, false), (1, true)] {
        let site = Site::new(Some(Layout::hashed(ranges)), 3, |_| {});
        let leader = site.ranges(1)[0].leader.unwrap();
        let other = NodeId(leader.0 % 3 + 1);
        site.network.cut(leader, other);
        if is_mutual {
            site.network.cut(other, leader);
        }
        site.pass(12_000);

        for node in 1..=3 {
            assert_eq!(site.write_keys(node, "k", 120, &add(1)), 0);
            assert_eq!(site.read(node, "k0007"), Ok(node));
            assert!(site.health(node).is_ready);
        }
        assert!(site.status(other.0).unwrap().peer_problems.iter().any(|it| it.node == leader));
    }
}
