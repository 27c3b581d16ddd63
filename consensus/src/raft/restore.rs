//! Creation of a node, and its restart from records.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::{Instant, Outputs, SplitMix64, WriteId};
use thiserror::Error;

use super::disk::Disk;
use super::election::Timeouts;
use super::log::Log;
use super::members::Memberships;
use super::needed::Needed;
use super::read::Reads;
use super::rounds::Freshness;
use super::snapshot::Snapshots;
use super::{
    Config, ConfigError, Event, HardState, Raft, Record, SnapshotMeta, State, Stats, TransferId,
};
use crate::{Entry, Index, LogId, Membership, Payload, Term};

/// What a restart needs besides the records.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by callers")]
pub struct Recovered {
    /// The last entry that the application's state contains; 0 if it starts empty. Later entries
    /// are delivered again, as a snapshot if they were dropped.
    pub applied: Index,
    /// The first corrupt entry of those that were durable, or `None` if there is no corruption. A
    /// torn tail is not corruption, because its entries were never acknowledged.
    pub damaged: Option<Index>,
}

/// Why a node cannot restart from its records. Do not start it from a part of them: a node that
/// lost its vote could elect a second leader. Without all of its records, it needs a new id.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum RestoreError {
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Records are missing or out of order.
    #[error("expected entry {expected}, found {found}")]
    Gap {
        /// The index of the next entry.
        expected: Index,
        /// The index that was found.
        found: Index,
    },
    /// A chunk of a snapshot is missing.
    #[error("the snapshot at {index} continues at offset {expected}, found {found}")]
    SnapshotGap {
        /// The last entry of the snapshot.
        index: Index,
        /// The offset of the next chunk.
        expected: u64,
        /// The offset that was found.
        found: u64,
    },
    /// A term is lower than that of an earlier record, or higher than that of the hard state. The
    /// storage lost records, or has the records of another node.
    #[error("at {index}, a record of term {found} contradicts term {latest}")]
    TermFell {
        /// The index in the log; 0 for a hard state.
        index: Index,
        /// The latest term that was known.
        latest: Term,
        /// The term that was found.
        found: Term,
    },
    /// The application is ahead of the log of the only voter, and no other node has the missing
    /// entries. The storage lost records.
    #[error(
        "the application has entry {applied}, but the log of the only voter ends with entry {last}"
    )]
    AppliedBeyondLog {
        /// The last entry that the application has.
        applied: Index,
        /// The last entry of the log.
        last: Index,
    },
    /// Acknowledged entries of the only voter are corrupt, and no other node has them.
    #[error("entry {index} of the only voter is corrupt")]
    Damaged {
        /// The first corrupt entry.
        index: Index,
    },
}

/// The state after the records that were read so far. If the storage has dropped obsolete records,
/// the first ones may come before the hard state and the snapshot that they belong to.
struct Fold {
    hard_state: HardState,
    has_hard_state: bool,
    log: Log,
    memberships: Memberships,
    snapshot: SnapshotMeta,
    /// An incomplete snapshot, and the offset of its next chunk.
    unfinished: Option<(SnapshotMeta, u64)>,
    /// The size of the entries since the snapshot.
    entry_bytes: usize,
    /// Whether the storage has dropped the first records. It frees space in whole files, so the
    /// remaining records may begin anywhere before the needed ones. They may also lack entries that
    /// a later snapshot contains.
    lacks_front: bool,
}

impl Raft {
    /// Makes a node without records, as a follower. All initial members of a cluster start with the
    /// same `membership`. With an empty one, the node waits until it is added to a cluster.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `config` or `membership` is invalid.
    pub fn new(
        config: Config,
        membership: Membership,
        seed: u64,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        let mut raft = Self::found(config, membership, seed, now)?;
        raft.begin();
        Ok(raft)
    }

    /// Starts a member that has lost all of its records, as a follower. It does not vote until a
    /// leader has sent it everything that it may have acknowledged.
    ///
    /// The node has also forgotten its votes. So ask all other members first, and pass the latest
    /// `term` that any of them knows: the node never votes in it. `membership` has the present
    /// members, including this node.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `config` or `membership` is invalid.
    pub fn refill(
        config: Config,
        membership: Membership,
        term: Term,
        seed: u64,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        // The first hard state reports the loss. After a crash, an earlier one would allow votes.
        let mut raft = Self::found(config, membership, seed, now)?;
        let vote = Some(raft.config.id);
        // Peers must not take answers to an earlier run for answers to this one.
        let generation = raft.random.next_u64() >> 1;
        raft.set_hard_state(HardState { term, vote, generation, is_log_lost: true });
        raft.outputs.event(Event::LogLost { from: Index(1) });
        Ok(raft)
    }

    /// Restores the node that wrote `records`, as a follower. `records` must be all of them, in
    /// order. Without records, the node waits until it is added to a cluster.
    ///
    /// Deliveries continue after `recovered.applied`. That may be beyond the end of the log,
    /// because an entry may be committed and applied here before this node's disk has it. Use a
    /// different `seed` for each start and each node, or several nodes may campaign at the same
    /// time again and again.
    ///
    /// Takes O(n) time for n entries. The newest ones stay in memory, up to
    /// [`cached_bytes`](Config::cached_bytes).
    ///
    /// # Errors
    ///
    /// [`RestoreError`] if `config` is invalid, or if `records` are not all records of one node.
    pub fn restore(
        config: Config,
        records: impl IntoIterator<Item = Record>,
        recovered: Recovered,
        seed: u64,
        now: Instant,
    ) -> Result<Self, RestoreError> {
        config.check()?;
        let mut records = records.into_iter().peekable();
        let mut fold = Fold::new(Arc::default());
        fold.lacks_front = records.peek().is_some_and(|first| !is_founding(first));
        for record in records {
            fold.take(record)?;
            fold.log.handle_durable(fold.log.last_index());
            fold.log.evict(config.cached_bytes);
        }
        fold.check_start()?;
        fold.log.drop_unknown_start();
        fold.check_start()?;
        // Without a hard state, the records must be those of a node that never heard of a term.
        fold.has_hard_state = true;
        fold.check_term(fold.log.last())?;
        let Recovered { applied, damaged } = recovered;
        let is_only_voter = fold.memberships.is_only_voter(config.id);
        if let Some(index) = damaged {
            if is_only_voter {
                return Err(RestoreError::Damaged { index });
            }
            fold.lose(index);
        }
        let last = fold.log.last_index();
        if last < applied && is_only_voter {
            return Err(RestoreError::AppliedBeyondLog { applied, last });
        }
        let mut raft = Self::start(config, fold, seed, now);
        raft.last_queued = applied;
        raft.last_delivered = raft.last_queued;
        raft.begin();
        Ok(raft)
    }

    /// Makes a node without a hard state, and persists its first members.
    fn found(
        config: Config,
        membership: Membership,
        seed: u64,
        now: Instant,
    ) -> Result<Self, ConfigError> {
        config.check()?;
        if !membership.is_empty() {
            membership.electorate()?;
            config.check_zones(&membership).map_err(ConfigError::Zones)?;
            if !membership.contains(config.id) {
                return Err(ConfigError::NotAMember { id: config.id });
            }
        }
        let fold = Fold::new(Arc::new(membership));
        let meta = fold.snapshot.clone();
        let mut raft = Self::start(config, fold, seed, now);
        if !meta.membership.is_empty() {
            // This is the first record, so a node with any record knows the initial members.
            let data = Bytes::new();
            raft.outputs.persist(Record::SnapshotChunk { meta, offset: 0, data, last: true });
        }
        Ok(raft)
    }

    fn start(config: Config, fold: Fold, seed: u64, now: Instant) -> Self {
        let Fold { hard_state, log, memberships, snapshot, unfinished, entry_bytes, .. } = fold;
        let commit_index = snapshot.last.index;
        let needed = Needed::after(log.last_index());
        let mut snapshots = Snapshots::new(snapshot, unfinished, config.snapshot_after_bytes);
        snapshots.entry_bytes = entry_bytes;
        let election_timeouts = Timeouts::new(&config);
        let mut raft = Self {
            config,
            random: SplitMix64::new(seed),
            now,
            started_at: now,
            hard_state,
            hard_state_write: WriteId::default(),
            state: State::Follower,
            leader: None,
            last_contact: None,
            received: Index::ZERO,
            rebuild_to: None,
            doubt: None,
            detects_amnesia: false,
            first_term: Term(1),
            election_at: now,
            election_timeouts,
            memberships,
            log,
            unsaved_from: Index::ZERO,
            unpersisted: VecDeque::new(),
            unpersisted_bytes: 0,
            commit_index,
            known_committed: commit_index,
            last_queued: Index::ZERO,
            last_delivered: Index::ZERO,
            snapshots,
            needed,
            reads: Reads::default(),
            freshness: Freshness::new(hard_state.term),
            transfer: None,
            last_transfer: TransferId::default(),
            fetches: BTreeMap::new(),
            are_deliveries_held: false,
            is_fetching_deliveries: false,
            fetch_again_at: None,
            disk: Disk::default(),
            is_flush_due: false,
            stats: Stats::default(),
            outputs: Outputs::default(),
        };
        raft.reset_election_timer();
        raft
    }

    /// Persists the number of this run.
    fn begin(&mut self) {
        let generation = self.hard_state.generation.saturating_add(1);
        self.set_hard_state(HardState { generation, ..self.hard_state });
        if self.hard_state.is_log_lost {
            let from = self.log.last_index().next();
            self.outputs.event(Event::LogLost { from });
        }
    }
}

/// Returns whether this is the first record of an initial member.
fn is_founding(record: &Record) -> bool {
    let Record::SnapshotChunk { meta, .. } = record else { return false };
    meta.last.index == Index::ZERO
}

impl Fold {
    fn new(founders: Arc<Membership>) -> Self {
        let memberships = Memberships::new(Index::ZERO, Arc::clone(&founders));
        let snapshot = SnapshotMeta::founding(founders);
        let (hard_state, has_hard_state, log) = Default::default();
        let (unfinished, entry_bytes, lacks_front) = Default::default();
        Self {
            hard_state,
            has_hard_state,
            log,
            memberships,
            snapshot,
            unfinished,
            entry_bytes,
            lacks_front,
        }
    }

    fn take(&mut self, record: Record) -> Result<(), RestoreError> {
        match record {
            Record::HardState(state) if state.term < self.hard_state.term => {
                let latest = self.hard_state.term;
                let found = state.term;
                Err(RestoreError::TermFell { index: Index::ZERO, latest, found })
            }
            Record::HardState(state) => {
                (self.hard_state, self.has_hard_state) = (state, true);
                self.check_term(self.log.last())
            }
            Record::Entries(entries) => self.take_entries(entries),
            Record::Compact { first_index } => {
                self.compact(first_index);
                Ok(())
            }
            Record::SnapshotChunk { meta, offset, data, last } => {
                self.take_piece(meta, offset, data.len() as u64, last)
            }
        }
    }

    /// Drops the entry `from` and all later ones, because it is corrupt. Entries that the snapshot
    /// contains are not needed.
    fn lose(&mut self, from: Index) {
        let SnapshotMeta { last, membership, .. } = &self.snapshot;
        if from <= last.index {
            self.log = Log::after(*last);
            self.memberships = Memberships::new(last.index, Arc::clone(membership));
        } else {
            self.log.truncate_suffix(from);
            self.memberships.truncate(from);
        }
        self.hard_state.is_log_lost = true;
    }

    /// Replaces all entries from the index of the first of `entries` on.
    fn take_entries(&mut self, entries: Vec<Entry>) -> Result<(), RestoreError> {
        let Some(first) = entries.first().map(|entry| entry.index) else { return Ok(()) };
        let expected = self.log.last_index().next();
        let follows = self.log.start().index < first && first <= expected;
        if !follows && !self.lacks_begin() {
            return Err(RestoreError::Gap { expected, found: first });
        }
        self.memberships.truncate(first);
        if follows {
            self.log.truncate_suffix(first);
        } else {
            self.log = Log::after(LogId { term: Term(0), index: first.previous() });
            self.log.learn_start(self.snapshot.last);
        }
        for entry in entries {
            let Entry { index, term: found, .. } = entry;
            let last = self.log.last();
            let expected = self.log.last_index().next();
            if index != expected {
                return Err(RestoreError::Gap { expected, found: index });
            }
            if found < last.term {
                return Err(RestoreError::TermFell { index, latest: last.term, found });
            }
            self.check_term(entry.id())?;
            if let Payload::Membership(membership) = &entry.payload {
                self.memberships.push(index, Arc::clone(membership));
            }
            self.entry_bytes += entry.cost_bytes();
            self.log.push(entry);
        }
        Ok(())
    }

    /// Returns whether the log may begin at any index, because the storage has dropped the first
    /// records. In the end, a snapshot must contain the missing entries.
    fn lacks_begin(&self) -> bool {
        let LogId { term, index } = self.log.start();
        self.lacks_front
            || if index == Index::ZERO { self.log.last_index() == index } else { term == Term(0) }
    }

    /// Checks that the snapshot contains all entries before the log.
    fn check_start(&self) -> Result<(), RestoreError> {
        let start = self.log.start().index;
        let snapshot = self.snapshot.last.index;
        let expected = snapshot.next();
        let found = start.next();
        if snapshot < start { Err(RestoreError::Gap { expected, found }) } else { Ok(()) }
    }

    /// Checks that the term of an entry is not above that of the hard state, if that is known.
    fn check_term(&self, LogId { term: found, index }: LogId) -> Result<(), RestoreError> {
        let latest = self.hard_state.term;
        let is_right = !self.has_hard_state || found <= latest;
        if is_right { Ok(()) } else { Err(RestoreError::TermFell { index, latest, found }) }
    }

    /// Drops the entries before `first_index`. If the storage has dropped the first records, this
    /// may be the first one.
    fn compact(&mut self, first_index: Index) {
        if self.log.last_index() == Index::ZERO {
            // A later snapshot provides the term. Otherwise, the first entry is dropped instead.
            self.log = Log::after(LogId { term: Term(0), index: first_index.previous() });
        }
        self.log.compact(first_index);
    }

    fn take_piece(
        &mut self,
        meta: SnapshotMeta,
        offset: u64,
        bytes: u64,
        last: bool,
    ) -> Result<(), RestoreError> {
        let known = self.unfinished.take().filter(|(known, _)| 0 < offset && *known == meta);
        let expected = known.map_or(0, |(_, next_offset)| next_offset);
        if offset != expected {
            let index = meta.last.index;
            if self.snapshot.last.index == Index::ZERO && self.lacks_begin() {
                // This is the rest of a snapshot that a later one replaced.
                return Ok(());
            }
            return Err(RestoreError::SnapshotGap { index, expected, found: offset });
        }
        if !last {
            self.unfinished = Some((meta, offset + bytes));
            return Ok(());
        }
        let LogId { term, index } = meta.last;
        self.check_term(meta.last)?;
        // The records may begin right after this index, with entries that the snapshot replaces.
        let is_replaced = self.log.term_at(index.next()).is_some_and(|next| next < term);
        if !is_replaced {
            self.log.learn_start(meta.last);
        }
        let membership = Arc::clone(&meta.membership);
        // A storage that has dropped records may still have an older snapshot than the needed one.
        let is_old = index < self.log.start().index;
        if is_old || self.log.term_at(index) == Some(term) {
            self.memberships.rebase(index, membership);
        } else {
            self.log = Log::after(meta.last);
            self.memberships = Memberships::new(index, membership);
        }
        (self.snapshot, self.entry_bytes) = (meta, 0);
        Ok(())
    }
}
