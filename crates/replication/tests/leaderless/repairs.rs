//! Hints, read repair and anti-entropy.

use quorate_replication::Bytes;
use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::leaderless::Store;

use super::cluster::{Cluster, text};

#[test]
fn a_replica_that_returns_gets_its_writes_without_an_exchange() {
    let mut cluster = Cluster::new(3);
    cluster.isolate(3);
    cluster.put(1, "k", "red", Quorum).unwrap();
    cluster.fill(1, 3000, "v");
    assert_eq!(cluster.store(1).status().hints, 3001);
    cluster.start(3);
    cluster.heal();
    assert_eq!(cluster.copies("k"), ["red"; 3]);
    assert_eq!(cluster.store(3).status().keys, 3001);
    assert_eq!(cluster.store(3).stats().exchanged_keys, 0);
    assert_eq!(cluster.store(1).status().hints, 0);
}

#[test]
fn a_hint_carries_the_present_value() {
    let mut cluster = Cluster::new(3);
    cluster.crash(3);
    cluster.start(1);
    cluster.put(1, "k", "red", Quorum).unwrap();
    cluster.put(2, "k", "blue", Quorum).unwrap();
    cluster.crash(2);
    cluster.start(3);
    assert_eq!(cluster.copies("k"), ["blue"; 2]);
}

#[test]
fn an_exchange_repairs_the_keys_of_dropped_hints() {
    let mut cluster = Cluster::with(2, |config| config.max_hints = 10);
    cluster.crash(2);
    cluster.start(1);
    cluster.fill(1, 100, "v");
    assert_eq!(cluster.store(1).stats().hints_dropped, 90);
    cluster.start(2);
    assert_eq!(cluster.store(2).status().keys, 10);
    cluster.run(10);
    assert_eq!(cluster.store(2).status().keys, 100);
}

#[test]
fn a_read_repairs_its_own_replica_and_one_that_answers_late() {
    let mut cluster = Cluster::new(3);
    cluster.without(3, |it| it.fill(1, 2, "red"));
    assert_eq!(text(&cluster.get(3, "0", One).unwrap()), "");
    assert_eq!(text(&cluster.get(3, "0", Quorum).unwrap()), "red");
    cluster.clogged.insert((3, 1));
    cluster.get(1, "1", Quorum).unwrap();
    cluster.heal();
    assert_eq!([cluster.copies("0"), cluster.copies("1")], [["red"; 3]; 2]);
}

#[test]
fn equal_replicas_with_different_histories_exchange_little() {
    let mut cluster = Cluster::new(3);
    cluster.without(3, |it| it.fill(1, 500, "old"));
    cluster.fill(1, 500, "new");
    cluster.run(1);
    cluster.sent.clear();
    cluster.run(10);
    assert!((1..=1024).contains(&cluster.sent_bytes()), "{}", cluster.sent_bytes());
}

#[test]
fn one_exchange_repairs_both_sides() {
    let mut cluster = Cluster::new(2);
    cluster.put(1, "newer", "old", All).unwrap();
    cluster.without(1, |it| it.fill(2, 2, "b"));
    cluster.without(2, |it| {
        for key in ["0", "newer", "only"] {
            it.put(1, key, "a", One).unwrap();
        }
    });
    cluster.run(5);
    cluster.start(2);
    cluster.run(6);
    assert_eq!(cluster.store(2).stats().exchanges, 0);
    for (key, values) in [("0", "a b"), ("1", "b"), ("newer", "a"), ("only", "a")] {
        assert_eq!(cluster.copies(key), [values; 2], "{key}");
    }
}

#[test]
fn an_exchange_sends_only_the_ranges_that_differ() {
    let mut cluster = Cluster::new(2);
    cluster.fill(1, 6000, "old");
    cluster.without(1, |it| it.fill(2, 3, "new"));
    cluster.sent.clear();
    cluster.run(10);
    assert_eq!(cluster.copies("2"), ["new"; 2]);
    assert!(cluster.sent_bytes() < 3000, "{}", cluster.sent_bytes());
}

#[test]
fn keys_with_equal_hashes_stay_separate() {
    // These bytes cancel the start of XXH3's secret, which multiplies the next eight by zero.
    let key = |number: u64| -> Bytes {
        [0xbe4b_a423_396c_feb8_u64, number, 0, 0].iter().flat_map(|it| it.to_le_bytes()).collect()
    };
    assert_eq!(Store::position(&key(1)), Store::position(&key(2)));
    let mut cluster = Cluster::with(2, |config| config.log_slack_bytes = 0);
    for value in ["a", "b", "c"] {
        cluster.without(2, |it| {
            for number in 0..100 {
                it.request(1, |store, now| store.put(now, key(number), value.into(), One)).unwrap();
            }
        });
        cluster.run(10);
    }
    cluster.request(2, |store, now| store.delete(now, key(70), All)).unwrap();
    cluster.run(20);
    assert_eq!(cluster.tombstones(), [0, 0]);
    for store in cluster.stores() {
        assert_eq!(store.iter(Some(&key(49))).filter(|(_, it)| it.values == ["c"]).count(), 49);
    }
}
