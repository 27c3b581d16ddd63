//! Starts a node from its records.

use std::collections::VecDeque;

use quorate_consensus::raft::{self, Raft, Record, Recovered, RestoreError};
use quorate_consensus::{Index, LogId, Membership, Term};
use quorate_core::{Instant, SplitMix64, StorageError};

use super::announcements::Announcements;
use super::bootstrap::Bootstrap;
use super::checks::Checks;
use super::clock::Clock;
use super::contacts::Contacts;
use super::copies::{Copies, StoreFacts};
use super::directories::Directories;
use super::members::Members;
use super::open::OpenRequests;
use super::probes::Probes;
use super::reads::Reads;
use super::saving::Saving;
use super::skips::Skips;
use super::stored::Stored;
use super::working::Working;
use super::{Event, Relay, Stopping};
use crate::engine::config::NodeConfig;
use crate::engine::error::StartError;
use crate::engine::protocol::directory_numbers::DirectoryNumbers;
use crate::engine::protocol::identity::Identity;

/// The arguments of a start.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) config: NodeConfig,
    /// The hash of the binary.
    pub(crate) program: u64,
    /// A random number that is unique to this start.
    pub(crate) generation: u128,
    /// The seed of random numbers.
    pub(crate) seed: u64,
    pub(crate) limits: Limits,
    pub(crate) notes: Notes,
    /// `None` for a state in memory.
    pub(crate) store: Option<StoreFacts>,
}

/// The facts that are stored beside the records of a node.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    /// Whether the storage may have lost its last records.
    pub is_in_doubt: bool,
    /// Whether an earlier generation has found that the cluster was recovered without this node.
    pub is_replaced: bool,
    /// The entries that the operator wants to skip.
    pub skips: Vec<LogId>,
    /// The numbers of the last [`Event::DirectoriesDue`]. `None` if the node cannot store them.
    pub directories: Option<DirectoryNumbers>,
    /// The time of this start, since 1970. A new directory gets at least this number, and the
    /// wall time of the node begins here.
    pub start_millis: u64,
    /// The last value of `Relay::known_commit` that was saved.
    pub known_commit: LogId,
    /// Whether the directory has ever lost its log. The node then bootstraps no cluster.
    pub has_lost_log: bool,
}

/// Sizes that are constants outside of tests.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// No snapshot is due while the log is shorter. Rewriting it takes less than a second.
    pub min_log_bytes: usize,
    /// The size of the entries that stay in the log for lagging followers.
    pub kept_bytes: usize,
    /// Once the log has this size, no snapshot is postponed, and new entries wait for one.
    pub max_postponed_bytes: usize,
    /// The size of one chunk of a snapshot. It delays the writes after it by some milliseconds.
    pub piece_bytes: usize,
    /// The size of the requests in one message, unless the last one is longer.
    pub message_bytes: usize,
    /// The limit of the bytes in flight, for short requests and again for long ones.
    pub sent_bytes: usize,
    /// The number of writes in a loop after which a commit index waits for the next append.
    pub min_streak: u32,
}

/// The content of the records of a node.
pub(crate) struct Restored {
    pub(crate) raft: Raft,
    /// `None` if the node is empty, or learns the identity from its peers.
    pub(crate) identity: Option<Identity>,
    stored: Stored,
    members: Members,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            min_log_bytes: 32 << 20,
            kept_bytes: 4 << 20,
            max_postponed_bytes: usize::MAX,
            piece_bytes: 256 << 10,
            message_bytes: 1 << 20,
            sent_bytes: 4 << 20,
            min_streak: 32,
        }
    }
}

impl Restored {
    pub(crate) const fn is_empty(&self) -> bool {
        !self.stored.has_hard_state
    }

    /// Returns whether the log has an entry or a snapshot.
    pub(crate) fn has_entries(&self) -> bool {
        self.raft.status().last_index > Index::ZERO
    }

    /// Checks that a store belongs to these records.
    pub(crate) fn check_store(
        &self,
        config: &NodeConfig,
        store: &StoreFacts,
    ) -> Result<(), StartError> {
        // The store has the former identity until its first commit after a restore or a recovery.
        let is_recovered = |own: &Identity, found| own.replaces(found) && self.reaches(store.last);
        let reason = match (&self.identity, &store.identity) {
            (None, Some(_)) => NO_LOG,
            (Some(own), Some(found)) if own.id != found.id && !is_recovered(own, found) => {
                "its store is from another cluster; put the right store back, or empty the \
                 directory if other nodes have the data"
            }
            _ if store.last.index < self.raft.status().snapshot_index => {
                "its store is missing or older than its log; bring it back, or empty the directory \
                 if other nodes have the data"
            }
            _ => return Ok(()),
        };
        Err(StartError::OtherState { path: config.data.clone(), reason })
    }

    /// Returns whether the log or its snapshot has the committed `entry`.
    pub(crate) fn reaches(&self, entry: LogId) -> bool {
        entry.index <= self.raft.status().snapshot_index
            || self.raft.term_at(entry.index) == Some(entry.term)
    }

    /// A sole voter gets no lost entry back. Its store would take new entries for the lost ones.
    fn check_log(&self, config: &NodeConfig, store: &StoreFacts) -> Result<(), StartError> {
        let membership = self.raft.membership();
        let is_alone = !membership.is_joint() && membership.voters.iter().eq([&config.node]);
        if is_alone && !self.raft.status().is_log_lost && !self.reaches(store.last) {
            let reason = "its log has lost entries that its store has; bring the whole log back, \
                          or call `recover_alone` and lose the writes that both lack";
            return Err(StartError::OtherState { path: config.data.clone(), reason });
        }
        Ok(())
    }
}

impl Relay {
    /// Starts a node from its records. Its timeouts count from when they have been read.
    pub(crate) fn start(
        setup: Setup,
        records: impl Iterator<Item = Result<Record, StorageError>>,
        clock: impl Fn() -> Instant,
    ) -> Result<Self, StartError> {
        let Setup { mut config, program, generation, seed, limits, notes, store } = setup;
        let mut random = SplitMix64::new(seed);
        let restored = restore(&config, records, random.next_u64(), clock())?;
        if let Some(store) = &store {
            restored.check_store(&config, store)?;
            restored.check_log(&config, store)?;
        }
        let now = clock();
        let is_empty = restored.is_empty();
        let Restored { raft, identity, stored, members } = restored;
        if is_empty && notes.has_lost_log {
            // A new cluster would hide the loss.
            config.founders.clear();
        }
        if is_empty && config.founders.contains(&config.node) {
            // Raft starts later, when no caller could receive an error, so check the initial
            // members now.
            let founders = Membership::of(config.founders.iter().copied());
            Raft::new(raft_config(&config), founders, 0, now).map_err(RestoreError::from)?;
        }
        let bootstrap = is_empty.then(|| Bootstrap::new(notes.has_lost_log, config.is_held()));
        let mut relay = Self {
            is_restore_unconfirmed: config.is_restore_unconfirmed(),
            config,
            limits,
            program,
            generation,
            now,
            started_at: now,
            raft,
            bootstrap,
            identity,
            stored,
            doubt: None,
            directories: Directories::new(notes.directories, is_empty, notes.start_millis),
            probes: Probes::new(random.next_u64(), now),
            contacts: Contacts::default(),
            members,
            open: OpenRequests::default(),
            reads: Reads::default(),
            saving: Saving::new(random.next_u64(), limits),
            copies: store.map(Copies::new),
            checks: Checks::new(now),
            clock: Clock::new(now, notes.start_millis),
            skips: Skips::new(notes.skips),
            announcements: Announcements::new(now, limits.min_streak),
            transfers: Vec::new(),
            leader: None,
            leader_seen_at: now,
            last_leader_term: Term(0),
            delivered: Index::ZERO,
            known_commit: notes.known_commit,
            applied: Index::ZERO,
            is_progress_requested: false,
            is_state_busy: false,
            working: Working::new(now),
            is_disk_full: false,
            stopping: Stopping::No,
            tick_at: now,
            outputs: VecDeque::new(),
            leader_changes: 0,
            foreign_messages: 0,
            random,
        };
        relay.begin(notes.is_replaced && !is_empty, notes.is_in_doubt);
        Ok(relay)
    }

    fn begin(&mut self, is_replaced: bool, is_in_doubt: bool) {
        if is_replaced {
            self.notify(Event::Replaced);
        }
        if is_in_doubt {
            self.begin_doubt();
        }
        self.announce_identity();
        self.begin_store();
        self.begin_barrier_read();
        self.tick();
    }
}

/// Reads the records of a node, and checks that they fit its configuration.
pub(crate) fn restore(
    config: &NodeConfig,
    records: impl Iterator<Item = Result<Record, StorageError>>,
    seed: u64,
    now: Instant,
) -> Result<Restored, StartError> {
    let mut members = Members::new(config.peers.clone());
    let mut stored = Stored::default();
    // Raft takes plain records, so the first error ends them, and is reported afterwards.
    let mut failed = None;
    let records = records.map_while(|result| match result {
        Ok(record) => {
            stored.learn(&record, &mut members);
            Some(record)
        }
        Err(error) => {
            failed = Some(error);
            None
        }
    });
    let raft = Raft::restore(raft_config(config), records, Recovered::default(), seed, now);
    if let Some(error) = failed {
        return Err(error.into());
    }
    let mut raft = raft?;
    if let Some(owner) = stored.owner.filter(|owner| *owner != config.node) {
        let path = config.data.clone();
        return Err(StartError::OtherNode { path, node: config.node, found: owner.to_string() });
    }
    // A node that waited to be added, and never saw a term, has not voted. It counts as empty.
    if raft.status().term == Term(0) && raft.membership().is_empty() {
        stored.has_hard_state = false;
    }
    let identity = if stored.has_hard_state {
        stored.identity.clone().or_else(|| computed_identity(config, &raft))
    } else {
        // An empty node starts anew, without the initial members in its records.
        raft = Raft::restore(raft_config(config), [], Recovered::default(), seed, now)?;
        None
    };
    if let (Some(identity), Some(cluster)) = (&identity, config.cluster)
        && !identity.is_allowed_by(config.cluster)
    {
        let found = identity.name.unwrap_or(identity.id);
        return Err(StartError::OtherCluster { cluster, found });
    }
    Ok(Restored { raft, identity, stored, members })
}

/// Returns the identity for records of version 1, which lack it until a leader has written it.
///
/// It follows from the name of the cluster, or else from the initial members. A node that joins, or
/// that has lost its log, may not have the original initial members, and learns the identity from
/// its peers.
fn computed_identity(config: &NodeConfig, raft: &Raft) -> Option<Identity> {
    let knows_founders = !config.founders.is_empty() && !raft.status().is_log_lost;
    if config.cluster.is_none() && !knows_founders {
        return None;
    }
    Some(Identity::computed(config.identity()))
}

/// Returns the configuration of the Raft in a relay.
pub(super) fn raft_config(config: &NodeConfig) -> raft::Config {
    let mut raft = config.raft();
    // The relay decides when a snapshot is due, and which entries stay.
    raft.snapshot_after_bytes = usize::MAX;
    raft.trailing_entries = u64::MAX;
    raft.announce_commits = true;
    // A small cache reuses its memory. With the default of Raft, writes take a tenth longer.
    raft.cached_bytes = 8 << 20;
    raft.read_timeout = config.request_timeout;
    raft
}

pub(crate) const NO_LOG: &str = "its log is missing; bring that back, or empty the directory if \
                                 other nodes have the data; otherwise `quorate recover` continues \
                                 from the store";
