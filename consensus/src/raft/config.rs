//! The configuration of a node.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use quorate_core::NodeId;
use thiserror::Error;

use crate::QuorumError;
use crate::quorum::check_spread;

/// The configuration of a [`Raft`](super::Raft) node. Make it with [`Config::new`], and change
/// single fields.
///
/// Limits in bytes count the payload of entries, and 32 bytes for each entry. All nodes of a
/// cluster should have the same timeouts and intervals.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The id of this node.
    pub id: NodeId,
    /// How long a follower waits for its leader before it campaigns. A new value is drawn from the
    /// range each time. Default: 1 to 2 s.
    ///
    /// Short timeouts detect a lost leader early, but depose slow ones. The start of the range is
    /// also the time after which a leader without a quorum steps down, and for which voters ignore
    /// other candidates. A wide range makes it unlikely that two nodes campaign at once.
    pub election_timeout: Range<Duration>,
    /// The time between heartbeats of a leader. Default: 150 ms. An election timeout should have
    /// several heartbeats, so that a few may be lost.
    pub heartbeat_interval: Duration,
    /// Whether a leader sends the commit index at once if no entry follows that would carry it.
    /// Default: no. An idle follower then learns that an entry is committed with the next
    /// heartbeat, and its clients wait that long. If yes, each such commit costs one message to
    /// each follower.
    pub announce_commits: bool,
    /// How early this node campaigns, compared to others. Default: 255, the highest priority. With
    /// 0, its election timeout is longer by `election_timeout.start`. A node with a low priority
    /// may still become the leader.
    pub priority: u8,
    /// Whether a node asks if it would win an election before it begins one. Default: yes. Without
    /// this, a node that was isolated deposes the leader when it returns.
    pub pre_vote: bool,
    /// Whether a node that reaches a quorum may lead although its log is behind, as in Multi-Paxos.
    /// Default: no. Without this, a network that fails in part has no leader if only such nodes
    /// reach a quorum.
    ///
    /// The node waits one more election timeout, so that a node with a newer log leads if one can.
    /// It then takes the newest log among its voters. That fails if the entries that it lacks were
    /// compacted, or if only a witness has them.
    ///
    /// All nodes need the same value: a node without the option ignores such a candidate. With the
    /// option, campaigns begin with a pre-vote even if `pre_vote` is off.
    ///
    /// Upgrade all nodes before you turn this on, because versions without the option cannot decode
    /// its messages. [`trailing_entries`](Self::trailing_entries) determines how far a candidate
    /// may lag. A low `priority` or a wide `election_timeout` can delay a node with a newer log so
    /// long that the lagging node wins. The example `consensus_bridge` shows the option at work.
    #[doc(alias = "Multi-Paxos")]
    pub paxos_elections: bool,
    /// Whether a leader steps down if no quorum answers it. Default: yes. Without this, its clients
    /// wait until it hears of another leader.
    pub check_quorum: bool,
    /// Whether [`ReadPolicy::Lease`](super::ReadPolicy::Lease) relies on clocks. Default: no.
    /// Requires `check_quorum`. All nodes need the same value: only a voter with `lease_reads`
    /// waits for the lease of a leader to expire before it votes for another. Leave it off if the
    /// monotonic clock stops while a machine is suspended.
    pub lease_reads: bool,
    /// How much faster or slower than real time a clock may run, in millionths. Default: 50,000,
    /// which is far more than the error of real clocks. Leases and the age of stale reads depend on
    /// this limit. Must be below 500,000.
    pub max_clock_drift_ppm: u32,
    /// The greatest size of one proposal, in bytes of payload. Default: 1 MiB.
    pub max_proposal_bytes: usize,
    /// The greatest size of one append, one answer from storage and one delivery. A single entry
    /// may exceed it. Default: 1 MiB. Small values cost round trips. On a slow link, a leader sends
    /// smaller appends, so that they do not delay heartbeats.
    pub max_append_bytes: usize,
    /// The number of unacknowledged appends to one follower. Default: 256.
    pub max_inflight_appends: usize,
    /// The size of the unacknowledged appends to one follower. Default: 4 MiB. A good value is the
    /// bandwidth times the round trip time. A leader begins with 8 KiB, and sends only as much as
    /// the link carries in a quarter of `election_timeout.start`, after its usual delay.
    pub max_inflight_bytes: usize,
    /// The size of the proposals that were not delivered on this node yet. Above it, proposals are
    /// rejected with [`Full`](super::ProposeError::Full). Default: 64 MiB. This bounds the memory
    /// for entries that wait for a quorum, or for a slow application.
    ///
    /// A leader whose application is far behind keeps its leadership, and rejects proposals at this
    /// limit. After a restart of all nodes, with slow disks and a small `max_append_bytes`, that
    /// can last for minutes.
    pub max_uncommitted_bytes: usize,
    /// The size of the writes that are not durable yet. Above it, a follower drops appends, and a
    /// leader rejects proposals. Default: 64 MiB. This bounds the memory for writes that wait for a
    /// slow disk.
    pub max_unpersisted_bytes: usize,
    /// The size of the newest entries that are kept in memory. Default: 64 MiB. Older entries are
    /// read back from storage for lagging followers and slow applications. Entries that are not
    /// durable yet are always kept. With 0, all durable entries are read back.
    ///
    /// The terms of all entries always stay in memory, as one item per term.
    pub cached_bytes: usize,
    /// The number of waiting reads. Default: 4096.
    pub max_pending_reads: usize,
    /// How long a read may wait for a leader or for the application before it fails with
    /// [`TimedOut`](super::ReadError::TimedOut). Default: 10 s. It may take up to 1.5 times as
    /// long.
    pub read_timeout: Duration,
    /// The number of outputs that wait for the driver or the disk. Above it, messages from peers
    /// are dropped. Default: 8192.
    pub max_outputs: usize,
    /// The size of the entries after which a snapshot is due. Default: 64 MiB.
    ///
    /// While a follower catches up from a snapshot, its leader reports no newer one as due, because
    /// that would restart the transfer. The leader stops waiting if the follower is silent for
    /// twice `election_timeout.end`, or at eight times this size plus twice the size that the
    /// follower has received of the snapshot.
    pub snapshot_after_bytes: usize,
    /// The number of entries that stay in the log although a snapshot has them, for followers that
    /// lag slightly. Default: 10,000. With 0, none stay.
    pub trailing_entries: u64,
    /// The greatest size of one chunk of a snapshot. Default: 256 KiB. A leader sends up to four
    /// chunks before the first is acknowledged, and smaller ones on a slow link.
    pub snapshot_chunk_bytes: usize,
    /// The number of entries that a node may lack when it becomes a voter. Default: 1024. A node
    /// that has lost its log must also have been rebuilt.
    pub promote_max_lag: u64,
    /// The zone of each node, such as its data center. Default: empty. Witnesses, learners and
    /// voters that are missing here count for no zone.
    pub zones: BTreeMap<NodeId, u32>,
    /// The number of [`zones`](Self::zones) that must have an entry, besides a quorum, before it is
    /// committed. Default: 1, with which zones have no effect. With 2, committed entries survive
    /// the loss of a zone, and each commit waits for a round trip to another zone.
    ///
    /// While too few zones answer, proposals wait until [`set_zones`](super::Raft::set_zones)
    /// lowers the number. Elections need no zones. All nodes should have the same values.
    ///
    /// A leader does not know which zones its followers can reach. With a value above 2, or a link
    /// that fails in one direction, writes may wait although another node could commit them.
    pub min_zones: usize,
}

/// Why a [`Config`] or the initial members are invalid.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ConfigError {
    /// [`Config::election_timeout`] is empty, ends after 100 years, or starts before two heartbeat
    /// intervals. One lost heartbeat could then depose the leader.
    #[error(
        "election_timeout {election_timeout:?} must not be empty or endless, \
         nor start below 2 x heartbeat_interval, which is {heartbeat_interval:?}"
    )]
    ElectionTimeout {
        /// The election timeout.
        election_timeout: Range<Duration>,
        /// The heartbeat interval.
        heartbeat_interval: Duration,
    },
    /// A limit or an interval is zero, so the node could make no progress.
    #[error("{field} is 0, and must be at least 1")]
    Zero {
        /// The name of the field.
        field: &'static str,
    },
    /// [`Config::max_clock_drift_ppm`] is half of real time or more.
    #[error("max_clock_drift_ppm is {found}, and must be below {max}")]
    ClockDrift {
        /// The configured value.
        found: u32,
        /// The value must be below this.
        max: u32,
    },
    /// This node is not one of the initial members. To add it to a cluster later, start it with an
    /// empty membership.
    #[error("{id} is not one of the initial members")]
    NotAMember {
        /// The id of this node.
        id: NodeId,
    },
    /// [`Config::lease_reads`] is on and [`Config::check_quorum`] is off. A leader that does not
    /// step down without a quorum cannot rely on a lease.
    #[error("lease_reads requires check_quorum")]
    LeaseWithoutQuorumCheck,
    /// The initial members cannot form a quorum.
    #[error("the initial members cannot form a quorum")]
    Quorum(#[from] QuorumError),
    /// [`Config::min_zones`] is above the number of zones, so no entry could be committed. The
    /// numbers are in a [`QuorumError::TooFewZones`].
    #[error(transparent)]
    Zones(QuorumError),
}

impl Config {
    /// Makes the default configuration for node `id`.
    #[must_use]
    pub const fn new(id: NodeId) -> Self {
        Self {
            id,
            election_timeout: Duration::from_secs(1)..Duration::from_secs(2),
            heartbeat_interval: Duration::from_millis(150),
            announce_commits: false,
            priority: u8::MAX,
            pre_vote: true,
            paxos_elections: false,
            check_quorum: true,
            lease_reads: false,
            max_clock_drift_ppm: 50_000,
            max_proposal_bytes: 1 << 20,
            max_append_bytes: 1 << 20,
            max_inflight_appends: 256,
            max_inflight_bytes: 4 << 20,
            max_uncommitted_bytes: 64 << 20,
            max_unpersisted_bytes: 64 << 20,
            cached_bytes: 64 << 20,
            max_pending_reads: 4096,
            read_timeout: Duration::from_secs(10),
            max_outputs: 8192,
            snapshot_after_bytes: 64 << 20,
            trailing_entries: 10_000,
            snapshot_chunk_bytes: 256 << 10,
            promote_max_lag: 1024,
            zones: BTreeMap::new(),
            min_zones: 1,
        }
    }

    /// Checks that the fields are valid and do not contradict each other.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        let limits = [
            ("heartbeat_interval", self.heartbeat_interval.is_zero()),
            ("max_proposal_bytes", self.max_proposal_bytes == 0),
            ("max_append_bytes", self.max_append_bytes == 0),
            ("max_inflight_appends", self.max_inflight_appends == 0),
            ("max_inflight_bytes", self.max_inflight_bytes == 0),
            ("max_uncommitted_bytes", self.max_uncommitted_bytes == 0),
            ("max_unpersisted_bytes", self.max_unpersisted_bytes == 0),
            ("max_pending_reads", self.max_pending_reads == 0),
            ("read_timeout", self.read_timeout.is_zero()),
            ("max_outputs", self.max_outputs == 0),
            ("snapshot_after_bytes", self.snapshot_after_bytes == 0),
            ("snapshot_chunk_bytes", self.snapshot_chunk_bytes == 0),
            ("min_zones", self.min_zones == 0),
        ];
        if let Some((field, _)) = limits.into_iter().find(|(_, is_zero)| *is_zero) {
            return Err(ConfigError::Zero { field });
        }
        if self.max_clock_drift_ppm >= CLOCK_DRIFT_PPM_MAX {
            let found = self.max_clock_drift_ppm;
            let max = CLOCK_DRIFT_PPM_MAX;
            return Err(ConfigError::ClockDrift { found, max });
        }
        if self.lease_reads && !self.check_quorum {
            return Err(ConfigError::LeaseWithoutQuorumCheck);
        }
        let Range { start, end } = self.election_timeout;
        let is_too_short = start < self.heartbeat_interval.saturating_mul(2);
        if end <= start || is_too_short || ELECTION_TIMEOUT_MAX < end {
            return Err(ConfigError::ElectionTimeout {
                election_timeout: start..end,
                heartbeat_interval: self.heartbeat_interval,
            });
        }
        let nodes = self.zones.keys().copied();
        check_spread(nodes, &self.zones, self.min_zones).map_err(ConfigError::Zones)
    }

    /// Returns the longest real time that may have passed while this node's clock advanced by
    /// `measured`.
    pub(super) fn longest(&self, measured: Duration) -> Duration {
        scale(measured, PPM, PPM - u128::from(self.max_clock_drift_ppm))
    }

    /// Returns how far this node's clock may advance before another node's clock has advanced by
    /// `promised`, if both have the greatest allowed error.
    pub(super) fn shortest(&self, promised: Duration) -> Duration {
        let drift = u128::from(self.max_clock_drift_ppm);
        scale(promised, PPM - drift, PPM + drift).saturating_sub(Duration::from_nanos(1))
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new(id),
    check: Self::check,
    required { id: NodeId }
    readable {
        election_timeout: Range<Duration>,
        heartbeat_interval: Duration,
        read_timeout: Duration,
    }
    plain {
        announce_commits: bool,
        priority: u8,
        pre_vote: bool,
        paxos_elections: bool,
        check_quorum: bool,
        lease_reads: bool,
        max_clock_drift_ppm: u32,
        max_proposal_bytes: usize,
        max_append_bytes: usize,
        max_inflight_appends: usize,
        max_inflight_bytes: usize,
        max_uncommitted_bytes: usize,
        max_unpersisted_bytes: usize,
        cached_bytes: usize,
        max_pending_reads: usize,
        max_outputs: usize,
        snapshot_after_bytes: usize,
        trailing_entries: u64,
        snapshot_chunk_bytes: usize,
        promote_max_lag: u64,
        zones: BTreeMap<NodeId, u32>,
        min_zones: usize,
    }
}

/// Returns `time * numerator / denominator`, rounded up.
fn scale(time: Duration, numerator: u128, denominator: u128) -> Duration {
    let nanos = time.as_nanos().saturating_mul(numerator).div_ceil(denominator);
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

const PPM: u128 = 1_000_000;
const CLOCK_DRIFT_PPM_MAX: u32 = 500_000;

/// Multiples of a longer timeout could overflow.
const ELECTION_TIMEOUT_MAX: Duration = Duration::from_secs(100 * 365 * 24 * 3_600);
