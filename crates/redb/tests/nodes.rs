//! The features of a node, with a state on disk.

use std::fs;
use std::ops::ControlFlow;
use std::time::Duration;

use quorate::store::{Change, Order, Store as _};
use quorate::{
    BackupError, Client, ClientConfig, Data, Node, NodeId, OnDisk, Query, RequestKey, StopError,
};
use quorate_redb::Redb;
use serde::{Deserialize, Serialize};

use crate::site::Command::Add;
use crate::site::{List, ListNode, Site, flush, length, soon};

/// The lengths of all values.
#[derive(Deserialize, Serialize)]
struct Sizes;

impl Query<OnDisk<List>> for Sizes {
    const NAME: &str = "sizes";
    type Answer = Vec<usize>;

    fn run(self, data: &Data) -> Vec<usize> {
        data.with_prefix([0]).map(|(_, value)| value.len()).collect()
    }
}

#[tokio::test]
async fn a_restart_applies_each_command_once_and_remembers_requests() {
    let site = Site::new();
    let node = site.start(1).await;
    let key = RequestKey { client: 7, number: 1 };
    assert_eq!(node.write_once(key, Add(1)).await, Ok(1));
    flush(&node).await;
    assert_eq!(node.write(Add(2)).await, Ok(2));
    // An unfinished backup must not keep the store open.
    let mut backup = node.backup().await.unwrap();
    node.stop().await;

    let node = site.start(1).await;
    assert_eq!(node.write_once(key, Add(1)).await, Ok(1));
    assert_eq!(node.read(|data| Sizes.run(data)).await.unwrap(), [1, 2]);
    backup.next_piece().await.unwrap();
    assert!(matches!(backup.next_piece().await, Err(BackupError::Read(_))));
}

#[tokio::test]
async fn new_members_copy_a_restored_state_and_serve_clients() {
    let site = Site::new();
    let first = site.restored().await;
    assert!(!site.path("1/main/RESTORED").exists());
    let second = site.join(&first, 2).await;
    let reader = site.start(3).await;
    soon(first.add_reader(NodeId(3), site.address(3))).await.unwrap();
    reader.serve::<Sizes>();
    let (restored, mut commands) = second.follow(|data| data.get("restored")).await.unwrap();
    assert!(restored.is_some());

    let client = Client::<OnDisk<List>>::new(ClientConfig::new([site.address(7)])).unwrap();
    assert_eq!(client.write(Add(4)).await.unwrap(), 4);
    assert_eq!(client.read(Sizes).await.unwrap(), [3 << 20, 0, 1000, 4]);
    assert_eq!(soon(commands.recv()).await.unwrap().command, Add(4));

    // The backup keeps its state while writes continue. Its members are not restored.
    let backup = client.backup().await.unwrap();
    first.write(Add(5)).await.unwrap();
    flush(&reader).await;
    backup.save(site.path("backup")).await.unwrap();
    let file = fs::read(site.path("backup")).unwrap();
    let other = Site::new();
    let cut = quorate::restore(&other.config(1), &file[..file.len() - 9]);
    assert!(matches!(cut, Err(BackupError::Cut { .. })), "{cut:?}");
    assert_eq!(fs::read_dir(other.path("1/main")).unwrap().count(), 0);
    quorate::restore(&other.config(1), &file[..]).unwrap();
    let restored = other.start(1).await;
    let _joined = other.join(&restored, 2).await;
    assert_eq!(restored.write(Add(0)).await, Ok(5));
    assert_eq!(restored.status().await.unwrap().membership.voters.len(), 2);
}

#[tokio::test]
async fn a_node_whose_store_differs_stops_and_is_refilled() {
    let site = Site::new();
    let first = site.restored().await;
    let _second = site.join(&first, 2).await;
    site.join(&first, 3).await.stop().await;
    let mut store = Redb::new();
    store.open(&site.path("3/main")).unwrap();
    let mut changes = Vec::new();
    let scan = store.view().unwrap().scan(&[1][..]..&[2][..], Order::Ascending, &mut |key, _| {
        changes.push(Change { key: key.to_vec().into(), value: None });
        ControlFlow::Break(())
    });
    scan.unwrap();
    store.commit(&changes).unwrap();
    drop(store);

    let ended = soon(site.start(3).await.stopped()).await;
    assert!(matches!(ended, Err(StopError::Diverged { .. })), "{ended:?}");
    fs::remove_dir_all(site.path(3)).unwrap();
    let third = site.start(3).await;
    soon(third.wait_for(|data| (length(data) == 3).then_some(()))).await.unwrap();
    assert_eq!(third.read(|data| Sizes.run(data)).await.unwrap(), [3 << 20, 0, 1000]);
}

#[tokio::test]
async fn a_node_that_copies_the_state_gives_that_as_the_reason_why_it_is_not_ready() {
    let site = Site::new();
    let first = site.restored().await;
    let mut config = site.config(2);
    config.copy_bytes_per_second = 1024;
    let second: ListNode = Node::start_on(config, Redb::new()).await.unwrap();
    let explained = async {
        while !second.health().await.reason.unwrap().contains("copying the state from n1") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        added = first.add(NodeId(2), site.address(2)) => panic!("the copy has ended: {added:?}"),
        () = soon(explained) => {}
    }
}
