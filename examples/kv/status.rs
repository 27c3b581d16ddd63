//! The status of one node.

use std::time::Duration;

use quorate::{Client, ClientConfig, ClientError, ConfigError, NodeId};
use serde::Serialize;
use tokio::time::timeout;

use super::state::{Counts, Pairs};

/// The connection to one node, for its status.
pub(super) struct Link {
    pub(super) address: String,
    client: Client<Pairs>,
}

/// The status of a node, which `kv status` prints.
#[derive(Clone, Debug, Serialize)]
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
    #[serde(skip_serializing_if = "Option::is_none")]
    identity: Option<String>,
    #[serde(flatten)]
    problems: Problems,
}

/// The part of the status that a healthy node leaves out.
#[derive(Clone, Debug, Default, Serialize)]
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

impl Link {
    /// Returns a link to each of the addresses.
    pub(super) fn all(
        addresses: impl IntoIterator<Item = impl ToString>,
    ) -> Result<Vec<Self>, ConfigError> {
        let link = |address: String| {
            let mut config = ClientConfig::new([&address]);
            config.timeout = STATUS_TIMEOUT;
            Ok(Self { address, client: Client::new(config)? })
        };
        addresses.into_iter().map(|address| link(address.to_string())).collect()
    }

    pub(super) async fn status(&self) -> Result<Status, ClientError> {
        let found = self.client.status().await?;
        // A node that waits for others has no state yet.
        let counted = timeout(COUNT_TIMEOUT, self.client.read_stale(Duration::MAX, Counts)).await;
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
            bad_frames: found.bad_frames,
            bad_requests: found.refused_calls,
            frames_dropped: found.dropped_frames,
            identity: found.identity.map(|identity| identity.to_string()),
            problems,
        })
    }
}

const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for the state of a node, in which a change may take long.
const COUNT_TIMEOUT: Duration = Duration::from_millis(500);
