//! Changes of the primary, and the repair of logs after them.

use quorate_replication::primary::{AppendError, Delivery, Index, TransferError, Unfinished};
use quorate_replication::{Copies, Generation, NodeId, Protocol as _};

use crate::cluster::{Authority, Cluster};

#[test]
fn a_restarted_backup_keeps_the_entries_above_its_commit_index() {
    let mut cluster = Cluster::new(2);
    cluster.append(1, "a", Copies::All);
    cluster.dropped_text = Some("commit=2");
    let index = cluster.append(1, "b", Copies::All);
    assert_eq!(cluster.outcome(1, index), Some(Ok(2)));
    assert_eq!(cluster.status(2).commit_index, Index(1));
    cluster.crash(1);
    cluster.start(2);
    cluster.run(6);
    assert_eq!(cluster.primaries(), [2]);
    assert_eq!(cluster.log(2), "a b");
}

#[test]
fn the_backup_with_the_most_entries_takes_over() {
    let mut cluster = Cluster::new(3);
    cluster.cut.insert((1, 2));
    cluster.run(2);
    cluster.append(1, "a", Copies::Number(2));
    cluster.crash(1);
    cluster.run(7);
    assert_eq!(cluster.primaries(), [3]);
    assert_eq!(cluster.log(2), "a");
}

#[test]
fn a_better_backup_that_dies_during_the_failover_does_not_block_it() {
    let mut cluster = Cluster::new(3);
    cluster.cut.insert((1, 2));
    cluster.append(1, "a", Copies::One);
    cluster.crash(1);
    cluster.run(5);
    cluster.crash(3);
    cluster.run(4);
    assert_eq!(cluster.primaries(), [0; 0]);
    cluster.run(2);
    assert_eq!(cluster.primaries(), [2]);
}

#[test]
fn commits_resume_max_lag_after_the_death_of_the_primary() {
    let mut cluster = Cluster::new(3);
    cluster.crash(1);
    cluster.run(6);
    let index = cluster.append(2, "a", Copies::All);
    cluster.run(5);
    assert_eq!(cluster.outcome(2, index), Some(Ok(2)));
}

#[test]
fn one_broken_link_deposes_no_primary() {
    let mut cluster = Cluster::new(3);
    cluster.cut.extend([(1, 2), (2, 1)]);
    cluster.run(60);
    assert_eq!(cluster.roles.generation, Generation(1));
    assert_eq!(cluster.in_sync(), [1, 3]);
}

#[test]
fn a_primary_that_only_sends_is_replaced() {
    let mut cluster = Cluster::new(3);
    cluster.cut.extend([(1, 1), (2, 1), (3, 1)]);
    let index = cluster.append(1, "a", Copies::All);
    cluster.run(12);
    assert_eq!(cluster.roles.primary, NodeId(2));
    cluster.cut.clear();
    cluster.run(1);
    assert_eq!(cluster.outcome(1, index), Some(Err(Unfinished::Deposed)));
}

#[test]
fn a_restarted_primary_reuses_no_position() {
    let mut cluster = Cluster::new(2);
    cluster.stalled.insert(1);
    cluster.append(1, "lost", Copies::One);
    cluster.crash(2);
    cluster.start(1);
    cluster.run(5);
    cluster.append(1, "new", Copies::One);
    cluster.start(2);
    assert_eq!(cluster.log(2), "new");
}

#[test]
fn a_late_proposal_of_a_former_run_gives_no_right_to_lead() {
    let mut cluster = Cluster::new(2);
    cluster.authority = Authority::Unreachable;
    cluster.start(1);
    let [Delivery::Propose(late)] = cluster.deliveries(1) else { panic!("n1 has not proposed") };
    let late = late.clone();
    cluster.start(1);
    assert!(cluster.roles.compare_and_set(late));
    cluster.authority = Authority::Working;
    cluster.run(3);
    assert_eq!(cluster.primaries(), [1]);
    assert_eq!(cluster.roles.generation, Generation(3));
}

#[test]
fn a_late_back_cuts_nothing() {
    let mut cluster = diverged();
    cluster.cut.clear();
    cluster.run(1);
    assert_eq!(cluster.log(1), "a new");
    cluster.isolate(1);
    cluster.inject(cluster.last_sent(2, 1, "Back"));
    assert_eq!(cluster.log(1), "a new");

    // Nor does the replica take it for a fork, which would keep the log but stop following.
    cluster.cut.clear();
    cluster.append(2, "later", Copies::One);
    cluster.run(1);
    assert_eq!(cluster.log(1), "a new later");
}

#[test]
fn the_sync_of_a_cut_entry_confirms_no_other_entry() {
    let mut cluster = diverged();
    cluster.stalled.insert(1);
    cluster.cut.clear();
    cluster.run(1);
    assert_eq!(cluster.status(1).last, cluster.status(2).last);
    assert_eq!(cluster.status(2).commit_index, Index(1));
}

#[test]
fn a_transfer_loses_no_append_and_leaves_none_unfinished() {
    let mut cluster = Cluster::new(3);
    cluster.cut.insert((1, 2));
    cluster.stalled.insert(3);
    cluster.append(1, "a", Copies::One);
    let index = cluster.append(1, "b", Copies::All);
    let transfer = |cluster: &mut Cluster, to| cluster.command(1, |it, now| it.transfer(now, to));
    let to = NodeId(4);
    assert_eq!(transfer(&mut cluster, to), Err(TransferError::NotInSync { to }));
    assert_eq!(transfer(&mut cluster, NodeId(2)), Ok(()));
    let refused = AppendError::NotPrimary { primary: Some(NodeId(2)) };
    assert_eq!(cluster.try_append(1, "c", Copies::One), Err(refused));
    cluster.cut.clear();
    cluster.run(1);
    cluster.stalled.clear();
    cluster.settle();
    assert_eq!(cluster.primaries(), [2]);
    assert_eq!(cluster.outcome(1, index), Some(Ok(3)));
    assert_eq!(cluster.log(2), "a b");
}

#[test]
fn a_transfer_without_the_authority_lapses() {
    let mut cluster = Cluster::new(2);
    cluster.authority = Authority::Unreachable;
    cluster.command(1, |replica, now| replica.transfer(now, NodeId(2))).unwrap();
    cluster.run(5);
    cluster.append(1, "a", Copies::All);
    cluster.authority = Authority::Working;
    cluster.run(20);
    assert_eq!(cluster.primaries(), [1]);
}

#[test]
fn a_primary_with_a_full_or_stalled_disk_yields_without_the_authority() {
    for is_full in [true, false] {
        let mut cluster = Cluster::new(3);
        cluster.stalled.insert(1);
        cluster.cut.insert((1, 1));
        cluster.append(1, "a", Copies::All);
        cluster.command(1, |replica, now| replica.handle_storage_full(now, is_full));
        cluster.run(if is_full { 0 } else { 20 });
        let index = cluster.append(2, "b", Copies::All);
        assert_eq!(cluster.outcome(2, index), Some(Ok(2)));
    }
}

#[test]
fn a_sole_primary_with_a_full_disk_refuses_appends() {
    let mut cluster = Cluster::new(1);
    cluster.command(1, |replica, now| replica.handle_storage_full(now, true));
    assert_eq!(cluster.try_append(1, "a", Copies::One), Err(AppendError::DiskFull));
}

#[test]
fn a_late_transfer_loses_no_later_append() {
    let mut cluster = Cluster::new(3);
    cluster.authority = Authority::Unreachable;
    cluster.command(1, |replica, now| replica.transfer(now, NodeId(2))).unwrap();
    cluster.run(5);
    cluster.dropped_text = Some("-> n2 Push");
    cluster.append(1, "a", Copies::Quorum);
    cluster.authority = Authority::Working;
    cluster.run(2);
    cluster.dropped_text = None;
    cluster.run(2);
    assert!(cluster.roles.generation > Generation(1));
    assert_eq!(cluster.log(2), "a");
}

#[test]
fn a_primary_with_a_stalled_disk_stops_its_appends_so_that_a_backup_catches_up() {
    let mut cluster = Cluster::new(2);
    cluster.stalled.insert(1);
    cluster.append(1, "a", Copies::One);
    cluster.run(9);
    cluster.stalled.insert(2);
    cluster.append(1, "b", Copies::One);
    cluster.run(1);
    let refused = AppendError::NotPrimary { primary: Some(NodeId(2)) };
    assert_eq!(cluster.try_append(1, "c", Copies::One), Err(refused));
}

/// Returns an isolated n1 with "a old", and its successor n2 with "a new".
fn diverged() -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.append(1, "a", Copies::All);
    cluster.isolate(1);
    cluster.append(1, "old", Copies::One);
    cluster.run(6);
    cluster.append(2, "new", Copies::All);
    cluster
}
