//! One start of a node on its directory: its place in the history, and its problems.

mod claims;

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::task::Waker;
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use quorate_core::witness::Claim;
use quorate_core::{Disk, NodeId, SplitMix64};

use super::DataDir;
use super::history::{History, Positions, Start, reaches, run_id};
use super::history_file::{HistoryFile, Notes, Stored};
use super::inspection::{Findings, Inspection};
use super::set_aside::SetAside;
use crate::disk::Directory;
use crate::log::Wal;
use crate::sync_mark::DOUBT;

/// One start of a node on its directory. An [`Upkeep`](super::Upkeep) does its blocking work.
///
/// # Invariants
///
/// - No claim is made before the start of the run is durable, and none shows unsynced records.
/// - A rollback stays until an operator accepts the loss, or the logs are replaced.
pub struct Run<D: Disk = Directory> {
    config: RunConfig,
    history: History,
    has_lost_records: bool,
    is_new: bool,
    is_accepted_copy: bool,
    fork_remedy: OnceLock<&'static str>,
    /// Never locked during I/O, because the task of the sockets takes this lock.
    pub(super) state: Mutex<State<D>>,
    /// Locked during I/O. Lock it before `state`.
    files: Mutex<Files<D>>,
}

/// The settings of a [`Run`].
#[derive(Clone, Copy, Debug)]
#[expect(clippy::exhaustive_structs, reason = "each entry point must choose each value")]
pub struct RunConfig {
    /// The reaction of the node to a rollback of its directory.
    pub on_rollback: OnRollback,
    /// The remedy for a node that is not rebuilt, as the last words of the rollback warning.
    pub last_resort: &'static str,
    /// Whether an operator accepts that the directory lacks records.
    pub accepts_loss: bool,
    /// A new random number for each start.
    pub run_id: u64,
    /// The time since 1970, as the lower bound of a new timeline. An operator then need not accept
    /// a loss twice if an unreachable peer knows a later timeline. Safety does not depend on it.
    pub wall_millis: u64,
}

/// The reaction of a node to the finding that its directory was rolled back.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a start must handle each case")]
pub enum OnRollback {
    /// The node makes no claims, so nothing is found.
    #[default]
    Ignore,
    /// The protocol repairs an old copy by itself. Claims only tell the peers its directory.
    Merge,
    /// The node takes no part until an operator accepts the loss.
    Refuse,
    /// The node takes no part. Once the others work without it, it sets its files aside.
    Rebuild,
}

pub(super) struct State<D: Disk> {
    /// Empty once the run has ended, so that the logs can release their locks.
    logs: Vec<Wal<D>>,
    notes: Notes,
    /// Whether the notes have changed since their last write.
    pub(super) is_dirty: bool,
    /// Woken when they change.
    pub(super) upkeep: Option<Waker>,
    /// Whether the start of this run is durable.
    is_recorded: bool,
    has_had_session: bool,
    /// The nodes whose memory this run has compared with the directory.
    checked_by: BTreeSet<NodeId>,
    findings: Findings,
    /// The files of an old copy, until an operator has deleted them.
    set_aside: Option<SetAside>,
    /// Why the last attempt to save the history has failed.
    save_error: Option<String>,
}

struct Files<D: Disk> {
    directory: DataDir<D>,
    /// `None` until the start of this run is durable.
    history: Option<HistoryFile<D::File>>,
    stored_sequence: u64,
    /// The notes that are durable.
    saved: Notes,
    inspection: Inspection,
    is_closed: bool,
}

impl Run {
    /// Notes that this run has begun with [`DataDir::set_aside`], which has returned `path`.
    pub fn note_rebuild(&self, path: PathBuf) {
        let root = self.files.lock().directory.place();
        self.state.lock().set_aside = Some(SetAside { root, path });
    }

    /// Returns the request to delete the files of a rebuild, while they exist.
    pub fn rebuild_warning(&self) -> Option<String> {
        self.state.lock().set_aside.as_ref().map(SetAside::warning)
    }
}

impl OnRollback {
    /// Returns whether an old copy is kept from taking part.
    #[must_use]
    pub const fn refuses(self) -> bool {
        matches!(self, Self::Refuse | Self::Rebuild)
    }
}

impl<D: Disk> Run<D> {
    /// Reads the history of `directory`, whose open `logs` have no new records yet. Changes
    /// nothing, so the start may still fail.
    ///
    /// # Panics
    ///
    /// If there are more than two logs.
    pub fn open(directory: DataDir<D>, logs: Vec<Wal<D>>, config: RunConfig) -> io::Result<Self> {
        assert!(logs.len() <= Claim::LOGS_MAX, "a claim has no room for {} logs", logs.len());
        for log in &logs {
            log.check_open().map_err(|error| {
                let remedy = "the user of the node must own all its files, on a writable disk";
                io::Error::new(io::ErrorKind::PermissionDenied, format!("{error}: {remedy}"))
            })?;
        }
        let id = logs.iter().fold(0, |id, log| SplitMix64::new(id ^ log.log_id()).next_u64());
        let stored = Stored::read(&directory)?;
        let mut notes = stored.valid_notes(id, config.accepts_loss);
        let Stored { runs, notes: saved, sequence } = stored;
        let is_accepted_copy =
            config.accepts_loss && saved.directory == id && saved.rollback.is_some();

        // A log with the file `DOUBT` has cut a corrupt last record, which a claim may cover. The
        // protocol recovers that record, so the claims are voided, unless a rollback is known.
        let voids_claims = config.accepts_loss || (notes.rollback.is_none() && has_doubt(&logs)?);
        let above_peers = notes.recalled_timeline.saturating_add(1).max(config.wall_millis);
        let start = Start {
            directory: id,
            run_id: run_id(config.wall_millis, config.run_id),
            positions: positions_of(&logs),
            new_timeline: voids_claims.then_some(above_peers),
        };
        let has_lost_records = !voids_claims && !reaches(start.positions, notes.positions);
        let history = History::continued(runs, start);
        notes.directory = id;
        notes.timeline = history.current().timeline;
        notes.positions = start.positions;

        let is_new = history.current().run == 1 && are_new(&logs);
        if is_new {
            notes.created_millis = config.wall_millis;
        }

        let state = State {
            logs,
            notes,
            is_dirty: false,
            upkeep: None,
            is_recorded: false,
            has_had_session: false,
            checked_by: BTreeSet::new(),
            findings: Findings::default(),
            set_aside: None,
            save_error: None,
        };
        let files = Files {
            directory,
            history: None,
            stored_sequence: sequence,
            saved,
            inspection: Inspection::default(),
            is_closed: false,
        };
        Ok(Self {
            config,
            history,
            has_lost_records,
            is_new,
            is_accepted_copy,
            fork_remedy: OnceLock::new(),
            state: Mutex::new(state),
            files: Mutex::new(files),
        })
    }

    /// Makes the start of this run and its notes durable, unless they are. Blocks. After an error,
    /// such as a full disk, the node can run, and a later call tries again.
    pub fn save(&self) -> io::Result<()> {
        if self.config.on_rollback == OnRollback::Ignore {
            return Ok(());
        }
        let outcome = match &mut *self.files.lock() {
            Files { is_closed: true, .. } => return Ok(()),
            files => self.try_save(files),
        };

        // A full disk needs no warning here, because the `Wal` reports it.
        let error = outcome.as_ref().err().filter(|it| it.kind() != io::ErrorKind::StorageFull);
        self.state.lock().save_error = error.map(ToString::to_string);
        outcome
    }

    /// Checks that the files of the logs exist, and verifies a part of them. Call it once a second.
    /// Blocks.
    pub fn inspect(&self) {
        let logs = self.state.lock().logs.clone();
        let Files { directory, inspection, .. } = &mut *self.files.lock();
        let findings = inspection.step(directory, &logs);
        self.state.lock().findings = findings;

        let set_aside = self.state.lock().set_aside.clone();
        if set_aside.is_some_and(|files| files.is_deleted()) {
            self.state.lock().set_aside = None;
        }
    }

    /// Notes an entry that is committed. It is saved like the claims of peers.
    pub fn note_commit(&self, index: u64, term: u64) {
        let mut state = self.state.lock();
        if state.notes.commit_index < index {
            state.notes.commit_index = index;
            state.notes.commit_term = term;
            state.mark_dirty();
        }
    }

    /// Returns the index and the term of the last entry that was noted as committed, or zeros.
    pub fn last_commit(&self) -> (u64, u64) {
        let notes = &self.state.lock().notes;
        (notes.commit_index, notes.commit_term)
    }

    /// Returns whether a log ends before a position that the directory itself has noted.
    pub const fn has_lost_records(&self) -> bool {
        self.has_lost_records
    }

    /// Returns whether an earlier run has found a rollback, whose loss this run accepts.
    pub const fn is_accepted_copy(&self) -> bool {
        self.is_accepted_copy
    }

    /// Returns whether this is the first run, and has begun with empty logs.
    pub const fn is_new(&self) -> bool {
        self.is_new
    }

    /// Returns the start of the run that has begun with empty logs, if that is on record.
    pub fn created_at(&self) -> Option<SystemTime> {
        match self.state.lock().notes.created_millis {
            0 => None,
            millis => SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(millis)),
        }
    }

    /// Returns why the node takes no part, with the remedy.
    pub fn impairment(&self) -> Option<String> {
        let state = self.state.lock();
        let rollback = state.notes.rollback.map(|rollback| self.describe(rollback));
        rollback.or_else(|| state.stall())
    }

    /// Returns whether the logs refuse writes for a reason other than a full disk.
    pub fn is_stalled(&self) -> bool {
        self.state.lock().stall().is_some()
    }

    /// Returns why a log cannot create its next file, such as a lack of file handles.
    pub fn missing_resource(&self) -> Option<String> {
        let state = self.state.lock();
        state.findings.missing_resource(&state.logs)
    }

    /// Returns whether this run has checked a claim from any other node than `own`.
    pub fn is_checked_by_peer_of(&self, own: NodeId) -> bool {
        self.state.lock().checked_by.iter().any(|node| *node != own)
    }

    /// Returns all problems with their remedies, the gravest first.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.impairment());
        let state = self.state.lock();
        warnings.extend(state.findings.warnings.iter().cloned());

        // A deleted directory explains this error already.
        if let Some(error) = state.save_error.as_ref().filter(|_| state.stall().is_none()) {
            warnings.push(format!(
                "the file HISTORY cannot be saved, so an old copy of a directory may go unnoticed: \
                 {error}"
            ));
        }
        warnings
    }

    /// Writes changed notes without a sync, so that they survive if the process is killed.
    pub(super) fn write_notes(&self) {
        let files = self.files.lock();
        let mut state = self.state.lock();
        state.is_dirty = false;
        let notes = state.notes.clone();
        drop(state);

        if let Some(history) = files.history.as_ref().filter(|_| notes != files.saved) {
            // The next `save` writes the notes again, and reports its error.
            _ = history.write(&notes);
        }
    }

    /// Releases the logs and the file. The run makes no claims and no changes afterwards.
    pub(super) fn close(&self) {
        let mut files = self.files.lock();
        files.history = None;
        files.is_closed = true;

        let mut state = self.state.lock();
        state.is_recorded = false;
        let logs = std::mem::take(&mut state.logs);
        drop(state);
        drop(logs);
    }

    fn try_save(&self, files: &mut Files<D>) -> io::Result<()> {
        let history = match &mut files.history {
            Some(history) => history,
            empty @ None => {
                let start = self.history.current();
                empty.insert(HistoryFile::begin(&files.directory, start, files.stored_sequence)?)
            }
        };
        let mut state = self.state.lock();
        state.is_recorded = true;
        state.notes.positions = positions_of(&state.logs);
        if self.is_active(&state) {
            state.notes.active_run = self.history.current().run;
        }
        let notes = state.notes.clone();
        drop(state);

        if notes != files.saved {
            history.save(&notes)?;
            files.saved = notes;
        }
        Ok(())
    }

    /// Returns whether this run has met a peer and has written, so it may have acknowledged writes.
    fn is_active(&self, state: &State<D>) -> bool {
        state.has_had_session && positions_of(&state.logs) != self.history.current().positions
    }
}

impl<D: Disk> State<D> {
    fn mark_dirty(&mut self) {
        self.is_dirty = true;
        if let Some(upkeep) = self.upkeep.take() {
            upkeep.wake();
        }
    }

    /// Returns why a log refuses writes, unless its disk is full.
    fn stall(&self) -> Option<String> {
        self.findings.deletion.clone().or_else(|| self.findings.missing_resource(&self.logs))
    }
}

impl<D: Disk> fmt::Debug for Run<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("start", &self.history.current()).finish_non_exhaustive()
    }
}

fn positions_of<D: Disk>(logs: &[Wal<D>]) -> Positions {
    let mut positions = Positions::default();
    for (position, log) in positions.iter_mut().zip(logs) {
        *position = log.synced_position();
    }
    positions
}

fn are_new<D: Disk>(logs: &[Wal<D>]) -> bool {
    !logs.is_empty() && logs.iter().all(|log| log.next_index().0 <= 1)
}

fn has_doubt<D: Disk>(logs: &[Wal<D>]) -> io::Result<bool> {
    for log in logs {
        if log.shared().disk.list()?.iter().any(|name| name == DOUBT) {
            return Ok(true);
        }
    }
    Ok(false)
}
