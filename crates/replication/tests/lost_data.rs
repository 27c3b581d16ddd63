//! Empty, corrupt, old and foreign disks, and take-overs.

use quorate_replication::primary::{Delivery, Index, Role, Roles};
use quorate_replication::{Copies, NodeId};

use crate::cluster::{Authority, Cluster};
use crate::log_store::corrupt;

#[test]
fn an_emptied_primary_leaves_the_log_to_a_backup() {
    let mut cluster = with_entry(3);
    cluster.wipe(1);
    cluster.start(1);
    cluster.run(1);
    assert_eq!(cluster.primaries(), [2]);
    assert_eq!(cluster.log(1), "first");
}

#[test]
fn a_half_refilled_replica_never_leads() {
    let mut cluster = Cluster::with(2, |config| config.max_push_bytes = 1024);
    for _ in 0..2 {
        cluster.append(1, &"x".repeat(900), Copies::All);
    }
    cluster.wipe(2);
    cluster.authority = Authority::Unreachable;
    cluster.dropped_text = Some("entries=2@1");
    cluster.start(2);
    assert_eq!(cluster.status(2).durable, Index(1));
    cluster.authority = Authority::Working;
    cluster.crash(1);
    cluster.start(2);
    cluster.run(60);
    assert_eq!(cluster.primaries(), [0; 0]);
}

#[test]
fn the_commit_index_does_not_fall_with_a_lost_disk() {
    let mut cluster = with_entry(2);
    cluster.wipe(2);
    cluster.authority = Authority::Unreachable;
    cluster.dropped_text = Some("Push");
    cluster.start(2);
    assert_eq!(cluster.status(1).commit_index, Index(1));
}

#[test]
fn an_emptied_backup_is_not_listed_as_in_sync_while_it_is_refilled() {
    let mut cluster = with_entry(3);
    cluster.wipe(2);
    cluster.dropped_text = Some("Push");
    cluster.start(2);
    assert_eq!(cluster.in_sync(), [1, 3]);
}

#[test]
fn a_new_log_survives_the_death_of_its_first_primary_before_any_push() {
    let mut cluster = Cluster::stopped(2);
    cluster.dropped_text = Some("generation=1");
    cluster.start(2);
    cluster.start(1);
    assert_eq!(cluster.primaries(), [1]);
    cluster.crash(1);
    cluster.run(12);
    assert_eq!(cluster.primaries(), [2]);
}

#[test]
fn a_confirmation_from_before_a_lost_disk_does_not_count() {
    let mut cluster = Cluster::new(2);
    cluster.stalled.insert(1);
    let index = cluster.append(1, "a", Copies::All);
    let confirmation = cluster.last_sent(2, 1, "durable=1");
    cluster.wipe(2);
    cluster.dropped_text = Some("Push");
    cluster.start(2);
    cluster.stalled.clear();
    cluster.inject(confirmation);
    assert_eq!(cluster.outcome(1, index), None);
}

#[test]
fn the_emptied_last_replica_in_sync_begins_no_new_log() {
    let mut cluster = with_entry(2);
    cluster.crash(2);
    cluster.run(10);
    cluster.wipe(1);
    cluster.start(1);
    cluster.start(2);
    cluster.run(60);
    assert_eq!(cluster.primaries(), [0; 0]);
    cluster.command(2, |replica, now| replica.take_over(now));
    assert_eq!(cluster.in_sync(), [1, 2]);
    assert_eq!(cluster.log(1), "first");
}

#[test]
fn a_primary_with_an_older_copy_of_its_disk_cuts_no_log() {
    let mut cluster = with_entry(2);
    let copy = cluster.snapshot(1);
    cluster.append(1, "second", Copies::All);
    cluster.disks.insert(1, copy);
    cluster.start(1);
    cluster.run(1);
    assert_eq!(cluster.log(1), "first second");
}

#[test]
fn a_replica_with_a_corrupt_last_entry_waits_for_the_whole_in_sync_set() {
    let mut cluster = with_entry(2);
    cluster.crash(2);
    corrupt(&cluster.disks[&1], b"first");
    for _ in 0..2 {
        cluster.start(1);
        cluster.run(30);
        assert_eq!(cluster.primaries(), [0; 0]);
    }
    cluster.start(2);
    cluster.run(2);
    assert_eq!(cluster.log(1), "first");
    cluster.crash(2);
    cluster.start(1);
    cluster.run(6);
    assert_eq!(cluster.primaries(), [1], "the doubt has ended");
}

#[test]
fn a_take_over_rewinds_even_compacted_entries() {
    let mut cluster = with_entry(2);
    cluster.isolate(2);
    cluster.append(1, "b", Copies::One);
    cluster.append(1, "c", Copies::One);
    cluster.run(10);
    cluster.command(1, |replica, now| replica.compact(now, Index(4)));
    cluster.cut.remove(&(2, 2));
    cluster.run(2);
    cluster.command(2, |replica, now| replica.take_over(now));
    cluster.append(2, "new", Copies::One);
    cluster.cut.clear();
    cluster.run(2);
    assert!(cluster.deliveries(1).contains(&Delivery::Rewound { first: Index(1) }));
    cluster.start(1);
    assert_eq!(cluster.log(1), "first new");
}

#[test]
fn the_disk_of_another_log_is_neither_used_nor_changed() {
    let mut other = Cluster::stopped(2);
    other.config.holds_commits = false;
    other.start(1);
    other.start(2);
    other.append(1, "other", Copies::All);
    other.crash(2);
    let mut cluster = with_entry(2);
    cluster.disks.insert(2, other.disks[&2].clone());
    cluster.start(2);
    cluster.append(1, "second", Copies::All);
    cluster.run(20);
    assert_eq!(cluster.status(2).role, Role::Foreign);
    assert_eq!(cluster.log(2), "other");
    assert_eq!(cluster.in_sync(), [1]);
}

#[test]
fn a_log_outlives_its_authority_only_by_a_take_over() {
    let mut cluster = with_entry(3);
    cluster.wipe(1);
    cluster.crash(2);
    cluster.crash(3);
    cluster.roles = Roles::new(NodeId(1), [2, 3].map(NodeId));
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.run(60);
    assert_eq!(cluster.primaries(), [0; 0]);
    cluster.command(2, |replica, now| replica.take_over(now));
    assert_eq!(cluster.log(1), "first");
    assert_eq!(cluster.status(3).role, Role::Foreign);
}

#[test]
fn a_corrupt_last_replica_in_sync_does_not_cut_the_only_good_copy() {
    let mut cluster = with_entry(2);
    cluster.crash(2);
    cluster.run(10);
    corrupt(&cluster.disks[&1], b"first");
    cluster.start(1);
    cluster.run(30);
    assert_eq!(cluster.primaries(), [0; 0]);
    cluster.start(2);
    cluster.run(2);
    assert_eq!(cluster.primaries(), [2]);
    assert_eq!(cluster.log(1), "first");
}

#[test]
fn a_take_over_that_has_timed_out_is_not_repeated() {
    let mut cluster = with_entry(2);
    cluster.crash(2);
    cluster.run(10);
    cluster.isolate(2);
    cluster.start(2);
    cluster.command(2, |replica, now| replica.take_over(now));
    cluster.run(30);
    cluster.cut.remove(&(2, 2));
    cluster.run(10);
    assert_eq!(cluster.primaries(), [1]);
}

#[test]
fn a_compaction_hides_no_divergence_after_a_take_over() {
    let mut cluster = with_entry(2);
    cluster.crash(2);
    cluster.append(1, "old", Copies::One);
    cluster.run(10);
    cluster.isolate(1);
    cluster.start(2);
    cluster.command(2, |replica, now| replica.take_over(now));
    cluster.append(2, "new", Copies::One);
    cluster.command(2, |replica, now| replica.compact(now, Index(3)));
    cluster.cut.clear();
    cluster.run(2);
    let expected = [Delivery::Rewound { first: Index(1) }, Delivery::Reset { first: Index(3) }];
    assert!(cluster.deliveries(1).ends_with(&expected));
}

pub(crate) fn with_entry(count: u64) -> Cluster {
    let mut cluster = Cluster::without_hold(count);
    cluster.append(1, "first", Copies::All);
    cluster
}
