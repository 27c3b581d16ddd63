//! The deliveries and events of a node.

use std::fmt;

use bytes::Bytes;
use quorate_consensus::raft;
use quorate_consensus::{Entry, Index, LogId};
use quorate_core::NodeId;

use super::{StoreOrder, Unwritten};
use crate::engine::error::{ReadError, WriteError};
use crate::engine::protocol::directory_numbers::DirectoryNumbers;
use crate::engine::protocol::identity::Identity;
use crate::engine::protocol::requests::Request;
use crate::engine::state::replicated::Encoding;

/// Data for the state of the node, in order.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "the state must see every delivery")]
pub enum Delivery {
    /// Committed entries.
    Committed(Vec<Entry>),
    /// A committed entry whose command must not be read.
    Skipped(Entry),
    /// The next chunk of a snapshot. With the last one, it replaces the state.
    Snapshot {
        /// The last entry of the snapshot.
        last: LogId,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The chunk.
        data: Bytes,
        /// Whether this is the last chunk.
        is_last: bool,
    },
    /// A read may run now, or has failed.
    Read {
        /// The number of the read. Barrier reads of the node itself have no caller.
        read: u64,
        /// Why it has failed.
        outcome: Result<(), ReadError>,
    },
    /// A request ends without an entry.
    Ended {
        /// The request.
        request: Request,
        /// Why it has ended.
        error: WriteError,
    },
    /// The cluster has the members, or the leader, that a request asked for.
    Changed {
        /// The request.
        request: Request,
    },
    /// The state should be passed to `save_snapshot`.
    SnapshotDue {
        /// The last entry that was delivered.
        at: Index,
        /// How to encode the state.
        encoding: Encoding,
    },
    /// The snapshot that is being written should be refilled, and passed to `handle_refilled`.
    RefillDue {
        /// The rest of the snapshot.
        rest: Unwritten,
        /// How much of it the core needs in memory.
        min_bytes: usize,
    },
    /// The fingerprint of the state should be passed to `handle_fingerprint`.
    CheckDue {
        /// The last entry of that state. It is delivered next.
        at: Index,
    },
    /// The store of a state on disk should act, and its reports be passed to the core.
    Store(StoreOrder),
    /// The last applied entry should be passed to `handle_progress`.
    ProgressDue,
    /// A command should be read but not applied, and the result passed to `answer_trial`.
    Trial {
        /// The node that wants to write it.
        writer: NodeId,
        /// Its request.
        request: Request,
        /// The command.
        command: Bytes,
    },
    /// A command of this node should be compared with its echo, and the result passed to
    /// `handle_trial_result`.
    Echo {
        /// The node that has read the command.
        reader: NodeId,
        /// The request.
        request: Request,
        /// The command.
        command: Bytes,
        /// The command as the reader would write it.
        echo: Bytes,
    },
}

/// A notification.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "the application must see every event")]
pub enum Event {
    /// A notification of Raft.
    Raft(raft::Event),
    /// A node has a new address.
    Address {
        /// The node.
        node: NodeId,
        /// Its address. Empty if the node was removed.
        address: String,
    },
    /// The cluster has removed this node.
    Removed,
    /// The identity of the cluster is durable in this node.
    Identified(Identity),
    /// This node again has every entry that it has acknowledged.
    DoubtEnded,
    /// The cluster was recovered without this node.
    Replaced,
    /// A working cluster lists this node, so the cluster of this node must end.
    Yielded {
        /// A member of the working cluster.
        node: NodeId,
        /// The identity of that cluster.
        cluster: u64,
    },
    /// These numbers should be made durable, and passed to `handle_directories_stored`.
    DirectoriesDue(DirectoryNumbers),
    /// The wall time should be passed to `handle_wall_time`.
    WallTimeDue,
    /// This node has run with another directory since it last used this one.
    Superseded,
    /// The log of a leader lacks an entry that this node knows to be committed.
    Forked {
        /// The entry.
        entry: LogId,
        /// The leader.
        leader: NodeId,
    },
    /// The state of this node differs from that of a majority.
    Diverged {
        /// The last entry of the compared states.
        index: Index,
    },
    /// This node was told to skip an entry that another member has applied.
    NotSkipped {
        /// The entry.
        entry: LogId,
        /// The member.
        node: NodeId,
    },
    /// The node has handed over its work, and can be stopped.
    Stopped,
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Committed(entries) => match (entries.first(), entries.last()) {
                (Some(first), Some(last)) => {
                    write!(f, "Committed {}..={}", first.index, last.index)
                }
                _ => f.write_str("Committed nothing"),
            },
            Self::Snapshot { last, offset, is_last, .. } => {
                let end = if *is_last { " end" } else { "" };
                write!(f, "Snapshot {} offset={offset}{end}", last.index)
            }
            Self::Read { read, outcome: Ok(()) } => write!(f, "Read {read}"),
            Self::Read { read, outcome: Err(error) } => write!(f, "Read {read} failed: {error}"),
            Self::Ended { request, error } => write!(f, "Ended {request}: {error}"),
            Self::Changed { request } => write!(f, "Changed {request}"),
            Self::Skipped(entry) => write!(f, "Skipped {}", entry.id()),
            Self::SnapshotDue { at, .. } => write!(f, "SnapshotDue at {at}"),
            Self::RefillDue { rest, .. } => write!(f, "RefillDue, {} bytes left", rest.bytes()),
            Self::CheckDue { at } => write!(f, "CheckDue at {at}"),
            Self::Store(order) => write!(f, "Store {order}"),
            Self::ProgressDue => f.write_str("ProgressDue"),
            Self::Echo { reader, request, .. } => write!(f, "Echo {request} from {reader}"),
            Self::Trial { writer, request, .. } => write!(f, "Trial {request} from {writer}"),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Raft(event) => write!(f, "{event}"),
            Self::Address { node, address } if address.is_empty() => {
                write!(f, "Address {node} removed")
            }
            Self::Address { node, address } => write!(f, "Address {node} {address}"),
            Self::Removed => f.write_str("Removed"),
            Self::Identified(identity) => write!(f, "Identified {:#x}", identity.id),
            Self::DoubtEnded => f.write_str("DoubtEnded"),
            Self::Replaced => f.write_str("Replaced"),
            Self::Yielded { node, cluster } => write!(f, "Yielded to {node} of {cluster:#x}"),
            Self::DirectoriesDue(_) => f.write_str("DirectoriesDue"),
            Self::WallTimeDue => f.write_str("WallTimeDue"),
            Self::Superseded => f.write_str("Superseded"),
            Self::Forked { entry, leader } => write!(f, "Forked: {leader} lacks {entry}"),
            Self::Diverged { index } => write!(f, "Diverged at {index}"),
            Self::NotSkipped { entry, node } => write!(f, "NotSkipped {entry}, applied by {node}"),
            Self::Stopped => f.write_str("Stopped"),
        }
    }
}
