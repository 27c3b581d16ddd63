//! The errors of a remote client.

use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::raft::ChangeError;
use quorate_core::{Certainty, NodeId};
use thiserror::Error;

use crate::ClusterId;
use crate::engine::error::{ReadError, WriteError};

/// Why a request of a [`Client`](crate::Client) has no answer.
///
/// The client has already tried again where that could help. Only after [`Unknown`](Self::Unknown)
/// and [`UnreadableAnswer`](Self::UnreadableAnswer) may a write have been applied.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ClientError {
    /// No node has answered. Check that the nodes run, their addresses, and the certificates. A
    /// slow query needs a longer [`timeout`](crate::ClientConfig::timeout).
    #[error("cannot reach a node at {address}: {cause}")]
    Unreachable {
        /// The last address that was tried.
        address: String,
        /// Its failure.
        cause: String,
    },
    /// The nodes found no leader in time. Try again later.
    #[error("there is no leader")]
    NoLeader,
    /// The client or the nodes have too many open requests, or a node is stopping. A node also
    /// keeps only two backups for clients. Try again later.
    #[error("the node is starting or stopping, or has too many requests or backups: try later")]
    Full,
    /// No node that was asked could write, and at least one has a full disk. Free some space.
    #[error("the disk is full, or the log cannot be written: see the status")]
    DiskFull,
    /// The command, the query or the answer to a query is too long. In a sharded cluster, a key or
    /// its state may be too long as well.
    #[error("a command, query, key, state or answer has {bytes} bytes, {max} are allowed")]
    TooLarge {
        /// Its encoded size.
        bytes: usize,
        /// The limit. For a command, it is [that of a node](crate::Tuning::max_command_bytes).
        max: usize,
    },
    /// The command or the query does not round-trip, or is nested too deeply. Nothing was sent.
    #[error("the request cannot be encoded: {reason}")]
    Unreadable {
        /// The field that is the cause.
        reason: String,
    },
    /// A node cannot read the request. Finish the upgrade of your program, and check that the
    /// addresses are those of a cluster with this type of state.
    #[error("{node} must be upgraded, or its address is that of another service: {reason}")]
    NotUpgraded {
        /// The node.
        node: NodeId,
        /// Its objection.
        reason: String,
    },
    /// The state of each node is older than the read allows.
    #[error("{}", ReadError::TooOld { age: *age })]
    TooOld {
        /// The age of one of them, or [`Duration::MAX`] if it is unknown.
        age: Duration,
    },
    /// No node that has answered within a tenth of the timeout knows this query. Call
    /// [`Node::serve`](crate::Node::serve) for it.
    #[error(
        "no node serves the query `{name}`, or reads its fields: check the addresses, and call \
         `serve` at each node"
    )]
    UnknownQuery {
        /// [`Query::NAME`](crate::Query::NAME).
        name: String,
    },
    /// The certificate of the client does not allow this request.
    #[error(
        "this request needs a certificate with the name `{needed}` in the cluster's domain, or \
         with that label if the nodes have `tls.identities`"
    )]
    Forbidden {
        /// The least right that allows it.
        needed: Right,
    },
    /// The nodes belong to another cluster than those that this client first saw: the cluster was
    /// restored or recovered, or an address is wrong. Acknowledged writes may be gone. Make a new
    /// client to accept this. It is also the error of a client whose addresses span two clusters.
    #[error(
        "the client knows the cluster {expected}, but the node belongs to {found}: correct \
         the addresses or, after a restore, restart the client"
    )]
    OtherCluster {
        /// The configured identity, or the one that the client first saw.
        expected: ClusterId,
        /// The identity of the node.
        found: ClusterId,
    },
    /// See [`WriteError::NoMajority`].
    #[error("{}", WriteError::NoMajority { absent: absent.clone() })]
    NoMajority {
        /// The remaining voters that have not answered, or that are still being filled.
        absent: Vec<NodeId>,
    },
    /// The node that should be removed is no member. An earlier call may have removed it.
    #[error("{node} is not a member")]
    NoMember {
        /// The node.
        node: NodeId,
    },
    /// The node cannot carry out this request, and another try will not help.
    #[error("{reason}")]
    Refused {
        /// The explanation of the node.
        reason: String,
    },
    /// The request was carried out, and this binary cannot read its answer. Check that client and
    /// nodes have the same types.
    #[error("the request was carried out, but its answer cannot be read: {reason}")]
    UnreadableAnswer {
        /// The field that is the cause.
        reason: String,
    },
    /// The node would ignore an empty field of the request. The client settles this, so callers
    /// never get it.
    #[doc(hidden)]
    #[error("{node} must be upgraded: it lacks a field of the request")]
    Echo { node: NodeId, echo: Bytes },
    /// The command may have been written, or may be written later, but never twice.
    #[error("it is unknown whether the command was written")]
    Unknown,
}

/// The permissions of a client. Each right includes those before it.
///
/// With TLS, a client has a right if its certificate has the exact DNS name `reader`, `writer` or
/// `admin` in the domain of the cluster. The signature of the authority alone gives none.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum Right {
    /// Queries, the status and the health.
    Reader = 0,
    /// Writes.
    Writer = 1,
    /// Changes of members and of the leader, and backups.
    Admin = 2,
}

impl ClientError {
    /// Returns whether a later attempt, or another node, may succeed.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unreachable { .. } | Self::NoLeader | Self::Full | Self::DiskFull | Self::Unknown
        )
    }

    /// Returns whether the error holds only for the node that has sent it.
    pub(crate) const fn is_of_one_node(&self) -> bool {
        matches!(self, Self::TooOld { .. } | Self::UnknownQuery { .. } | Self::OtherCluster { .. })
    }

    /// Returns the error that says more, or else the later one.
    pub(crate) fn or_later(self, later: Self) -> Self {
        if self.says_more_than(&later) { self } else { later }
    }

    /// Any reply of a node says more than an unreachable one.
    pub(crate) fn says_more_than(&self, other: &Self) -> bool {
        let is_unreachable = |error: &Self| matches!(error, Self::Unreachable { .. });
        is_unreachable(other) && !is_unreachable(self)
    }
}

impl From<WriteError> for ClientError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::TooLarge { bytes, max } => Self::TooLarge { bytes, max },
            WriteError::Full { .. } | WriteError::TooManyKeys { .. } | WriteError::Stopped => {
                Self::Full
            }
            WriteError::NoLeader => Self::NoLeader,
            WriteError::DiskFull => Self::DiskFull,
            WriteError::NotUpgraded { node, reason } => Self::NotUpgraded { node, reason },
            WriteError::NoMajority { absent } => Self::NoMajority { absent },
            WriteError::Members(ChangeError::Unknown(node)) => Self::NoMember { node },
            WriteError::Unknown => Self::Unknown,
            WriteError::Unreadable
            | WriteError::TooDeep { .. }
            | WriteError::EmptyKey
            | WriteError::Mismatch
            | WriteError::Members(_)
            | WriteError::Address { .. }
            | WriteError::NotChanged { .. }
            | WriteError::NotTransferred { .. } => Self::Refused { reason: error.to_string() },
        }
    }
}

impl From<ReadError> for ClientError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::TooOld { age } => Self::TooOld { age },
            ReadError::Full { .. } | ReadError::Stopped => Self::Full,
            ReadError::NoLeader => Self::NoLeader,
        }
    }
}

impl Certainty for ClientError {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Unknown | Self::UnreadableAnswer { .. })
    }

    fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::TooLarge { .. }
                | Self::Unreadable { .. }
                | Self::NotUpgraded { .. }
                | Self::UnknownQuery { .. }
                | Self::Forbidden { .. }
                | Self::OtherCluster { .. }
                | Self::NoMajority { .. }
                | Self::NoMember { .. }
                | Self::Refused { .. }
                | Self::UnreadableAnswer { .. }
        )
    }
}

/// The first label of the DNS name that gives the right.
impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reader => "reader",
            Self::Writer => "writer",
            Self::Admin => "admin",
        })
    }
}
