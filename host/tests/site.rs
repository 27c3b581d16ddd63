//! Directories and reserved ports for the nodes of one test. The tests of other crates use it too.

use std::fs;
use std::net::Ipv4Addr;
use std::time::Duration;

use quorate_host::{Config, NodeId};
use tempfile::TempDir;
use tokio::net::TcpSocket;
use tokio::time::{sleep, timeout};

pub(crate) struct Site {
    root: TempDir,
    addresses: Vec<String>,
    /// On Linux, a node can listen at a port that is bound here, and no other test gets it.
    _sockets: Vec<TcpSocket>,
}

impl Site {
    pub(crate) fn new() -> Self {
        let mut addresses = Vec::new();
        let mut sockets = Vec::new();
        for _ in 0..6 {
            let socket = TcpSocket::new_v4().expect("there is a socket");
            socket.set_reuseaddr(true).expect("the option exists");
            socket.bind((Ipv4Addr::LOCALHOST, 0).into()).expect("a port is free");
            addresses.push(socket.local_addr().expect("it is bound").to_string());
            sockets.push(socket);
        }
        sockets.retain(|_| cfg!(target_os = "linux"));
        Self { root: tempfile::tempdir().expect("there is room"), addresses, _sockets: sockets }
    }

    pub(crate) fn config(&self, id: u64, among: &[u64]) -> Config {
        let peers = among.iter().map(|peer| (NodeId(*peer), self.address(*peer)));
        Config::new(NodeId(id), self.root.path().join(id.to_string()), peers)
    }

    pub(crate) fn address(&self, id: u64) -> &str {
        &self.addresses[usize::try_from(id).expect("ids are small")]
    }

    pub(crate) fn empty(&self, id: u64) {
        fs::remove_dir_all(self.config(id, &[]).data).expect("the directory exists");
    }
}

/// Waits until `holds`.
pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    ends(async {
        while !holds().await {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

/// Fails a test that would hang.
pub(crate) async fn ends<T>(future: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(90), future).await.expect("the test has hung")
}
