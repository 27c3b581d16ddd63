//! The data of all replicas of a node, in one store. This code may block, and runs that of the
//! user, so it has its own thread.
//!
//! | module | task |
//! |---|---|
//! | `work`, `keys` | the interface to the relay, and the format of the store |
//! | `apply`, `spans`, `queries` | entries, commands for many keys, and reads |
//! | `replicas` | creating and deleting replicas, as the catalog and splits require |
//! | `copies`, `upkeep` | copies between nodes; garbage and the sizes of ranges |

mod apply;
mod copies;
mod keys;
mod queries;
mod replicas;
mod spans;
#[cfg(test)]
mod tests;
mod upkeep;
mod work;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use quorate::internal::{Buffered, Export, Table, message_of};
use quorate::{Index, Machine, StopError};
use quorate_consensus::groups::ReplicaId;
use quorate_core::DecodeError;

use self::copies::Import;
use self::upkeep::Survey;
use crate::catalog::Catalog;
use crate::form::Form;
use crate::identity::Identity;
use crate::relay::Setup;

pub(crate) use queries::Queries;
pub(crate) use work::{ReplicaMeta, Report, Work};

/// # Invariants
///
/// - A commit has whole entries, with the metadata and tables of all replicas that they have changed.
/// - Each key of a space belongs to one replica, or is listed as garbage.
pub(crate) struct State<S: Machine> {
    setup: Setup,
    store: Buffered,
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
    /// A space that is issued twice would lose its data.
    pub(crate) last_space: u32,
    may_have_garbage: bool,
    /// The replicas that may be too large.
    unsurveyed: BTreeSet<u32>,
    survey: Option<Survey>,
    /// The range and the entry that an error names.
    range: u32,
    index: Index,
    reports: Vec<Report>,
}

impl<S: Machine> State<S> {
    pub(crate) fn open(setup: Setup, store: Buffered) -> Result<Self, StopError> {
        let mut state = Self {
            setup,
            store,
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
            last_space: 0,
            may_have_garbage: true,
            unsurveyed: BTreeSet::new(),
            survey: None,
            range: 0,
            index: Index::ZERO,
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
            state.continue_survey();
            Ok(())
        })
    }

    pub(crate) fn has_upkeep(&self) -> bool {
        self.is_commit_due
            || self.committing.is_some()
            || self.may_have_garbage
            || !self.unsurveyed.is_empty()
    }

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
        let version = u32::read(&mut identity).map_err(corrupt)?;
        if version != VERSION {
            let reason = format!("the store has version {version}");
            let error = io::Error::new(io::ErrorKind::Unsupported, reason);
            return Err(StopError::Store(Arc::new(error)));
        }
        if let Some(stored) = self.store.data.get(keys::LAST_SPACE) {
            self.last_space = u32::from_bytes(stored).map_err(corrupt)?;
        }
        self.identity = Some(Identity::from_bytes(identity).map_err(corrupt)?);
        for (_, meta) in Vec::from_iter(self.store.data.with_prefix(keys::METAS)) {
            self.register(ReplicaMeta::from_bytes(meta).map_err(corrupt)?);
        }
        self.load_catalog()
    }

    fn perform_one(&mut self, work: Work) -> Result<(), StopError> {
        match work {
            Work::Adopt(identity) => self.adopt(identity),
            Work::Apply { number, entries, is_leader } => {
                for entry in entries {
                    self.applied_bytes += entry.cost_bytes();
                    self.apply(number, entry, is_leader)?;
                    self.make_room();
                }
            }
            Work::Read { number, requester, key, read } => {
                let outcome = self.read(number, key, &read);
                self.reports.push(Report::Outcome(requester, outcome));
            }
            Work::Export { number, to, request } => self.export(number, to, request)?,
            Work::EndExport { copy } => _ = self.exports.remove(&copy),
            Work::Import { number, piece } => self.import(number, &piece)?,
            Work::EndImport { number } => self.end_import(number),
            Work::Commit => self.is_commit_due |= !self.changed.is_empty() || self.store.cost() > 0,
        }
        Ok(())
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
    }

    fn end_commit(&mut self) {
        self.store.end_commit();
        self.reports.extend(self.committing.take().unwrap_or_default());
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

/// The version of the keys and values of a store, and so of its copies.
const VERSION: u32 = 1;
