//! Corrupt entries in old segments.

use quorate_core::Disk as _;
use quorate_replication::Copies;
use quorate_replication::primary::{Index, Problem};

use crate::cluster::{Cluster, Sent};
use crate::conformance::reread;
use crate::log_store::corrupt;

#[test]
fn two_replicas_mend_each_other() {
    let long = "long".repeat(10_000);
    let mut cluster = with_sealed(&["first", &long, "third"]);
    corrupt(&cluster.disks[&1], long.as_bytes());
    corrupt(&cluster.disks[&2], b"first");
    corrupt(&cluster.disks[&2], b"third");
    keep_up(&mut cluster);

    for id in [1, 2] {
        assert_eq!(cluster.store(id).inspect(), [Problem::Mended { entries: id }]);
        cluster.start(id);
        assert_eq!(cluster.log(id), format!("first {long} third"));
    }
}

#[test]
fn an_entry_without_a_good_copy_stops_no_other_one() {
    let mut cluster = with_sealed(&["first", "second", "third"]);
    corrupt(&cluster.disks[&1], b"second");
    cluster.wipe(2);
    cluster.start(2);
    keep_up(&mut cluster);
    assert_eq!(cluster.store(1).inspect(), [Problem::NoCopy { index: Index(2) }]);
    assert_eq!(cluster.log(2), "first");
    cluster.append(1, "fourth", Copies::One);

    cluster.store(1).give_up(Index(2), &"".into());
    keep_up(&mut cluster);
    assert_eq!(cluster.log(2), "first  third fourth");
    assert_eq!(cluster.in_sync(), [1, 2]);
}

#[test]
fn a_compaction_lets_a_refill_pass_an_entry_without_a_good_copy() {
    let mut cluster = with_sealed(&["first", "second", "third"]);
    corrupt(&cluster.disks[&1], b"second");
    cluster.wipe(2);
    cluster.start(2);
    cluster.command(1, |replica, now| replica.compact(now, Index(3)));
    keep_up(&mut cluster);
    assert_eq!(cluster.log(2), "third");
}

#[test]
fn a_compaction_passes_an_uncommitted_entry_without_a_good_copy() {
    let mut cluster = Cluster::with(2, |config| config.max_cache_bytes = 0);
    cluster.append(1, "first", Copies::All);
    cluster.cut.extend([(1, 2), (2, 1)]);
    for text in ["second", "third", "fourth"] {
        cluster.append(1, text, Copies::One);
    }
    cluster.store(1).roll().unwrap();
    corrupt(&cluster.disks[&1], b"third");
    cluster.cut.clear();
    keep_up(&mut cluster);
    assert_eq!(cluster.status(1).commit_index, Index(2));

    for _ in 0..2 {
        assert_eq!(cluster.store(1).inspect(), [Problem::NoCopy { index: Index(3) }]);
        cluster.command(1, |replica, now| replica.compact(now, Index(4)));
        keep_up(&mut cluster);
    }
    assert_eq!(cluster.log(2), "fourth");
    assert_eq!(cluster.in_sync(), [1, 2]);
}

#[test]
fn an_entry_is_not_given_up_while_a_silent_replica_may_have_it() {
    let mut cluster = with_sealed(&["first"]);
    corrupt(&cluster.disks[&1], b"first");
    cluster.crash(2);
    keep_up(&mut cluster);
    cluster.store(1).give_up(Index(1), &"".into());
    assert_eq!(cluster.store(1).inspect(), [Problem::Corrupt { index: Index(1) }]);

    // A copy with other data is not written.
    let message = reread("01 0201 0d 0101 05 00 05 6f74686572");
    cluster.inject(Sent { from: 2, to: 1, message });
    assert_eq!(cluster.store(1).inspect(), [Problem::Corrupt { index: Index(1) }]);

    cluster.start(2);
    keep_up(&mut cluster);
    assert_eq!(cluster.log(1), "first");
}

#[test]
fn an_entry_with_a_corrupt_head_is_served_from_memory_and_stays_reported() {
    let mut cluster = with_sealed(&["first"]);
    let disk = &cluster.disks[&1];
    let name = &disk.list().unwrap()[0];
    let data_at = disk.content(name).unwrap().windows(5).position(|it| it == b"first").unwrap();
    assert!(disk.flip(name, data_at as u64 - 1, 0));

    keep_up(&mut cluster);
    assert!(matches!(cluster.store(1).inspect()[..], [Problem::Damaged(_)]));
    assert_eq!(cluster.log(1), "first");
}

fn with_sealed(texts: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(2);
    for text in texts {
        cluster.append(1, text, Copies::All);
    }
    for id in [1, 2] {
        cluster.store(id).roll().unwrap();
    }
    cluster
}

/// Runs for a while, with the periodic calls of an application.
fn keep_up(cluster: &mut Cluster) {
    for _ in 0..15 {
        for id in cluster.running() {
            _ = cluster.store(id).scrub();
            _ = cluster.store(id).inspect();
        }
        cluster.run(1);
    }
}
