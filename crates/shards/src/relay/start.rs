//! Restores the relay from the store and the log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;

use bytes::Buf as _;
use quorate::internal::{Buffered, NodeConfig, raft_config};
use quorate::{ConfigError, Machine, StartError, StopError};
use quorate_consensus::Membership;
use quorate_consensus::groups::{self, Groups, ReplicaId};
use quorate_consensus::raft::{self, Raft, RestoreError};
use quorate_core::{Disk, Instant, NodeId, SplitMix64, Storage as _};
use quorate_raft_store::GroupStore;

use super::Relay;
use super::asking::Asking;
use super::health::Health;
use crate::catalog::NODES_MAX;
use crate::halt::ReplicaWrite;
use crate::identity::Identity;
use crate::layout::Layout;
use crate::state::{ReplicaMeta, State};
use crate::vitals::Vitals;

/// The checked settings of a node.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) config: NodeConfig,
    pub(crate) node: u32,
    pub(crate) founders: Vec<u32>,
    pub(crate) layout: Layout,
    pub(crate) limits: Limits,
    /// The wall time of the start.
    pub(crate) start_millis: u64,
    /// The write in the file `SKIP`, for which `apply` does not return.
    pub(crate) write_to_skip: Option<ReplicaWrite>,
}

/// The limits that only simulations and small disks change.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The cost of the changes in one commit.
    pub buffer_bytes: usize,
    /// The size of the work that waits for the state.
    pub work_bytes: usize,
    /// The size of the entries in one commit. Followers take no further ones while as much waits
    /// for the state. Only a commit frees the log, so a small disk needs this limit.
    pub commit_bytes: usize,
    /// The longest chunk of a copy.
    pub piece_bytes: usize,
    /// The entries that a log keeps before its marker, until the shared log is full.
    pub trailing_entries: u64,
    /// The size of the writes for which a replica writes a marker.
    pub marker_bytes: usize,
    /// The time for which a range remembers an idle sender. All nodes need the same.
    pub memory_millis: u64,
    /// Only a smaller range is the source of a merge, because its keys wait for the transfer.
    pub merge_bytes: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            buffer_bytes: 64 << 20,
            work_bytes: 32 << 20,
            commit_bytes: usize::MAX,
            piece_bytes: 1 << 20,
            trailing_entries: 100_000,
            marker_bytes: 4 << 10,
            memory_millis: 300_000,
            merge_bytes: 8 << 20,
        }
    }
}

impl Setup {
    pub(crate) fn new(
        config: NodeConfig,
        layout: Layout,
        start_millis: u64,
    ) -> Result<Self, StartError> {
        let invalid = |key, reason| ConfigError::Invalid { key, reason };
        layout.check()?;
        let node = narrow(config.node).map_err(|reason| invalid("node", reason))?;
        let founders: Result<Vec<u32>, _> = config.founders.iter().copied().map(narrow).collect();
        let founders = founders.map_err(|reason| invalid("peers", reason))?;

        if founders.len() > NODES_MAX {
            return Err(invalid("peers", format!("name at most {NODES_MAX} nodes")).into());
        }
        if config.zone.as_ref().is_some_and(|zone| zone.len() > 255) {
            return Err(invalid("zone", "use at most 255 bytes".to_owned()).into());
        }
        if config.replace_after < config.election_timeout.end {
            return Err(
                invalid("replace_after", "it must exceed the election timeout".to_owned()).into()
            );
        }

        let setup = Self {
            config,
            node,
            founders,
            layout,
            limits: Limits::default(),
            start_millis,
            write_to_skip: None,
        };
        setup.empty_raft(0, 0, Instant::default())?;
        Ok(setup)
    }

    /// Returns the program that the start has found. Simulations have none.
    pub(super) fn program(&self) -> u64 {
        self.config.program.unwrap_or(0)
    }

    pub(super) fn raft(&self, number: u32) -> raft::Config {
        let mut config = raft_config(&self.config);
        config.id = ReplicaId { node: self.node, number }.member();
        // The first node of a request has checked its size.
        config.max_proposal_bytes = usize::MAX;
        config.max_uncommitted_bytes = 16 << 20;
        config.trailing_entries = self.limits.trailing_entries;
        config
    }

    pub(super) fn empty_raft(
        &self,
        number: u32,
        seed: u64,
        now: Instant,
    ) -> Result<Raft, RestoreError> {
        Ok(Raft::new(self.raft(number), Membership::default(), seed, now)?)
    }

    fn check(&self, identity: &Identity, directory_id: u64) -> Result<(), StartError> {
        if identity.directory_id != directory_id {
            return Err(self.mismatch());
        }
        if identity.layout != self.layout {
            let reason = format!(
                "the cluster has {}, and that cannot change to {}",
                identity.layout, self.layout
            );
            return Err(ConfigError::Invalid { key: "layout", reason }.into());
        }
        match self.config.cluster {
            Some(cluster) if Some(cluster) != identity.name && cluster != identity.cluster => {
                Err(StartError::OtherCluster {
                    cluster,
                    found: identity.name.unwrap_or(identity.cluster),
                })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn mismatch(&self) -> StartError {
        let reason = "the log and the store do not belong together: put the missing files back, \
                      or empty the directory if other nodes have the data";
        StartError::OtherState { path: self.config.data.clone(), reason }
    }
}

impl Relay {
    /// The state of `log` is the id of the directory.
    pub(crate) fn start<S: Machine>(
        setup: Setup,
        store: Buffered,
        log: &GroupStore<impl Disk>,
        seed: u64,
        now: Instant,
    ) -> Result<(Self, State<S>), StartError> {
        let state = State::open(setup.clone(), store).map_err(|error| match error {
            StopError::Store(error) => StartError::Store(error),
            other => StartError::Store(Arc::new(io::Error::other(other))),
        })?;
        let directory_id = log.wal().state().try_get_u64_le().map_err(|_| setup.mismatch())?;

        let mut relay = Self::new(setup, directory_id, seed, now);
        relay.is_in_doubt = log.is_in_doubt();
        relay.running_write = Arc::clone(&state.running_write);
        let Some(identity) = state.identity.clone() else {
            return if log.replicas().is_empty() {
                Ok((relay, state))
            } else {
                Err(relay.setup.mismatch())
            };
        };

        relay.setup.check(&identity, directory_id)?;
        relay.set_identity(identity);
        if let Some(progress) = state.recovery.clone() {
            relay.handle_recovery_progress(progress);
        }
        relay.set_catalog(state.catalog.clone());

        // The store decides which replicas exist.
        for id in log.replicas().into_iter().filter(|id| !state.metas.contains_key(&id.number)) {
            relay.groups.remove(id);
        }
        for meta in state.metas.values() {
            let raft = relay.restore_raft(meta, log)?;
            relay.raise_time(meta.time);
            relay.run_replica(meta.clone(), raft);
            relay.handle_stored(meta.clone());
        }
        relay.schedule_checks_with(relay.setup.node);
        Ok((relay, state))
    }

    fn restore_raft(
        &mut self,
        meta: &ReplicaMeta,
        log: &GroupStore<impl Disk>,
    ) -> Result<Raft, StartError> {
        let config = self.raft_config(meta.number);
        let restored =
            match log.restore(config, meta.applied.index, self.random.next_u64(), self.now) {
                Err(RestoreError::AppliedBeyondLog { .. }) => return Err(self.setup.mismatch()),
                restored => restored?,
            };

        let marker = restored.as_ref().map(|raft| raft.status().snapshot_index).unwrap_or_default();
        if marker > meta.applied.index {
            // The store is older than the log, which has dropped the missing entries.
            return Err(self.setup.mismatch());
        }

        let mut raft = match restored {
            Some(raft) if meta.birth.is_none() || marker.0 > 0 => raft,
            // A crash may have kept the first marker from the log.
            _ => self.first_raft(meta)?,
        };
        if self.is_in_doubt {
            raft.doubt();
        }
        Ok(raft)
    }

    fn new(setup: Setup, directory_id: u64, seed: u64, now: Instant) -> Self {
        let mut random = SplitMix64::new(seed);
        let mut config = groups::Config::new(setup.node);
        config.beat_interval = setup.config.heartbeat_interval;
        // A range with rare writes then sleeps in place of its next heartbeat.
        config.sleep_after = setup.config.heartbeat_interval * 2 / 3;
        config.silent_after = setup.config.election_timeout.start;
        config.lost_after = setup.config.replace_after;

        let own = Vitals { start: seed, program: setup.program(), ..Vitals::default() };
        Self {
            health: Health { own, is_news: true, ..Health::default() },
            checks: Default::default(),
            inquiries: BTreeMap::new(),
            running_write: Arc::default(),
            are_all_trusted: false,
            groups: Groups::new(config, random.next_u64(), now),
            asking: Asking::new(&mut random),
            start_millis: setup.start_millis,
            joining: super::joining::Joining::new(&setup.config),
            setup,
            random,
            started_at: now,
            now,
            next_tick_at: now,
            ticks: 0,
            directory_id,
            identity: None,
            catalog: Default::default(),
            replicas: BTreeMap::new(),
            starts: BTreeMap::new(),
            leading: BTreeSet::new(),
            busy: BTreeSet::new(),
            held: VecDeque::new(),
            peers: BTreeMap::new(),
            routes: Default::default(),
            serving: Default::default(),
            copies: Default::default(),
            steering: Default::default(),
            recovery: Default::default(),
            is_in_doubt: false,
            is_disk_full: false,
            bad_frames: 0,
            leader_changes: 0,
            outbox: BTreeMap::new(),
            works: Vec::new(),
            work_bytes: 0,
            actions: VecDeque::new(),
        }
    }
}

pub(crate) fn narrow(node: NodeId) -> Result<u32, String> {
    u32::try_from(node.0).map_err(|_| format!("{node} is too large: use ids below 2^32"))
}
