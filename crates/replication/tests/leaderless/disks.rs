//! Empty, old, foreign and full disks, and the compaction of the log.

use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::leaderless::{Condition, Config, Context, Failed, Record, Refused, Store};
use quorate_replication::{Instant, NodeId, Protocol as _};

use super::cluster::{Cluster, bytes, encode, text};

#[test]
fn an_emptied_replica_counts_only_after_it_has_copied_from_all_others() {
    let mut cluster = Cluster::new(3);
    cluster.without(3, |it| drop(it.put(1, "k", "red", Quorum).unwrap()));
    cluster.crash(1);
    cluster.wipe(2);
    for _ in 0..2 {
        cluster.start(2);
        assert_eq!(cluster.store(2).status().awaited, [NodeId(1)].into());
        assert_eq!(cluster.get(3, "k", Quorum), Err(Failed::TooFew { answered: 1, needed: 2 }));
        assert_eq!(cluster.get(2, "k", One), Err(Refused::Refilling.into()));
    }
    let now = cluster.now;
    let waiting = cluster.store(2).get(now, bytes("k"), One).unwrap();
    cluster.start(1);
    assert_eq!(text(&cluster.wait(2, waiting).unwrap()), "red");
}

#[test]
fn a_refill_waits_for_items_that_wait_for_the_disk_of_a_peer() {
    let mut cluster = Cluster::new(2);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.wipe(2);
    cluster.node(1).is_stalled = true;
    cluster.replace(1, "blue", &Context::default(), One).unwrap_err();
    cluster.start(2);
    assert_eq!(cluster.store(2).status().condition, Condition::Refilling);
}

#[test]
fn a_refill_fetches_most_keys_from_only_one_peer() {
    let mut cluster = Cluster::new(3);
    cluster.fill(1, 3000, "v");
    cluster.wipe(3);
    cluster.start(3);
    assert_eq!(cluster.store(3).status().keys, 3000);
    assert!(cluster.store(3).stats().exchanged_keys < 3300);
}

#[test]
fn a_lost_disk_does_not_go_on_under_its_old_name_even_with_its_old_seed() {
    let mut cluster = Cluster::new(2);
    let seen = cluster.put(2, "k", "red", All).unwrap().seen;
    cluster.delete(1, "k", All).unwrap();
    cluster.run(11);
    cluster.wipe(2);
    cluster.start_with(2, 2, Instant::default());
    cluster.run(1);
    cluster.put(2, "k", "new", All).unwrap();
    cluster.replace(1, "other", &seen, All).unwrap();
    assert_eq!(cluster.copies("k"), ["new other"; 2]);
}

#[test]
fn a_replica_that_admits_lost_records_refills_and_keeps_its_data() {
    let mut cluster = Cluster::new(2);
    cluster.put(2, "k", "a", All).unwrap();
    let backup = cluster.node(2).clone();
    cluster.start(2);
    cluster.put(2, "other", "b", All).unwrap();
    *cluster.node(2) = backup;
    cluster.config.has_lost_records = true;
    cluster.start(2);
    assert_eq!(text(&cluster.get(2, "other", One).unwrap()), "b");
    assert_eq!(cluster.store(2).stats().exchanged_keys, 1);
}

#[test]
fn replicas_become_equal_and_report_it_if_a_version_has_two_values() {
    let mut cluster = Cluster::new(2);
    cluster.put(2, "k", "a", All).unwrap();
    cluster.isolate(2);
    let backup = cluster.clone();
    // Only the same seed, time and disk give two runs the same name.
    cluster.start_with(2, 77, backup.now);
    cluster.put(2, "k", "b", One).unwrap();
    let is_item = |it: &&(_, Record)| it.1.to_string() == "k=[b]";
    let item = cluster.node(2).log.iter().find(is_item).unwrap().clone();
    cluster.node(1).log.push_back(item);
    cluster.start(1);

    cluster.restore(2, &backup);
    cluster.start_with(2, 77, backup.now);
    cluster.put(2, "k", "c", One).unwrap();
    cluster.heal();
    cluster.run(10);
    assert_eq!(cluster.copies("k")[0], cluster.copies("k")[1]);
    assert!(cluster.store(1).stats().reused_versions > 0);
}

#[test]
fn the_log_and_the_messages_of_other_replicas_are_refused() {
    let mut cluster = Cluster::new(2);
    for (id, count) in [(2, 2), (1, 3)] {
        let config = Config::new(NodeId(id), (1..=count).map(NodeId));
        let records = cluster.node(1).log.iter().map(|(_, record)| record.clone());
        let error = Store::new(config, records, 0, Instant::default()).unwrap_err().to_string();
        assert_eq!(error, "the log belongs to n1 of n1,n2: use these ids, or another log");
    }
    cluster.config.replicas.insert(NodeId(3));
    cluster.cut.insert((2, 3));
    cluster.wipe(2);
    cluster.start(2);
    assert_eq!(cluster.store(1).stats().ignored_messages, 1);
}

#[test]
fn a_full_disk_refuses_writes_and_bounds_the_records_of_peers() {
    let mut cluster = Cluster::with(3, |config| config.max_pending_bytes = 64 << 10);
    let now = cluster.now;
    cluster.node(3).is_stalled = true;
    cluster.store(3).handle_storage_full(now, true);
    assert_eq!(cluster.put(3, "k", "v", One), Err(Refused::DiskFull.into()));
    assert!(cluster.get(3, "k", All).is_ok());
    for key in 0..500 {
        cluster.put(1, &key.to_string(), &"x".repeat(1000), Quorum).unwrap();
    }
    assert!(cluster.node(3).unsynced.len() < 100);
    assert_eq!(cluster.get(3, "0", One), Err(Refused::DiskFull.into()));
    assert_eq!(cluster.store(1).status().absent, [NodeId(3)].into());
    cluster.node(3).is_stalled = false;
    cluster.store(3).handle_storage_full(now, false);
    cluster.put(3, "k", "v", All).unwrap();
    assert_eq!(cluster.store(3).status().keys, 501);
}

#[test]
fn the_log_stays_small_and_keeps_every_live_record() {
    for writes_in_a_run in [3, 1000] {
        let mut cluster = Cluster::with(1, |config| {
            config.log_slack_bytes = 1000;
            config.max_replaced_writers = 0;
        });
        cluster.fill(1, 50, "cold");
        for write in 0..300 {
            cluster.put(1, "k", &format!("{write:1000}"), One).unwrap();
            let log = cluster.node(1).log.iter();
            assert!(log.map(|(_, record)| encode(record).len()).sum::<usize>() < 9000);
            if write % writes_in_a_run == 0 {
                cluster.start(1);
                cluster.run(10);
            }
        }
        cluster.run(10);
        let seen = cluster.get(1, "k", One).unwrap().seen;
        // The version, a count, one name with its counter, and the checksum.
        assert!(encode(&seen).len() <= 1 + 1 + (8 + 2) + 8, "the former names are pruned");
        cluster.start(1);
        assert_eq!(cluster.store(1).status().keys, 51);
    }
}

#[test]
fn a_long_log_shrinks_after_a_start_without_any_write() {
    let mut cluster = Cluster::new(1);
    for _ in 0..10 {
        cluster.fill(1, 5, "v");
    }
    cluster.config.log_slack_bytes = 0;
    cluster.start(1);
    assert_eq!(cluster.node(1).log.len(), 6);
}

#[test]
fn a_record_stays_until_its_replacement_is_durable() {
    let mut cluster = Cluster::new(2);
    cluster.fill(1, 5, "old");
    cluster.run(10);
    cluster.node(1).is_stalled = true;
    cluster.fill(1, 3, "new");
    cluster.start(1);
    assert_eq!(cluster.copies("0"), ["old"; 2]);
}
