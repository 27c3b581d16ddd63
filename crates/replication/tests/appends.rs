//! The outcomes of appends, the commit index and the in-sync set.

use std::time::Duration;

use quorate_replication::primary::{
    AppendError, Config, Index, Record, Replica, RestoreError, Role, Unfinished,
};
use quorate_replication::{Copies, Instant, NodeId, Protocol as _};

use crate::cluster::{Authority, Cluster};

#[test]
fn each_append_ends_with_the_sync_that_completes_its_copies() {
    let mut cluster = Cluster::new(5);
    cluster.stalled.extend(1..=5);
    let kinds = [Copies::All, Copies::Number(4), Copies::Number(3), Copies::Number(2), Copies::One];
    let indexes = kinds.map(|copies| cluster.append(1, "a", copies));
    for (copies, index) in (1..).zip(indexes.into_iter().rev()) {
        assert_eq!(cluster.outcome(1, index), None);
        cluster.stalled.pop_first();
        cluster.settle();
        assert_eq!(cluster.outcome(1, index), Some(Ok(copies)));
    }
}

#[test]
fn the_default_waits_for_each_backup_that_may_lead_next() {
    let mut cluster = Cluster::new(3);
    cluster.crash(3);
    let index = cluster.append(1, "a", Copies::default());
    assert_eq!(cluster.status(2).durable, index);
    assert_eq!(cluster.outcome(1, index), None);

    cluster.run(12);
    assert_eq!(cluster.outcome(1, index), Some(Ok(2)));
    assert!(!cluster.roles.in_sync.contains(&NodeId(3)));
}

#[test]
fn by_default_readers_see_no_entry_that_has_one_copy() {
    let mut cluster = Cluster::new(2);
    cluster.crash(2);
    cluster.run(12);
    let index = cluster.append(1, "a", Copies::One);
    cluster.run(12);
    assert_eq!(cluster.outcome(1, index), Some(Ok(1)));
    assert!(cluster.status(1).commit_index < index);
}

#[test]
fn no_entry_counts_before_it_is_durable_at_the_primary() {
    let mut cluster = Cluster::new(3);
    cluster.stalled.insert(1);
    for copies in [Copies::One, Copies::Number(2), Copies::All] {
        let index = cluster.append(1, "a", copies);
        assert_eq!(cluster.status(3).durable, index);
        assert_eq!(cluster.outcome(1, index), None);
    }
    assert_eq!(cluster.status(1).commit_index, Index(0));
}

#[test]
fn a_shrinking_in_sync_set_weakens_no_append() {
    let mut cluster = Cluster::new(2);
    cluster.crash(2);
    let kinds = [Copies::All, Copies::Quorum, Copies::Number(2)];
    let indexes = kinds.map(|copies| cluster.append(1, "a", copies));
    cluster.run(10);
    for (copies, index) in kinds.into_iter().zip(indexes) {
        let unfinished = Unfinished::TooFewInSync { in_sync: 1, needed: 2 };
        assert_eq!(cluster.outcome(1, index), Some(Err(unfinished)));
        let refused = AppendError::TooFewInSync { in_sync: 1, needed: 2 };
        assert_eq!(cluster.try_append(1, "b", copies), Err(refused));
    }
    let index = cluster.append(1, "c", Copies::One);
    assert_eq!(cluster.outcome(1, index), Some(Ok(1)));
}

#[test]
fn a_smaller_in_sync_set_counts_only_once_the_authority_has_it() {
    let mut cluster = Cluster::new(3);
    cluster.authority = Authority::Unreachable;
    cluster.crash(3);
    let early = cluster.append(1, "a", Copies::All);
    cluster.run(20);
    let late = cluster.append(1, "b", Copies::All);
    cluster.run(10);
    assert_eq!(cluster.outcome(1, early), Some(Err(Unfinished::TimedOut)));
    cluster.authority = Authority::Working;
    cluster.run(2);
    assert_eq!(cluster.outcome(1, late), Some(Ok(2)));
}

#[test]
fn a_larger_in_sync_set_counts_as_soon_as_it_is_proposed() {
    let mut cluster = without_n3();
    cluster.authority = Authority::Mute;
    cluster.start(3);
    assert_eq!(cluster.in_sync(), [1, 2, 3]);
    cluster.crash(3);
    let index = cluster.append(1, "a", Copies::All);
    cluster.run(20);
    assert_eq!(cluster.outcome(1, index), None);
}

#[test]
fn a_copy_outside_the_in_sync_set_does_not_count() {
    let mut cluster = without_n3();
    cluster.authority = Authority::Unreachable;
    cluster.start(3);
    cluster.stalled.insert(2);
    let index = cluster.append(1, "a", Copies::Number(2));
    assert_eq!(cluster.log(3), "a");
    assert_eq!(cluster.outcome(1, index), None);
}

#[test]
fn a_backup_that_is_always_one_sync_behind_joins_and_stays() {
    let mut cluster = without_n3();
    cluster.append(1, "a", Copies::All);
    cluster.dropped_text = Some("n3: -> n1 Pull");
    cluster.start(3);
    for _ in 0..60 {
        // Each pull is out of date when it arrives.
        let pull = cluster.last_sent(3, 1, "Pull");
        cluster.append(1, "a", Copies::All);
        cluster.inject(pull);
        cluster.run(1);
    }
    assert_eq!(cluster.in_sync(), [1, 2, 3]);
    assert_eq!(cluster.roles.version, 3, "n3 has left and joined once");
}

#[test]
fn a_replica_does_not_join_at_the_commit_index_that_a_new_primary_knows() {
    let mut cluster = without_n3();
    cluster.append(1, "a", Copies::All);
    cluster.crash(1);
    cluster.start(2);
    cluster.run(6);
    assert_eq!(cluster.primaries(), [2]);
    assert_eq!(cluster.status(2).commit_index, Index(0));
    cluster.dropped_text = Some("entries=");
    cluster.start(3);
    assert_eq!(cluster.in_sync(), [1, 2]);
}

#[test]
fn a_pull_of_an_old_generation_confirms_nothing() {
    let mut cluster = Cluster::without_hold(2);
    cluster.append(1, "a", Copies::All);
    let old = cluster.last_sent(2, 1, "durable=1");
    cluster.dropped_text = Some("Pull");
    cluster.start(1);
    assert_eq!(cluster.primaries(), [1]);
    cluster.inject(old);
    assert_eq!(cluster.status(1).commit_index, Index(0));
}

#[test]
fn a_pause_of_all_processes_changes_no_role() {
    let mut cluster = Cluster::new(2);
    cluster.jump(600);
    cluster.run(20);
    assert_eq!(cluster.roles.version, 1);
}

#[test]
fn a_backup_with_a_full_disk_leaves_at_once_and_returns() {
    let mut cluster = Cluster::new(3);
    cluster.stalled.insert(3);
    let index = cluster.append(1, "a", Copies::All);
    cluster.command(3, |replica, now| replica.handle_storage_full(now, true));
    assert_eq!(cluster.outcome(1, index), Some(Ok(2)));
    cluster.stalled.clear();
    cluster.command(3, |replica, now| replica.handle_storage_full(now, false));
    assert_eq!(cluster.in_sync(), [1, 2, 3]);
}

#[test]
fn replicas_are_added_and_removed_at_the_authority() {
    let mut cluster = Cluster::new(2);
    cluster.append(1, "a", Copies::All);
    assert!(!cluster.roles.compare_and_set(cluster.roles.with_replicas([NodeId(2)])));
    assert!(cluster.roles.compare_and_set(cluster.roles.with_replicas([1, 3].map(NodeId))));
    cluster.start(3);
    cluster.run(3);
    assert_eq!(cluster.in_sync(), [1, 3]);
    assert_eq!(cluster.log(3), "a");
    assert_eq!(cluster.status(2).role, Role::Removed);
}

#[test]
fn a_refused_append_changes_nothing() {
    let mut cluster = Cluster::with(2, |config| {
        config.max_entry_bytes = 3;
        config.max_appends = 1;
        config.min_in_sync = 3;
    });
    cluster.stalled.insert(1);
    cluster.append(1, "one", Copies::One);
    for (id, text, copies, expected) in [
        (2, "", Copies::One, AppendError::NotPrimary { primary: Some(NodeId(1)) }),
        (1, "four", Copies::One, AppendError::TooLarge { bytes: 4, max: 3 }),
        (1, "", Copies::Number(0), AppendError::Impossible { needed: 0, replicas: 2 }),
        (1, "", Copies::All, AppendError::Impossible { needed: 3, replicas: 2 }),
        (1, "", Copies::One, AppendError::Full),
    ] {
        assert_eq!(cluster.try_append(id, text, copies), Err(expected));
        assert_eq!(cluster.status(id).last.index, Index(1));
    }
}

#[test]
fn a_stalled_disk_bounds_the_entries_in_memory() {
    // An empty entry counts with 48 bytes.
    let mut cluster = Cluster::with(2, |config| {
        config.max_unsynced_bytes = 480;
        config.max_cache_bytes = 960;
    });
    cluster.stalled.insert(2);
    for _ in 0..100 {
        cluster.append(1, "", Copies::One);
    }
    cluster.run(1);
    assert_eq!(cluster.status(2).last.index, Index(80), "one push may exceed the limit");
    cluster.stalled.insert(1);
    assert_eq!((0..100).filter(|_| cluster.try_append(1, "", Copies::One).is_ok()).count(), 10);
    cluster.stalled.clear();
    cluster.settle();
    assert_eq!(cluster.status(2).commit_index, Index(110));
    assert!(cluster.trace.contains("entries 81 to 90"), "the primary keeps only 20 entries");
}

#[test]
fn only_committed_entries_are_compacted() {
    let mut cluster = Cluster::new(2);
    cluster.append(1, "a", Copies::All);
    cluster.crash(2);
    cluster.append(1, "b", Copies::One);
    cluster.command(1, |replica, now| replica.compact(now, Index(u64::MAX)));
    assert_eq!(cluster.log(1), "b");
}

#[test]
fn a_start_checks_its_arguments() {
    let start =
        |config, record, applied| Replica::new(config, record, applied, 0, Instant::default());
    let mut config = Config::new(NodeId(1));
    let last = Index(0);
    let applied = Index(1);
    assert_eq!(start(config, None, applied), Err(RestoreError::AppliedAhead { applied, last }));
    let cut = Some(Record::Cut { last: Index(5) });
    assert_eq!(start(config, cut, last), Err(RestoreError::Records { last }));
    config.primary_timeout = Duration::from_secs(2);
    let rule = "primary_timeout >= 3 * heartbeat_interval";
    assert_eq!(start(config, None, last), Err(RestoreError::Invalid { rule }));
}

#[test]
fn endless_times_and_limits_do_not_overflow() {
    let mut cluster = Cluster::with(2, |config| {
        config.primary_timeout = Duration::MAX;
        config.max_lag = Duration::MAX;
        config.append_timeout = Duration::MAX;
        config.max_appends = usize::MAX;
        config.max_unsynced_bytes = usize::MAX;
    });
    cluster.run(3);
    let index = cluster.append(1, "a", Copies::All);
    assert_eq!(cluster.outcome(1, index), Some(Ok(2)));
}

#[test]
fn a_single_writer_costs_two_messages_for_each_backup() {
    let interval = Duration::from_millis(2);
    let mut cluster = Cluster::with(2, |config| config.commit_notice_interval = interval);
    cluster.sent.clear();
    for _ in 0..10 {
        cluster.append(1, "a", Copies::All);
    }
    assert_eq!(cluster.sent.len(), 20);
    cluster.command(1, |replica, now| {
        assert_eq!(replica.poll_timeout(), Some(now + interval));
        replica.handle_timeout(now + interval);
    });
    assert_eq!(cluster.status(2).commit_index, Index(10));
}

#[test]
fn a_backup_learns_that_it_is_in_sync_although_the_primary_has_died() {
    let mut cluster = without_n3();
    cluster.authority = Authority::Mute;
    cluster.start(3);
    cluster.crash(1);
    cluster.crash(2);
    cluster.authority = Authority::Working;
    cluster.run(12);
    assert_eq!(cluster.primaries(), [3]);
}

#[test]
fn a_primary_that_reaches_only_one_backup_proposes_through_it() {
    let mut cluster = Cluster::new(3);
    cluster.cut.extend([(1, 1), (1, 3), (3, 1)]);
    let index = cluster.append(1, "a", Copies::All);
    cluster.run(15);
    assert_eq!(cluster.outcome(1, index), Some(Ok(2)));
}

/// Returns three replicas, of which n3 is down and has left the in-sync set.
fn without_n3() -> Cluster {
    let mut cluster = Cluster::without_hold(3);
    cluster.crash(3);
    cluster.run(10);
    assert_eq!(cluster.in_sync(), [1, 2]);
    cluster
}
