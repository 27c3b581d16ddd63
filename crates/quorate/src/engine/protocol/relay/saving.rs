//! Snapshots of the state of this node.
//!
//! ```text
//! entries are delivered   enough: SnapshotDue   save_snapshot   piece, sync, RefillDue ..
//! ```
//!
//! Each chunk waits until the previous one is durable, so that writes are delayed by one chunk
//! only. A snapshot is postponed, until the log has eight times its usual size, or a third of the
//! size of its disk:
//!
//! - while a follower catches up, because it would have to begin again with the new snapshot;
//! - while the binaries of the members differ, because old ones may not read the snapshot.

use std::collections::VecDeque;

use quorate_consensus::raft::{self, SnapshotError};
use quorate_consensus::{Entry, Index};
use quorate_core::{Instant, SplitMix64};

use super::{Delivery, Limits, Relay, Unwritten};
use crate::codec::Form;
use crate::engine::protocol::header::Label;
use crate::engine::state::replicated::Encoding;

/// When to make a snapshot, and the one that is being written.
#[derive(Clone, Debug)]
pub(super) struct Saving {
    random: SplitMix64,
    /// The size of the entries since the last snapshot.
    log_bytes: usize,
    /// The value of `log_bytes` at which the next one is due.
    due_bytes: usize,
    /// The longest part of a state on disk that a follower has copied since the last snapshot.
    pub(super) copied_bytes: usize,
    /// The size of the delivered entries that no snapshot covers. Unlike `log_bytes`, it includes
    /// those that arrived while the last snapshot was encoded.
    unsaved_bytes: usize,
    /// The part of `unsaved_bytes` that the snapshot being encoded covers.
    encoded_bytes: usize,
    /// Set if the entries up to this one must leave the log as soon as possible.
    forced_compaction: Option<Index>,
    stage: Stage,
    /// The form of the next attempt.
    form: Form,
    /// The last deliveries, of about `kept_bytes`. They stay in the log for lagging followers.
    newest: VecDeque<Batch>,
    newest_bytes: usize,
    /// The last entry before those in `newest`.
    last_droppable: Index,
    /// Entries up to this one are dropped after the present snapshot.
    compact_to: Index,
    limits: Limits,
    pub(super) failures: u64,
    pub(super) error: Option<String>,
}

/// The entries of one delivery.
#[derive(Clone, Copy, Debug)]
struct Batch {
    last_index: Index,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq)]
enum Stage {
    Idle,
    /// The application encodes the state.
    Encoding,
    /// This core writes the snapshot. `rest` is not written yet, and begins with the next chunk.
    Writing {
        rest: Unwritten,
        piece_bytes: usize,
    },
    /// The application loads the next chunks from the spool.
    Refilling {
        piece_bytes: usize,
    },
}

impl Saving {
    pub(super) fn new(seed: u64, limits: Limits) -> Self {
        let mut saving = Self {
            random: SplitMix64::new(seed),
            log_bytes: 0,
            due_bytes: 0,
            copied_bytes: 0,
            unsaved_bytes: 0,
            encoded_bytes: 0,
            forced_compaction: None,
            stage: Stage::Idle,
            form: Form::default(),
            newest: VecDeque::new(),
            newest_bytes: 0,
            last_droppable: Index::ZERO,
            compact_to: Index::ZERO,
            limits,
            failures: 0,
            error: None,
        };
        saving.plan_next(0);
        saving
    }

    /// Counts entries that are delivered.
    pub(super) fn note_entries(&mut self, entries: &[Entry]) {
        let Some(last) = entries.last() else { return };
        let bytes = entries.iter().map(Entry::cost_bytes).sum::<usize>();
        self.log_bytes += bytes;
        self.unsaved_bytes += bytes;
        self.newest.push_back(Batch { last_index: last.index, bytes });
        self.newest_bytes += bytes;
        while let Some(&oldest) = self.newest.front()
            && self.newest_bytes - oldest.bytes >= self.limits.kept_bytes
        {
            self.last_droppable = self.last_droppable.max(oldest.last_index);
            self.newest_bytes -= oldest.bytes;
            self.newest.pop_front();
        }
    }

    /// Notes that a snapshot of `bytes` was delivered.
    pub(super) fn note_snapshot(&mut self, bytes: u64) {
        self.unsaved_bytes = 0;
        self.plan_next(usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    /// Asks for a snapshot without delay, after which the log begins after `index`.
    pub(super) fn drop_log_to(&mut self, index: Index) {
        self.forced_compaction = Some(index);
        self.last_droppable = self.last_droppable.max(index);
    }

    /// Gives a snapshot up. The next attempt follows when the log has grown again.
    fn note_failure(&mut self, error: String) {
        self.stage = Stage::Idle;
        self.failures += 1;
        self.error = Some(error);
        self.forced_compaction = None;
        // A state that cannot be encoded must not hold the writes up.
        self.unsaved_bytes = 0;
        self.plan_next(self.due_bytes);
    }

    /// Plans the next snapshot after one of `bytes`. The random part keeps the nodes from making
    /// theirs at the same time.
    fn plan_next(&mut self, bytes: usize) {
        let min = bytes.max(self.limits.min_log_bytes);
        let extra = self.random.below(1 + min as u64 / 4);
        self.due_bytes = min.saturating_add(usize::try_from(extra).unwrap_or(0));
        self.log_bytes = 0;
        self.copied_bytes = 0;
    }
}

impl Relay {
    /// Writes the snapshot of the state at `at`, which the application has encoded. After an error,
    /// the log stays as it is.
    pub(crate) fn save_snapshot(
        &mut self,
        now: Instant,
        at: Index,
        encoded: Result<Unwritten, String>,
    ) {
        self.observe(now);
        self.saving.stage = Stage::Idle;
        match encoded {
            Ok(snapshot) => self.begin_writing(at, snapshot),
            Err(error) => self.handle_encoding_error(error),
        }
    }

    /// Handles the answer to [`Delivery::RefillDue`]. After an error, the snapshot stays
    /// unfinished, and replaces nothing.
    pub(crate) fn handle_refilled(&mut self, now: Instant, rest: Result<Unwritten, String>) {
        self.observe(now);
        let Stage::Refilling { piece_bytes } = self.saving.stage else { return };
        match rest {
            Ok(rest) => {
                self.saving.stage = Stage::Writing { rest, piece_bytes };
                self.write_snapshot();
            }
            Err(error) => self.saving.note_failure(error),
        }
    }

    fn begin_writing(&mut self, at: Index, snapshot: Unwritten) {
        self.saving.error = None;
        self.saving.unsaved_bytes =
            self.saving.unsaved_bytes.saturating_sub(self.saving.encoded_bytes);
        if self.raft.begin_snapshot(at).is_err() {
            // A leader has sent a newer snapshot.
            return;
        }
        self.saving.plan_next(snapshot.bytes());
        // The first chunk has the whole header, from which a node learns identity and addresses.
        let piece_bytes = self.limits.piece_bytes.max(snapshot.header_bytes());
        self.saving.stage = Stage::Writing { rest: snapshot, piece_bytes };
        self.write_snapshot();
    }

    fn handle_encoding_error(&mut self, error: String) {
        // The state may round-trip in another form.
        if let Some(next) = self.saving.form.next() {
            self.saving.form = next;
            self.check_snapshot();
            return;
        }
        // All forms have failed.
        self.saving.form = Form::default();
        self.saving.note_failure(error);
    }

    /// Returns whether new entries must wait for a snapshot. On a small disk, they could otherwise
    /// take the room that the snapshot needs, and the log would stay full.
    pub(super) fn must_hold_entries(&self) -> bool {
        // The commit of a store takes room too, and is short.
        let is_committing = self.copies.is_some() && self.saving.stage == Stage::Encoding;
        let max_bytes = self.limits.max_postponed_bytes / if is_committing { 2 } else { 1 };
        self.saving.unsaved_bytes >= max_bytes && self.delivered > self.raft.status().snapshot_index
    }

    /// Asks the state for a snapshot if one is due.
    pub(super) fn check_snapshot(&mut self) {
        if self.is_disk_full {
            // The log may need the room of the spool to finish the snapshot.
            self.request_refill(usize::MAX);
        }
        let Saving { log_bytes, due_bytes, forced_compaction, .. } = self.saving;
        let is_urgent = forced_compaction.is_some() || self.must_hold_entries();
        let is_due = log_bytes >= due_bytes || is_urgent;
        if self.saving.stage != Stage::Idle || !is_due {
            return;
        }
        let snapshot_index = self.raft.status().snapshot_index;
        // The present snapshot covers the entries that must go, so no new one is needed.
        if let Some(index) = forced_compaction.filter(|index| *index <= snapshot_index) {
            self.raft.compact(self.now, index);
            self.saving.forced_compaction = None;
            return;
        }
        // While a state on disk is copied, the log may also grow by twice the size of the copy.
        let excess_bytes = log_bytes.saturating_sub(self.saving.copied_bytes.saturating_mul(2));
        let may_wait = !is_urgent
            && excess_bytes < due_bytes.saturating_mul(POSTPONED_LOGS)
            && log_bytes < self.limits.max_postponed_bytes;
        if self.delivered <= snapshot_index || (may_wait && self.should_postpone_snapshot()) {
            return;
        }
        let Some(identity) = self.identity.clone() else { return };
        let label = Label { identity, addresses: self.members.addresses.clone() };
        let encoding = Encoding { label, form: self.saving.form };
        self.saving.stage = Stage::Encoding;
        self.saving.encoded_bytes = self.saving.unsaved_bytes;
        self.saving.compact_to = self.saving.last_droppable;
        self.deliver(Delivery::SnapshotDue { at: self.delivered, encoding });
    }

    /// Writes the next chunk of the snapshot, if there is one.
    pub(super) fn write_snapshot(&mut self) {
        let Stage::Writing { rest, piece_bytes } = &self.saving.stage else { return };
        let mut after = rest.clone();
        let Some(piece) = after.take_piece(*piece_bytes) else {
            self.request_refill(*piece_bytes);
            return;
        };
        let is_last = after.bytes() == 0;
        self.saving.stage = match self.raft.write_snapshot(self.now, piece, is_last) {
            Ok(()) if is_last => {
                self.raft.compact(self.now, self.saving.compact_to);
                Stage::Idle
            }
            Ok(()) => Stage::Writing { rest: after, piece_bytes: self.limits.piece_bytes },
            // The next durable write tries again.
            Err(SnapshotError::Full { .. }) => return,
            // A leader has sent a newer one.
            Err(_) => Stage::Idle,
        };
    }

    /// Asks for more of the snapshot that is being written, unless all of it is in memory.
    fn request_refill(&mut self, min_bytes: usize) {
        if let Stage::Writing { rest, piece_bytes } = self.saving.stage.clone()
            && rest.has_spool()
        {
            self.saving.stage = Stage::Refilling { piece_bytes };
            self.deliver(Delivery::RefillDue { rest, min_bytes });
        }
    }

    fn should_postpone_snapshot(&self) -> bool {
        // A short stall of the link must not end the transfer to a follower.
        let patience = 2 * self.config.election_timeout.end;
        let was_heard = |node| {
            let heard_at = self.peer(node).map(|peer| peer.heard_at);
            heard_at.is_some_and(|at| self.now < at + patience)
        };
        let mut lagging =
            self.raft.peers().filter(|peer| peer.match_index < self.saving.last_droppable);
        let is_catching_up = lagging.any(|peer| peer.is_heard || was_heard(peer.node));
        let is_unknown = |node| self.peer(node).is_none() && !self.is_silent(node);
        is_catching_up
            || self.other_programs().next().is_some()
            || self.other_members().any(is_unknown)
    }
}

/// Returns whether `message` would lengthen the log of its receiver.
#[must_use]
pub const fn has_entries(message: &raft::Message) -> bool {
    matches!(&message.body, raft::Body::Append { entries, .. } if !entries.is_empty())
}

/// A postponed snapshot is made when the log is so many times as long as usual.
const POSTPONED_LOGS: usize = 8;
