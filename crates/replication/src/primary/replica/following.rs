//! The backup role.
//!
//! A backup opens a session with the primary, truncates any entries that the primary lacks, and
//! then pulls new ones. If the primary goes silent, the backup starts a *survey* of the other
//! replicas to decide whether it should take over. A restarted primary also begins in this role.
//! The messages are described in `message.rs`.

use std::time::Duration;

use quorate_clocks::Generation;
use quorate_core::{Instant, NodeId, WriteId};

use super::Ignored;
use super::local::{Local, Reason};
use super::survey::Survey;
use crate::primary::message::{Body, LogStatus, Part, Payload, Push, Report};
use crate::primary::{Delivery, Entries, Entry, Fork, Index, Position, Record};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Following {
    /// The nonce sent in `Open`. It identifies replies to this run and generation.
    number: u64,
    session: Option<Box<OpenSession>>,
    /// The last contact with the primary, or the start of this role.
    heard_at: Instant,
    /// Whether the primary named in the roles is known not to be leading, for example because it
    /// has restarted.
    is_primary_gone: bool,
    survey: Option<Survey>,
    /// When this replica last asked the authority for the roles.
    roles_read_at: Instant,
    /// Set if the primary lacks committed entries, which ends this role.
    pub(super) fork: Option<Fork>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct OpenSession {
    id: u64,
    /// The primary's last index when the session opened. A previous disk cannot have confirmed
    /// anything later, so the replica is *complete* (has all it ever confirmed) once it gets here.
    complete_at: Index,
    last_push: u64,
    last_pull: u64,
    /// The report in the last pull. `None` forces another pull.
    reported: Option<Report>,
    /// The write for which the next pull waits, unless another push arrives.
    awaited_write: WriteId,
    /// The parts of the next entry that have arrived.
    partial: Vec<u8>,
}

#[derive(PartialEq)]
enum Pushed {
    Handled,
    /// The log cannot continue, because the primary has removed tombstones that it needs.
    MissesTombstones,
}

impl Following {
    pub(super) fn new(local: &mut Local) -> Self {
        local.write_identity();
        let following = Self {
            number: local.random.next_u64(),
            session: None,
            heard_at: local.now,
            // If the roles name this replica, it has restarted or must survey before it may lead.
            is_primary_gone: local.roles.primary == local.config.id,
            survey: None,
            roles_read_at: local.now,
            fork: None,
        };
        following.open(local);
        following
    }

    pub(super) fn receive(
        &mut self,
        local: &mut Local,
        from: NodeId,
        body: Body,
    ) -> Result<(), Ignored> {
        match body {
            // Another replica is considering a failover.
            Body::Ask { number } => {
                // Nothing can have been confirmed in generation 0, so this log is complete. Record
                // that now, since the first primary may die before its first push.
                if local.roles.generation == Generation(0) {
                    local.write_complete();
                }

                // A primary sends `Ask` only when it is not leading.
                self.is_primary_gone |= from == local.roles.primary;
                let last =
                    LogStatus { hears_primary: self.hears_primary(local), ..local.log_status() };
                local.send(from, Body::Last { number, last });
                Ok(())
            }
            Body::Last { number, last } => {
                self.survey.as_mut().ok_or(Ignored::Stale)?.handle_last(local, from, number, last)
            }
            // The sender takes this replica for the primary. It may have just started and missed
            // the survey, so ask it again.
            Body::Open { .. } => {
                self.survey.as_ref().ok_or(Ignored::Stale)?.ask(local, from);
                Ok(())
            }
            // All other messages must come from the current primary.
            _ if from != local.roles.primary || self.is_primary_gone => Err(Ignored::Stale),
            body => {
                self.follow(local, body)?;
                // The primary is alive, so cancel any attempt to replace it.
                self.heard_at = local.now;
                self.end_survey(local);
                local.withdraw(Reason::TakeOver);
                Ok(())
            }
        }
    }

    /// Runs once per heartbeat interval. `pause` is how long this process was suspended.
    pub(super) fn tick(&mut self, local: &mut Local, pause: Duration) {
        self.heard_at = (self.heard_at + pause).min(local.now);
        let is_overdue = local.now >= self.heard_at + local.config.heartbeat_interval * 2;
        if self.session.is_none() || is_overdue {
            self.open(local);
        }

        // The primary may have added this replica to the in-sync set, and died before announcing
        // it. Only the authority can tell.
        if !is_candidate(local) && !local.is_recent(self.heard_at.max(self.roles_read_at)) {
            self.roles_read_at = local.now;
            local.reread_roles();
        }

        if let Some(survey) = &mut self.survey {
            survey.tick(local, pause);
        } else if self.is_primary_gone || !local.is_recent(self.heard_at) {
            self.begin_survey(local);
        }
    }

    /// Sends a pull, delivers committed entries, and acts on the survey if one is running.
    pub(super) fn advance(&mut self, local: &mut Local) {
        self.pull(local);
        local.deliver_committed();

        // A restarted primary need not wait for a timeout.
        if self.survey.is_none() && local.roles.primary == local.config.id {
            self.begin_survey(local);
        }
        let Some(survey) = &self.survey else { return };
        if !is_candidate(local) {
            return self.end_survey(local);
        }

        if let Some(rescuer) = survey.finds_rescuer(local)
            && local.proposal.is_none()
        {
            // This former primary may have lost entries that `rescuer` still has. Once in the
            // in-sync set, that replica takes over, because it has the longest log.
            let mut roles = local.roles.next_version();
            roles.in_sync.insert(rescuer);
            local.propose(roles, Reason::InSyncSet);
        }

        let should_lead = if local.roles.generation != Generation(0) {
            survey.finds_no_rival(local)
        } else if survey.finds_new_log(local) {
            // Bootstrap. `Complete` must be durable first, or a crash in generation 1 could leave
            // no replica that may lead.
            local.write_complete();
            local.is_durably_complete()
        } else {
            false
        };
        if should_lead {
            local.claim(Reason::Failover);
        } else {
            local.withdraw(Reason::Failover);
        }
    }

    pub(super) fn hears_primary(&self, local: &Local) -> bool {
        self.session.is_some() && !self.is_primary_gone && local.is_recent(self.heard_at)
    }

    /// Handles a message from the primary.
    fn follow(&mut self, local: &mut Local, body: Body) -> Result<(), Ignored> {
        if let Body::Opened { number, session, last, is_compacted } = body {
            let is_first = self.session.is_none();
            self.handle_opened(number, session, last)?;
            if is_first {
                follow_compacted_history(local, is_compacted);
            }
            return Ok(());
        }

        let session = self.session.as_mut().ok_or(Ignored::Stale)?;
        match body {
            Body::Push(push) => {
                if session.handle_push(local, push)? == Pushed::MissesTombstones {
                    self.copy_again(local);
                }
                return Ok(());
            }
            // The primary cannot reach the authority.
            Body::Relay(roles) if roles.has_primary_of(&local.roles) => {
                if roles.version > local.roles.version {
                    local.outputs.deliver(Delivery::Propose(*roles));
                }
                return Ok(());
            }
            // Stale: the log has changed since the pull that this answers. Truncating now could
            // remove entries that were confirmed in the meantime.
            Body::Back { received, .. } | Body::First { received, .. }
                if received != local.last() =>
            {
                return Err(Ignored::Stale);
            }
            // The primary lacks the end of this log.
            Body::Back { received, to } if to < received => {
                let kept = local.log.outline.floor(to);
                let first_missing =
                    kept.map_or(local.log.outline.boundary.index, |kept| kept.index.next());
                self.fork = session.find_fork(local, first_missing);
                match kept {
                    // Committed entries would be lost. Keep the log; the caller ends this role.
                    _ if self.fork.is_some() => {}
                    Some(kept) => local.cut(kept.index),
                    // After a take-over, even compacted entries may be unknown to the primary.
                    None => local.reset(Position::default()),
                }
            }
            // The primary has compacted the entries that this log needs next.
            Body::First { received, boundary }
                if boundary > received && boundary.generation <= local.roles.generation =>
            {
                // An entry of this log at the boundary's index differs from the primary's. If that
                // entry is committed, the histories have forked.
                self.fork = session.find_fork(local, boundary.index);
                if self.fork.is_none() {
                    local.reset(boundary);
                }
            }
            // The primary hands its role over, to a backup with its whole log.
            Body::Yield { last } => {
                let is_in_sync = local.roles.in_sync.contains(&local.config.id);
                if last != local.last() || !is_in_sync || !local.log.outline.is_complete() {
                    return Err(Ignored::Stale);
                }
                local.claim(Reason::Transfer);
            }
            _ => return Err(Ignored::Invalid),
        }

        // The chunks received so far may no longer belong to the next entry.
        session.partial = Vec::new();
        Ok(())
    }

    fn handle_opened(&mut self, number: u64, id: u64, last: Index) -> Result<(), Ignored> {
        match &mut self.session {
            // The reply is meant for an earlier run, or for a session that has been replaced.
            _ if number != self.number => return Err(Ignored::Stale),
            Some(session) if session.id > id => return Err(Ignored::Stale),
            // The same session, reopened after a silence. The last pull may be lost, so resend it.
            Some(session) if session.id == id => session.reported = None,
            _ => {
                let session = OpenSession { id, complete_at: last, ..OpenSession::default() };
                self.session = Some(Box::new(session));
            }
        }
        Ok(())
    }

    /// Empties the log, and opens a new session so that no delayed push applies to the new copy.
    fn copy_again(&mut self, local: &mut Local) {
        local.write(Record::outdated());
        local.reset(Position::default());

        self.session = None;
        self.number = local.random.next_u64();
        self.open(local);
    }

    fn open(&self, local: &mut Local) {
        if local.roles.primary != local.config.id {
            local.send(local.roles.primary, Body::Open { number: self.number });
        }
    }

    /// Sends a pull if the state of this backup has changed since the last one.
    fn pull(&mut self, local: &mut Local) {
        let Some(session) = &mut self.session else { return };
        let is_urgent = local.is_disk_full || session.reported.is_none();
        if !local.outputs.is_durable(session.awaited_write) && !is_urgent {
            return;
        }

        let report = Report {
            last_push: session.last_push,
            received: local.last(),
            partial_bytes: session.partial.len(),
            durable: local.log.durable,
            has_room: has_room(local),
            is_complete: local.is_durably_complete(),
            is_disk_full: local.is_disk_full,
        };
        if session.reported != Some(report) {
            session.reported = Some(report);
            session.last_pull += 1;
            let pull = Body::Pull { session: session.id, sequence: session.last_pull, report };
            local.send(local.roles.primary, pull);
        }
    }

    fn begin_survey(&mut self, local: &mut Local) {
        if is_candidate(local) {
            self.survey = Some(Survey::begin(local));
        }
    }

    fn end_survey(&mut self, local: &mut Local) {
        self.survey = None;
        local.withdraw(Reason::Failover);
    }
}

impl OpenSession {
    fn handle_push(&mut self, local: &mut Local, push: Push) -> Result<Pushed, Ignored> {
        if push.session != self.id {
            return Err(Ignored::Stale);
        }

        self.last_push = self.last_push.max(push.number);
        self.awaited_write = WriteId(0);

        // The push does not connect to this log. The next pull tells the primary where it ends.
        if !local.log.outline.holds(push.previous) {
            return Ok(Pushed::Handled);
        }

        let entries = match push.payload {
            // Drop a duplicate, or entries for which the disk has no room. The commit index in the
            // push is still valid.
            _ if push.previous != local.last() || !has_room(local) => None,
            Payload::Empty => None,
            Payload::Entries(entries) => Some(entries),
            Payload::Part { part, horizon } => {
                let entry = self.add_part(push.previous.index.next(), &part);
                entry.map(|entry| entry.with_horizon(horizon))
            }
        };

        // The log is known to equal that of the primary up to here.
        let mut matched = push.previous.index;
        if let Some(mut entries) = entries {
            if entries.horizon.index > self.complete_at.max(push.commit_index) {
                return Err(Ignored::Invalid);
            }
            if local.log.outline.misses_tombstones(&entries) {
                return Ok(Pushed::MissesTombstones);
            }
            if entries.horizon.is_compacted() {
                // The entries match the history of this primary, whenever they were compacted.
                entries.horizon.generation = local.roles.generation;
            }

            matched = entries.last_index();
            self.partial = Vec::new();

            // One short entry on an idle disk suggests a single writer that is waiting for this
            // sync. The primary has nothing more to send, so delay the pull until after the sync.
            let is_single = matches!(&*entries, [only] if only.data.len() <= SHORT_ENTRY_BYTES);
            let is_idle = local.log.unsynced_since().is_none();
            let write = local.write(Record::Entries(entries));
            if is_single && is_idle {
                self.awaited_write = write;
            }

            // A primary that appends has given up its transfer.
            local.withdraw(Reason::Transfer);
        }

        // This primary has all entries known to be committed. From now on, only a later take-over
        // may discard them.
        if matched >= local.known_commit() {
            local.confirmed_generation = local.roles.generation;
        }
        local.commit_index = local.commit_index.max(push.commit_index.min(matched));
        if matched >= self.complete_at {
            local.write_complete();
        }
        Ok(Pushed::Handled)
    }

    /// Returns a fork if discarding the entries from `first_missing` on would lose committed
    /// entries without a take-over.
    fn find_fork(&self, local: &Local, first_missing: Index) -> Option<Fork> {
        if local.may_discard(first_missing) {
            return None;
        }
        Some(Fork {
            committed: local.log.outline.position(local.known_commit())?,
            first_missing,
            primary: local.roles.primary,
            generation: local.roles.generation,
            primary_last: self.complete_at,
        })
    }

    /// Adds a chunk of a large entry, and returns the entry once all chunks have arrived.
    fn add_part(&mut self, index: Index, part: &Part) -> Option<Entries> {
        if part.offset != self.partial.len() {
            return None;
        }
        self.partial.extend_from_slice(&part.data);
        if self.partial.len() < part.entry_bytes {
            return None;
        }
        let data = std::mem::take(&mut self.partial).into();
        Some(vec![Entry { index, generation: part.generation, data }].into())
    }
}

/// Empties a log that predates a take-over, if it or that of the primary is compacted by key. One
/// of them may lack a value because of a newer one that is lost, so equal positions prove nothing.
///
/// This must precede the first pull, which could already bring the replica into the in-sync set.
fn follow_compacted_history(local: &mut Local, is_primary_compacted: bool) {
    if (local.is_compacted() || is_primary_compacted) && local.predates_take_over() {
        local.reset(Position::default());
    }
    if is_primary_compacted && !local.is_compacted() {
        local.write_stamp();
    }
}

/// Returns whether the roles allow this replica to propose the next generation.
fn is_candidate(local: &Local) -> bool {
    if local.roles.generation == Generation(0) {
        local.roles.primary == local.config.id
    } else {
        local.roles.in_sync.contains(&local.config.id)
    }
}

const fn has_room(local: &Local) -> bool {
    !local.is_disk_full && local.log.unsynced_bytes < local.config.max_unsynced_bytes
}

/// Even the smallest push fits two entries of this size. If such an entry arrives alone, the
/// primary probably had no more to send.
const SHORT_ENTRY_BYTES: usize = 400;
