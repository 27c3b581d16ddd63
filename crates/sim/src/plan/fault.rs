//! Faults that begin at a fixed time. Most of them also last for a fixed time.

use std::fmt;
use std::time::Duration;

use quorate_core::NodeId;
use serde::{Deserialize, Serialize};

use super::Family;
use super::json::{nanos, node, nodes, some_node};

/// A fault that begins at a fixed time.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
#[expect(clippy::exhaustive_structs, reason = "a fault has exactly these parts")]
pub struct Fault {
    /// The time from the start of the run to the start of the fault.
    #[serde(with = "nanos")]
    pub at: Duration,
    /// The duration of the fault. Faults without a duration, such as a failing read, ignore it.
    #[serde(with = "nanos")]
    pub lasts: Duration,
    /// The kind of the fault.
    pub kind: FaultKind,
}

/// What a fault does.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
#[non_exhaustive]
pub enum FaultKind {
    /// A node crashes. It restarts when the fault ends.
    Crash {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// All nodes crash at the same time, regardless of the budget. They restart one after the other
    /// once the fault ends.
    CrashStorm,
    /// A node crashes and loses all data on its disk. It restarts when the fault ends.
    Wipe {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// A node stops. When the fault ends, the node handles the messages that arrived meanwhile.
    Pause {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// All links of a node are cut.
    Isolate {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// A group of nodes is separated from all others. The nodes of the group stay connected.
    Split {
        /// The nodes of the group.
        #[serde(with = "nodes")]
        nodes: Vec<NodeId>,
    },
    /// Messages are lost in one direction.
    OneWay {
        /// The sender; `None` for all nodes.
        #[serde(with = "some_node")]
        from: Option<NodeId>,
        /// The receiver; `None` for all nodes.
        #[serde(with = "some_node")]
        to: Option<NodeId>,
    },
    /// Two halves of the nodes are connected only through one node.
    Bridge {
        /// The node that both halves can reach.
        #[serde(with = "node")]
        node: NodeId,
        /// One of the halves.
        #[serde(with = "nodes")]
        half: Vec<NodeId>,
    },
    /// Each node is connected to a different majority: its neighbors on a ring.
    Ring,
    /// A link holds back all messages, and delivers them when the fault ends.
    Clog {
        /// The sender.
        #[serde(with = "node")]
        from: NodeId,
        /// The receiver.
        #[serde(with = "node")]
        to: NodeId,
    },
    /// A connection breaks. All messages in transit between the two nodes are lost.
    Reset {
        /// One end.
        #[serde(with = "node")]
        from: NodeId,
        /// The other end.
        #[serde(with = "node")]
        to: NodeId,
    },
    /// No sync or read of a node completes until the fault ends.
    DiskStall {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The next read fails.
    ReadError {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The next read returns a wrong byte once.
    Misread {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The next sync fails, and the written data is lost. Until a restart, reads return either the
    /// lost data or the earlier one.
    SyncError {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
        /// Whether reads return the earlier data, as on btrfs.
        reverts: bool,
    },
    /// The next write fails after a part of the data.
    ShortWrite {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The disk of a node is full.
    Full {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// Bits of a durable sector flip.
    Rot {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The next write also changes another sector, or only another one.
    Misdirect {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The next write is reported as successful, but never reaches the disk.
    LostWrite {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The wall clock of a node jumps.
    Step {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
        /// The change, in nanoseconds.
        by: i64,
    },
    /// The error of a node's wall clock exceeds the bound that the clock reports.
    BrokenBound {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
        /// How far the error exceeds the bound, in nanoseconds.
        by: i64,
    },
    /// The system changes its members: see [`System::reconfigure`](crate::System::reconfigure).
    Reconfigure {
        /// The node that is asked to change them.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// The durable data of a node is copied, as by a snapshot of its volume. When the fault ends,
    /// the node crashes, and restarts with that copy. No budget limits this fault, and only
    /// [`Plan::add_restores`](crate::Plan::add_restores) draws it.
    Restore {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
    /// A cleanup job deletes the segments of a running node. When the fault ends or the node
    /// crashes, it restarts with an empty disk. Affects only the entry points of Quorate.
    #[doc(hidden)]
    DeleteLog {
        /// The node.
        #[serde(with = "node")]
        node: NodeId,
    },
}

impl FaultKind {
    /// Returns the family of this kind.
    #[must_use]
    pub const fn family(&self) -> Family {
        match self {
            Self::Crash { .. } => Family::Crash,
            Self::CrashStorm => Family::CrashStorm,
            Self::Wipe { .. } | Self::Restore { .. } | Self::DeleteLog { .. } => Family::Wipe,
            Self::Pause { .. } => Family::Pause,
            Self::Isolate { .. } => Family::Isolate,
            Self::Split { .. } => Family::Split,
            Self::OneWay { .. } => Family::OneWay,
            Self::Bridge { .. } => Family::Bridge,
            Self::Ring => Family::Ring,
            Self::Clog { .. } => Family::Clog,
            Self::Reset { .. } => Family::Reset,
            Self::DiskStall { .. } => Family::DiskStall,
            Self::ReadError { .. } => Family::ReadError,
            Self::Misread { .. } => Family::Misread,
            Self::SyncError { .. } | Self::ShortWrite { .. } => Family::SyncError,
            Self::Full { .. } => Family::Full,
            Self::Rot { .. } => Family::Rot,
            Self::Misdirect { .. } => Family::Misdirect,
            Self::LostWrite { .. } => Family::LostWrite,
            Self::Step { .. } => Family::Step,
            Self::BrokenBound { .. } => Family::BrokenBound,
            Self::Reconfigure { .. } => Family::Reconfigure,
        }
    }

    /// Returns the nodes that this kind names.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        match self {
            Self::CrashStorm | Self::Ring => Vec::new(),
            Self::Split { nodes } => nodes.clone(),
            Self::Bridge { node, half } => half.iter().copied().chain([*node]).collect(),
            Self::OneWay { from, to } => from.iter().chain(to).copied().collect(),
            Self::Clog { from, to } | Self::Reset { from, to } => vec![*from, *to],
            Self::Crash { node }
            | Self::Wipe { node }
            | Self::Restore { node }
            | Self::DeleteLog { node }
            | Self::Pause { node }
            | Self::Isolate { node }
            | Self::DiskStall { node }
            | Self::ReadError { node }
            | Self::Misread { node }
            | Self::SyncError { node, .. }
            | Self::ShortWrite { node }
            | Self::Full { node }
            | Self::Rot { node }
            | Self::Misdirect { node }
            | Self::LostWrite { node }
            | Self::Step { node, .. }
            | Self::BrokenBound { node, .. }
            | Self::Reconfigure { node } => vec![*node],
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at {:?} for {:?}: {}", self.at, self.lasts, self.kind)
    }
}

impl fmt::Display for FaultKind {
    /// Writes the family and the nodes, such as `split n1 n2`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ShortWrite { .. } => f.write_str("short_write")?,
            Self::Restore { .. } => f.write_str("restore")?,
            Self::DeleteLog { .. } => f.write_str("delete log")?,
            _ => write!(f, "{}", self.family())?,
        }
        self.nodes().iter().try_for_each(|node| write!(f, " {node}"))?;
        match self {
            Self::Step { by, .. } | Self::BrokenBound { by, .. } => write!(f, " by {by} ns"),
            Self::OneWay { from: None, .. } => f.write_str(" hears nothing"),
            Self::OneWay { to: None, .. } => f.write_str(" is not heard"),
            _ => Ok(()),
        }
    }
}
