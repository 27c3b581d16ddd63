//! The size of a store, and a disk without room for it.

use std::fs;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::process::{Command, Output};
use std::task::{Context, Poll, ready};

use futures::channel::mpsc;
use futures::{AsyncWrite, StreamExt as _};
use quorate::store::{Change, Store as _};
use quorate::{Client, ClientConfig, Config, Host, NodeId, OnDisk};
use quorate_harness::wait_async::until;
use quorate_redb::Redb;
use quorate_sim::Disk;

use crate::site::Command::Add;
use crate::site::{List, ListNode, Site, flush, length, soon};

#[tokio::test]
async fn a_node_with_a_full_store_waits_for_room_and_can_be_stopped() {
    let site = Site::new();
    let disk = Disk::new();
    let node = ListNode::start_on(site.config(1), Redb::on(disk.clone())).await.unwrap();
    disk.set_capacity(disk.used_bytes() + (2 << 20));
    node.write(Add(4 << 20)).await.unwrap();
    until(async || node.status().await.unwrap().is_disk_full).await;
    soon(node.stop()).await;

    // The replay of the log needs the same commit.
    let node = ListNode::start_on(site.config(1), Redb::on(disk.clone())).await.unwrap();
    until(async || node.status().await.unwrap().is_disk_full).await;
    disk.clear_capacity();
    flush(&node).await;
    assert!(!node.status().await.unwrap().is_disk_full);
    assert_eq!(node.read(length).await, Ok(1));
}

#[tokio::test]
#[ignore = "campaign"]
async fn an_idle_backup_ends_once_the_store_has_grown() {
    let site = Site::new();
    let node = site.restored().await;
    let client = Client::<OnDisk<List>>::new(ClientConfig::new([site.address(5)])).unwrap();
    let idle = client.backup().await.unwrap();
    until(async || node.status().await.unwrap().warnings.concat().contains("its backup")).await;

    for _ in 0..20 {
        node.write(Add(3 << 20)).await.unwrap();
    }
    until(async || node.status().await.unwrap().warnings.is_empty()).await;
    let error = idle.save(site.path("late")).await.unwrap_err();
    assert!(format!("{error:?}").contains("has dropped the idle backup"), "{error:?}");
}

#[tokio::test]
#[ignore = "campaign"]
async fn an_idle_backup_of_a_host_ends_once_the_store_has_grown() {
    let site = Site::new();
    let config = Config::new(NodeId(1), site.path(1), [(NodeId(1), site.address(1))]);
    let host = Host::start(config).await.unwrap();
    let node = ListNode::on_disk(&host, "list", Redb::new()).await.unwrap();
    for _ in 0..4 {
        soon(node.write(Add(3 << 20))).await.unwrap();
    }

    let (pipe, unread) = mpsc::channel(0);
    let stall = async {
        until(async || node.status().await.unwrap().warnings.concat().contains("its backup")).await;
        for _ in 0..20 {
            node.write(Add(3 << 20)).await.unwrap();
        }
        until(async || node.status().await.unwrap().warnings.is_empty()).await;
        unread.count().await
    };
    let (backup, _) = tokio::join!(host.backup(Pipe(pipe)), stall);
    let error = backup.unwrap_err().to_string();
    assert!(error.contains("has dropped the idle backup"), "{error}");
}

#[test]
fn compaction_gives_the_room_of_deleted_values_back() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let file_bytes = || fs::metadata(path.join("state.db")).unwrap().len();
    let put = |key| Change { key: vec![key].into(), value: Some(vec![key; 60_000].into()) };
    let delete = |key| Change { key: vec![key].into(), value: None };

    let mut store = Redb::new();
    store.open(path).unwrap();
    store.commit(&Vec::from_iter((0..=200).map(put))).unwrap();
    store.commit(&Vec::from_iter((0..=200).filter(|key| key % 50 != 0).map(delete))).unwrap();
    drop(store);

    let bytes_before = file_bytes();
    assert!(compact(path).status.success());
    assert!(file_bytes() < bytes_before / 8, "{} of {bytes_before} bytes", file_bytes());

    let mut store = Redb::new();
    store.open(path).unwrap();
    for key in (0..=200).step_by(50) {
        assert_eq!(store.view().unwrap().get(&[key]).unwrap(), put(key).value);
    }
}

#[tokio::test]
async fn compaction_refuses_a_running_node_and_a_wrong_path() {
    let site = Site::new();
    let _node = site.start(1).await;
    for (name, remedy) in [("1/main", "stop it first"), ("missing", "such as data/main")] {
        let output = compact(&site.path(name));
        assert!(!output.status.success());
        assert!(String::from_utf8_lossy(&output.stderr).contains(remedy), "{output:?}");
    }
    assert!(!site.path("missing").exists());
}

fn compact(directory: &Path) -> Output {
    Command::new(env!("CARGO_BIN_EXE_quorate-redb")).arg("compact").arg(directory).output().unwrap()
}

/// Discards its bytes. After a large write, the next one waits until the receiver takes a message.
struct Pipe(mpsc::Sender<()>);

impl AsyncWrite for Pipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        // Small writes pass, so that the backup gets past its head, and captures the part.
        if bytes.len() > 64 << 10 {
            ready!(self.0.poll_ready(context)).unwrap();
            self.0.start_send(()).unwrap();
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
