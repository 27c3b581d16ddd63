//! Disks that are restored from old copies.

use quorate_core::WriteId;
use quorate_replication::Copies::{All, One, Quorum};
use quorate_replication::NodeId;
use quorate_replication::leaderless::{Condition, Context, Failed, Record, Refused};

use super::cluster::{Cluster, bytes, text};

#[test]
fn a_copy_that_no_peer_notices_reuses_no_version() {
    let mut cluster = Cluster::new(3);
    let seen = cluster.put(1, "k", "a", All).unwrap().seen;
    let backup = cluster.clone();
    cluster.put(1, "k", "b", All).unwrap();
    cluster.put(1, "k", "c", All).unwrap();

    cluster.restore(1, &backup);
    cluster.start(1);
    assert_eq!(cluster.store(1).stats().rollbacks, 0);
    cluster.replace(1, "new", &seen, All).unwrap();
    assert_eq!(text(&cluster.get(2, "k", All).unwrap()), "c new");
}

#[test]
fn two_old_copies_keep_their_new_writes_and_undo_no_deletion() {
    for restarts in [0, 9] {
        let (mut cluster, backup) = with_deletion_after_backup(3);
        cluster.put(1, "k", "lost", All).unwrap();
        cluster.crash(3);
        cluster.restore(1, &backup);
        cluster.restore(2, &backup);
        cluster.start(1);
        cluster.start(2);
        cluster.put(1, "k", "new", Quorum).unwrap();
        cluster.put(2, "added", "v", Quorum).unwrap();
        // The epochs of the copies pass those that n3 knows.
        for _ in 0..restarts {
            cluster.start(1);
            cluster.start(2);
            cluster.put(1, "other", "v", Quorum).unwrap();
        }

        cluster.start(3);
        cluster.run(30);
        assert_eq!(cluster.copies("k"), ["lost new"; 3]);
        assert_eq!(cluster.copies("added"), ["v"; 3]);
        assert_eq!(cluster.copies("deleted"), [""; 3]);
        for id in [1, 2] {
            assert_eq!(set_aside(&mut cluster, id), ["deleted=red"]);
        }
    }
}

#[test]
fn an_old_copy_counts_only_after_it_has_copied_from_all_others() {
    let (mut cluster, backup) = with_deletion_after_backup(3);
    cluster.without(2, |it| drop(it.put(1, "k", "late", Quorum).unwrap()));
    cluster.crash(1);
    cluster.restore(3, &backup);
    for _ in 0..2 {
        cluster.start(3);
        assert_eq!(cluster.get(2, "k", Quorum), Err(Failed::TooFew { answered: 1, needed: 2 }));
        assert_eq!(cluster.get(3, "k", One), Err(Refused::Refilling.into()));
        assert_eq!(cluster.store(3).status().awaited, [NodeId(1)].into());
    }

    cluster.start(1);
    assert_eq!(text(&cluster.get(3, "k", One).unwrap()), "late");
}

#[test]
fn a_late_witness_ends_the_quorums_of_an_old_copy() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "a", All).unwrap();
    let backup = cluster.clone();
    cluster.isolate(2);
    cluster.start(3);
    cluster.put(3, "k", "b", Quorum).unwrap();
    cluster.cut.clear();
    cluster.isolate(1);
    cluster.restore(3, &backup);
    cluster.start(3);
    cluster.get(2, "k", Quorum).unwrap();

    // n3 meets the witness n1, but cannot finish its repair.
    cluster.cut.clear();
    cluster.separate(1, 2);
    cluster.clog_at = Some((3, 1, "Want"));
    cluster.run(2);
    let outcome = cluster.replace(2, "c", &Context::default(), Quorum);
    assert_eq!(outcome, Err(Failed::TooFew { answered: 1, needed: 2 }));
}

#[test]
fn a_copy_is_noticed_after_its_successor_was_replaced() {
    let (mut cluster, backup) = with_deletion_after_backup(3);
    cluster.wipe(3);
    cluster.start(3);
    cluster.without(3, |it| it.restore(3, &backup));
    cluster.run(30);
    assert_eq!(text(&cluster.get(3, "deleted", All).unwrap()), "");
}

#[test]
fn a_copy_from_just_before_a_deletion_is_noticed_although_it_writes_in_isolation() {
    for id in [1, 2] {
        let (mut cluster, backup) = with_deletion_after_backup(2);
        cluster.restore(id, &backup);
        cluster.isolate(id);
        for run in 0..5 {
            cluster.start(id);
            cluster.put(id, &run.to_string(), "v", One).unwrap();
        }

        cluster.cut.clear();
        assert_eq!(text(&cluster.get(id, "deleted", All).unwrap()), "");
        assert!(cluster.stores().all(|store| store.status().keys == 6));
    }
}

#[test]
fn a_copy_from_before_the_last_write_is_noticed_after_an_idle_interval() {
    let mut cluster = Cluster::new(2);
    cluster.put(1, "k", "a", All).unwrap();
    let backup = cluster.clone();
    cluster.put(1, "k", "b", All).unwrap();
    cluster.run(10);

    cluster.restore(2, &backup);
    cluster.start(2);
    assert_eq!(text(&cluster.get(2, "k", One).unwrap()), "b");
}

#[test]
fn a_deleted_value_does_not_return_beside_a_new_one() {
    let (mut cluster, backup) = with_deletion_after_backup(3);
    cluster.put(2, "deleted", "blue", All).unwrap();
    cluster.restore(3, &backup);
    // n2 refills while n3 waits for the items of n1.
    cluster.wipe(2);
    cluster.clog_at = Some((3, 1, "Want"));
    cluster.start(3);
    cluster.start(2);
    cluster.heal();
    cluster.run(30);
    assert_eq!(cluster.copies("deleted"), ["blue"; 3]);
    assert_eq!(set_aside(&mut cluster, 3), ["deleted=red"]);
}

#[test]
fn a_deleted_value_does_not_return_after_a_write_with_an_older_context() {
    let mut cluster = Cluster::new(3);
    let older = cluster.put(1, "k", "first", All).unwrap().seen;
    cluster.put(1, "k", "red", All).unwrap();
    let backup = cluster.clone();
    cluster.delete(1, "k", All).unwrap();
    cluster.run(10);
    assert_eq!(cluster.tombstones(), [0; 3]);

    // The key has the writer of "red" again, with the counter of "first".
    cluster.replace(2, "blue", &older, All).unwrap();
    cluster.restore(3, &backup);
    cluster.start(3);
    cluster.run(30);
    assert_eq!(cluster.copies("k"), ["blue"; 3]);
    assert_eq!(set_aside(&mut cluster, 3), ["k=red"]);
}

#[test]
fn a_deletion_that_returns_causes_no_reuse_of_a_version() {
    let mut cluster = Cluster::new(3);
    cluster.put(1, "k", "first", All).unwrap();
    cluster.delete(1, "k", All).unwrap();
    let backup = cluster.clone();
    let stale = cluster.put(1, "k", "second", All).unwrap().seen;
    cluster.delete(1, "k", All).unwrap();
    cluster.run(10);
    assert_eq!(cluster.tombstones(), [0; 3]);

    // The first deletion returns, and stays as a sibling of "red".
    cluster.put(2, "k", "red", All).unwrap();
    cluster.restore(3, &backup);
    cluster.start(3);
    cluster.run(30);

    // The version after that deletion belongs to "second".
    cluster.replace(1, "blue", &Context::default(), All).unwrap();
    let found = cluster.replace(2, "green", &stale, All).unwrap();
    assert!(found.values.contains(&bytes("blue")), "{}", text(&found));
}

#[test]
fn a_value_that_any_peer_has_is_not_set_aside() {
    let mut cluster = Cluster::new(3);
    cluster.without(1, |it| drop(it.put(2, "k", "red", Quorum).unwrap()));
    let backup = cluster.clone();
    cluster.put(3, "other", "v", All).unwrap();

    cluster.crash(2);
    cluster.restore(3, &backup);
    cluster.start(3);
    assert_eq!(cluster.copies("k"), [""; 2]);
    cluster.start(2);
    assert_eq!(text(&cluster.get(3, "k", One).unwrap()), "red");
    assert_eq!(cluster.store(3).status().set_aside, 0);
}

#[test]
fn a_crash_at_any_record_of_a_repair_changes_nothing() {
    let (mut before, backup) = with_deletion_after_backup(2);
    before.restore(2, &backup);
    before.isolate(2);
    before.start(2);
    before.put(2, "added", "v", One).unwrap();
    let mut repaired = before.clone();
    repaired.heal();

    for length in before.node(2).log.len()..=repaired.node(2).log.len() {
        let mut cluster = before.clone();
        cluster.restore(2, &repaired);
        cluster.node(2).log.truncate(length);
        cluster.start(2);
        cluster.heal();
        cluster.run(20);
        assert_eq!(cluster.copies("deleted"), [""; 2]);
        assert_eq!(cluster.copies("added"), ["v"; 2]);
        assert_eq!(set_aside(&mut cluster, 2), ["deleted=red"]);
    }
}

#[test]
fn values_stay_set_aside_until_they_are_discarded() {
    let (mut cluster, backup) = with_deletion_after_backup(2);
    cluster.config.log_slack_bytes = 0;
    cluster.restore(2, &backup);
    for _ in 0..9 {
        cluster.start(2);
        cluster.put(2, "deleted", "blue", All).unwrap();
        assert_eq!(set_aside(&mut cluster, 2), ["deleted=red"]);
    }

    cluster.store(2).discard_set_aside();
    cluster.settle();
    cluster.start(2);
    assert_eq!(cluster.store(2).status().set_aside, 0);
    assert_eq!(cluster.copies("deleted"), ["blue"; 2]);
}

#[test]
fn an_old_copy_keeps_all_values_if_no_replica_is_complete() {
    let mut cluster = Cluster::new(2);
    cluster.put(1, "k", "red", All).unwrap();
    cluster.wipe(1);
    cluster.node(2).log.push_back((WriteId(0), Record::went_back(NodeId(1))));
    cluster.start(2);
    cluster.start(1);
    assert_eq!(text(&cluster.get(1, "k", All).unwrap()), "red");
}

#[test]
fn an_outdated_replica_takes_no_part_until_its_loss_is_accepted() {
    let (mut cluster, backup) = with_deletion_after_backup(2);
    cluster.restore(2, &backup);
    cluster.isolate(2);
    cluster.start(2);
    let now = cluster.now;
    let reading = cluster.store(2).get(now, bytes("k"), All).unwrap();
    cluster.store(2).become_outdated(NodeId(1));
    assert_eq!(cluster.wait(2, reading), Err(Refused::Outdated.into()));

    cluster.start(2);
    cluster.heal();
    cluster.run(30);
    assert_eq!(cluster.store(2).status().condition, Condition::Outdated);
    assert!(cluster.store(1).status().to_string().starts_with("complete, gets no answers from n2"));

    cluster.config.has_lost_records = true;
    cluster.start(2);
    assert_eq!(text(&cluster.get(2, "deleted", All).unwrap()), "");
}

/// Returns a cluster that has dropped the key `deleted`, and its backup, which has the key.
fn with_deletion_after_backup(count: u64) -> (Cluster, Cluster) {
    let mut cluster = Cluster::new(count);
    cluster.put(1, "k", "first", All).unwrap();
    cluster.put(1, "deleted", "red", All).unwrap();
    let backup = cluster.clone();

    cluster.delete(1, "deleted", All).unwrap();
    cluster.run(10);
    assert!(cluster.tombstones().iter().all(|count| *count == 0));
    (cluster, backup)
}

fn set_aside(cluster: &mut Cluster, id: u64) -> Vec<String> {
    let entries = cluster.store(id).set_aside();
    entries
        .map(|(key, values)| format!("{}={}", key.escape_ascii(), values.concat().escape_ascii()))
        .collect()
}
