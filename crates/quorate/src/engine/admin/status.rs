//! The state of a node, for monitoring.
//!
//! Clients of other versions read a `Status` by its serde names, which therefore never change. A
//! new field needs `#[serde(default)]`. `Reason` may get new variants. The enums of Raft have no
//! such fallback: a new variant must be sent as a known one, with the difference in a new field.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::SystemTime;

use quorate_consensus::{Index, Membership, Term, raft};
use quorate_core::NodeId;
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer, Serialize};

use crate::ClusterId;
use crate::engine::error::names;

/// The status of a node at one moment. [`Node::status`](crate::Node::status) has an example.
#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// The state of Raft. It is empty until the nodes in `waits_for` have answered.
    pub raft: raft::Status,
    /// The identity of the cluster. `None` while this node is empty.
    pub identity: Option<ClusterId>,
    /// The members of the cluster, as far as this node knows.
    pub membership: Membership,
    /// How far this node has replicated its log to each other member. Empty unless it leads.
    pub followers: Vec<raft::PeerStatus>,
    /// The addresses of all known nodes.
    pub addresses: BTreeMap<NodeId, String>,
    /// The last entry that this node has applied to its state.
    pub applied: Index,
    /// How often this node has found another leader.
    pub leader_changes: u64,
    /// The nodes that must answer before this one can take part: at the first start, after the data
    /// of this node were lost, and while it is [in doubt](raft::Status::is_in_doubt).
    pub waits_for: Vec<NodeId>,
    /// Each peer that is awaited, silent or refused, with the reason. Empty in a healthy cluster.
    pub peer_problems: Vec<PeerProblem>,
    /// The members that last ran another [program](crate::Tuning::program). A rolling upgrade is
    /// complete when this list is empty.
    pub other_programs: Vec<NodeId>,
    /// Likely mistakes in the configuration, or of an operator.
    pub warnings: Vec<String>,
    /// Whether the disk is full.
    pub is_disk_full: bool,
    /// The number of snapshots that did not round-trip. The log grows until one succeeds.
    pub failed_snapshots: u64,
    /// Why the last snapshot has failed, with the field that is the cause. `None` after a success.
    pub snapshot_error: Option<String>,
    /// The cause of the last [`WriteError::Unreadable`](crate::WriteError::Unreadable) at this
    /// node, with its field.
    pub command_error: Option<String>,
    /// The number of syncs of the log since the start.
    pub syncs: u64,
    /// The size of the files in the directory, as of some seconds ago.
    pub disk_bytes: u64,
    /// The size of the unfinished writes that were cut from the log at the start, in bytes.
    pub torn_bytes: u64,
    /// The number of messages that were invalid, or from another cluster.
    pub bad_frames: u64,
    /// The number of frames that were dropped because a peer was slow or down.
    pub dropped_frames: u64,
    /// The number of connections of peers and clients that were refused in their handshake.
    pub refused_connections: u64,
    /// The number of failures to accept a connection, for example with too many open files.
    pub accept_errors: u64,
    /// The address at which this node answers clients, with the port that was taken for port 0.
    pub client_address: Option<SocketAddr>,
    /// The address at which this node answers HTTP, with the port that was taken for port 0.
    pub http_address: Option<SocketAddr>,
    /// The number of calls of clients that were invalid, or not allowed.
    pub refused_calls: u64,
    /// When the certificate of this node expires. `None` without TLS.
    pub certificate_expires_at: Option<SystemTime>,
    /// When this node began with an empty directory. A recent time at all nodes means that they
    /// have bootstrapped a new cluster, for example on a wrong path. `None` if it is not on record.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_at: Option<SystemTime>,
    /// The ranges of a node of `quorate-shards`. Its `raft`, `membership`, `followers` and
    /// `applied` are those of the catalog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shards: Option<ShardCounts>,
}

/// The ranges of a sharded cluster, as one node knows them.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ShardCounts {
    /// The ranges of the cluster.
    pub ranges: u64,
    /// The ranges that split, merge or move a replica.
    pub changing: u64,
    /// The ranges with a voter that is lost, silent or halted, that lags, or that is being copied.
    pub degraded: u64,
    /// The replicas on this node.
    pub replicas: u64,
    /// The replicas on this node that lead.
    pub leaders: u64,
    /// The replicas on this node that know no leader.
    pub leaderless: u64,
    /// The replicas on this node that sleep.
    pub sleeping: u64,
    /// The ranges with a replica that has halted at a command, or that differs from the others.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub halted: u64,
    /// The committed entries that the voters on this node lack, as their leaders have reported.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lag: u64,
    /// The ranges, counting the catalog, that have no healthy majority without this node. Stop the
    /// node only at 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub critical: Option<u64>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// Returns a status without members, problems and counts.
#[doc(hidden)]
#[must_use]
pub fn blank_status(raft: raft::Status) -> Status {
    Status {
        raft,
        identity: None,
        membership: Membership::default(),
        followers: Vec::new(),
        addresses: BTreeMap::new(),
        applied: Index::ZERO,
        leader_changes: 0,
        waits_for: Vec::new(),
        peer_problems: Vec::new(),
        other_programs: Vec::new(),
        warnings: Vec::new(),
        is_disk_full: false,
        failed_snapshots: 0,
        snapshot_error: None,
        command_error: None,
        syncs: 0,
        disk_bytes: 0,
        torn_bytes: 0,
        bad_frames: 0,
        dropped_frames: 0,
        refused_connections: 0,
        accept_errors: 0,
        client_address: None,
        http_address: None,
        refused_calls: 0,
        certificate_expires_at: None,
        created_at: None,
        shards: None,
    }
}

/// A few facts about a node, from [`Node::summary`](crate::Node::summary).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Summary {
    /// The identity of the cluster. `None` while this node is empty.
    pub identity: Option<ClusterId>,
    /// The leader, if this node knows one.
    pub leader: Option<NodeId>,
    /// The term of the last change of the leader, or 0 if there was none since the start.
    pub term: Term,
    /// The requests that count for [`Tuning::max_requests`](crate::Tuning::max_requests). A request
    /// whose caller has given up counts until it ends.
    pub open_requests: usize,
}

/// A peer that a node waits for, or refuses. `Display` says what to do.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct PeerProblem {
    /// The peer. For a caller of another cluster, this is its number in that cluster.
    pub node: NodeId,
    /// The reason.
    #[serde(deserialize_with = "reason_or_unknown")]
    pub reason: Reason,
}

/// The reason of a [`PeerProblem`].
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Reason {
    /// The peer does not answer.
    Silent,
    /// No connection can be made to the peer.
    Unreachable {
        /// The address that was dialed.
        address: String,
        /// The error.
        cause: String,
    },
    /// The peer belongs to another cluster.
    OtherCluster {
        /// The identity of that cluster.
        identity: ClusterId,
    },
    /// The peer has another [`Config::cluster`](crate::Config::cluster).
    OtherName {
        /// Its setting.
        name: Option<u64>,
    },
    /// The peer has other first members.
    OtherFounders {
        /// Its first members.
        founders: BTreeSet<NodeId>,
    },
    /// The peer has no entries yet.
    Empty,
    /// The peer is a member of a cluster that has not called this empty node.
    NotAdded {
        /// The identity of that cluster.
        identity: ClusterId,
    },
    /// An empty node has called, which this node has not reached at a known address.
    EmptyCaller,
    /// The peer lacks records that it had synced: it runs with a copy of its directory, or
    /// with a former one.
    LogWentBack,
    /// This node waits to skip an entry, and the peer has no note for it.
    DoesNotSkip {
        /// The entry.
        index: Index,
    },
    /// The peer runs the same binary, and had another state after the same entries.
    OtherState {
        /// The last of these entries.
        index: Index,
    },
    /// The node has named a reason that this client is too old to know.
    Unknown,
}

/// `#[serde(other)]` would accept only unknown variants without fields.
fn reason_or_unknown<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Reason, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Sent {
        Known(Reason),
        Unknown(IgnoredAny),
    }
    Ok(match Sent::deserialize(deserializer)? {
        Sent::Known(reason) => reason,
        Sent::Unknown(_) => Reason::Unknown,
    })
}

/// One line about this node, and one for each problem.
impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let raft::Status { id, term, leader, commit_index, .. } = self.raft;
        match leader {
            Some(leader) if leader == id => write!(f, "{id} leads")?,
            Some(leader) => write!(f, "{id} follows {leader}")?,
            None => write!(f, "{id} has no leader")?,
        }
        write!(f, " in term {term}, and has applied {} of {commit_index} entries", self.applied)?;
        if let Some(ShardCounts { ranges, replicas, leaders, .. }) = self.shards {
            write!(f, "\nit has {replicas} of {ranges} ranges, and leads {leaders}")?;
        }
        if self.is_disk_full {
            f.write_str("\nthe disk is full")?;
        }
        for problem in &self.peer_problems {
            write!(f, "\n{problem}")?;
        }
        for warning in self.warnings.iter().chain(&self.snapshot_error) {
            write!(f, "\n{warning}")?;
        }
        Ok(())
    }
}

impl fmt::Display for PeerProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.node, self.reason)
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Silent => f.write_str("does not answer: check that it runs, and its address"),
            Self::Unreachable { address, cause } => {
                write!(f, "cannot be reached at {address}: {cause}")
            }
            Self::OtherCluster { identity } => write!(
                f,
                "belongs to another cluster, {identity}: correct the address, or empty the \
                 directory that is from the wrong cluster"
            ),
            Self::OtherName { name: Some(name) } => {
                write!(f, "has the cluster name {name}: give all nodes the same `cluster`")
            }
            Self::OtherName { name: None } => {
                f.write_str("has no cluster name: give all nodes the same `cluster`")
            }
            Self::OtherFounders { founders } => {
                let names = names(founders);
                write!(f, "has the first members [{names}]: give all of them the same `peers`")
            }
            Self::Empty => f.write_str("has no entries yet"),
            Self::NotAdded { identity } => write!(
                f,
                "is a member of the cluster {identity}, which has not contacted this node: add \
                 this node with its address"
            ),
            Self::EmptyCaller => f.write_str(
                "has called without data, and is not reached at a known address: add it with its \
                 address",
            ),
            Self::LogWentBack => f.write_str(
                "lacks records that it had synced, so its directory is an old one: see its own \
                 status, or move the directory away while all other members are healthy",
            ),
            Self::DoesNotSkip { index } => {
                write!(f, "does not skip entry {index}: stop it, and call `skip_entry` for it")
            }
            Self::OtherState { index } => write!(
                f,
                "had another state after entry {index}: `apply` is not deterministic, or has \
                 changed"
            ),
            Self::Unknown => f.write_str("has a problem that only a newer client can show"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::decode_reply;

    #[test]
    fn a_reason_of_a_later_version_is_read_as_unknown() {
        let reasons: [&[u8]; 2] = [b"\xa4late", b"\x81\xa4late\x81\xa2by\x05"];
        for reason in reasons {
            let sent = [b"\x82\xa6reason", reason, b"\xa4node\x02"].concat();
            let problem = PeerProblem { node: NodeId(2), reason: Reason::Unknown };
            assert_eq!(decode_reply::<PeerProblem>(&sent).expect("it is valid"), problem);
        }
    }
}
