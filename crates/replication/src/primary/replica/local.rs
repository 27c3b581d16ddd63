//! The state that a replica keeps across role changes: its log, its progress in delivering entries
//! to the application, and its pending proposal to the authority. Each role gets a `&mut Local`,
//! through which it writes records and sends messages.

use quorate_clocks::Generation;
use quorate_core::{Instant, NodeId, OutputOf, Outputs, SplitMix64, WriteId};

use super::Replica;
use super::reader::Reader;
use crate::primary::horizon::Horizon;
use crate::primary::log::Log;
use crate::primary::message::{Body, LogStatus};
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
    /// The commit index stored before the last restart. It guards against truncation, but a backup
    /// does not deliver up to it, because a take-over may have replaced those entries.
    pub(super) restored_commit: Index,
    /// The last generation whose primary had all committed entries of this log.
    pub(super) confirmed_generation: Generation,
    pub(super) delivered: Index,
    /// The horizon of the application's state, or `None` while that state is empty.
    delivered_horizon: Option<Horizon>,
    /// Set when the next entry to deliver is corrupt and no replica has a copy.
    pub(super) undeliverable: Option<Position>,
    /// The last entry that was found corrupt and without a copy before it was committed.
    pub(super) uncommittable: Option<Position>,
    /// Reads the entries for deliveries.
    pub(super) reader: Reader,
    pub(super) outputs: Outputs<OutputOf<Replica>>,
    pub(super) random: SplitMix64,
    pub(super) stats: Stats,
    pub(super) now: Instant,
    /// The earliest time at which a backup is due to be sent the commit index.
    pub(super) notice_due_at: Option<Instant>,
}

/// A change of the roles that awaits an answer. The authority may already have accepted it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Proposal {
    pub(super) roles: Roles,
    pub(super) reason: Reason,
    made_at: Instant,
    /// When to send the proposal, or to retry it.
    due_at: Instant,
}

/// Why a proposal was made.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Reason {
    /// A replica joins or leaves the in-sync set.
    InSyncSet,
    /// The primary is silent or has restarted.
    Failover,
    /// The primary has handed its role to this replica.
    Transfer,
    /// An operator has forced this replica to lead, accepting the loss of entries.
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
        // Mix in the id, the time and the log, in case the caller reuses a seed.
        let parts = [config.id.0, now.as_nanos(), outline.log_id, outline.last().index.0];
        let seed = parts.into_iter().fold(seed, |mix, part| SplitMix64::new(mix).next_u64() ^ part);
        Self {
            config,
            roles: Roles::new(config.id, []),
            proposal: None,
            commit_index: outline.boundary.index,
            restored_commit: Index(0),
            confirmed_generation: outline.last().generation,
            log: Log::new(outline),
            complete_write: WriteId(0),
            is_disk_full: false,
            delivered: applied,
            delivered_horizon: (applied > Index(0)).then(Horizon::default),
            undeliverable: None,
            uncommittable: None,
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

    /// Records which log this replica belongs to, so that a wrong directory is detected later.
    pub(super) fn write_identity(&mut self) {
        if self.log.outline.log_id != self.roles.log_id {
            self.write(Record::Identity { log_id: self.roles.log_id });
        }
    }

    /// Records that this replica has every entry that it ever confirmed.
    pub(super) fn write_complete(&mut self) {
        if !self.log.outline.is_complete() {
            self.complete_write = self.write(Record::Complete);
        }
    }

    /// Records that this is a compacted log of the present history, with a horizon within it.
    pub(super) fn write_stamp(&mut self) {
        let horizon = Horizon { index: self.last().index, generation: self.roles.generation };
        self.write(Record::stamp(horizon));
    }

    /// Truncates the log after `last`.
    pub(super) fn cut(&mut self, last: Index) {
        self.write(Record::Cut { last });
        self.reader = Reader::Idle;
        self.commit_index = self.commit_index.min(last);
        self.restored_commit = self.restored_commit.min(last);
        self.rewind(last);
    }

    /// Discards the whole log, and continues after `boundary`.
    pub(super) fn reset(&mut self, boundary: Position) {
        self.write(Record::Reset { boundary });
        self.reader = Reader::Idle;
        self.commit_index = boundary.index;
        self.restored_commit = Index(0);
        // If deliveries have reached the boundary, they diverge from the primary's log at an
        // unknown index. The application must start over.
        if self.delivered >= boundary.index {
            self.rewind(Index(0));
        }
    }

    pub(super) fn compact(&mut self, first: Index) {
        // Normally only delivered entries may be compacted. An unrecoverable entry is the
        // exception, because compacting it is the only way to get deliveries past it.
        let due = self.delivered.next();
        let is_stuck = self
            .undeliverable
            .is_some_and(|entry| entry.index == due && self.log.outline.holds(entry));
        let last_unneeded = if is_stuck { due } else { self.delivered };

        let first = first.min(self.commit_index.min(last_unneeded).next());
        if first > self.log.outline.first() {
            self.write(Record::Compact { first });
        }
    }

    /// Delivers the committed entries that are durable locally. The application is therefore never
    /// ahead of the log after a crash.
    pub(super) fn deliver_committed(&mut self) {
        let last = self.commit_index.min(self.log.durable);
        let boundary = self.log.outline.boundary.index;

        // The next entries are compacted, so skip them.
        if self.delivered < boundary && last >= boundary {
            self.restart_deliveries();
        }

        while self.delivered < last {
            let range = self.delivered.next()..last.next();
            let max_bytes = self.config.max_push_bytes;
            let Some(entries) = self.reader.read(&self.log, &mut self.outputs, range, max_bytes)
            else {
                return;
            };

            self.delivered_horizon = match self.delivered_horizon {
                None => Some(entries.horizon),
                Some(horizon) if horizon.misses_tombstones(self.delivered, &entries) => {
                    self.restart_deliveries();
                    continue;
                }
                Some(horizon) => Some(horizon.after(self.delivered, &entries)),
            };
            self.delivered = entries.last_index();
            self.outputs.deliver(Delivery::Committed(entries));
        }
        self.reader = Reader::Idle;
    }

    /// Proposes the next generation, with this replica as its primary.
    pub(super) fn claim(&mut self, reason: Reason) {
        // A take-over replaces a pending proposal of another kind. Anything else has to wait.
        if let Some(open) = &self.proposal
            && (reason != Reason::TakeOver || open.reason == Reason::TakeOver)
        {
            return;
        }

        let mut roles = self.roles.next_version();
        // A log from another cluster (a foreign log) may have higher generations than the roles.
        roles.generation = Generation(roles.generation.max(self.last().generation).0 + 1);
        roles.primary = self.config.id;
        let last_take_over = match reason {
            Reason::TakeOver => roles.generation,
            _ => self.roles.last_take_over(),
        };
        roles.set_claim(self.random.next_u64(), last_take_over);

        // A new or foreign log gets a fresh id. The id 0 means "none".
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

    /// Withdraws the pending proposal if it was made for `reason`. Should the authority still
    /// accept it, the replica acts like a restarted primary and surveys its peers again.
    pub(super) fn withdraw(&mut self, reason: Reason) {
        if self.proposal.as_ref().is_some_and(|proposal| proposal.reason == reason) {
            self.proposal = None;
        }
    }

    /// Reads the roles from the authority by proposing version 0, which is never accepted.
    pub(super) fn reread_roles(&mut self) {
        let roles = Roles::new(self.roles.primary, self.roles.replicas.clone());
        self.outputs.deliver(Delivery::Propose(roles));
    }

    /// Hands the pending proposal to the application, if a first attempt or a retry is due.
    pub(super) fn deliver_proposal(&mut self) {
        // Take-overs expire. If an unreachable authority accepted one much later, it would destroy
        // everything that was appended in the meantime.
        let timeout = self.config.append_timeout;
        if self.proposal.as_ref().is_some_and(|proposal| proposal.made_at + timeout <= self.now) {
            self.withdraw(Reason::TakeOver);
        }

        if let Some(proposal) = &mut self.proposal
            && proposal.due_at <= self.now
        {
            proposal.due_at = self.now + self.config.primary_timeout / 3;
            self.outputs.deliver(Delivery::Propose(proposal.roles.clone()));
        }
    }

    /// Returns the proposed roles if the authority has not answered within `primary_timeout`.
    pub(super) fn overdue_proposal(&self) -> Option<&Roles> {
        let proposal = self.proposal.as_ref()?;
        if self.is_recent(proposal.made_at) { None } else { Some(&proposal.roles) }
    }

    pub(super) fn last(&self) -> Position {
        self.log.outline.last()
    }

    pub(super) fn known_commit(&self) -> Index {
        self.commit_index.max(self.restored_commit)
    }

    /// Returns whether the primary may make this replica discard the entries from `first` on.
    pub(super) fn may_discard(&self, first: Index) -> bool {
        let is_overridden = self.roles.last_take_over() > self.confirmed_generation;
        first > self.known_commit() || is_overridden
    }

    /// Returns whether a take-over has happened since this log last matched that of a primary.
    pub(super) fn predates_take_over(&self) -> bool {
        let horizon = self.log.outline.horizon;
        let matched_in =
            if horizon.is_compacted() { horizon.generation } else { self.confirmed_generation };

        // A replica in sync has either made the take-over, or caught up since.
        matched_in < self.roles.last_take_over() && !self.roles.in_sync.contains(&self.config.id)
    }

    pub(super) const fn is_compacted(&self) -> bool {
        self.log.outline.horizon.is_compacted()
    }

    /// Returns this replica's reply to a failover survey.
    pub(super) fn log_status(&self) -> LogStatus {
        let outline = &self.log.outline;
        // Two kinds of replicas report only their durable entries. One with a full disk may be
        // unable to propose, so its unconfirmed entries must not make the others defer to it. One
        // outside the in-sync set may be added to the set on the strength of this reply.
        let is_candidate = !self.is_disk_full && self.roles.in_sync.contains(&self.config.id);
        let last = if is_candidate { self.last().index } else { self.log.durable };
        let position = outline.position(last).unwrap_or_default();
        LogStatus { position, completeness: outline.completeness, hears_primary: false }
    }

    pub(super) fn is_durably_complete(&self) -> bool {
        self.log.outline.is_complete() && self.outputs.is_durable(self.complete_write)
    }

    /// Returns whether the stored log cannot belong to the current roles.
    pub(super) fn is_foreign(&self) -> bool {
        let log_id = self.log.outline.log_id;
        let is_other_log = log_id != 0 && log_id != self.roles.log_id;
        is_other_log || self.last().generation > self.roles.generation
    }

    /// Returns whether `heard_at` is less than `primary_timeout` ago.
    pub(super) fn is_recent(&self, heard_at: Instant) -> bool {
        self.now < heard_at + self.config.primary_timeout
    }

    /// Tells the application to discard its state, and continues with the first entry of the log.
    fn restart_deliveries(&mut self) {
        self.delivered = self.log.outline.boundary.index;
        self.delivered_horizon = None;
        self.outputs.deliver(Delivery::Reset { first: self.delivered.next() });
    }

    /// Tells the application that the delivered entries after `last` are lost.
    fn rewind(&mut self, last: Index) {
        if self.delivered > last {
            self.delivered = last;
            if last == Index(0) {
                self.delivered_horizon = None;
            }
            // Wait until the truncation is durable, because the application may react by rebuilding
            // its state from the storage.
            self.outputs.deliver_when_durable(Delivery::Rewound { first: last.next() });
        }
    }
}
