//! Whether a node should be restarted, and whether it should get requests.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::engine::config::NodeConfig;

/// The result of [`Node::health`](crate::Node::health).
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Health {
    /// False if the node has ended, or if its driver hangs. A restart may then help. A missing
    /// quorum does not count, because restarts would make it worse.
    pub is_live: bool,
    /// Whether a linearizable read has succeeded. A node that is still loading is not ready. Nor is
    /// one whose log was deleted, or whose directory is an old copy.
    pub is_ready: bool,
    /// Why the node is not ready. A node that is ready has one too if its disk is full, if writes
    /// are stalled, if its directory is corrupt, if its state cannot be saved, or if a peer belongs
    /// to another cluster.
    pub reason: Option<String>,
}

/// Returns how long the leader may take to confirm the read of a readiness check. The read takes a
/// few round trips, so the limit follows the election timeout, which is longer for distant nodes.
pub(crate) fn read_timeout(config: &NodeConfig) -> Duration {
    (config.election_timeout.start / 2).clamp(READ_MIN, READ_MAX)
}

/// The driver runs no code of the user, so only a blocked runtime delays it for so long.
pub(crate) const LIVE_WITHIN: Duration = Duration::from_secs(5);

/// The time that a check allows for work within the node, such as running the read.
pub(crate) const LOCAL_WORK_WITHIN: Duration = Duration::from_millis(500);

/// Callers wait only a few seconds for a check, so the read has fixed bounds.
const READ_MIN: Duration = Duration::from_millis(500);
const READ_MAX: Duration = Duration::from_millis(2500);

/// The status only adds a reason, so a check does not wait long for it.
pub(crate) const STATUS_WITHIN: Duration = Duration::from_secs(1);
