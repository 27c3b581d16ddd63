//! Starts a node from its records.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use quorate_consensus::raft::{self, Raft, Record, Recovered, RestoreError};
use quorate_consensus::{Membership, Term};
use quorate_core::{Instant, NodeId, SplitMix64, StorageError};

use super::meet::{Meeting, Questions};
use super::members::Members;
use super::open::OpenRequests;
use super::reads::Reads;
use super::saving::Saving;
use super::{Core, Counts, Relay};
use crate::config::Config;
use crate::error::StartError;

/// The arguments of a start.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    /// The configuration of Raft.
    pub(crate) raft: raft::Config,
    /// The first members. Empty if the node joins a cluster.
    pub(crate) founders: BTreeSet<NodeId>,
    /// The addresses of all nodes.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    /// The identity of the cluster, unless the log has another one.
    pub(crate) cluster: u64,
    /// Whether the log must have the same one.
    pub(crate) is_cluster_fixed: bool,
    /// When open requests end.
    pub(crate) request_timeout: Duration,
    /// A number that is unique to this start.
    pub(crate) sender: u128,
    /// The seed of random numbers.
    pub(crate) seed: u64,
    pub(crate) limits: Limits,
}

/// Sizes that are constants outside of tests.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The log may always have this length. To write it again takes less than a second.
    pub min_log_bytes: usize,
    /// The size of the entries that stay in the log for lagging followers.
    pub kept_bytes: usize,
    /// The size of one piece of a snapshot. It delays the writes after it by some milliseconds.
    pub piece_bytes: usize,
    /// The size of the requests in one message, unless the last one is longer.
    pub message_bytes: usize,
    /// The size of the requests that were sent and not delivered. More would delay heartbeats.
    pub sent_bytes: usize,
}

impl Setup {
    pub(crate) fn new(config: &Config, sender: u128, seed: u64, limits: Limits) -> Self {
        let mut raft = config.raft();
        // The relay decides when a snapshot is due, and which entries stay.
        raft.snapshot_after_bytes = usize::MAX;
        raft.trailing_entries = u64::MAX;
        raft.announce_commits = true;
        // A small cache reuses its memory. With the default of Raft, writes take a tenth longer.
        raft.cached_bytes = 8 << 20;
        raft.read_timeout = config.request_timeout;
        Self {
            raft,
            founders: config.founders.clone(),
            addresses: config.peers.clone(),
            cluster: config.identity(),
            is_cluster_fixed: config.cluster.is_some(),
            request_timeout: config.request_timeout,
            sender,
            seed,
            limits,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            min_log_bytes: 32 << 20,
            kept_bytes: 4 << 20,
            piece_bytes: 256 << 10,
            message_bytes: 1 << 20,
            sent_bytes: 4 << 20,
        }
    }
}

impl Relay {
    /// Starts a node from its records.
    pub(crate) fn start(
        setup: Setup,
        records: impl Iterator<Item = Result<Record, StorageError>>,
        now: Instant,
    ) -> Result<Self, StartError> {
        let Setup { raft, founders, addresses, cluster, request_timeout, .. } = setup;
        let Setup { is_cluster_fixed, sender, seed, limits, .. } = setup;
        let mut random = SplitMix64::new(seed);
        let mut members = Members::new(addresses);
        let mut failed = None;
        let learn = |record: Result<Record, _>| match record {
            Ok(record) => {
                members.learn(&record);
                Some(record)
            }
            Err(error) => {
                failed = Some(error);
                None
            }
        };
        let mut records = records.map_while(learn).peekable();
        let has_started = records.peek().is_some();
        let config = raft.clone();
        let core = Raft::restore(raft, records, Recovered::default(), random.next_u64(), now);
        if let Some(error) = failed {
            return Err(error.into());
        }
        let core = Core { raft: core?, has_started };
        if !has_started && founders.contains(&config.id) {
            // A later start could not report that the founders are too many.
            let founders = Membership::of(founders.iter().copied());
            Raft::new(config.clone(), founders, 0, now).map_err(RestoreError::from)?;
        }
        let found = members.cluster;
        if is_cluster_fixed && found != 0 && found != cluster {
            return Err(StartError::OtherCluster { cluster, found });
        }
        if found == 0 {
            // A node that joins, or that has lost its log, learns the identity from the others. It
            // may have been restarted before it received an entry.
            let learns = has_started && (founders.is_empty() || core.raft.status().is_log_lost);
            members.cluster = if learns && !is_cluster_fixed { 0 } else { cluster };
        }
        // A node without records may have lost its votes.
        let meeting = (!has_started).then(|| Meeting::new(random.next_u64() >> 1));
        let mut relay = Self {
            config,
            founders,
            request_timeout,
            sender,
            now,
            core,
            meeting,
            members,
            open: OpenRequests::default(),
            reads: Reads::default(),
            saving: Saving::new(random.next_u64(), limits),
            limits,
            leader: None,
            led_at: now,
            cluster_written_in: Term(0),
            is_cluster_written: false,
            is_disk_full: false,
            is_stopping: false,
            is_cluster_fixed,
            stops_at: None,
            check_at: now,
            questions: Questions::default(),
            outputs: VecDeque::new(),
            counts: Counts::default(),
            random,
        };
        relay.confirm();
        relay.check();
        Ok(relay)
    }
}
