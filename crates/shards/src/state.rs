//! The data of all replicas of a node, in one store. This code may block, and runs that of the
//! user, so it has its own thread.
//!
//! | module | task |
//! |---|---|
//! | `work`, `keys` | the interface to the relay, and the format of the store |
//! | `apply`, `spans`, `queries` | entries, commands for many keys, and reads |
//! | `halts`, `checks` | replicas that stop at a command; hashes for the comparison of replicas |
//! | `replicas`, `merges` | creating, deleting, splitting and merging replicas |
//! | `rows` | one-phase commits, timestamps, locks and scans of transactions |
//! | `copies` | snapshot transfers between nodes |
//! | `backups`, `pins`, `restore`, `recovery` | the parts of the crate's `backup` and `recovery` |
//! | `garbage`, `sizes` | work in the background |

mod apply;
mod backups;
mod checks;
mod copies;
mod garbage;
mod halts;
mod keys;
mod merges;
mod pins;
mod queries;
mod recovery;
mod replicas;
mod restore;
#[cfg(feature = "transactions")]
mod rows;
mod sizes;
mod spans;
#[cfg(test)]
mod tests;
mod work;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate::internal::{Buffered, Export, Table, compare_with_echo, message_of};
use quorate::{Index, Machine, StopError};
use quorate_consensus::groups::ReplicaId;
use quorate_core::{DecodeError, Wire, varint};

use self::copies::Import;
use crate::catalog::Catalog;
use crate::form::Varint;
use crate::halt::RunningWrite;
use crate::identity::Identity;
use crate::relay::Setup;
use crate::request::Outcome;

pub(crate) use crate::replica_meta::ReplicaMeta;
pub(crate) use queries::Queries;
pub(crate) use work::{Report, Work};

/// # Invariants
///
/// - A replica checks that it still serves a key whenever it applies a command or runs a query.
/// - The garbage collection horizon of a key never decreases, even across splits and merges.
/// - A one-phase commit is applied only under the term and the epoch of its reservation.
/// - A commit has whole writes, with the metadata and the tables of the replicas that they changed.
/// - Each key of a space belongs to a replica, or is listed as garbage. Two replicas share keys of
///   a space only if one of them is frozen.
pub(crate) struct State<S: Machine> {
    setup: Setup,
    store: Buffered,
    #[cfg(feature = "transactions")]
    leader_memory: rows::LeaderMemory,
    pub(crate) queries: Arc<Queries<S>>,
    pub(crate) identity: Option<Identity>,
    pub(crate) catalog: Catalog,
    pub(crate) metas: BTreeMap<u32, ReplicaMeta>,
    /// The replicas of ranges, by their first keys.
    starts: BTreeMap<Bytes, u32>,
    /// The tables that were used since the last commit. Idle replicas keep theirs in the store.
    tables: BTreeMap<u32, Table>,
    /// The replicas that have changed since the last commit.
    changed: BTreeSet<u32>,
    is_commit_due: bool,
    /// The size of the entries that were applied since the last commit began.
    applied_bytes: usize,
    /// The reports that wait for the next commit.
    uncommitted: Vec<Report>,
    /// The reports that wait for the running commit.
    committing: Option<Vec<Report>>,
    /// By the number of the copy, with the last entry that it contains.
    exports: BTreeMap<u64, (Index, Export)>,
    imports: BTreeMap<u32, Import>,
    backup_views: backups::Views,
    /// The stored progress of the last recovery.
    pub(crate) recovery: Option<crate::recovery::Progress>,
    /// A space that is issued twice would lose its data.
    pub(crate) last_space: u32,
    may_have_garbage: bool,
    sizes: sizes::Sizes,
    checks: VecDeque<checks::Check>,
    /// The committed entries of the replicas that have halted, or that wait before a merge.
    backlogs: BTreeMap<u32, halts::Backlog>,
    /// The halted replicas that may try their write once more, because the program may be new.
    may_retry: BTreeSet<u32>,
    pub(crate) running_write: RunningWrite,
    /// The range and the entry that an error names.
    range: u32,
    index: Index,
    /// Whether the replica that applies that entry leads.
    is_leader: bool,
    reports: Vec<Report>,
}

impl<S: Machine> State<S> {
    pub(crate) fn open(setup: Setup, store: Buffered) -> Result<Self, StopError> {
        let mut state = Self {
            setup,
            store,
            #[cfg(feature = "transactions")]
            leader_memory: rows::LeaderMemory::default(),
            queries: Arc::default(),
            identity: None,
            catalog: Catalog::default(),
            metas: BTreeMap::new(),
            starts: BTreeMap::new(),
            tables: BTreeMap::new(),
            changed: BTreeSet::new(),
            is_commit_due: false,
            applied_bytes: 0,
            uncommitted: Vec::new(),
            committing: None,
            exports: BTreeMap::new(),
            imports: BTreeMap::new(),
            backup_views: backups::Views::default(),
            recovery: None,
            last_space: 0,
            may_have_garbage: true,
            sizes: sizes::Sizes::default(),
            checks: VecDeque::new(),
            backlogs: BTreeMap::new(),
            may_retry: BTreeSet::new(),
            running_write: RunningWrite::default(),
            range: 0,
            index: Index::ZERO,
            is_leader: false,
            reports: Vec::new(),
        };
        state.guarded(Self::load)?;
        Ok(state)
    }

    /// After an error, the node must stop.
    pub(crate) fn perform(&mut self, works: Vec<Work>) -> Result<Vec<Report>, StopError> {
        self.guarded(|state| {
            let bytes = works.iter().map(Work::cost_bytes).sum();
            for work in works {
                state.perform_one(work)?;
                state.make_room();
            }
            state.reports.push(Report::Progress { bytes });
            Ok(())
        })
    }

    /// Does a small part of the work in the background.
    pub(crate) fn keep_up(&mut self) -> Result<Vec<Report>, StopError> {
        self.guarded(|state| {
            if !state.store.is_committing() {
                state.end_commit();
                state.sweep();
                if state.is_commit_due || state.store.cost() > state.setup.limits.buffer_bytes / 2 {
                    state.begin_commit();
                }
            }

            state.continue_measurement();
            state.continue_check();
            state.resume_waiting()
        })
    }

    pub(crate) fn has_upkeep(&self) -> bool {
        self.is_commit_due
            || self.committing.is_some()
            || self.may_have_garbage
            || self.sizes.has_work()
            || !self.checks.is_empty()
            || self.waiting_replicas().next().is_some()
    }

    /// Runs `work`, and returns its reports, or the failure that stops the whole node.
    fn guarded(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<(), StopError>,
    ) -> Result<Vec<Report>, StopError> {
        let result = catch_unwind(AssertUnwindSafe(|| work(self)));
        // No answer may depend on a failure of the store.
        self.store.check()?;

        let range = self.range;
        match result {
            Ok(Ok(())) => Ok(std::mem::take(&mut self.reports)),
            Ok(Err(StopError::Unreadable { index, reason })) => {
                Err(StopError::Unreadable { index, reason: format!("in range {range}: {reason}") })
            }
            Ok(Err(error)) => Err(error),
            Err(panic) => Err(StopError::Panicked {
                index: self.index,
                message: format!("in range {range}: {}", message_of(&*panic)),
            }),
        }
    }

    fn load(&mut self) -> Result<(), StopError> {
        let Some(mut identity) = self.store.data.get(keys::IDENTITY) else { return Ok(()) };
        let version: u32 = varint::take_as("version", &mut identity).map_err(corrupt)?;
        if !(1..=VERSION).contains(&version) {
            let reason = format!("the store has version {version}");
            let error = io::Error::new(io::ErrorKind::Unsupported, reason);
            return Err(StopError::Store(Arc::new(error)));
        }

        if let Some(stored) = self.store.data.get(keys::LAST_SPACE) {
            self.last_space = Varint::from_bytes(stored).map_err(corrupt)?.0;
        }
        self.identity = Some(Identity::from_bytes(identity).map_err(corrupt)?);

        for (_, stored) in Vec::from_iter(self.store.data.with_prefix(keys::METAS)) {
            let mut meta = ReplicaMeta::from_bytes(stored).map_err(corrupt)?;
            if let Some(mut extension) = self.store.data.get(keys::extension(meta.number)) {
                meta.read_extension(&mut extension).map_err(corrupt)?;
            }
            // Release 0.1.1 may have run on this store, and passed the write but left the halt.
            let next_index = meta.applied.index.next();
            meta.halt.take_if(|halt| halt.at.index != next_index);
            self.register(meta);
        }
        self.load_catalog()?;
        self.load_recovery()
    }

    fn perform_one(&mut self, work: Work) -> Result<(), StopError> {
        match work {
            Work::Adopt(identity) => self.adopt(identity),
            Work::Apply { number, entries, is_leader } => {
                self.apply_all(number, entries, is_leader)?;
            }
            // The replica has not applied all entries up to the read index.
            Work::Read { number, requester, .. } if self.is_paused(number) => {
                self.reports.push(Report::Outcome(requester, Outcome::Again));
            }
            Work::Read { number, requester, key, read } => {
                let outcome = self.read(number, key, &read);
                self.reports.push(Report::Outcome(requester, outcome));
            }

            Work::Export { number, to, request } => {
                self.export(number, to, request)?;
            }
            Work::EndExport { copy } => {
                self.exports.remove(&copy);
            }
            Work::Import { number, piece } => self.import(number, &piece)?,
            Work::EndImport { number } => self.end_import(number),
            Work::ReadMergePiece { number, first } => self.read_merge_piece(number, first)?,

            Work::Trial { requester, key, command } => {
                let result = self.try_write(&key, &command);
                self.reports.push(Report::Tried { requester, result });
            }
            Work::CompareEcho { reader, id, command, echo } => {
                let result = compare_with_echo::<S>(&command, &echo);
                self.reports.push(Report::Compared { reader, id, result });
            }
            Work::Consent { number, at } => self.consent_to_skip(number, at),
            Work::FirstAttempt { number, at } => self.note_first_attempt(number, at),
            Work::Skip { number, skip } => self.skip(number, skip)?,
            Work::Diverged { number, check } => self.handle_divergence(number, check),

            Work::Flush => {
                self.commit_now();
                self.reports.push(Report::Flushed);
            }
            Work::Commit => {
                self.is_commit_due |= !self.changed.is_empty() || self.store.cost() > 0;
                self.sizes.schedule_changed();
                self.backup_views.note_round();
            }
            Work::Recover(progress) => self.advance_recovery(progress)?,
        }
        Ok(())
    }

    /// Stores the extension of a replica. Call it after each change of its fields.
    fn save_extension(&mut self, number: u32) {
        let meta = &self.metas[&number];
        let mut extension = BytesMut::new();
        meta.write_extension(&mut extension);
        self.store.data.put(keys::extension(number), extension);
        self.changed.insert(number);
    }

    fn report_change(&mut self, number: u32) {
        if let Some(meta) = self.metas.get(&number) {
            self.reports.push(Report::Changed(meta.clone()));
        }
    }

    /// Waits for the disk if the buffer fills faster than the last one is committed.
    fn make_room(&mut self) {
        let limits = self.setup.limits;
        // Writes to one key lengthen the log, but not the buffer.
        if self.store.cost() > limits.buffer_bytes || self.applied_bytes > limits.commit_bytes {
            self.end_commit();
            self.begin_commit();
        } else {
            self.store.pace(limits.buffer_bytes);
        }
    }

    fn begin_commit(&mut self) {
        for (number, table) in std::mem::take(&mut self.tables) {
            self.store.data.put(keys::table(number), table.to_bytes());
        }

        let mut reports = std::mem::take(&mut self.uncommitted);
        for number in std::mem::take(&mut self.changed) {
            let Some(meta) = self.metas.get(&number) else { continue };
            self.store.data.put(keys::meta(number), meta.to_bytes());
            reports.push(Report::Stored(meta.clone()));
            self.check_size(number);
        }

        self.is_commit_due = false;
        self.applied_bytes = 0;
        self.store.begin_commit();
        self.committing = Some(reports);
        self.reports.push(Report::CommitBegun);
    }

    fn end_commit(&mut self) {
        self.store.end_commit();
        if let Some(reports) = self.committing.take() {
            for report in &reports {
                // The relay would drop the size of a new child before it has that replica.
                if let Report::Stored(meta) = report
                    && meta.birth.as_ref().is_some_and(|birth| birth.last == meta.applied)
                    && meta.bytes > 0
                    && self.metas.contains_key(&meta.number)
                {
                    self.sizes.schedule(meta.number);
                }
            }
            self.reports.extend(reports);
            self.reports.push(Report::CommitEnded);
        }
    }

    /// Returns the table of a replica, and loads it if necessary.
    fn load_table(&mut self, number: u32) -> Result<&mut Table, StopError> {
        if !self.tables.contains_key(&number)
            && let Some(stored) = self.store.data.get(keys::table(number))
        {
            self.tables.insert(number, Table::from_bytes(stored).map_err(corrupt)?);
        }
        Ok(self.tables.entry(number).or_default())
    }

    fn catalog_number(&self) -> u32 {
        self.identity.as_ref().map_or(0, |identity| identity.number)
    }

    const fn id_of(&self, number: u32) -> ReplicaId {
        ReplicaId { node: self.setup.node, number }
    }
}

fn corrupt(error: DecodeError) -> StopError {
    StopError::Store(Arc::new(io::Error::new(io::ErrorKind::InvalidData, error)))
}

/// The version of the keys and values of a store, and so of its copies. A store of version 1 has
/// fewer kinds of keys, and needs no migration.
const VERSION: u32 = 2;
