//! Bad input, and the largest good input.

use std::time::Duration;

use quorate_clocks::VersionVector;
use quorate_core::{SplitMix64, Wire as _};
use quorate_replication::Copies::{All, Number, One};
use quorate_replication::leaderless::{Config, ConfigError, Context, Failed, Refused, Store};
use quorate_replication::{Instant, NodeId};

use super::cluster::{Cluster, bytes, encode};

#[test]
fn a_refused_write_has_its_numbers_and_changes_nothing() {
    let mut cluster = Cluster::with(3, |config| config.max_store_bytes = 1000);
    let long = "x".repeat((1 << 20) + 1);
    let full = "the store would have 1265 bytes: raise `max_store_bytes` from 1000, or delete \
                keys; tombstones count too, and go only while all replicas run";
    for (key, value, copies, expected) in [
        ("k", "v", Number(4), "4 copies are impossible: ask for 1 to 3"),
        ("k", "v", Number(0), "0 copies are impossible: ask for 1 to 3"),
        (&long[..65_537], "v", All, "the key has 65537 bytes: use at most 65536"),
        ("k", &long, All, "the value has 1048577 bytes: use at most 1048576"),
        ("k", &long[..999], One, full),
        ("k", &long[..999], All, full),
    ] {
        assert_eq!(cluster.put(1, key, value, copies).unwrap_err().to_string(), expected);
        assert!(cluster.stores().all(|store| store.status().bytes == 0));
    }
}

#[test]
fn a_store_above_its_limits_can_be_read_and_emptied() {
    let mut cluster = Cluster::new(2);
    cluster.put(1, "long key", "a long value", All).unwrap();
    cluster.put(1, "k", "a long value", All).unwrap();
    cluster.config.max_store_bytes = 1;
    cluster.config.max_key_bytes = 1;
    cluster.start(1);
    cluster.put(1, "k", "short", All).unwrap();
    assert_eq!(cluster.get(1, "long key", All).unwrap().values, ["a long value"]);
    cluster.delete(1, "long key", All).unwrap();
    cluster.put(2, "new", "from a peer", All).unwrap();
    assert_eq!(cluster.store(1).status().keys, 2);
}

#[test]
fn the_limit_of_siblings_refuses_callers_and_never_a_merge() {
    let mut cluster = Cluster::new(2);
    cluster.isolate(1);
    for id in [1, 2].repeat(32) {
        cluster.replace(id, "v", &Context::default(), One).unwrap();
    }
    let before = cluster.store(1).clone();
    let refused = Refused::TooManySiblings { siblings: 33, max_siblings: 32 };
    assert_eq!(cluster.replace(1, "v", &Context::default(), One), Err(refused.into()));
    assert!(*cluster.store(1) == before);
    cluster.heal();
    let found = cluster.get(1, "k", All).unwrap();
    assert_eq!(found.values.len(), 64);
    assert_eq!(cluster.replace(2, "merged", &found.seen, All).unwrap().values, ["merged"]);
}

#[test]
fn a_corrupt_context_or_that_of_another_key_is_refused() {
    let mut cluster = Cluster::new(2);
    let mut corrupt = cluster.put(1, "k", "v", All).unwrap().seen.to_bytes().to_vec();
    for wrong in [&corrupt[..9], &corrupt.repeat(2)] {
        assert_eq!(Context::from_bytes(wrong), Err(Refused::ForeignContext));
    }
    corrupt[10] += 1;
    let corrupt = Context::from_bytes(&corrupt).unwrap();
    for seen in [corrupt, cluster.put(1, "other", "v", All).unwrap().seen] {
        assert_eq!(cluster.replace(2, "w", &seen, All), Err(Refused::ForeignContext.into()));
    }
}

#[test]
fn a_forged_context_harms_only_its_own_key() {
    let forge = |versions: VersionVector<u64>| {
        let numbers = versions.iter().flat_map(|(writer, counter)| [*writer, counter]);
        let sum =
            numbers.fold(Store::position(b"k"), |sum, it| SplitMix64::new(sum ^ it).next_u64());
        Context::from_bytes(&[&[1][..], &encode(&versions), &encode(&sum)].concat()).unwrap()
    };
    let mut cluster = Cluster::new(2);
    let seen = cluster.put(1, "k", "v", All).unwrap().seen;
    let huge = forge((0..2000).map(|writer| (writer, 1)).collect());
    assert_eq!(cluster.replace(2, "w", &huge, All), Err(Refused::ForeignContext.into()));

    let versions = VersionVector::<u64>::decode(&mut encode(&seen).slice(1..)).unwrap();
    let exhausted = forge(versions.iter().map(|(writer, _)| (*writer, u64::MAX)).collect());
    cluster.replace(2, "w", &exhausted, All).unwrap();
    cluster.delete(2, "k", All).unwrap();
    cluster.run(10);
    assert_eq!(cluster.tombstones(), [0, 0]);
    cluster.put(1, "other", "v", All).unwrap();
}

#[test]
fn large_siblings_travel_and_are_stored_in_parts() {
    let mut cluster = Cluster::new(2);
    let value = "x".repeat(1 << 20);
    for _ in 0..9 {
        cluster.replace(1, &value, &Context::default(), All).unwrap();
    }
    assert!(cluster.sent.iter().all(|packet| encode(&packet.message).len() <= 33 << 10));
    assert!(cluster.node(2).log.iter().all(|(_, record)| encode(record).len() < 3 << 20));

    // A crash leaves only some parts of the next item.
    let node = cluster.node(2);
    node.is_stalled = true;
    cluster.replace(1, "torn", &Context::default(), One).unwrap();
    let node = cluster.node(2);
    node.log.extend(node.unsynced.drain(..2));
    cluster.isolate(2);
    cluster.start(2);
    assert_eq!(cluster.store(2).peek(b"k").values.len(), 9);
    cluster.heal();
    cluster.crash(1);
    cluster.start(2);
    assert_eq!(cluster.store(2).peek(b"k").values.len(), 10);
}

#[test]
fn too_many_requests_or_bytes_are_refused_until_earlier_ones_end() {
    for (value, accepted) in [(String::new(), 5), ("x".repeat(600), 2)] {
        let mut cluster = Cluster::with(2, |config| {
            config.max_requests = 5;
            config.max_pending_bytes = 1024;
        });
        let now = cluster.now;
        for _ in 0..accepted {
            cluster.store(1).put(now, bytes("k"), bytes(&value), All).unwrap();
        }
        assert_eq!(cluster.put(1, "k", "v", All), Err(Refused::Full.into()));
        cluster.settle();
        cluster.put(1, "k", "v", All).unwrap();
    }
}

#[test]
fn a_stalled_disk_stops_taking_writes() {
    let mut cluster = Cluster::with(1, |config| config.max_pending_bytes = 1024);
    cluster.node(1).is_stalled = true;
    let value = "x".repeat(1000);
    let failed: Vec<_> = (0..5).map(|_| cluster.put(1, "k", &value, One).unwrap_err()).collect();
    assert_eq!(failed[3..], [Failed::TooFew { answered: 0, needed: 1 }, Refused::Full.into()]);
}

#[test]
fn settings_that_cannot_work_are_named() {
    let check = |name, tune: fn(&mut Config)| {
        let mut config = Config::new(NodeId(1), [NodeId(1)]);
        tune(&mut config);
        let error = Store::new(config, [], 0, Instant::default()).unwrap_err();
        assert!(matches!(error, ConfigError::Invalid { key, .. } if key == name), "{error}");
    };
    check("replicas", |it| it.replicas.clear());
    check("replicas", |it| it.replicas.extend((1..=65).map(NodeId)));
    check("request_timeout", |it| it.request_timeout = Duration::MAX);
    check("exchange_interval", |it| it.exchange_interval = Duration::ZERO);
    check("max_key_bytes", |it| it.max_key_bytes = usize::MAX);
    check("max_value_bytes", |it| it.max_value_bytes = usize::MAX);
    check("max_siblings", |it| it.max_siblings = 0);
    check("max_requests", |it| it.max_requests = 0);
    check("max_pending_bytes", |it| it.max_pending_bytes = 0);
}

#[test]
fn the_greatest_settings_work() {
    let mut cluster = Cluster::with(2, |config| {
        config.tombstone_age = Duration::MAX;
        config.max_store_bytes = u64::MAX;
        config.max_pending_bytes = usize::MAX;
        config.log_slack_bytes = u64::MAX;
    });
    cluster.put(1, "k", "v", All).unwrap();
    cluster.delete(1, "k", All).unwrap();
    cluster.run(30);
    assert_eq!(cluster.tombstones(), [1, 1]);
}
