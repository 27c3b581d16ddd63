//! Skips a command that stops every node, once the operator has noted it on a majority of voters.
//!
//! The documentation of `skip_entry` shows the steps.

use std::collections::VecDeque;

use quorate_consensus::raft::Delivery as RaftDelivery;
use quorate_consensus::{Entry, LogId};
use quorate_core::{Instant, NodeId};

use super::{Delivery, Event, Relay};
use crate::engine::admin::status::{PeerProblem, Reason};

/// The entries that the operator has noted, and the deliveries that wait for one of them.
#[derive(Clone, Debug)]
pub(super) struct Skips {
    pub(super) notes: Vec<LogId>,
    held: Option<Held>,
}

#[derive(Clone, Debug)]
struct Held {
    /// The noted entry.
    entry: Entry,
    /// The deliveries after it.
    later: VecDeque<RaftDelivery>,
    since: Instant,
    /// Only replies to later probes count.
    after_probe: u64,
    /// Whether this node has reported that it must stop.
    is_refused: bool,
}

impl Skips {
    pub(super) const fn new(notes: Vec<LogId>) -> Self {
        Self { notes, held: None }
    }

    pub(super) const fn is_holding(&self) -> bool {
        self.held.is_some()
    }
}

impl Relay {
    /// Returns the part of `delivery` that comes before the next noted entry, and keeps the rest.
    pub(super) fn hold_before_skip(&mut self, delivery: RaftDelivery) -> Option<RaftDelivery> {
        if let Some(held) = &mut self.skips.held {
            held.later.push_back(delivery);
            return None;
        }
        let RaftDelivery::Committed(mut entries) = delivery else { return Some(delivery) };
        if let Some(at) = entries.iter().position(|entry| self.skips.notes.contains(&entry.id())) {
            let later = entries.split_off(at + 1);
            self.skips.held = Some(Held {
                entry: entries.remove(at),
                later: VecDeque::from([RaftDelivery::Committed(later)]),
                since: self.now,
                after_probe: self.probes.number,
                is_refused: false,
            });
            self.probes.is_due = true;
            self.control_deliveries();
        }
        (!entries.is_empty()).then_some(RaftDelivery::Committed(entries))
    }

    /// Skips the held entry if a majority agrees, or stops this node if a member has applied it.
    pub(super) fn check_skip(&mut self) {
        let Some(held) = self.skips.held.as_ref().filter(|held| !held.is_refused) else { return };
        let id = held.entry.id();
        let has_applied = |node: &NodeId| {
            let reply = self.peer(*node).map(|peer| &peer.reply);
            reply.is_some_and(|it| it.applied >= id.index && !it.skips.contains(&id))
        };
        // Skipping an entry that a member has applied would make the states differ.
        let own = self.has_store_applied(id.index).then_some(self.config.node);
        let applier = own.or_else(|| self.other_members().find(has_applied));
        if let Some(node) = applier {
            self.notify(Event::NotSkipped { entry: id, node });
            if let Some(held) = &mut self.skips.held {
                held.is_refused = true;
            }
            return;
        }
        // Each member that runs gets the time to report that it has applied the entry.
        let is_late = self.now >= held.since + self.config.election_timeout.end;
        let has_replied =
            |node| self.peer_after(node, held.after_probe).is_some() || self.is_silent(node);
        let are_all_heard = is_late || self.other_members().all(has_replied);
        if are_all_heard && self.is_majority(|node| self.has_note(node, id)) {
            self.skip();
        }
    }

    /// Returns the voters that lack the note for the held entry.
    pub(super) fn skip_problems(&self) -> Vec<PeerProblem> {
        let Some(held) = &self.skips.held else { return Vec::new() };
        let id = held.entry.id();
        let voters = self.raft.membership().voters.iter().copied();
        let problem = |node| PeerProblem { node, reason: Reason::DoesNotSkip { index: id.index } };
        voters.filter(|node| !self.has_note(*node, id)).map(problem).collect()
    }

    /// Returns the notes that peers may count. An entry that the store has applied stays applied.
    pub(super) fn valid_notes(&self) -> Vec<LogId> {
        self.skips
            .notes
            .iter()
            .copied()
            .filter(|note| !self.has_store_applied(note.index))
            .collect()
    }

    fn has_note(&self, node: NodeId, id: LogId) -> bool {
        node == self.config.node
            || self.peer(node).is_some_and(|peer| peer.reply.skips.contains(&id))
    }

    fn skip(&mut self) {
        let Some(Held { entry, later, .. }) = self.skips.held.take() else { return };
        self.note_committed(std::slice::from_ref(&entry));
        // Empty nodes have no note, so they must never receive the entry.
        self.saving.drop_log_to(entry.index);
        self.deliver(Delivery::Skipped(entry));
        for delivery in later {
            if let Some(delivery) = self.hold_before_skip(delivery) {
                self.handle_raft_delivery(delivery);
            }
        }
        self.control_deliveries();
        self.check_snapshot();
    }
}
