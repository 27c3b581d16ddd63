//! Copies of a state for a follower, and their effects on both stores.

use std::sync::Arc;

use quorate::NodeId;
use quorate::simulated::{Delivery, Options, StoreOrder};
use quorate_redb::Redb;

use crate::lockstep::{BUFFER_BYTES, Cluster};
use crate::site::Command::Add;
use crate::site::{ListNode, Site, flush, length};
use crate::spy::Spy;

/// Returns a cluster whose node 3 has all but the last piece of a copy of ten values from node 1.
/// Node 2 still has all entries.
fn stalled_copy() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.stop(3);
    cluster.run(10);
    for _ in 0..10 {
        cluster.add(1, BUFFER_BYTES / 2);
    }
    cluster.compact(1);
    cluster.start(1, Options::default());
    cluster.run(10);
    let now = cluster.now;
    let first = cluster.node(1);
    drop(first.application.transfer(&mut first.relay, now, Some(NodeId(1))));
    cluster.run(5);
    cluster.is_lost = Some(|message| {
        let text = message.to_string();
        text.contains("CopyPiece") && text.ends_with(" end")
    });
    cluster.start(3, Options::default());
    cluster.run(5);
    assert_eq!(cluster.length(3), 0);
    assert!(stored_values(&mut cluster, 3) > 0);
    cluster
}

/// Counts the keys of all spaces.
fn stored_values(cluster: &mut Cluster, id: u64) -> usize {
    cluster.node(id).store.lock().pairs.keys().filter(|key| key[0] == 1).count()
}

#[tokio::test]
async fn later_pieces_are_not_read_on_the_thread_of_the_state() {
    let site = Site::new();
    site.restored().await.stop().await;
    let calls = Arc::default();
    let first = ListNode::start_on(site.config(1), Spy::new(Redb::new(), &calls)).await.unwrap();
    for _ in 0..4 {
        first.write(Add(1 << 20)).await.unwrap();
    }
    flush(&first).await;
    assert_eq!(site.join(&first, 2).await.read(length).await, Ok(7));
    let scanned = calls.lock().scanned_bytes.clone();
    assert!(scanned.get("quorate-trials").is_some_and(|bytes| *bytes >= 4 << 20), "{scanned:?}");
}

#[test]
fn only_full_buffers_are_committed_while_a_view_is_kept() {
    for is_follower_lost in [false, true] {
        let mut cluster = stalled_copy();
        let store = Arc::clone(&cluster.node(1).store);
        let before = store.lock().commits;
        cluster.add(1, BUFFER_BYTES);
        assert_eq!(store.lock().commits, before + 1);
        cluster.add(1, 1);
        cluster.run(10);
        assert_eq!(store.lock().commits, before + 1);

        // The view ends with its copy, or a minute after the last request.
        if is_follower_lost {
            cluster.stop(3);
            cluster.run(60);
        }
        cluster.is_lost = None;
        cluster.run(10);
        assert!(store.lock().commits > before + 1);
    }
}

#[test]
fn an_unfinished_copy_is_deleted_once_another_leader_has_sent_the_entries() {
    let mut cluster = stalled_copy();
    cluster.stop(1);
    cluster.run(20);
    assert_eq!(cluster.length(3), 10);
    assert_eq!(stored_values(&mut cluster, 3), 10);
}

#[test]
fn a_whole_copy_that_entries_have_overtaken_is_deleted() {
    let mut cluster = stalled_copy();
    cluster.is_lost = None;
    cluster.run(10);
    cluster.add(1, 1);
    // The state gets the pieces again, after the eleventh value.
    let now = cluster.now;
    let third = cluster.node(3);
    for delivery in std::mem::take(&mut third.deliveries) {
        if matches!(delivery, Delivery::Store(StoreOrder::Write(_))) {
            third.application.deliver(&mut third.relay, now, delivery);
        }
    }
    assert_eq!(cluster.length(3), 11);
    assert!(stored_values(&mut cluster, 3) > 11);
    cluster.run(10);
    assert_eq!(stored_values(&mut cluster, 3), 11);
}
