//! Starts the nodes of the demo as processes on this machine, with their data in a temporary
//! folder.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use quorate_harness::{Nodes, Ports};
use tempfile::TempDir;
use tokio::time::sleep;

use super::status::{Link, Status};

/// The processes of a cluster. They are killed when this value is dropped, and end when this
/// process ends.
pub(super) struct Cluster {
    /// First, so that the nodes end before their data is deleted.
    children: Nodes,
    pub(super) folder: TempDir,
    pub(super) peers: BTreeMap<u64, SocketAddr>,
    clients: BTreeMap<u64, SocketAddr>,
    /// The connections to all nodes.
    pub(super) nodes: Vec<Link>,
    /// The number of nodes that found the cluster.
    count: u64,
    _ports: Ports,
}

impl Cluster {
    /// Starts the nodes 1 to `count`. The node `count + 1` may join later.
    pub(super) fn start(count: u64) -> io::Result<Self> {
        let folder = tempfile::Builder::new().prefix("quorate-kv-").tempdir()?;
        let ids = 1..=count + 1;
        let ports = Ports::reserve(2 * ids.clone().count())?;
        let mut addresses = ports.addresses().iter().copied();
        let peers = ids.clone().zip(&mut addresses).collect();
        let clients: BTreeMap<_, _> = ids.zip(addresses).collect();
        let nodes = Link::all(clients.values()).map_err(io::Error::other)?;
        let children = Nodes::new(folder.path());
        let mut cluster = Self { folder, peers, clients, nodes, count, children, _ports: ports };
        (1..=count).try_for_each(|id| cluster.start_node(id))?;
        Ok(cluster)
    }

    /// Starts or restarts a node.
    pub(super) fn start_node(&mut self, id: u64) -> io::Result<()> {
        let known = self.peers.range(..=id.max(self.count));
        let peers: Vec<String> = known.map(|(id, at)| format!("{id}={at}")).collect();
        let mut command = Command::new(std::env::current_exe()?);
        command
            .args(["node", "--id", &id.to_string(), "--peers", &peers.join(",")])
            .args(["--client", &self.clients[&id].to_string(), "--data"])
            .arg(self.folder.path().join(format!("node-{id}")))
            .arg("--until-input-ends");
        self.children.start(id, &mut command).map_err(io::Error::other)
    }

    /// Kills a node with SIGKILL, and waits until the process has ended.
    pub(super) fn kill(&mut self, id: u64) -> io::Result<()> {
        self.children.kill(&[id]).map_err(io::Error::other)
    }

    pub(super) async fn statuses(&self) -> Vec<Status> {
        let statuses = self.nodes.iter().map(Link::status);
        futures::future::join_all(statuses).await.into_iter().flatten().collect()
    }

    /// Waits until there is a leader that has committed an entry, and returns its number.
    pub(super) async fn wait_for_leader(&self) -> io::Result<u64> {
        for _ in 0..LEADER_TRIES {
            let statuses = self.statuses().await;
            let leaders = statuses.iter().filter(|it| it.role == "leader" && 0 < it.commit_index);
            if let Some(leader) = leaders.max_by_key(|status| status.term) {
                return Ok(leader.id);
            }
            sleep(Duration::from_millis(20)).await;
        }
        Err(io::Error::other(format!("there is no leader.\n{}", self.logs())))
    }

    /// Returns the log output of all nodes.
    pub(super) fn logs(&self) -> String {
        self.peers.keys().map(|&id| self.children.log(id)).collect()
    }
}

/// With a pause of 20 ms each, half a minute.
const LEADER_TRIES: u32 = 1500;
