//! Notifications and counters, for logs and metrics.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use quorate_core::NodeId;

/// A notification that does not change the list of members. `Cluster::events` has a stream of them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Event {
    /// A member has missed a probe. The member stays in the list while it may refute this.
    Suspected {
        /// The suspect.
        node: NodeId,
        /// The member whose probe failed. If that is unknown, the sender of the report.
        by: NodeId,
    },
    /// A suspect has shown that it runs.
    Refuted {
        /// The former suspect, which may be the local node.
        node: NodeId,
    },
    /// The health of the local node has changed. 0 is good; each point makes its probes one
    /// interval longer.
    Health(u8),
    /// The local process was suspended or starved for this time. Probes and suspicions last as much
    /// longer.
    #[cfg_attr(feature = "serde", serde(with = "quorate_core::settings::Readable"))]
    Late(Duration),
    /// The local process was suspended for so long that its list may have members which all others
    /// have forgotten. It has reported all other members as down, and joins again.
    Rejoining,
    /// A second process uses the id of the local node. Stop one of the two.
    Conflict {
        /// The address of the other process.
        address: SocketAddr,
    },
    /// No seed has answered. Check their addresses and the firewall. The node keeps asking.
    SeedsSilent {
        /// How often the seeds were asked.
        attempts: u32,
    },
    /// No message has arrived for as long as other members need to evict this one. Either the local
    /// node is cut off, or nearly all others have failed. If the silence lasts, all other members
    /// are reported as down.
    CutOff,
    /// A datagram is of another cluster or key, or is no datagram of a `Cluster`.
    /// Reported at most once a second; [`Stats::wrong_tags`] counts all.
    Unreadable {
        /// The source of the datagram, which is not authenticated.
        address: SocketAddr,
    },
    /// A process that was asked for its list runs, but lacks the key with which this member sends.
    /// Compare the cluster names, the keyrings and `Config::key`. The node keeps asking.
    WrongKey {
        /// The address that was asked.
        address: SocketAddr,
    },
    /// The lookup of a seed has failed. Its last addresses stay in use, and the lookup is repeated.
    Unresolved {
        /// The place of the name in the list of seeds, from 1.
        position: usize,
    },
    /// Two processes have different names with the same id. One of them stops, and its
    /// `Cluster::joined` returns both names. Rename that one.
    NameCollision {
        /// The id of both names.
        node: NodeId,
        /// The address of the process that this member has learned of last.
        address: SocketAddr,
    },
}

/// Counters since the start of a node.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(default))]
pub struct Stats {
    /// Sent messages, without those about keys.
    pub sent: u64,
    /// Valid messages that have arrived, without those about keys.
    pub received: u64,
    /// Messages that came too late, twice, or from the wrong node.
    pub ignored: u64,
    /// Records that were no newer than the known ones. Gossip repeats records on purpose.
    pub stale_records: u64,
    /// Records of newcomers that were ignored because of `max_members`.
    pub refused_members: u64,
    /// Probes of the local node that ended without an ack.
    pub failed_probes: u64,
    /// The number of [`Event::Conflict`].
    pub conflicts: u64,
    /// Attempts to join that brought no list, because the seeds were silent or had other keys.
    pub unanswered_joins: u64,
    /// Datagrams that `Cluster` dropped because they were corrupt, or of another cluster or key.
    pub wrong_tags: u64,
    /// Datagrams with the right tag that `Cluster` could not decode.
    pub undecodable: u64,
    /// Sends and receives of `Cluster` that failed.
    pub socket_errors: u64,
    /// Calls of `on_change` that panicked.
    pub panics: u64,
    /// The number of [`Event::WrongKey`].
    pub refused_joins: u64,
    /// The number of [`Event::Unresolved`].
    pub failed_lookups: u64,
    /// Datagrams that were made with an entry of the keyring other than its first one.
    pub secondary_key_datagrams: u64,
    /// Events that a slow reader of `Cluster::events` has missed.
    pub skipped_events: u64,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Suspected { node, by } => write!(f, "{node} is suspected by {by}"),
            Self::Refuted { node } => write!(f, "{node} has refuted a suspicion"),
            Self::Health(health) => write!(f, "local health is {health}"),
            Self::Late(time) => write!(f, "this process is {time:?} late"),
            Self::Rejoining => f.write_str("this process joins again after a long sleep"),
            Self::Conflict { address } => write!(f, "a process at {address} has the same id"),
            Self::SeedsSilent { attempts } => write!(f, "no seed has answered attempt {attempts}"),
            Self::CutOff => f.write_str("no member answers: this process may be cut off"),
            Self::Unreadable { address } => {
                write!(f, "a datagram from {address} has another key or cluster name")
            }
            Self::WrongKey { address } => write!(f, "the process at {address} has other keys"),
            Self::Unresolved { position } => write!(f, "cannot resolve seed number {position}"),
            Self::NameCollision { node, address } => {
                write!(f, "the name at {address} and another one have the id {node}: rename one")
            }
        }
    }
}
