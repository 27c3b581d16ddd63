//! Quorums and siblings.

use quorate_replication::Certainty as _;
use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::leaderless::{Context, Failed, Store};

use super::cluster::{Cluster, bytes, text, through_wire};

#[test]
fn no_version_leaves_before_it_is_durable() {
    let mut cluster = Cluster::new(3);
    cluster.node(1).is_stalled = true;
    assert_eq!(cluster.put(1, "k", "red", One), Err(Failed::TooFew { answered: 0, needed: 1 }));
    assert!(cluster.get(1, "k", One).is_err());
    assert!(cluster.get(2, "k", All).is_err());
    assert!(cluster.get(1, "other", All).is_ok());
    cluster.run(30);
    assert_eq!(cluster.copies("k"), ["red", "", ""]);
}

#[test]
fn a_copy_counts_only_when_it_is_durable() {
    let mut cluster = Cluster::new(3);
    cluster.node(3).is_stalled = true;
    assert_eq!(cluster.put(1, "k", "red", All), Err(Failed::TooFew { answered: 2, needed: 3 }));
}

#[test]
fn a_read_waits_until_enough_replicas_hold_its_result() {
    let mut cluster = Cluster::new(3);
    cluster.crash(3);
    cluster.isolate(3);
    cluster.without(2, |it| drop(it.put(1, "k", "red", One).unwrap()));
    cluster.node(2).is_stalled = true;
    assert_eq!(cluster.get(1, "k", Quorum), Err(Failed::TooFew { answered: 1, needed: 2 }));
    cluster.node(2).is_stalled = false;
    assert_eq!(text(&cluster.get(1, "k", Quorum).unwrap()), "red");
}

#[test]
fn concurrent_writes_stay_as_siblings_until_the_next_put() {
    let mut cluster = Cluster::new(3);
    let seen = through_wire(&cluster.put(3, "k", "old", All).unwrap().seen);
    cluster.replace(1, "a", &seen, Quorum).unwrap();
    cluster.replace(2, "b", &seen, Quorum).unwrap();
    assert_eq!(cluster.copies("k"), ["a b"; 3]);
    let found = cluster.get(1, "k", One).unwrap();
    assert!(cluster.stores().all(|store| store.peek(b"k").value() == found.value()));
    cluster.put(3, "k", "c", Quorum).unwrap();
    assert_eq!(cluster.copies("k"), ["c"; 3]);
}

#[test]
fn two_writers_that_take_turns_leave_two_siblings() {
    let mut cluster = Cluster::new(3);
    let mut seen = [Context::default(), Context::default()];
    for turn in 0..100 {
        let found = cluster.replace(1, &turn.to_string(), &seen[turn % 2], Quorum).unwrap();
        seen[turn % 2] = found.seen;
    }
    assert_eq!(cluster.copies("k"), ["98 99"; 3]);
}

#[test]
fn puts_and_deletes_replace_a_write_that_their_replica_has_missed() {
    let mut cluster = Cluster::new(3);
    cluster.without(1, |it| it.fill(2, 2, "red"));
    cluster.delete(1, "0", Quorum).unwrap();
    cluster.put(1, "1", "blue", Quorum).unwrap();
    assert_eq!(cluster.copies("0"), [""; 3]);
    assert_eq!(cluster.copies("1"), ["blue"; 3]);
}

#[test]
fn a_write_with_too_few_copies_times_out_and_still_spreads() {
    let mut cluster = Cluster::new(3);
    cluster.isolate(1);
    let failed = cluster.replace(1, "red", &Context::default(), Quorum).unwrap_err();
    assert_eq!(failed, Failed::TooFew { answered: 1, needed: 2 });
    assert!(!failed.is_definite());
    cluster.put(2, "k", "blue", Quorum).unwrap();
    cluster.heal();
    assert_eq!(cluster.copies("k"), ["blue red"; 3]);
}

#[test]
fn a_peer_that_restarts_is_asked_again_and_counts_once() {
    let mut cluster = Cluster::new(3);
    cluster.crash(3);
    let now = cluster.now;
    let request = cluster.store(1).put(now, bytes("k"), bytes("red"), All).unwrap();
    cluster.settle();
    cluster.start(2);
    assert_eq!(cluster.copies("k"), [""; 2]);
    cluster.start(3);
    assert_eq!(text(&cluster.wait(1, request).unwrap()), "red");
}

#[test]
fn an_empty_key_and_an_empty_value_are_data() {
    let mut cluster = Cluster::new(2);
    cluster.put(1, "", "", All).unwrap();
    cluster.run(60);
    cluster.start(2);
    assert_eq!(cluster.get(2, "", One).unwrap().values, [""]);
    assert_eq!(cluster.store(2).iter(None).count(), 1);
}

#[test]
fn pages_follow_the_positions_and_skip_deleted_keys() {
    let mut cluster = Cluster::new(1);
    cluster.fill(1, 20, "v");
    let mut keys: Vec<_> = (0..20).map(|key| key.to_string()).collect();
    keys.sort_by_key(|key| Store::position(key.as_bytes()));
    cluster.delete(1, &keys[5], One).unwrap();
    for after in &keys[4..6] {
        let page = cluster.store(1).iter(Some(after.as_bytes()));
        assert_eq!(page.map(|(key, _)| key).collect::<Vec<_>>(), keys[6..]);
    }
}
