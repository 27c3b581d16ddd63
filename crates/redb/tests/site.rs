//! Nodes with real sockets, disks and threads.

use std::path::PathBuf;
use std::time::Duration;

use quorate::{Config, Data, DiskMachine, Node, NodeId, OnDisk};
use quorate_harness::Ports;
use quorate_redb::Redb;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

/// A list of values. The key of each is its number, from 1.
pub(crate) struct List;

#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(crate) enum Command {
    /// Adds a value of this length.
    Add(usize),
    /// Deletes so many absent keys that a commit begins.
    Flush,
    /// Changes the list, and then replaces all of `Data`.
    Replace,
    /// Reads the first value, and ignores an unwinding.
    Peek,
}

pub(crate) type ListNode = Node<OnDisk<List>>;

impl DiskMachine for List {
    type Command = Command;
    type Answer = u64;

    fn apply(data: &mut Data, command: Command) -> u64 {
        match command {
            Command::Add(bytes) => data.put((length(data) + 1).to_be_bytes(), vec![0xab; bytes]),
            Command::Flush => {
                for key in 0..9000_u64 {
                    data.delete((!key).to_be_bytes());
                }
            }
            Command::Replace => {
                data.put(99_u64.to_be_bytes(), "");
                *data = Data::default();
            }
            Command::Peek => {
                let read = std::panic::AssertUnwindSafe(|| data.get(1_u64.to_be_bytes()));
                return std::panic::catch_unwind(read).is_ok().into();
            }
        }
        length(data)
    }

    fn after_restore(data: &mut Data, _: std::time::SystemTime) {
        data.put("restored", "");
    }
}

pub(crate) fn length(data: &Data) -> u64 {
    data.with_prefix([0])
        .last()
        .map_or(0, |(key, _)| u64::from_be_bytes(key[..].try_into().unwrap()))
}

/// A directory, an address for peers and one for clients, for each of the nodes 1 to 4.
pub(crate) struct Site {
    root: TempDir,
    ports: Ports,
}

impl Site {
    pub(crate) fn new() -> Self {
        Self { root: tempfile::tempdir().unwrap(), ports: Ports::for_test(8) }
    }

    pub(crate) fn address(&self, id: u64) -> String {
        self.ports.addresses()[usize::try_from(id - 1).unwrap()].to_string()
    }

    pub(crate) fn path(&self, name: impl ToString) -> PathBuf {
        self.root.path().join(name.to_string())
    }

    pub(crate) fn config(&self, id: u64) -> Config {
        let peers = [1, id].map(|id| (NodeId(id), self.address(id)));
        let mut config = Config::new(NodeId(id), self.path(id), peers);
        config.client_address = Some(self.address(id + 4));
        config.request_timeout = PATIENCE;
        config.program = Some(1);
        config
    }

    pub(crate) async fn start(&self, id: u64) -> ListNode {
        Node::start_on(self.config(id), Redb::new()).await.unwrap()
    }

    pub(crate) async fn join(&self, member: &ListNode, id: u64) -> ListNode {
        let node = self.start(id).await;
        soon(member.add(NodeId(id), self.address(id))).await.unwrap();
        node
    }

    /// Starts node 1 from a backup with three values. Its log begins with a marker.
    pub(crate) async fn restored(&self) -> ListNode {
        let former = Self::new();
        let node = former.start(1).await;
        for bytes in [3 << 20, 0, 1000] {
            node.write(Command::Add(bytes)).await.unwrap();
        }
        node.backup().await.unwrap().save(self.path("backup")).await.unwrap();
        node.stop().await;
        quorate::restore(&self.config(1), std::fs::File::open(self.path("backup")).unwrap())
            .unwrap();
        self.start(1).await
    }
}

/// Returns once the store of the leader `node` has all earlier writes. A second full buffer waits
/// for the commit of the first.
pub(crate) async fn flush(node: &ListNode) {
    for _ in 0..2 {
        node.write(Command::Flush).await.unwrap();
    }
}

/// Awaits `future`, and fails instead of hanging.
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("the test hangs")
}

const PATIENCE: Duration = Duration::from_secs(40);
