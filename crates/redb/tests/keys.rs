//! The idempotency keys of a state on disk.

use std::time::Duration;

use quorate::WriteError;
use quorate::simulated::Options;

use crate::lockstep::{BUFFER_BYTES, Cluster};
use crate::site::Command::Add;

fn once(cluster: &mut Cluster, id: u64, key: &str, bytes: usize) -> Result<u64, WriteError> {
    let now = cluster.now;
    let node = cluster.node(id);
    let mut answer = node.application.write_once(&mut node.relay, now, key, &Add(bytes));
    cluster.run(2);
    answer.try_recv().unwrap().unwrap()
}

/// Gives the table room for two keys, each in a page of its own.
fn limit_keys(cluster: &mut Cluster, retention: Duration) {
    let now = cluster.now;
    let node = cluster.node(1);
    drop(node.application.set_key_limits(&mut node.relay, now, retention, 256));
    cluster.run(2);
}

#[test]
fn a_copy_has_the_keys_and_its_store_keeps_them() {
    let mut cluster = Cluster::of(3);
    limit_keys(&mut cluster, Duration::ZERO);
    assert_eq!(once(&mut cluster, 3, "expired", 1), Ok(1));
    cluster.compact(3);
    cluster.stop(3);
    cluster.run(10);
    assert_eq!(once(&mut cluster, 1, "a", 1), Ok(2));
    assert_eq!(once(&mut cluster, 1, "b", 1), Ok(3));
    limit_keys(&mut cluster, Duration::MAX);
    cluster.compact(1);
    cluster.compact(2);

    // The first start copies the state, and the second one reads it from the store.
    for _ in 0..2 {
        cluster.start(3, Options::default());
        cluster.run(20);
        assert_eq!(once(&mut cluster, 3, "a", 1), Ok(2));
        assert_eq!(once(&mut cluster, 3, "b", 2), Err(WriteError::Mismatch));
        let expired = once(&mut cluster, 3, "expired", 1);
        assert!(matches!(expired, Err(WriteError::TooManyKeys { .. })), "{expired:?}");
    }
    assert_eq!(cluster.length(3), 3);
}

#[test]
fn a_commit_writes_only_the_pages_that_have_changed() {
    let mut cluster = Cluster::of(1);
    limit_keys(&mut cluster, Duration::MAX);
    assert_eq!(once(&mut cluster, 1, "a", 1), Ok(1));
    cluster.compact(1);

    cluster.start(1, Options::default());
    cluster.run(10);
    assert_eq!(once(&mut cluster, 1, "b", BUFFER_BYTES), Ok(2));
    cluster.run(10);
    let written = &cluster.node(1).store.lock().pairs;
    let pages = written.keys().filter(|key| key[0] == 0 && key.len() > 1);
    assert_eq!(Vec::from_iter(pages.map(|key| key[8])), [1]);
}
