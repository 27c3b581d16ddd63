//! The configuration of all groups of a node.

use std::time::Duration;

/// The configuration of [`Groups`](super::Groups). Each core has its own besides.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node.
    pub node: u32,
    /// The time between beats to each other node, at least 1 ms. Default: 150 ms.
    pub beat_interval: Duration,
    /// The time without a beat after which a node is silent. Use the shortest election timeout of
    /// the cores. Default: 1 s.
    pub silent_after: Duration,
    /// The time without a request after which a group sleeps. Sleeping and waking cost about two
    /// heartbeats. Default: 450 ms.
    pub sleep_after: Duration,
    /// The time for which a replica [in doubt](crate::raft::Raft::doubt) waits for a silent voter.
    /// Afterwards it assumes that no entry depended on these two alone. Default: 5 minutes.
    pub lost_after: Duration,
    /// The size of the durable entries that all cores keep in memory together. It replaces their
    /// own limits. Default: 64 MiB.
    pub cached_bytes: usize,
    /// The size of the writes of all cores that are not durable. Above it, entries from leaders
    /// are dropped, and the node [is busy](super::Groups::is_busy). Default: 64 MiB.
    pub max_unpersisted_bytes: usize,
    /// The number of other nodes. Messages from further ones are dropped. Default: 4096.
    pub max_nodes: usize,
}

impl Config {
    /// Makes the default configuration for `node`.
    #[must_use]
    pub const fn new(node: u32) -> Self {
        Self {
            node,
            beat_interval: Duration::from_millis(150),
            silent_after: Duration::from_secs(1),
            sleep_after: Duration::from_millis(450),
            lost_after: Duration::from_secs(300),
            cached_bytes: 64 << 20,
            max_unpersisted_bytes: 64 << 20,
            max_nodes: 4096,
        }
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(node),
    check: quorate_core::settings::always_valid,
    required { node: u32 }
    readable {
        beat_interval: Duration,
        silent_after: Duration,
        sleep_after: Duration,
        lost_after: Duration,
    }
    plain { cached_bytes: usize, max_unpersisted_bytes: usize, max_nodes: usize }
}
