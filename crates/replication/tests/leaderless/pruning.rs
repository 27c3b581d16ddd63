//! The writers of former runs leave their keys, and no replaced value returns.

use quorate_replication::Copies::{All, One, Quorum};

use super::cluster::{Cluster, encode};

#[test]
fn a_context_stays_small_over_many_restarts() {
    let mut cluster = Cluster::new(3);
    for run in 0..100 {
        let id = 1 + run % 3;
        cluster.start(id);
        cluster.put(id, "k", &run.to_string(), All).unwrap();
        cluster.run(10);
        assert!(writers(&cluster).iter().all(|count| *count <= 17));
    }
    assert_eq!(cluster.copies("k"), ["99"; 3]);
}

#[test]
fn a_writer_stays_until_every_replica_has_replaced_its_value() {
    let mut cluster = pruning_at_once();
    cluster.put(1, "k", "red", All).unwrap();
    // The first exchanges of n1 and n2 are with n3, which lacks the write too.
    cluster.crash(3);
    cluster.without(2, |it| {
        it.start(1);
        it.put(1, "k", "blue", One).unwrap();
        it.run(60);
        assert_eq!(writers(it), [2]);
    });

    cluster.run(60);
    assert_eq!(cluster.copies("k"), ["blue"; 3]);
    assert_eq!(writers(&cluster), [1; 3]);
}

#[test]
fn a_key_that_changes_during_each_sweep_is_pruned() {
    let mut cluster = pruning_at_once();
    cluster.put(3, "k", "a", All).unwrap();
    cluster.put(2, "k", "b", All).unwrap();
    cluster.clog_at = Some((1, 2, "Forget"));
    cluster.run(10);

    let seen = cluster.put(2, "k", "c", Quorum).unwrap().seen;
    cluster.heal();
    cluster.replace(2, "d", &seen, All).unwrap();
    assert_eq!(cluster.copies("k"), ["d"; 3]);
    assert_eq!(writers(&cluster), [1; 3]);
}

#[test]
fn a_pruned_writer_continues_above_its_old_versions() {
    let mut cluster = pruning_at_once();
    let seen = cluster.put(3, "k", "a", All).unwrap().seen;
    cluster.put(2, "k", "b", All).unwrap();
    cluster.run(10);
    assert_eq!(writers(&cluster), [1; 3]);

    cluster.put(3, "k", "c", All).unwrap();
    cluster.replace(1, "d", &seen, All).unwrap();
    assert_eq!(cluster.copies("k"), ["c d"; 3]);

    // The sweep has not covered the new counter of n3.
    cluster.put(2, "k", "e", All).unwrap();
    assert_eq!(cluster.copies("k"), ["e"; 3]);
}

fn pruning_at_once() -> Cluster {
    Cluster::with(3, |config| config.max_replaced_writers = 0)
}

/// Returns the number of writers of `k` at each running node: the second byte of a context.
fn writers(cluster: &Cluster) -> Vec<u8> {
    cluster.stores().map(|store| encode(&store.peek(b"k").seen)[1]).collect()
}
