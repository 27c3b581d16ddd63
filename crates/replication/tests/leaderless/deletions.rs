//! Tombstones go, and deleted values never return.

use std::time::Duration;

use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::leaderless::Context;

use super::cluster::Cluster;

#[test]
fn a_tombstone_stays_while_a_replica_is_down() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.without(3, |it| {
        it.delete(1, "k", Quorum).unwrap();
        it.run(2 * 3600);
        assert_eq!(it.tombstones(), [1, 1]);
    });
    cluster.run(40);
    assert_eq!(cluster.copies("k"), [""; 3]);
    cluster.start(3);
    assert!(cluster.stores().all(|store| store.status().bytes == 0));
}

#[test]
fn a_tombstone_stays_while_a_connected_replica_lacks_it() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "red", All).unwrap();
    // The first exchange of n1 is with n3.
    cluster.without(2, |it| drop(it.delete(1, "k", Quorum).unwrap()));
    cluster.run(40);
    assert_eq!(cluster.copies("k"), [""; 3]);
}

#[test]
fn a_tombstone_stays_until_it_is_durable_everywhere() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.node(3).is_stalled = true;
    cluster.delete(1, "k", Quorum).unwrap();
    cluster.run(30);
    cluster.start(3);
    cluster.run(40);
    assert_eq!(cluster.copies("k"), [""; 3]);
    assert_eq!(cluster.tombstones(), [0; 3]);
}

#[test]
fn a_frame_that_waits_in_a_link_does_not_bring_a_value_back() {
    let mut cluster = Cluster::new(3);
    cluster.clogged.insert((3, 2));
    cluster.put(3, "k", "red", Quorum).unwrap();
    cluster.delete(1, "k", All).unwrap();
    cluster.run(100);
    cluster.heal();
    assert_eq!(cluster.copies("k"), [""; 3]);
    assert_eq!(cluster.tombstones(), [0; 3]);
}

#[test]
fn old_frames_bring_no_value_back_beside_a_new_one() {
    for restarted in [None, Some(2), Some(3)] {
        let mut cluster = Cluster::new(3);
        cluster.put(3, "k", "red", All).unwrap();
        let old = cluster.sent.clone();
        cluster.delete(1, "k", All).unwrap();
        cluster.run(10);
        assert_eq!(cluster.tombstones(), [0; 3]);
        cluster.put(1, "k", "blue", All).unwrap();
        if let Some(id) = restarted {
            cluster.start(id);
        }
        cluster.network.extend(old);
        cluster.run(30);
        assert_eq!(cluster.copies("k"), ["blue"; 3]);
        assert!(cluster.stores().all(|store| store.stats().ignored_messages == 0));
    }
}

#[test]
fn a_confirmation_of_a_lost_disk_removes_no_tombstone() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.run(4);
    cluster.start(2);
    cluster.start(3);
    cluster.clog_at = Some((1, 3, "deleted"));
    cluster.delete(1, "k", Quorum).unwrap();
    // n2 confirms the tombstone, loses its disk, and copies the old value from n3.
    cluster.run(7);
    cluster.separate(1, 2);
    cluster.wipe(2);
    cluster.start(2);
    assert_eq!(cluster.copies("k"), ["", "red", "red"]);
    cluster.clogged.clear();
    cluster.run(1);
    cluster.heal();
    cluster.run(60);
    assert_eq!(cluster.copies("k"), [""; 3]);
    assert_eq!(cluster.tombstones(), [0; 3]);
}

#[test]
fn a_replica_that_misses_the_removal_neither_keeps_its_tombstone_nor_deletes_a_new_value() {
    let mut cluster = Cluster::new(3);
    cluster.fill(1, 2, "red");
    cluster.delete(1, "0", All).unwrap();
    cluster.delete(1, "1", All).unwrap();
    cluster.run(1);
    cluster.clog_at = Some((1, 3, "Forget"));
    cluster.start(2);
    cluster.start(3);
    cluster.run(9);
    assert_eq!(cluster.tombstones(), [0, 0, 2]);
    cluster.start(3);
    let mut restarted = cluster.clone();
    restarted.start(1);
    for mut cluster in [cluster, restarted] {
        cluster.put(1, "0", "blue", One).unwrap();
        cluster.heal();
        cluster.run(60);
        assert_eq!(cluster.copies("0"), ["blue"; 3]);
        assert_eq!(cluster.tombstones(), [0; 3]);
    }
}

#[test]
fn a_context_from_before_a_removal_replaces_no_new_value() {
    let mut cluster = Cluster::new(3);
    let seen = ["1", "2", "3", "4", "5"].map(|it| cluster.put(1, "k", it, All).unwrap().seen);
    cluster.delete(2, "k", All).unwrap();
    cluster.run(10);
    assert_eq!(cluster.tombstones(), [0; 3]);
    let mut restarted = cluster.clone();
    restarted.start(1);
    // The key comes back with no version of n1, or with a low one.
    for first in [&Context::default(), &seen[1]] {
        for mut cluster in [cluster.clone(), restarted.clone()] {
            cluster.replace(2, "a", first, All).unwrap();
            cluster.put(1, "k", "b", All).unwrap();
            cluster.replace(3, "c", &seen[4], All).unwrap();
            assert_eq!(cluster.copies("k"), ["b c"; 3]);
        }
    }
}

#[test]
fn the_floor_replaces_no_sibling() {
    let mut cluster = Cluster::new(1);
    cluster.put(1, "k", "a", One).unwrap();
    cluster.put(1, "other", "v", One).unwrap();
    cluster.delete(1, "other", One).unwrap();
    cluster.run(10);
    cluster.replace(1, "b", &Context::default(), One).unwrap();
    assert_eq!(cluster.copies("k"), ["a b"]);
}

#[test]
fn all_tombstones_go_in_one_sweep_once_they_are_old() {
    let mut cluster = Cluster::with(2, |config| config.tombstone_age = Duration::from_secs(15));
    cluster.fill(1, 2100, "v");
    for key in 0..2200 {
        cluster.delete(2, &key.to_string(), One).unwrap();
    }
    cluster.run(10);
    assert_eq!(cluster.tombstones(), [2100; 2], "absent keys get none");
    cluster.run(10);
    assert_eq!(cluster.tombstones(), [0; 2]);
}
