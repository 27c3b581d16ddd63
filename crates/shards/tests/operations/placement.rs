//! Ranges, replicas and leaders follow the data and the load.

use futures::future::join_all;
use quorate::NodeId;
use quorate_shards::{KeyRange, Layout};

use super::programs::{Command, Number, Program, add};
use super::site::Site;

#[test]
fn ranges_merge_when_their_keys_are_gone() {
    let site = ordered();
    assert_eq!(site.write(1, "a0150+", add(7)), Ok(7));
    for prefix in ["a", "b"] {
        assert_eq!(site.write_keys(1, prefix, 200, &Command::Pad(1000)), 0);
        site.until(|site| site.counts(1).ranges >= 10);
        assert_eq!(site.write_keys(2, prefix, 200, &Command::Pad(0)), 0);
    }

    site.until(|site| (1..=3).all(|node| site.counts(node).replicas == 1));
    let page = site.run(site.shards(3).scan(KeyRange::default(), 10, Number)).unwrap();
    assert_eq!((page.items, page.next), (vec![("a0150+".into(), 7)], None));
}

#[test]
fn a_new_node_gets_its_share_of_the_bytes() {
    let mut site = ordered();
    assert_eq!(site.write_keys(1, "a", 300, &Command::Pad(1000)), 0);
    site.until(|site| site.counts(1).ranges >= 15);
    assert_eq!(site.write_keys(1, "a", 300, &Command::Pad(0)), 0);
    assert_eq!(site.write_keys(1, "b", 200, &Command::Pad(1000)), 0);
    site.add(4);
    assert_even_bytes(&site);
}

/// Hashed ranges never merge, so equal numbers of replicas would not do.
#[test]
fn a_few_large_ranges_are_spread_among_many_empty_ones() {
    let mut site = Site::new(Some(Layout::hashed(32)), 3, |config| config.max_range_bytes = 20_000);
    assert_eq!(site.write_keys(1, "k", 8, &Command::Pad(20_000)), 0);
    site.add(4);
    assert_even_bytes(&site);
}

#[test]
fn the_leaders_of_busy_ranges_are_spread() {
    let site = Site::hashed(3);
    site.run(site.shards(1).settle()).unwrap();
    let busy_leaders = || {
        let busy = site.ranges(1).into_iter().filter(|range| range.load > 50);
        std::collections::BTreeSet::from_iter(busy.filter_map(|range| range.leader))
    };

    // All requests go to the ranges that n1 leads at first.
    let mut own = site.ranges(1);
    own.retain(|range| range.leader == Some(NodeId(1)));
    let keys = Vec::from_iter(own.iter().map(|range| key_in(&range.range.keys)));
    for _ in 0..100 {
        let reads = keys.iter().cycle().take(10 * keys.len());
        site.run(join_all(reads.map(|key| site.shards(2).read(key, Number))));
        site.pass(80);
    }
    assert_eq!(busy_leaders().len(), 3);
}

#[test]
fn merges_wait_for_the_end_of_an_upgrade() {
    let mut site = ordered();
    assert_eq!(site.write_keys(1, "a", 40, &Command::Pad(1000)), 0);
    site.until(|site| site.counts(1).ranges > 1);
    site.roll(&[1], Program::WithQuota);
    site.pass(1000);
    assert_eq!(site.write_keys(2, "a", 40, &Command::Pad(0)), 0);
    site.pass(15_000);
    assert!(site.counts(2).ranges > 1);

    site.roll(&[2, 3], Program::WithQuota);
    site.until(|site| site.counts(2).ranges == 1);
}

#[test]
fn healthy_replicas_stay_while_a_node_is_down() {
    let mut site = Site::hashed(3);
    site.stop(3);
    site.pass(2000);
    site.start(4, Program::Old);
    site.run(site.shards(1).add(NodeId(4), "10.0.0.4:7100")).unwrap();
    site.pass(10_000);
    assert_eq!(site.counts(4).replicas, 0);

    site.run(site.shards(1).remove(NodeId(3))).unwrap();
    assert_eq!(site.counts(4).replicas, 12);
}

fn ordered() -> Site {
    Site::new(Some(Layout::ordered()), 3, |config| config.max_range_bytes = 20_000)
}

fn key_in(hashes: &KeyRange) -> String {
    use quorate_partitioning::Xxh3;
    use quorate_partitioning::hash::KeyHash as _;
    let mut keys = (0..1000).map(|key| key.to_string());
    keys.find(|key| hashes.contains(&Xxh3.hash(key.as_bytes()).to_be_bytes())).unwrap()
}

fn assert_even_bytes(site: &Site) {
    site.pass(20_000);
    site.run(site.shards(1).settle()).unwrap();
    let ranges = site.ranges(1);
    let bytes = [1, 2, 3, 4].map(|node| {
        let own = ranges.iter().filter(|range| range.range.nodes.contains(&NodeId(node)));
        own.map(|range| range.bytes.unwrap()).sum::<u64>()
    });
    assert!(bytes.iter().min().unwrap() * 5 > bytes.iter().max().unwrap() * 4, "{bytes:?}");
}
