//! The state and the counters of a replica, for its operator.

use std::collections::BTreeSet;
use std::fmt;

use quorate_core::NodeId;

/// The state of a replica. Its `Display` is one line for a log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Status {
    /// Whether the replica serves requests.
    pub condition: Condition,
    /// The peers from which a rebuild or a move has yet to copy.
    pub awaited: BTreeSet<NodeId>,
    /// The peers that cannot contribute to a quorum: they are rebuilding or outdated, or have not
    /// acknowledged a message for most of the request timeout.
    pub absent: BTreeSet<NodeId>,
    /// The [version](super::Layout::version) of the layout.
    pub layout: u64,
    /// The members that have yet to copy their keys, and empty if nothing moves. No member can
    /// finish while another is `absent`.
    pub uncopied: BTreeSet<NodeId>,
    /// The keys that have a value.
    pub keys: usize,
    /// The deleted keys. They stay while any member or link is down, and during a move.
    pub tombstones: usize,
    /// The keys with values that are [set aside](super::Store::set_aside).
    pub set_aside: usize,
    /// The writes that peers have yet to confirm, counted for each peer.
    pub hints: usize,
    /// The requests in progress.
    pub requests: usize,
    /// An estimate of the memory: the keys, values and versions, and 250 bytes for each key.
    pub bytes: u64,
}

/// Whether a replica serves requests. Each change is an event of the [`Store`](super::Store).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Condition {
    /// The replica is rebuilding: its disk is new or was rolled back, and it has not yet copied
    /// from all other replicas. It does not count toward quorums, and its requests wait.
    Refilling,
    /// The replica holds every write that it has confirmed.
    Complete,
    /// The disk was rolled back or cloned, and the driver has not allowed a rebuild. The replica
    /// stays inactive until the driver does, or until it starts with an empty log or with
    /// [`has_lost_records`](super::Config::has_lost_records).
    Outdated,
    /// The layout does not list this node, which therefore refuses all requests. A removed node
    /// keeps its keys until it is added again.
    NoMember,
}

/// The counters of a replica, since its start.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// The answers that differed from the local copy, in the reads of `get`, `put` and `delete`.
    pub read_repairs: u64,
    /// The items that were sent for hints.
    pub hints_sent: u64,
    /// The hints that were dropped because of [`max_hints`](super::Config::max_hints).
    pub hints_dropped: u64,
    /// The completed anti-entropy exchanges that this replica initiated.
    pub exchanges: u64,
    /// The items that these exchanges have received.
    pub exchanged_keys: u64,
    /// The size of these items.
    pub exchanged_bytes: u64,
    /// The deleted keys that were dropped.
    pub tombstones_removed: u64,
    /// The segments that were lost, and sent again.
    pub resent_segments: u64,
    /// The recoveries from a rolled-back disk that this replica has begun.
    pub rollbacks: u64,
    /// The merges that found two values under one version, and so lost one of them. Some replica
    /// was resumed from a memory snapshot, or reused its seed.
    pub reused_versions: u64,
    /// The messages that were invalid, or came from a node with other replicas.
    pub ignored_messages: u64,
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { condition, awaited, absent, keys, tombstones, hints, requests, bytes, .. } =
            self;
        match condition {
            Condition::Refilling => write!(f, "refilling, waits for {}", list(awaited))?,
            Condition::Complete => f.write_str("complete")?,
            Condition::Outdated => f.write_str("outdated, takes no part")?,
            Condition::NoMember => f.write_str("no member")?,
        }
        if *condition == Condition::Complete && !absent.is_empty() {
            write!(f, ", gets no answers from {}", list(absent))?;
        }
        if !self.uncopied.is_empty() {
            write!(f, ", a move waits for {}", list(&self.uncopied))?;
        }
        if *condition == Condition::Complete && !awaited.is_empty() {
            write!(f, ", has yet to copy from {}", list(awaited))?;
        }
        if self.set_aside > 0 {
            write!(f, ", has set aside {} keys of an old copy", self.set_aside)?;
        }
        write!(f, "; keys={keys} tombstones={tombstones} hints={hints} requests={requests}")?;
        write!(f, " bytes={bytes}")
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Refilling => "refilling",
            Self::Complete => "complete",
            Self::Outdated => "outdated",
            Self::NoMember => "no member",
        })
    }
}

pub(super) fn list(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(NodeId::to_string).collect::<Vec<_>>().join(",")
}
