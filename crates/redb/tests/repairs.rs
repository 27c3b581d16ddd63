//! Failures of the store, mistakes of operators, and their remedies.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use quorate::quorate_consensus::LogId;
use quorate::simulated::{Notes, Options};
use quorate::{Node, NodeId, ReadError, StartError, StateMachine, StopError, WriteError};
use quorate::{recover_alone, skip_entry};
use quorate_harness::copy_directory;
use quorate_harness::wait_async::until;
use quorate_redb::Redb;
use quorate_sim::Disk;
use serde::{Deserialize, Serialize};

use crate::lockstep::Cluster;
use crate::site::Command::{self, Add};
use crate::site::{ListNode, Site, flush, length, soon};
use crate::spy::{Calls, Spy};

#[derive(Clone, Default, Deserialize, Serialize)]
struct InMemory;

impl StateMachine for InMemory {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): ()) {}
}

async fn refusal(site: &Site) -> &'static str {
    match ListNode::start_on(site.config(1), Redb::new()).await {
        Err(StartError::OtherState { reason, .. }) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_full_store_that_cannot_wait_stops_its_node_and_loses_nothing() {
    let site = Site::new();
    let disk = Disk::new();
    let store = Spy::new(Redb::on(disk.clone()), &Arc::default());
    let node = ListNode::start_on(site.config(1), store).await.unwrap();
    disk.set_capacity(disk.used_bytes() + (2 << 20));
    assert_eq!(node.write(Add(4 << 20)).await, Ok(1));
    let error = soon(node.stopped()).await.unwrap_err();
    assert_eq!(
        error.to_string(),
        "the store has failed: free some space, and start the node again"
    );
    disk.clear_capacity();
    let node = ListNode::start_on(site.config(1), Redb::on(disk)).await.unwrap();
    assert_eq!(node.write(Add(1)).await, Ok(2));
}

#[tokio::test]
async fn a_corrupt_value_becomes_no_answer() {
    let site = Site::new();
    site.restored().await.stop().await;
    let mut content = fs::read(site.path("1/main/state.db")).unwrap();
    let page = content.chunks(4096).position(|page| page == [0xab; 4096]).unwrap();
    content[page * 4096] = 0;
    fs::write(site.path("1/main/state.db"), content).unwrap();
    for access in ["read", "wait", "write"] {
        // After a start, the check of the state and the search for garbage find the value first.
        let blind_threads = &["quorate-snapshot", "quorate-store"];
        let calls = Calls { blind_threads, ..Calls::default() };
        let store = Spy::new(Redb::new(), &Arc::new(calls.into()));
        let node = ListNode::start_on(site.config(1), store).await.unwrap();
        match access {
            "read" => {
                assert_eq!(node.read(|data| data.iter().count()).await, Err(ReadError::Stopped));
            }
            "wait" => assert_eq!(
                soon(node.wait_for(|data| data.iter().next())).await,
                Err(ReadError::Stopped)
            ),
            _ => assert_eq!(node.write(Command::Peek).await, Err(WriteError::Unknown)),
        }
        let error = soon(node.stopped()).await.unwrap_err();
        assert!(error.to_string().starts_with("the store has failed: it is corrupt"), "{error}");
    }
}

#[tokio::test]
async fn a_store_and_a_log_that_do_not_belong_together_are_refused() {
    let [site, other] = [Site::new(), Site::new()];
    site.restored().await.stop().await;
    other.restored().await.stop().await;
    let store = site.path("1/main/state.db");
    fs::rename(&store, site.path("saved")).unwrap();
    assert!(refusal(&site).await.starts_with("its store is missing"));
    fs::copy(other.path("1/main/state.db"), &store).unwrap();
    assert!(refusal(&site).await.starts_with("its store is from another cluster"));
    fs::copy(site.path("saved"), &store).unwrap();
    let node = site.start(1).await;
    assert_eq!(node.read(length).await, Ok(3));
    node.stop().await;

    fs::remove_dir_all(site.path(1)).unwrap();
    fs::create_dir_all(site.path("1/main")).unwrap();
    fs::copy(site.path("saved"), &store).unwrap();
    fs::copy(other.path("1/main/STORE"), site.path("1/main/STORE")).unwrap();
    assert!(refusal(&site).await.starts_with("its log is missing"));
    assert!(!site.path("1/main/00000000000000000001.wal").exists());
    fs::remove_file(site.path("1/main/STORE")).unwrap();
    assert!(refusal(&site).await.starts_with("its log is missing"));
}

#[tokio::test]
async fn a_store_without_its_log_is_recovered_as_a_cluster_of_one() {
    let site = Site::new();
    let first = site.start(1).await;
    let second = site.join(&first, 2).await;
    first.write(Add(1)).await.unwrap();
    flush(&first).await;
    fs::remove_file(site.path("1/main/00000000000000000001.wal")).unwrap();
    assert!(recover_alone(&site.config(1)).is_err(), "the node still runs");
    second.stop().await;
    first.stop().await;

    assert!(refusal(&site).await.contains("`quorate recover` continues from the store"));
    recover_alone(&site.config(1)).unwrap();
    for expected_length in [2, 3] {
        let node = site.start(1).await;
        assert_eq!(node.write(Add(1)).await, Ok(expected_length));
        assert!(node.status().await.unwrap().membership.nodes().eq([NodeId(1)]));
        node.stop().await;
    }

    let first = site.start(1).await;
    assert_eq!(site.join(&first, 3).await.read(length).await, Ok(3));
}

#[tokio::test]
async fn states_in_memory_and_on_disk_never_mix() {
    let disk = Site::new();
    let leader = disk.restored().await;
    let joiner = Node::<InMemory>::start(disk.config(2)).await.unwrap();
    tokio::spawn({
        let leader = leader.clone();
        let address = disk.address(2);
        async move { leader.add_reader(NodeId(2), address).await }
    });
    until(async || joiner.health().await.reason.is_some_and(|it| it.contains("disk-node"))).await;
    leader.stop().await;
    let error = Node::<InMemory>::start(disk.config(1)).await.unwrap_err();
    assert!(error.to_string().contains("has the data of a `disk-node`"), "{error}");

    let memory = Site::new();
    let former = Site::new();
    let node = Node::<InMemory>::start(former.config(1)).await.unwrap();
    node.backup().await.unwrap().save(memory.path("backup")).await.unwrap();
    quorate::restore(&memory.config(1), fs::File::open(memory.path("backup")).unwrap()).unwrap();
    assert!(refusal(&memory).await.ends_with("with `Node::start`"));
    let leader = Node::<InMemory>::start(memory.config(1)).await.unwrap();
    let joiner = memory.start(2).await;
    let address = memory.address(2);
    tokio::spawn(async move { leader.add(NodeId(2), address).await });
    until(async || joiner.health().await.reason.is_some_and(|it| it.contains("`node`"))).await;
}

#[tokio::test]
async fn a_recovery_continues_after_a_store_that_is_ahead_of_its_log() {
    let site = Site::new();
    let first = site.start(1).await;
    let second = site.join(&first, 2).await;
    first.write(Add(1)).await.unwrap();
    first.stop().await;
    copy_directory(&site.path(1), &site.path("early")).unwrap();
    let first = site.start(1).await;
    for _ in 0..20 {
        first.write(Add(1)).await.unwrap();
    }
    flush(&first).await;
    tokio::join!(first.stop(), second.stop());
    // A follower looks like this between the switch to a copy and the entries after its marker.
    fs::copy(site.path("1/main/state.db"), site.path("early/main/state.db")).unwrap();
    fs::remove_dir_all(site.path(1)).unwrap();
    fs::rename(site.path("early"), site.path(1)).unwrap();

    // The second recovery finds a log that has all entries of the store.
    for expected in [22, 23] {
        recover_alone(&site.config(1)).unwrap();
        let node = site.start(1).await;
        assert_eq!(node.write(Add(1)).await, Ok(expected));
        assert!(node.read(|data| data.get("restored")).await.unwrap().is_some());
        assert!(!site.path("1/main/RECOVERING").exists());
        node.stop().await;
    }
    let node = site.start(1).await;
    assert_eq!(site.join(&node, 3).await.read(length).await, Ok(23));
}

#[tokio::test]
async fn a_command_that_panics_is_skipped_but_one_in_the_store_is_not() {
    let site = Site::new();
    let node = site.start(1).await;
    let ((), mut commands) = node.follow(|_| ()).await.unwrap();
    node.write(Add(1)).await.unwrap();
    let applied = commands.recv().await.unwrap().index;
    flush(&node).await;
    assert_eq!(node.write(Command::Replace).await, Err(WriteError::Unknown));
    let Err(StopError::Panicked { index, .. }) = soon(node.stopped()).await else {
        panic!("no panic")
    };

    // A killed node has not written this file.
    fs::remove_file(site.path("1/main/APPLIED")).unwrap();
    skip_entry(&site.config(1), applied).unwrap();
    let ended = soon(site.start(1).await.stopped()).await;
    assert!(matches!(ended, Err(StopError::NotSkipped { .. })), "{ended:?}");

    skip_entry(&site.config(1), index).unwrap();
    for expected in [2, 3] {
        let node = site.start(1).await;
        assert_eq!(node.write(Add(1)).await, Ok(expected));
        flush(&node).await;
        node.stop().await;
    }
}

#[tokio::test]
async fn a_newer_store_neither_cancels_a_restore_nor_swallows_the_entries_of_a_sole_voter() {
    let site = Site::new();
    let node = site.start(1).await;
    node.write(Add(1)).await.unwrap();
    node.backup().await.unwrap().save(site.path("backup")).await.unwrap();
    node.stop().await;
    let early = Site::new();
    copy_directory(&site.path(1), &early.path(1)).unwrap();
    let node = site.start(1).await;
    for _ in 0..10 {
        node.write(Add(1)).await.unwrap();
    }
    flush(&node).await;
    node.stop().await;
    let bring_store =
        |to: &Site| fs::copy(site.path("1/main/state.db"), to.path("1/main/state.db")).unwrap();
    bring_store(&early);
    assert!(
        refusal(&early).await.ends_with("call `recover_alone` and lose the writes that both lack")
    );

    let new = Site::new();
    quorate::restore(&new.config(1), fs::File::open(site.path("backup")).unwrap()).unwrap();
    bring_store(&new);
    let error = ListNode::start_on(new.config(1), Redb::new()).await.unwrap_err();
    assert!(format!("{error:?}").contains("from before the restore"), "{error:?}");
    fs::remove_file(new.path("1/main/state.db")).unwrap();
    let node = new.start(1).await;
    assert_eq!(node.read(length).await, Ok(1));
    node.stop().await;
    bring_store(&new);
    assert!(refusal(&new).await.starts_with("its store is from another cluster"));
}

/// Restores `backup` as node 1, and ends its first start after this commit of the import.
async fn interrupted_import(backup: &Path, commit: usize) -> Site {
    let site = Site::new();
    quorate::restore(&site.config(1), fs::File::open(backup).unwrap()).unwrap();
    let calls = Arc::new(Calls { failing_commit: Some(commit), ..Calls::default() }.into());
    let started = ListNode::start_on(site.config(1), Spy::new(Redb::new(), &calls)).await;
    assert!(matches!(started, Err(StartError::Store(_))), "{started:?}");
    assert!(site.path("1/main/RESTORED").exists());
    site
}

#[tokio::test]
async fn an_interrupted_import_is_repeated_and_leaves_no_key_behind() {
    let former = Site::new();
    let node = former.start(1).await;
    node.backup().await.unwrap().save(former.path("empty")).await.unwrap();
    for _ in 0..10 {
        node.write(Add(1 << 20)).await.unwrap();
    }
    node.backup().await.unwrap().save(former.path("full")).await.unwrap();

    // The first commit has eight values. The second has the others, and the root.
    for commit in [1, 2] {
        let site = interrupted_import(&former.path("full"), commit).await;
        let node = site.start(1).await;
        let bytes = node.read(|data| data.iter().map(|(_, value)| value.len()).sum::<usize>());
        assert_eq!(bytes.await, Ok(10 << 20));
        assert_eq!(node.write(Add(1)).await, Ok(11));
        assert!(!site.path("1/main/RESTORED").exists());
    }

    // The operator restores another backup, and keeps the half-filled store.
    let abandoned = interrupted_import(&former.path("full"), 1).await;
    let site = Site::new();
    quorate::restore(&site.config(1), fs::File::open(former.path("empty")).unwrap()).unwrap();
    fs::copy(abandoned.path("1/main/state.db"), site.path("1/main/state.db")).unwrap();
    assert_eq!(site.start(1).await.read(length).await, Ok(0));
}

#[test]
fn peers_see_no_skip_note_for_an_entry_that_the_store_has_applied() {
    let mut cluster = Cluster::of(3);
    cluster.add(1, 1);
    let status = cluster.node(1).relay.raft().unwrap().status();
    let applied = LogId { index: status.last_index, term: status.term };
    let later = LogId { index: applied.index.next(), ..applied };
    let notes = Notes { skips: vec![applied, later], ..Notes::default() };
    cluster.start(1, Options { notes, ..Options::default() });
    cluster.run(2);

    // A peer would count the first note towards a majority, and skip an applied entry.
    let sent = cluster.node(1).sent.iter().map(|message| format!("{message:?}"));
    let replies = Vec::from_iter(sent.filter(|message| message.contains("skips: ")));
    assert!(!replies.is_empty());
    for reply in replies {
        assert!(reply.contains(&format!("skips: [{later:?}]")), "{reply}");
    }
}
