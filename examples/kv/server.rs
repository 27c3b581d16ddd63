//! Answers the requests of clients at one node.
//!
//! A new program would only set `Config::client_address`. `kv` runs its own server, because the
//! clients of 6f20824 call the same port.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use quorate::quorate_consensus::raft::ChangeError;
use quorate::quorate_core::Certainty as _;
use quorate::{Node, NodeId, ReadError, RequestKey, WriteError};
use quorate_transport::{Tokio, rpc};
use serde::{Deserialize, Serialize};
use tokio::net::lookup_host;
use tokio::sync::SetOnce;
use tokio::time::timeout;

use super::node::ANSWER_WITHIN;
use super::state::{Command, Pairs};
use super::wire::{Request, Response};

/// The service of a node. It runs until the process ends.
#[derive(Default)]
pub(super) struct Server {
    /// Requests wait until the node has started.
    pub(super) node: SetOnce<Node<Pairs>>,
    rpc: OnceLock<rpc::Server>,
    bad_requests: AtomicU64,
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

/// The part of the status that a healthy node leaves out, and older nodes do not have.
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
        if let Some(128..) = request.body.first() {
            return self.node.wait().await.answer(request).await;
        }
        let Some(request) = Request::decode(request.body) else {
            self.bad_requests.fetch_add(1, Ordering::Relaxed);
            return Response::Refused("invalid request".into()).into();
        };
        self.perform(request).await.unwrap_or_else(|refusal| refusal).into()
    }

    async fn perform(&self, request: Request) -> Result<Response, Response> {
        let node = self.node.wait().await;
        Ok(match request {
            Request::Change { client, number, operation } => {
                let key = RequestKey { client: client.into(), number };
                node.write_once(key, Command::Change(operation)).await?.into()
            }
            Request::Get { key } => {
                Response::Value(node.read(move |state| state.values.get(&key).cloned()).await?)
            }
            Request::Status => self.status(node).await?,
            Request::Join { node: new, address } => {
                let new = NodeId(new);
                let known = node.status().await?.addresses;
                let address = match known.get(&new) {
                    Some(known) if address.is_empty() => known.clone(),
                    None if address.is_empty() => {
                        let why = format!("no address: use `kv add {} HOST:PORT`", new.0);
                        return Err(Response::Refused(why));
                    }
                    _ => address,
                };
                within(node, node.add(new, address)).await??;
                Response::Done
            }
            Request::Leave { node: old, is_forced } => {
                // This node may not know all members yet.
                node.read(|_| ()).await?;
                let removed = if is_forced {
                    within(node, node.force_remove(NodeId(old))).await?
                } else {
                    within(node, node.remove(NodeId(old))).await?
                };
                match removed {
                    // The client has repeated its request.
                    Ok(()) | Err(WriteError::Members(ChangeError::Unknown(_))) => Response::Done,
                    Err(error) => return Err(error.into()),
                }
            }
        })
    }

    async fn status(&self, node: &Node<Pairs>) -> Result<Response, Response> {
        let found = node.status().await?;
        let counts = |state: &Pairs| (state.delivered, state.values.len());
        // A node that waits for others has no state yet.
        let counted = timeout(COUNTED_WITHIN, node.read_stale(Duration::MAX, counts)).await;
        let (delivered, keys) = counted.ok().and_then(Result::ok).unwrap_or_default();
        let problems = Problems::of(&found);
        let raft = found.raft;
        let status = Status {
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
            bad_requests: self.bad_requests.load(Ordering::Relaxed) + found.refused_calls,
            frames_dropped: found.dropped_frames,
            identity: found.identity.map(|identity| identity.to_string()),
            problems,
        };
        let json = serde_json::to_string(&status);
        json.map(Response::Status).map_err(|error| Response::Refused(error.to_string()))
    }
}

/// Waits for a change of members, which has no timeout once it is written.
async fn within<T>(node: &Node<Pairs>, change: impl Future<Output = T>) -> Result<T, Response> {
    if let Ok(result) = timeout(ANSWER_WITHIN, change).await {
        return Ok(result);
    }
    let problems = node.status().await.map(|status| Problems::of(&status).peer_problems);
    let why = match problems {
        Ok(problems) if !problems.is_empty() => problems.join("; "),
        _ => "is the new node running?".to_owned(),
    };
    Err(Response::Unknown(format!("the members are not changed yet: {why}")))
}

impl From<WriteError> for Response {
    fn from(error: WriteError) -> Self {
        let why = error.to_string();
        match error {
            WriteError::NoMajority { .. } => Self::Refused(format!("{why} with --force")),
            WriteError::TooLarge { .. }
            | WriteError::Unreadable
            | WriteError::NotUpgraded { .. }
            | WriteError::Address { .. }
            | WriteError::Members(_) => Self::Refused(why),
            error if error.is_definite() => Self::Busy(why),
            _ => Self::Unknown(why),
        }
    }
}

impl From<ReadError> for Response {
    fn from(error: ReadError) -> Self {
        Self::Busy(error.to_string())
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

/// The timeout for the state of this node, in which a change may take long.
const COUNTED_WITHIN: Duration = Duration::from_millis(500);

/// The size that `Node::answer` needs. A node refuses changes above 1 MiB.
const BODY_BYTES_MAX: usize = 8 << 20;
