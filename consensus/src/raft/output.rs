//! The deliveries and events of a node.

use std::fmt;

use bytes::Bytes;
use quorate_core::{NodeId, OutputOf};

use super::message::write_entries;
use super::{Raft, ReadError, ReadId, Role, SnapshotMeta, TransferError, TransferId};
use crate::{Entry, Index, LogId, Term};

/// An action that a [`Raft`] asks its driver to carry out.
pub type Output = OutputOf<Raft>;

/// Data for the application, which must handle all deliveries in order.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an application must see every delivery")]
pub enum Delivery {
    /// The next chunk of a snapshot. With the last chunk, the snapshot replaces the state of the
    /// application. A chunk at offset 0 begins a new snapshot, and makes an unfinished one void.
    Snapshot {
        /// The last entry of the snapshot, its members and its writer.
        meta: SnapshotMeta,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The chunk.
        data: Bytes,
        /// Whether this is the last chunk.
        last: bool,
    },
    /// Committed entries. They follow the last delivered entry or snapshot without a gap.
    Committed(Vec<Entry>),
    /// The result of a read. If it is `Ok`, all entries up to that index were delivered before, so
    /// the application can now read its state.
    Read {
        /// The id that [`Raft::read`] returned.
        read: ReadId,
        /// The index that the read had to wait for, or why the read failed.
        outcome: Result<Index, ReadError>,
    },
    /// The result of a transfer of leadership.
    Transferred {
        /// The id that [`Raft::transfer_leadership`] returned.
        transfer: TransferId,
        /// Whether the other node has become the leader.
        outcome: Result<(), TransferError>,
    },
}

/// A notification from a [`Raft`]. It may be ignored.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// The role of this node has changed.
    RoleChanged {
        /// The new role.
        role: Role,
        /// The current term.
        term: Term,
    },
    /// The leader that this node knows has changed.
    LeaderChanged {
        /// The new leader, or `None` if it is unknown.
        leader: Option<NodeId>,
        /// The current term.
        term: Term,
    },
    /// Another [`membership`](Raft::membership) has taken effect. It may be replaced by the
    /// previous one until it is committed.
    MembershipChanged {
        /// The index of the membership in the log.
        index: Index,
    },
    /// A change of members is committed.
    MembershipCommitted {
        /// The index of the membership in the log.
        index: Index,
    },
    /// A member has not answered this leader for an election timeout, or answers again.
    PeerChanged {
        /// The member.
        node: NodeId,
        /// Whether the member answers.
        is_heard: bool,
    },
    /// The entries since the last snapshot have reached
    /// [`snapshot_after_bytes`](super::Config::snapshot_after_bytes). The application should take a
    /// [snapshot](Raft::begin_snapshot).
    SnapshotDue {
        /// The last entry that was delivered or is queued for delivery.
        at: Index,
    },
    /// This node lost entries that it had acknowledged. It does not vote until a leader has sent
    /// them again.
    LogLost {
        /// The first lost entry.
        from: Index,
    },
    /// The lost entries were restored, and this node votes again.
    LogRefilled,
    /// A leader lacks an entry that is committed here, because storages were emptied or rolled
    /// back. The message was ignored. Stop this node: its state may differ from that of its peers.
    /// Only a node from [`Raft::open`] reports this.
    Forked {
        /// The committed entry.
        entry: LogId,
        /// The leader that lacks it.
        leader: NodeId,
    },
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot { meta, offset, data, last } => {
                let end = if *last { " end" } else { "" };
                write!(f, "Snapshot {} offset={offset} bytes={}{end}", meta.last, data.len())
            }
            Self::Committed(entries) => {
                write!(f, "Committed ")?;
                write_entries(entries, f)
            }
            Self::Read { read, outcome: Ok(index) } => write!(f, "Read {read} index={index}"),
            Self::Read { read, outcome: Err(error) } => write!(f, "Read {read} refused: {error}"),
            Self::Transferred { transfer, outcome: Ok(()) } => write!(f, "Transferred {transfer}"),
            Self::Transferred { transfer, outcome: Err(error) } => {
                write!(f, "Transferred {transfer} not: {error}")
            }
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RoleChanged { role, term } => write!(f, "RoleChanged {role} term={term}"),
            Self::LeaderChanged { leader: Some(leader), term } => {
                write!(f, "LeaderChanged {leader} term={term}")
            }
            Self::LeaderChanged { leader: None, term } => {
                write!(f, "LeaderChanged none term={term}")
            }
            Self::MembershipChanged { index } => write!(f, "MembershipChanged index={index}"),
            Self::MembershipCommitted { index } => write!(f, "MembershipCommitted index={index}"),
            Self::PeerChanged { node, is_heard } => {
                write!(f, "PeerChanged {node} {}", if *is_heard { "heard" } else { "silent" })
            }
            Self::SnapshotDue { at } => write!(f, "SnapshotDue at={at}"),
            Self::Forked { entry, leader } => write!(f, "Forked: {leader} lacks {entry}"),
            Self::LogLost { from } => write!(f, "LogLost from={from}"),
            Self::LogRefilled => f.write_str("LogRefilled"),
        }
    }
}
