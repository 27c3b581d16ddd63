//! Answers the requests of clients at one node.
//!
//! Most programs only set `Config::client_address`. `kv` runs its own server, to add a request of
//! its own to those of `Node::answer`: the status, with the number of keys.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quorate::{Node, NodeId, ReadError};
use quorate_transport::{Tokio, rpc};
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;
use tokio::sync::SetOnce;
use tokio::time::timeout;

use super::state::Pairs;

/// The service of a node. It runs until the process ends.
#[derive(Default)]
pub(super) struct Server {
    /// Requests wait until the node has started.
    pub(super) node: SetOnce<Node<Pairs>>,
    rpc: OnceLock<rpc::Server>,
}

/// The status of a node, which `kv status` prints.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Status {
    pub(super) id: u64,
    pub(super) role: String,
    pub(super) term: u64,
    pub(super) leader: Option<u64>,
    pub(super) last_index: u64,
    pub(super) durable_index: u64,
    pub(super) commit_index: u64,
    /// The changes that this node has applied since its start, or since it received a snapshot.
    pub(super) delivered: u64,
    pub(super) keys: usize,
    /// The members of the cluster.
    pub(super) members: String,
    /// The last entry of the newest snapshot, and the first entry of the log.
    pub(super) snapshot_index: u64,
    pub(super) first_index: u64,
    pub(super) syncs: u64,
    pub(super) disk_full: bool,
    pub(super) leader_changes: u64,
    /// Invalid frames of clients and peers, and invalid requests of clients.
    pub(super) bad_frames: u64,
    pub(super) bad_requests: u64,
    pub(super) frames_dropped: u64,
    /// The identity of the cluster. It is a text, because many readers of JSON round large numbers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    #[serde(flatten)]
    problems: Problems,
}

/// The part of the status that a healthy node leaves out.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
struct Problems {
    /// The nodes that must answer before this one takes part.
    #[serde(skip_serializing_if = "is_unset")]
    waits_for: Vec<u64>,
    /// Each peer that is awaited, silent or refused, with the reason.
    #[serde(skip_serializing_if = "is_unset")]
    peer_problems: Vec<String>,
    /// The members that run another program.
    #[serde(skip_serializing_if = "is_unset")]
    other_programs: Vec<u64>,
    #[serde(skip_serializing_if = "is_unset")]
    warnings: Vec<String>,
    /// Whether the node has lost its log, and is being filled.
    #[serde(skip_serializing_if = "is_unset")]
    log_lost: bool,
    /// Whether the node has cut a corrupted tail, and has not got it back yet.
    #[serde(skip_serializing_if = "is_unset")]
    in_doubt: bool,
    #[serde(skip_serializing_if = "is_unset")]
    failed_snapshots: u64,
    #[serde(skip_serializing_if = "is_unset")]
    snapshot_error: Option<String>,
    #[serde(skip_serializing_if = "is_unset")]
    command_error: Option<String>,
}

impl Problems {
    fn of(status: &quorate::Status) -> Self {
        let numbers = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        Self {
            waits_for: numbers(&status.waits_for),
            peer_problems: status.peer_problems.iter().map(ToString::to_string).collect(),
            other_programs: numbers(&status.other_programs),
            warnings: status.warnings.clone(),
            log_lost: status.raft.is_log_lost,
            in_doubt: status.raft.is_in_doubt,
            failed_snapshots: status.failed_snapshots,
            snapshot_error: status.snapshot_error.clone(),
            command_error: status.command_error.clone(),
        }
    }
}

fn is_unset<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Server {
    /// Listens for clients at `address`. Returns the server, and its address with the real port.
    pub(super) async fn start(address: &str) -> io::Result<(Arc<Self>, SocketAddr)> {
        let server = Arc::new(Self::default());
        let mut failure = io::ErrorKind::NotFound.into();
        for address in lookup_host(address).await? {
            let shared = Arc::clone(&server);
            let service = move |request| Arc::clone(&shared).answer(request);
            match rpc::Server::with_config(Tokio, address, service, rpc_config()) {
                Ok(rpc) => {
                    return Ok((Arc::clone(&server), server.rpc.get_or_init(|| rpc).address()));
                }
                Err(error) => failure = error.source,
            }
        }
        Err(failure)
    }

    async fn answer(self: Arc<Self>, request: rpc::Request) -> rpc::Response {
        let node = self.node.wait().await;
        if request.body != STATUS_REQUEST {
            return node.answer(request).await;
        }
        // A node that has stopped has no status, and answers `null`.
        let status = self.status(node).await.ok();
        let json = serde_json::to_vec(&status).expect("a status has only plain fields");
        rpc::Response { status: 0, body: json.into() }
    }

    async fn status(&self, node: &Node<Pairs>) -> Result<Status, ReadError> {
        let found = node.status().await?;
        let counts = |state: &Pairs| (state.delivered, state.values.len());
        // A node that waits for others has no state yet.
        let counted = timeout(COUNTED_WITHIN, node.read_stale(Duration::MAX, counts)).await;
        let (delivered, keys) = counted.ok().and_then(Result::ok).unwrap_or_default();
        let problems = Problems::of(&found);
        let raft = found.raft;
        Ok(Status {
            id: raft.id.0,
            role: raft.role.to_string(),
            term: raft.term.0,
            leader: raft.leader.map(|leader| leader.0),
            last_index: raft.last_index.0,
            durable_index: raft.durable_index.0,
            commit_index: raft.commit_index.0,
            delivered,
            keys,
            members: found.membership.to_string(),
            snapshot_index: raft.snapshot_index.0,
            first_index: raft.start_index.0 + 1,
            syncs: found.syncs,
            disk_full: found.is_disk_full,
            leader_changes: found.leader_changes,
            bad_frames: self
                .rpc
                .get()
                .map_or(0, |rpc| rpc.stats().bad_frames + rpc.stats().refused)
                + found.bad_frames,
            bad_requests: found.refused_calls,
            frames_dropped: found.dropped_frames,
            identity: found.identity.map(|identity| identity.to_string()),
            problems,
        })
    }
}

/// Returns the configuration of the calls between clients and nodes.
pub(super) fn rpc_config() -> rpc::Config {
    let mut config = rpc::Config::default();
    config.max_body_bytes = BODY_BYTES_MAX;
    config.max_requests = 4096;
    // The demo has up to 1,024 clients with values of 256 KiB.
    config.max_call_bytes = 1 << 30;
    // Clients try the nodes in turn, and should find a restarted one soon.
    config.min_backoff = Duration::from_millis(10);
    config.max_backoff = Duration::from_millis(100);
    config
}

/// The calls of `quorate::Client` begin with a byte from 128 on.
pub(super) const STATUS_REQUEST: Bytes = Bytes::from_static(&[5]);

/// The timeout for the state of this node, in which a change may take long.
const COUNTED_WITHIN: Duration = Duration::from_millis(500);

/// The size that `Node::answer` needs. A node refuses changes above 1 MiB.
const BODY_BYTES_MAX: usize = 8 << 20;
