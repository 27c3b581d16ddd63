//! The application of a replica: it follows the committed entries, and answers producers.

pub(super) mod leader;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_replication::primary::{
    Delivery, Entries, Event, Index, Replica, Role, Roles, Unfinished,
};
use quorate_replication::{Copies, Generation, Instant, NodeId};
use quorate_transactions::streams::Serial;
use quorate_transport::Application;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};

use self::leader::{Leader, Output};
use super::entry::{Content, Entry, LOST, Mark};
use super::reader::Reader;
use super::summary::Summary;
use super::{Appended, View};
use crate::batch::Checked;
use crate::errors::{Error, Result};

pub(super) struct Sequencer {
    id: NodeId,
    view: View,
    /// The summary of the committed entries.
    summary: Summary,
    duty: Duty,
    waiting: BTreeMap<Index, Waiting>,
    pub(super) is_disk_full: bool,
    /// Whether the next election follows `--recover`, which the roles do not record.
    follows_recovery: bool,
    links: Links,
}

/// The ways from the driver to other tasks.
pub(super) struct Links {
    pub(super) reader: Arc<Reader>,
    pub(super) view: watch::Sender<View>,
    /// Like `view`, but wakes only for transactions and new duties, and not for plain batches.
    pub(super) transactions: watch::Sender<View>,
    pub(super) roles: watch::Sender<Roles>,
    pub(super) proposal: watch::Sender<Option<Roles>>,
    pub(super) halt: mpsc::Sender<Halt>,
}

/// Why the state no longer matches the log, so that the replica must be opened again.
pub(super) enum Halt {
    Rewound,
    Unreadable(Index),
}

/// The sender of a batch.
pub(super) struct Producer {
    pub(super) copies: Copies,
    /// The transaction to which the coordinator has admitted the batch.
    pub(super) serial: Option<Serial>,
    /// Whether its first batch in this log may have any sequence.
    pub(super) may_continue: bool,
    pub(super) reply: oneshot::Sender<Result<Appended>>,
    pub(super) _room: [OwnedSemaphorePermit; 2],
}

struct Waiting {
    producer: Producer,
    offset: i64,
}

enum Duty {
    Following,
    /// The predecessor may have reported any entry as committed, so clients wait until all are.
    Elected,
    /// The log may have lost its tail. Clients wait until no group is past its end.
    TakingOver,
    Leading(Box<Leader>),
    Halted,
}

impl Sequencer {
    pub(super) fn new(id: NodeId, links: Links, follows_recovery: bool) -> Self {
        let view = *links.view.borrow();
        Self {
            id,
            view,
            summary: Summary::new(),
            duty: Duty::Following,
            waiting: BTreeMap::new(),
            is_disk_full: false,
            follows_recovery,
            links,
        }
    }

    pub(super) fn produce(
        &mut self,
        replica: &mut Replica,
        now: Instant,
        checked: &Checked,
        producer: Producer,
    ) {
        let accepted = self
            .lead(replica, now, |leader, output| leader.append_batch(output, checked, &producer));
        match accepted {
            Ok(accepted) => {
                self.waiting.insert(accepted.index, Waiting { producer, offset: accepted.offset });
            }
            // The producer may have closed its connection.
            Err(error) => _ = producer.reply.send(Err(error)),
        }
    }

    /// Appends a checkpoint, if this replica leads.
    pub(super) fn checkpoint(&mut self, replica: &mut Replica, now: Instant) {
        // Retention asks again after a refusal.
        _ = self.lead(replica, now, Leader::append_checkpoint);
    }

    /// Removes the entries before `first`.
    pub(super) fn compact(&mut self, replica: &mut Replica, now: Instant, first: Mark) {
        replica.compact(now, first.index);
        if replica.status().first == first.index {
            self.view.first = Some(first);
            self.publish();
        }
    }

    /// Runs `act` if this replica leads.
    pub(super) fn lead<T>(
        &mut self,
        replica: &mut Replica,
        now: Instant,
        act: impl FnOnce(&mut Leader, &mut Output<'_>) -> Result<T>,
    ) -> Result<T> {
        // The replica may be ahead of its events.
        let is_current = replica.status().generation == self.view.generation;
        let (Duty::Leading(leader), true) = (&mut self.duty, is_current) else {
            return Err(Error::NotLeaderOrFollower);
        };
        let resume_at = self.view.checkpoint.index;
        let outcome = act(leader, &mut Output { replica, now, resume_at });
        self.publish();
        outcome
    }

    fn apply(&mut self, entries: &Entries) -> Result<(), Halt> {
        for stored in entries {
            if stored.data.is_empty() {
                self.pass(stored.index);
                // Only decided transactions are compacted, and their commit markers are removed.
                self.summary.open.clear();
                self.view.is_exact = false;
                continue;
            }
            if stored.data == LOST {
                self.pass(stored.index);
                self.links.reader.note_lost(stored.index);
                continue;
            }

            let unreadable = || Halt::Unreadable(stored.index);
            let entry = Entry::decode(stored.index, stored.data.clone()).ok_or_else(unreadable)?;
            let mark = entry.mark;
            self.summary.apply(&entry);
            if let Content::Checkpoint(summary) = entry.content {
                self.summary = Summary::decode(summary).ok_or_else(unreadable)?;
                self.view.checkpoint = mark;
                self.view.is_exact = true;
            }

            // The first entry at the time of opening may have been replaced since.
            if self.view.first.is_none_or(|first| first.index >= mark.index) {
                self.view.first = Some(mark);
            }
            self.view.committed = mark;
        }

        let starts = || self.summary.open.values().map(|open| open.start);
        self.view.first_open = starts().min_by_key(|start| start.index);
        self.view.last_opened = starts().map(|start| start.index).max();
        self.view.last_abort = self.summary.last_abort;
        self.view.deleted_before = self.summary.deleted_before;

        if entries.last().is_some_and(|last| !last.data.is_empty() && last.data != LOST) {
            self.links.reader.remember(&self.view.committed);
        }
        Ok(())
    }

    /// Passes the entries up to `last`, which are compacted or lost. A later one has their offsets.
    fn pass(&mut self, last: Index) {
        let index = self.view.committed.index.next();
        self.view.first.get_or_insert(Mark { index, ..self.view.committed });
        self.view.committed.index = last;
    }

    fn answer(&mut self, index: Index, outcome: Result<usize, Unfinished>) {
        let Some(Waiting { producer, offset }) = self.waiting.remove(&index) else { return };
        _ = producer.reply.send(match outcome {
            Ok(_) => Ok(Appended { offset, start_offset: self.view.start_offset() }),
            Err(Unfinished::TooFewInSync { .. }) => Err(Error::NotEnoughReplicasAfterAppend),
            Err(Unfinished::TimedOut) => Err(Error::RequestTimedOut),
            Err(_) => Err(Error::NotLeaderOrFollower),
        });
    }

    /// The entries from `first` on include a checkpoint, which restores the summary.
    fn restart_at(&mut self, first: Index) {
        self.summary = Summary::new();
        self.view = View::new(self.view.generation, None, first);
    }

    fn halt(&mut self, reason: Halt) {
        self.duty = Duty::Halted;
        // Only the first reason counts.
        _ = self.links.halt.try_send(reason);
    }

    fn change_role(&mut self, role: Role, generation: Generation) {
        if !matches!(self.duty, Duty::Halted) {
            self.duty = if role == Role::Primary { Duty::Elected } else { Duty::Following };
            self.view.generation = generation;
        }
    }

    /// Updates the duty and the view from the status of the replica.
    pub(super) fn advance(&mut self, replica: &Replica) {
        let status = replica.status();
        let has_committed_all = status.last.index == self.view.committed.index;
        if matches!(self.duty, Duty::Elected)
            && has_committed_all
            && status.generation == self.view.generation
        {
            // Only a later entry proves that some leader has finished the last take-over.
            let is_unfinished = |roles: &Roles| status.last.generation < roles.last_take_over();
            if self.follows_recovery || replica.roles().is_some_and(is_unfinished) {
                self.duty = Duty::TakingOver;
            } else {
                self.begin_leading();
            }
        }

        self.view.is_working_follower = matches!(self.duty, Duty::Following)
            && status.is_complete
            && status.primary.is_some()
            && replica.roles().is_some_and(|roles| roles.in_sync.contains(&self.id));
        self.publish();
    }

    pub(super) fn finish_take_over(&mut self, generation: Generation) {
        if matches!(self.duty, Duty::TakingOver) && self.view.generation == generation {
            self.follows_recovery = false;
            self.begin_leading();
            self.publish();
        }
    }

    fn begin_leading(&mut self) {
        self.duty = Duty::Leading(Box::new(Leader::new(&self.view, self.summary.clone())));
    }

    fn publish(&mut self) {
        self.view.is_taking_over = matches!(self.duty, Duty::TakingOver);
        self.view.leadership = match &self.duty {
            Duty::Leading(leader) => {
                self.view.end_offset = leader.end_offset();
                Ok(())
            }
            Duty::Elected | Duty::TakingOver => Err(Error::LeaderNotAvailable),
            Duty::Following | Duty::Halted => Err(Error::NotLeaderOrFollower),
        };
        let new = self.view;
        self.links.transactions.send_if_modified(|view| {
            let old = std::mem::replace(view, new);
            old.leadership != new.leadership
                || old.last_opened != new.last_opened
                || old.is_taking_over != new.is_taking_over
        });
        self.links.view.send_if_modified(|view| {
            let old = std::mem::replace(view, new);
            old.leadership != new.leadership
                || old.is_working_follower != new.is_working_follower
                || old.committed.index != new.committed.index
        });
    }
}

impl Application<Replica> for Sequencer {
    fn deliver(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Committed(entries) => {
                if let Err(reason) = self.apply(&entries) {
                    self.halt(reason);
                }
            }
            Delivery::Appended { index, outcome } => self.answer(index, outcome),
            Delivery::Propose(roles) => {
                self.links.proposal.send_replace(Some(roles));
            }
            Delivery::Reset { first } => self.restart_at(first),
            Delivery::Rewound { .. } => self.halt(Halt::Rewound),
        }
    }

    fn deliver_to(&mut self, replica: &mut Replica, _: Instant, delivery: Delivery) {
        if matches!(delivery, Delivery::Committed(_)) {
            self.links.reader.store.protect(replica);
        }
        self.deliver(delivery);
        self.advance(replica);
    }

    fn event_to(&mut self, replica: &mut Replica, _: Instant, event: Event) {
        match event {
            Event::RoleChanged { role, generation } => self.change_role(role, generation),
            Event::Assigned(roles) => {
                self.links.roles.send_replace(roles);
            }
            _ => {}
        }
        self.advance(replica);
    }

    fn storage_full(&mut self, is_full: bool) {
        self.is_disk_full = is_full;
    }
}
