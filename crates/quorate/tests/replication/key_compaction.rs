//! Replicas whose logs are compacted by key.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use quorate::NodeId;
use quorate::replication::{Copies, Cursor, Index, Replica, Update};
use quorate_harness::Site;
use quorate_harness::wait_async::{ends, until};
use quorate_wal::Keyed;

use super::node_config;
use super::pairs::{Pairs, listing, without_delay};
use crate::hosts::simulate;

#[tokio::test]
async fn a_replica_stays_compacted_after_a_restart() {
    let site = Site::new();
    let replica = Replica::start(node_config(&site, 1, &[1])).await.unwrap();
    for text in ["a=1", "b=1", "b,c=1", "a=2"] {
        ends(replica.append(text.into(), Copies::One)).await.unwrap();
    }
    until(async || replica.status().log.commit_index == Index(4)).await;
    assert_eq!(ends(replica.compact_by_key(without_delay(), Pairs)).await.unwrap().removed, 2);
    replica.stop().await;

    let replica = Replica::start(node_config(&site, 1, &[1])).await.unwrap();
    let entries = ends(replica.read(Index(1))).await.unwrap();
    assert_eq!(listing(&entries), "2@1: 3@1:c=1 4@1:a=2");
    assert_eq!(entries.horizon(), Index(3));
    replica.stop().await;
}

#[test]
fn a_slow_cursor_misses_no_tombstone() {
    simulate(async |_, [host]| {
        let replica = Replica::on(&host, "log").await.unwrap();
        let mut cursor = replica.cursor();
        append_committed(&replica, "a=1").await;
        assert_eq!(next_of(&mut cursor).await, "1@1:a=1");

        append_committed(&replica, "a").await;
        assert_eq!(replica.compact_by_key(without_delay(), Pairs).await.unwrap().removed, 1);
        assert_eq!(next_of(&mut cursor).await, "2@1:a");
        assert_eq!(replica.compact_by_key(without_delay(), Pairs).await.unwrap().removed, 1);

        append_committed(&replica, "b=1").await;
        append_committed(&replica, "c=1").await;
        assert_eq!(replica.compact(Index(4)).await, Ok(Index(4)));
        assert_eq!(next_of(&mut cursor).await, "reset");
        assert_eq!(next_of(&mut cursor).await, "4@1:c=1");
    });
}

#[tokio::test]
async fn a_cursor_starts_over_when_its_replica_copies_the_log_again() {
    let site = Site::new();
    let start = async |id| Replica::start(node_config(&site, id, &[1, 2, 3])).await.unwrap();
    let replicas = futures::future::join_all([1, 2, 3].map(start)).await;
    let primary = &replicas[0];
    let mut cursor = replicas[2].cursor();
    append_committed(primary, "a=1").await;
    assert_eq!(next_of(&mut cursor).await, "1@1:a=1");

    ends(primary.set_replicas([1, 2].map(NodeId))).await.unwrap();
    let refusal = ends(primary.remove_member(NodeId(2))).await.unwrap_err();
    assert!(refusal.to_string().contains("add another one first"), "{refusal}");
    append_committed(primary, "a,b=1").await;
    ends(primary.compact_by_key(without_delay(), Pairs)).await.unwrap();

    ends(primary.set_replicas([1, 2, 3].map(NodeId))).await.unwrap();
    until(async || replicas[2].status().log.durable == Index(2)).await;
    assert_eq!(next_of(&mut cursor).await, "reset");
    assert_eq!(next_of(&mut cursor).await, "1@1: 2@1:b=1");
}

#[test]
fn a_panic_of_the_keying_reaches_the_caller() {
    simulate(async |_, [host]| {
        fn broken(_: &[u8]) -> Keyed<'_> {
            panic!("no key");
        }

        let replica = Replica::on(&host, "log").await.unwrap();
        append_committed(&replica, "a").await;
        let compacted = AssertUnwindSafe(replica.compact_by_key(without_delay(), broken));
        assert!(compacted.catch_unwind().await.is_err());
        assert_eq!(replica.compact_by_key(without_delay(), Pairs).await.unwrap().removed, 1);
    });
}

async fn append_committed(replica: &Replica, text: &'static str) {
    let index = replica.append(text.into(), Copies::One).await.unwrap().index;
    replica.read(index).await.unwrap();
}

async fn next_of(cursor: &mut Cursor) -> String {
    match cursor.next().await.unwrap() {
        Update::Entries(entries) => listing(&entries),
        Update::Reset => "reset".to_owned(),
    }
}
