//! Two replicas on a link of 20 kB/s, which needs 30 s for the data of each test.

use std::time::Duration;

use quorate_replication::{Bytes, Copies, NodeId};
use quorate_sim::{Bandwidth, Plan, World};

use super::system::{Scenario, Stores, name};

#[test]
fn a_slow_link_carries_each_value_once() {
    for (count, bytes) in [(1, 600_000), (600, 950)] {
        let mut world = slow_world(count, bytes);
        for _ in 0..35 {
            get(&mut world, 2, 0);
        }
        let store = |id| &world.node(NodeId(id)).unwrap().core.store;
        assert_eq!(store(2).status().keys, count);
        assert_eq!(store(1).status().hints, 0);
        assert!(get(&mut world, 2, 0), "the link is free again");
    }
}

#[test]
fn requests_succeed_while_repairs_fill_a_slow_link() {
    let mut world = slow_world(600, 950);
    world.run_for(Duration::from_secs(3)).unwrap();
    for key in 0..20 {
        assert!(get(&mut world, 1, 1000 + key), "read {key}");
    }
    assert!(world.node(NodeId(1)).unwrap().core.store.status().hints > 0);
}

#[test]
fn repairs_continue_while_requests_fill_a_slow_link() {
    let mut world = slow_world(600, 950);
    let long_key = Bytes::from(vec![1; 4000]);
    for _ in 0..400 {
        let begun = world.with(NodeId(1), |node| {
            let now = node.core.time(node.now());
            node.core.store.get(now, long_key.clone(), Copies::All)
        });
        begun.unwrap().unwrap();
        world.run_for(Duration::from_millis(100)).unwrap();
    }
    let keys = world.node(NodeId(2)).unwrap().core.store.status().keys;
    assert!((200..400).contains(&keys), "{keys}");
}

/// Returns a world in which n1 has just taken `count` values.
fn slow_world(count: usize, bytes: usize) -> World<Stores> {
    let mut world = World::new(Stores { scenario: Scenario::Defaults }, Plan::calm(2));
    world.run_for(Duration::from_secs(1)).unwrap();
    world.throttle(NodeId(1), NodeId(2), Bandwidth::new(20_000));
    let value: Bytes = (0..251).cycle().take(bytes).collect();
    for key in 0..count {
        let begun = world.with(NodeId(1), |node| {
            let now = node.core.time(node.now());
            node.core.store.put(now, name(key), value.clone(), Copies::One)
        });
        begun.unwrap().unwrap();
    }
    world
}

/// Runs for a second, and returns whether a read of both replicas has succeeded.
fn get(world: &mut World<Stores>, id: u64, key: usize) -> bool {
    let begun = world.with(NodeId(id), |node| {
        node.application.outcomes.clear();
        let now = node.core.time(node.now());
        node.core.store.get(now, name(key), Copies::All)
    });
    begun.unwrap().unwrap();
    world.run_for(Duration::from_secs(1)).unwrap();
    world.node(NodeId(id)).unwrap().application.outcomes == [true]
}
