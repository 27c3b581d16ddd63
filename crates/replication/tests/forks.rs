//! Primaries that lack committed entries, and logs that have lost their end.

use quorate_core::{BytesMut, Disk as _, Wire as _};
use quorate_replication::Copies;
use quorate_replication::primary::{Index, Problem, Role, Roles};

use crate::cluster::{Authority, Cluster};
use crate::log_store::position;
use crate::lost_data::with_entry;

#[test]
fn a_restarted_replica_keeps_committed_entries_that_its_primary_lacks() {
    let mut cluster = with_old_copy_leading(with_entry(2));
    for _ in 0..2 {
        cluster.start(1);
        cluster.command(1, |replica, now| replica.compact(now, Index(3)));
        cluster.run(30);
        assert_eq!(cluster.status(1).role, Role::Forked);
        assert_eq!(cluster.log(1), "first late");
    }
    assert_eq!(
        cluster.status(1).fork.unwrap().to_string(),
        "the log has two histories: this replica has committed entries up to 2@1, and n2 lacks \
         them from entry 2 on, but leads generation 2 with a log up to entry 2"
    );
}

#[test]
fn a_compaction_at_either_replica_hides_no_fork() {
    for compacting in [1, 2] {
        let mut cluster = with_entry(2);
        let copy = cluster.snapshot(2);
        cluster.append(1, "late", Copies::All);
        cluster.cut.extend([(1, 1), (1, 2), (2, 1)]);
        cluster.disks.insert(2, copy);
        cluster.start(2);
        cluster.run(20);
        cluster.append(2, "forked", Copies::One);

        cluster.command(compacting, |replica, now| replica.compact(now, Index(3)));
        cluster.cut.clear();
        cluster.run(2);
        assert_eq!(cluster.status(1).role, Role::Forked);
        assert_eq!(cluster.status(1).last, position(2, 1));
    }
}

#[test]
fn a_take_over_at_the_forked_replica_saves_the_other_history() {
    let mut cluster = with_old_copy_leading(with_entry(2));
    cluster.start(1);
    cluster.command(1, |replica, now| replica.take_over(now));
    assert_eq!(cluster.in_sync(), [1, 2]);

    cluster.start(2);
    assert_eq!(cluster.log(2), "first late");
    assert_eq!(saved_entries(&cluster, 2), "2@2 6\nforked\n");
}

#[test]
fn a_take_over_reaches_a_replica_that_returns_some_generations_later() {
    let mut cluster = after_take_over_by_n2();
    for _ in 0..3 {
        cluster.start(2);
    }
    // The cut leaves the commit of n1 behind, and no push moves it before the restart.
    cluster.dropped_text = Some("Push");
    cluster.start(1);
    cluster.start(1);
    assert!(cluster.status(1).is_complete, "a cut is no lost end");
    assert_eq!(cluster.log(1), "first");
    assert_eq!(saved_entries(&cluster, 1), "2@1 5\nalone\n");
}

#[test]
fn a_take_over_excuses_no_later_loss() {
    let mut cluster = after_take_over_by_n2();
    cluster.start(1);
    let mut cluster = with_old_copy_leading(cluster);
    cluster.start(1);
    assert_eq!(cluster.status(1).role, Role::Forked);
}

#[test]
fn with_roles_that_0_1_1_has_stored_a_replica_saves_cuts_and_reports() {
    let mut cluster = with_old_copy_leading(with_entry(2));
    // Such roles have a wholly random claim.
    let mut bytes = BytesMut::new();
    cluster.roles.encode(&mut bytes);
    bytes[9..17].fill(7);
    cluster.roles = Roles::decode(&mut bytes.freeze()).unwrap();
    cluster.authority = Authority::Unreachable;

    cluster.start(1);
    assert_eq!(cluster.log(1), "first forked");
    assert_eq!(saved_entries(&cluster, 1), "2@1 4\nlate\n");
}

#[test]
fn a_replica_without_its_last_segment_does_not_lead() {
    let mut cluster = with_entry(2);
    lose_last_segment(&mut cluster, 2);
    for _ in 0..2 {
        cluster.start(2);
        cluster.run(60);
        assert_eq!(cluster.primaries(), [0; 0]);
        let lost = Problem::LostEnd { committed: position(2, 1), last: position(1, 1) };
        assert_eq!(cluster.store(2).inspect(), [lost]);
    }

    cluster.start(1);
    cluster.run(2);
    assert_eq!(cluster.log(2), "first late");
    assert_eq!(cluster.store(2).inspect(), []);
}

#[test]
fn a_refill_up_to_the_noted_commit_hides_no_lost_end() {
    let mut cluster = Cluster::with(2, |config| config.max_push_bytes = 1024);
    cluster.append(1, "first", Copies::All);
    cluster.store(2).roll().unwrap();
    cluster.append(1, &"x".repeat(900), Copies::All);
    cluster.dropped_text = Some("commit=3");
    cluster.append(1, &"x".repeat(900), Copies::All);
    delete_last_segment(&mut cluster, 2);

    cluster.dropped_text = Some("entries=3@1");
    for _ in 0..2 {
        cluster.start(2);
        assert_eq!(cluster.status(2).durable, Index(2));
        assert!(!cluster.status(2).is_complete);
    }
}

#[test]
fn a_take_over_accepts_a_lost_end_for_good() {
    let mut cluster = Cluster::without_hold(1);
    cluster.append(1, "first", Copies::One);
    lose_last_segment(&mut cluster, 1);
    for _ in 0..2 {
        cluster.start(1);
        assert_eq!(cluster.primaries(), [0; 0]);
    }

    cluster.command(1, |replica, now| replica.take_over(now));
    cluster.start(1);
    assert_eq!(cluster.primaries(), [1]);
}

/// Commits `late`, stops n1, and lets n2 commit `forked` on a copy from before.
fn with_old_copy_leading(mut cluster: Cluster) -> Cluster {
    let copy = cluster.snapshot(2);
    cluster.append(cluster.primaries()[0], "late", Copies::All);
    cluster.crash(1);

    cluster.disks.insert(2, copy);
    cluster.start(2);
    cluster.run(20);
    cluster.append(2, "forked", Copies::One);
    cluster
}

/// n1 has committed `alone`, and is down.
fn after_take_over_by_n2() -> Cluster {
    let mut cluster = with_entry(2);
    cluster.crash(2);
    cluster.append(1, "alone", Copies::One);
    cluster.run(10);
    cluster.crash(1);

    cluster.start(2);
    cluster.command(2, |replica, now| replica.take_over(now));
    cluster
}

/// Commits `late` into a new segment of `id`, stops all nodes, and deletes that segment.
fn lose_last_segment(cluster: &mut Cluster, id: u64) {
    cluster.store(id).roll().unwrap();
    cluster.append(1, "late", Copies::One);
    cluster.crash(1);
    delete_last_segment(cluster, id);
}

fn delete_last_segment(cluster: &mut Cluster, id: u64) {
    cluster.crash(id);
    let disk = &cluster.disks[&id];
    let names = disk.list().unwrap();
    disk.remove(names.iter().rfind(|name| name.contains(".wal")).unwrap()).unwrap();
}

fn saved_entries(cluster: &Cluster, id: u64) -> String {
    let problems = cluster.store(id).inspect();
    let [Problem::Cut { file }] = &problems[..] else { panic!("{problems:?}") };
    String::from_utf8_lossy(&cluster.disks[&id].content(file).unwrap()).into_owned()
}
