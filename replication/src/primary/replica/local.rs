//! The state that a replica keeps in every role: its log, its deliveries and its proposal.

use quorate_clocks::Generation;
use quorate_core::{Instant, NodeId, OutputOf, Outputs, SplitMix64, WriteId};

use super::Replica;
use super::reader::Reader;
use crate::primary::log::Log;
use crate::primary::message::{Body, Last};
use crate::primary::outline::Outline;
use crate::primary::{Config, Delivery, Index, Message, Position, Record, Roles, Stats};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Local {
    pub(super) config: Config,
    /// Meaningless before the first assignment.
    pub(super) roles: Roles,
    pub(super) proposal: Option<Proposal>,
    pub(super) log: Log,
    /// The write of `Record::Complete`, or 0 if this run has made none.
    complete_write: WriteId,
    pub(super) is_disk_full: bool,
    pub(super) commit_index: Index,
    /// The commit index of a former run. It only forbids cuts, because a take-over may have
    /// replaced these entries since.
    pub(super) restored_commit: Index,
    /// The last generation whose primary had all committed entries of this log.
    pub(super) confirmed_in: Generation,
    pub(super) delivered: Index,
    /// The last entry that was due for delivery, but is corrupt, and has no copy at any replica.
    pub(super) undeliverable: Option<Position>,
    /// Reads the entries for deliveries.
    pub(super) reader: Reader,
    pub(super) outputs: Outputs<OutputOf<Replica>>,
    pub(super) random: SplitMix64,
    pub(super) stats: Stats,
    pub(super) now: Instant,
    /// When a backup must be told the commit index.
    pub(super) notice_due_at: Option<Instant>,
}

/// Roles that the authority may have accepted already.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Proposal {
    pub(super) roles: Roles,
    pub(super) reason: Reason,
    made_at: Instant,
    due_at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Reason {
    InSyncSet,
    Failover,
    Transfer,
    TakeOver,
}

impl Local {
    pub(super) fn new(
        config: Config,
        outline: Outline,
        applied: Index,
        seed: u64,
        now: Instant,
    ) -> Self {
        // The time and the log make a repeated seed less harmful.
        let parts = [config.id.0, now.as_nanos(), outline.log_id, outline.last().index.0];
        let seed = parts.into_iter().fold(seed, |mix, part| SplitMix64::new(mix).next_u64() ^ part);
        Self {
            config,
            roles: Roles::new(config.id, []),
            proposal: None,
            commit_index: outline.boundary.index,
            restored_commit: Index(0),
            confirmed_in: outline.last().generation,
            log: Log::new(outline),
            complete_write: WriteId(0),
            is_disk_full: false,
            delivered: applied,
            undeliverable: None,
            reader: Reader::Idle,
            outputs: Outputs::default(),
            random: SplitMix64::new(seed),
            stats: Stats::default(),
            now,
            notice_due_at: None,
        }
    }

    pub(super) fn send(&mut self, to: NodeId, body: Body) {
        let Roles { version, generation, .. } = self.roles;
        self.outputs.send(to, Message { version, generation, body });
    }

    pub(super) fn send_roles(&mut self, to: NodeId) {
        self.send(to, Body::Roles(Box::new(self.roles.clone())));
    }

    pub(super) fn broadcast_roles(&mut self) {
        for node in self.roles.replicas.clone() {
            if node != self.config.id {
                self.send_roles(node);
            }
        }
    }

    pub(super) fn write(&mut self, record: Record) -> WriteId {
        let write = self.outputs.persist(record.clone());
        self.log.apply(self.now, write, record);
        write
    }

    pub(super) fn write_identity(&mut self) {
        if self.log.outline.log_id != self.roles.log_id {
            self.write(Record::Identity { log_id: self.roles.log_id });
        }
    }

    pub(super) fn write_complete(&mut self) {
        if !self.log.outline.is_complete() {
            self.complete_write = self.write(Record::Complete);
        }
    }

    pub(super) fn cut(&mut self, last: Index) {
        self.write(Record::Cut { last });
        self.reader = Reader::Idle;
        self.commit_index = self.commit_index.min(last);
        self.restored_commit = self.restored_commit.min(last);
        self.rewind(last);
    }

    pub(super) fn reset(&mut self, boundary: Position) {
        self.write(Record::Reset { boundary });
        self.reader = Reader::Idle;
        self.commit_index = boundary.index;
        self.restored_commit = Index(0);
        // The delivered entries diverge from those of the primary, at an unknown index.
        if self.delivered >= boundary.index {
            self.rewind(Index(0));
        }
    }

    pub(super) fn compact(&mut self, first: Index) {
        // Only a compaction gets the deliveries past a corrupt entry without a copy.
        let due = self.delivered.next();
        let is_stuck =
            self.undeliverable.is_some_and(|it| it.index == due && self.log.outline.holds(it));
        let last_unneeded = if is_stuck { due } else { self.delivered };

        let first = first.min(self.commit_index.min(last_unneeded).next());
        if first > self.log.outline.first() {
            self.write(Record::Compact { first });
        }
    }

    /// Delivers only durable entries, so that the application is never ahead of a restarted log.
    pub(super) fn deliver_committed(&mut self) {
        let last = self.commit_index.min(self.log.durable);
        let boundary = self.log.outline.boundary.index;
        if self.delivered < boundary && last >= boundary {
            self.delivered = boundary;
            self.outputs.deliver(Delivery::Reset { first: boundary.next() });
        }

        while self.delivered < last {
            let range = self.delivered.next()..last.next();
            let max_bytes = self.config.max_push_bytes;
            let Some(entries) = self.reader.read(&self.log, &mut self.outputs, range, max_bytes)
            else {
                return;
            };
            self.delivered = entries.last_index();
            self.outputs.deliver(Delivery::Committed(entries));
        }
        self.reader = Reader::Idle;
    }

    /// Proposes the next generation, with this replica as its primary.
    pub(super) fn claim(&mut self, reason: Reason) {
        // Only a take-over replaces an open proposal.
        if let Some(open) = &self.proposal
            && (reason != Reason::TakeOver || open.reason == Reason::TakeOver)
        {
            return;
        }

        let mut roles = self.roles.next_version();
        // A foreign log may have greater generations than the roles.
        roles.generation = Generation(roles.generation.max(self.last().generation).0 + 1);
        roles.primary = self.config.id;
        let last_take_over = match reason {
            Reason::TakeOver => roles.generation,
            _ => self.roles.last_take_over(),
        };
        roles.set_claim(self.random.next_u64(), last_take_over);

        if roles.log_id == 0 || self.is_foreign() {
            roles.log_id = self.random.next_u64().max(1);
        }
        if reason == Reason::TakeOver {
            roles.in_sync = [self.config.id].into();
        }
        self.propose(roles, reason);
    }

    pub(super) fn propose(&mut self, roles: Roles, reason: Reason) {
        self.proposal = Some(Proposal { roles, reason, made_at: self.now, due_at: self.now });
    }

    /// Gives up a claim. If the authority still accepts it, the replica acts like a restarted
    /// primary, and asks the others again.
    pub(super) fn withdraw(&mut self, reason: Reason) {
        if self.proposal.as_ref().is_some_and(|proposal| proposal.reason == reason) {
            self.proposal = None;
        }
    }

    /// Asks the authority for its roles, by a proposal that it never accepts.
    pub(super) fn reread_roles(&mut self) {
        let roles = Roles::new(self.roles.primary, self.roles.replicas.clone());
        self.outputs.deliver(Delivery::Propose(roles));
    }

    pub(super) fn deliver_proposal(&mut self) {
        // A forgotten take-over would destroy all that is appended until the authority is back.
        let timeout = self.config.append_timeout;
        if self.proposal.as_ref().is_some_and(|it| it.made_at + timeout <= self.now) {
            self.withdraw(Reason::TakeOver);
        }

        if let Some(proposal) = &mut self.proposal
            && proposal.due_at <= self.now
        {
            proposal.due_at = self.now + self.config.primary_timeout / 3;
            self.outputs.deliver(Delivery::Propose(proposal.roles.clone()));
        }
    }

    pub(super) fn overdue_proposal(&self) -> Option<&Roles> {
        self.proposal.as_ref().filter(|it| !self.is_recent(it.made_at)).map(|it| &it.roles)
    }

    pub(super) fn last(&self) -> Position {
        self.log.outline.last()
    }

    pub(super) fn known_commit(&self) -> Index {
        self.commit_index.max(self.restored_commit)
    }

    /// Returns whether the primary may make this replica discard the entries from `first` on.
    pub(super) fn may_discard(&self, first: Index) -> bool {
        let is_overridden = self.roles.last_take_over() > self.confirmed_in;
        first > self.known_commit() || is_overridden
    }

    pub(super) fn last_answer(&self) -> Last {
        let outline = &self.log.outline;
        // A replica with a full disk may be unable to propose. Its unwritten entries were never
        // confirmed, and must not keep the others from a failover. A replica outside the in-sync
        // set may join it by this answer.
        let is_candidate = !self.is_disk_full && self.roles.in_sync.contains(&self.config.id);
        let last = if is_candidate { self.last().index } else { self.log.durable };
        let position = outline.position(last).unwrap_or_default();
        Last { position, completeness: outline.completeness, hears_primary: false }
    }

    pub(super) fn is_durably_complete(&self) -> bool {
        self.log.outline.is_complete() && self.outputs.is_durable(self.complete_write)
    }

    pub(super) fn is_foreign(&self) -> bool {
        let log_id = self.log.outline.log_id;
        let is_other_log = log_id != 0 && log_id != self.roles.log_id;
        is_other_log || self.last().generation > self.roles.generation
    }

    /// Returns whether a peer that was heard at this time counts as running.
    pub(super) fn is_recent(&self, heard_at: Instant) -> bool {
        self.now < heard_at + self.config.primary_timeout
    }

    fn rewind(&mut self, last: Index) {
        if self.delivered > last {
            self.delivered = last;
            // The application may rebuild its state from the storage at once.
            self.outputs.deliver_when_durable(Delivery::Rewound { first: last.next() });
        }
    }
}
