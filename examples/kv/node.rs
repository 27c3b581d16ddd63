//! Runs one node.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use quorate::{Config, Index, Node, NodeId, StartError, StopError};
use thiserror::Error;
use tokio::net::lookup_host;

use super::server::Server;
use super::state::Get;

/// The arguments of a node.
#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) id: NodeId,
    /// The addresses of all nodes for each other, including this node.
    pub(super) peers: Vec<(NodeId, String)>,
    /// The first members of the cluster. If empty, this node waits until the cluster adds it.
    pub(super) founders: BTreeSet<NodeId>,
    pub(super) data: PathBuf,
}

/// The reason why a node does not start, or stops. All acknowledged writes are on its disk.
#[derive(Debug, Error)]
pub(super) enum NodeError {
    #[error("cannot listen for clients at {address}")]
    Listen { address: String, source: io::Error },
    #[error(
        "{path} has the data of another cluster: its nodes had the addresses {found}, and --peers \
         has none of these. If all nodes have new addresses, delete {path}/{PEERS}"
    )]
    OtherCluster { path: String, found: String },
    #[error("cannot use {path}")]
    Folder { path: String, source: io::Error },
    #[error(transparent)]
    Start(#[from] StartError),
    #[error("the node has stopped")]
    Stop(#[source] StopError),
    #[error(
        "the node has stopped: {error}. If this happens on all nodes, and no corrected program \
         helps, run `kv skip --index {index}` for each of them"
    )]
    Panicked { error: StopError, index: Index },
}

impl From<StopError> for NodeError {
    fn from(error: StopError) -> Self {
        match error {
            StopError::Panicked { index, .. } => Self::Panicked { error, index },
            _ => Self::Stop(error),
        }
    }
}

/// Runs a node, which serves clients at the address `clients`, until it fails.
pub(super) async fn run(options: Options, clients: String) -> Result<(), NodeError> {
    // The sockets are opened first, so that a node without them changes nothing on the disk.
    let started = Server::start(&clients).await;
    let (server, address) =
        started.map_err(|source| NodeError::Listen { address: clients, source })?;
    let peers = resolve(&options).await;
    check(&options, &peers)?;

    let config = options.config();
    let node = Node::start(config.clone()).await?;
    node.serve::<Get>();
    _ = server.node.set(node.clone());
    let Options { id, data, .. } = &options;
    if let Some(peers) = peers {
        // A crash may lose this file, and then any folder is accepted.
        let written = std::fs::write(data.join(PEERS), peers.join("\n") + "\n");
        written.map_err(|source| NodeError::Folder { path: data.display().to_string(), source })?;
    }
    let own = &config.peers[id];
    eprintln!("{id}: peers at {own}, clients at {address}, data in {}", data.display());
    if let Ok(status) = node.status().await {
        print_findings(&status);
    }
    tokio::select! {
        stopped = node.stopped() => stopped?,
        _ = tokio::signal::ctrl_c() => node.stop().await,
    }
    Ok(())
}

/// Prints what the start has found in the log and in the configuration.
fn print_findings(status: &quorate::Status) {
    let id = status.raft.id;
    if status.torn_bytes > 0 {
        eprintln!("{id}: cut a torn tail of {} bytes", status.torn_bytes);
    }
    if status.raft.is_in_doubt {
        eprintln!("{id}: the end of the log was corrupted; all other voters must answer once");
    }
    for warning in &status.warnings {
        eprintln!("{id}: warning: {warning}");
    }
}

impl Options {
    /// Returns the configuration of the node.
    pub(super) fn config(&self) -> Config {
        let mut config = Config::new(self.id, &self.data, self.peers.clone());
        config.founders = self.founders.clone();
        config.cluster = Some(CLUSTER);
        config.request_timeout = ANSWER_WITHIN;
        config.election_timeout = Duration::from_millis(600)..Duration::from_millis(1200);
        config.heartbeat_interval = Duration::from_millis(100);
        config
    }
}

/// Returns two lines for each other node, with its address as it was given, and its IP address.
/// `None` if one of the names has no address at present.
async fn resolve(options: &Options) -> Option<Vec<String>> {
    let mut lines = Vec::new();
    for (node, address) in options.peers.iter().filter(|peer| peer.0 != options.id) {
        let found = lookup_host(address).await.ok()?.next()?;
        lines.extend([format!("{}={address}", node.0), format!("{}={found}", node.0)]);
    }
    lines.dedup();
    Some(lines)
}

/// Checks that the folder is not that of another cluster, because older clusters of `kv` all have
/// one identity. A folder belongs to another one if none of its other nodes had the same address.
fn check(options: &Options, peers: &Option<Vec<String>>) -> Result<(), NodeError> {
    let node = std::fs::read_to_string(options.data.join("NODE")).unwrap_or_default();
    if node.trim() != options.id.to_string() {
        // The data are from another node, which `Node::start` reports.
        return Ok(());
    }
    let path = options.data.display().to_string();
    let text = match std::fs::read_to_string(options.data.join(PEERS)) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(source) => return Err(NodeError::Folder { path, source }),
    };
    let own = format!("{}=", options.id.0);
    let found = text.lines().map(|line| line.trim_start_matches('\u{feff}').trim());
    let found: Vec<_> = found.filter(|it| !it.is_empty() && !it.starts_with(&own)).collect();
    let peers = peers.as_deref().unwrap_or_default();
    if peers.is_empty() || found.is_empty() || peers.iter().any(|peer| found.contains(&&**peer)) {
        return Ok(());
    }
    Err(NodeError::OtherCluster { path, found: found.join(", ") })
}

/// The file with the addresses of the other nodes at the last start.
const PEERS: &str = "PEERS";

/// The name of all clusters of `kv`. The data of the first version have none.
const CLUSTER: u64 = 0x6b76;

/// The time after which requests end without a result. The timeout of clients is longer.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(5);
