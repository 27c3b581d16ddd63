//! The setting `holds_commits`.

use quorate_replication::Copies;
use quorate_replication::primary::{AppendError, Index};

use crate::cluster::Cluster;

#[test]
fn the_backup_that_has_left_last_leads_after_the_primary_has_lost_its_disk() {
    let mut cluster = with_dead_backups(2);
    // A restart of the primary changes nothing.
    cluster.start(1);
    cluster.run(30);
    cluster.wipe(1);
    cluster.start(1);
    cluster.start(2);
    cluster.run(10);
    assert_eq!(cluster.primaries(), [2]);
    assert_eq!(cluster.log(1), "first");
}

#[test]
fn commits_wait_until_any_backup_has_returned() {
    for returning in [2, 3] {
        let mut cluster = with_dead_backups(3);
        let refusal = AppendError::TooFewInSync { in_sync: 1, needed: 2 };
        assert_eq!(cluster.try_append(1, "refused", Copies::All), Err(refusal));
        let index = cluster.append(1, "alone", Copies::One);
        cluster.run(30);
        assert_eq!(cluster.outcome(1, index), Some(Ok(1)));
        assert_eq!(cluster.status(1).commit_index, Index(1));

        cluster.start(returning);
        cluster.run(2);
        assert_eq!(cluster.status(1).commit_index, index);
        assert_eq!(cluster.in_sync(), [1, returning]);
    }
}

#[test]
fn a_lone_new_primary_commits_only_the_entries_that_it_has_inherited() {
    let mut cluster = with_dead_backups(2);
    let inherited = cluster.append(1, "inherited", Copies::One);
    cluster.start(1);
    cluster.run(30);
    cluster.append(1, "new", Copies::One);
    assert_eq!(cluster.status(1).commit_index, inherited);
    assert_eq!(cluster.in_sync(), [1], "n2 lacks a committed entry");
}

#[test]
fn a_log_with_fewer_replicas_than_min_in_sync_commits() {
    let mut cluster = Cluster::with(1, |config| config.holds_commits = true);
    let index = cluster.append(1, "first", Copies::One);
    assert_eq!(cluster.status(1).commit_index, index);
}

fn with_dead_backups(count: u64) -> Cluster {
    let mut cluster = Cluster::with(count, |config| config.holds_commits = true);
    cluster.append(1, "first", Copies::All);
    for backup in 2..=count {
        cluster.crash(backup);
    }
    cluster.run(30);
    cluster
}
