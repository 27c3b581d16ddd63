//! The requests of this node and of its clients. Each is repeated, under the same ticket, until it
//! has an outcome or its time is over.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate::ClientError;
use quorate::internal::Ticket;
use quorate_core::{Instant, SplitMix64};

use super::{Action, Relay};
use crate::message::Note;
use crate::request::{Extent, Outcome, Read, Request};

#[derive(Debug)]
pub(super) struct Asking {
    /// Identifies this start in the deduplication tables.
    sender: u128,
    /// Begins at random, so that no outcome for an earlier start fits.
    next_id: u64,
    open: BTreeMap<u64, Open>,
    pub(super) is_review_due: bool,
}

#[derive(Debug)]
struct Open {
    key: Bytes,
    request: Request,
    deadline: Instant,
    /// The receiver of the last attempt, and when to give that attempt up.
    attempt: Option<(u32, Instant)>,
    patience: Duration,
    was_sent: bool,
}

impl Asking {
    pub(super) fn new(random: &mut SplitMix64) -> Self {
        let sender = u128::from(random.next_u64()) << 64 | u128::from(random.next_u64());
        Self {
            sender,
            next_id: random.next_u64() >> 2,
            open: BTreeMap::new(),
            is_review_due: false,
        }
    }
}

impl Relay {
    /// Begins a write, and returns the id of its answer. Only a remote client has a `ticket`.
    pub(crate) fn write(
        &mut self,
        now: Instant,
        key: Bytes,
        command: Bytes,
        ticket: Option<Ticket>,
    ) -> u64 {
        let Asking { sender, next_id: number, ref open, .. } = self.asking;
        let oldest = open.keys().next().copied().unwrap_or(number);
        let ticket = ticket.unwrap_or(Ticket { sender, number, oldest, stamp: 0 });
        self.ask(now, key, Request::Write { ticket, command }, self.setup.config.request_timeout)
    }

    pub(crate) fn ask(
        &mut self,
        now: Instant,
        key: Bytes,
        request: Request,
        within: Duration,
    ) -> u64 {
        self.observe(now);
        let id = self.asking.next_id;
        self.asking.next_id += 1;
        let mut open = Open {
            key,
            request,
            deadline: now + within,
            attempt: None,
            patience: self.election_timeout(),
            was_sent: false,
        };
        self.dispatch(id, &mut open);
        self.asking.open.insert(id, open);
        id
    }

    pub(super) fn handle_outcome(&mut self, from: u32, id: u64, outcome: Outcome) {
        let Some(mut open) = self.asking.open.remove(&id) else { return };
        let result = match outcome {
            Outcome::Done { result } => Ok(result),
            Outcome::Unknown => Err(ClientError::Unknown),
            Outcome::Again => {
                if open.attempt.is_some_and(|(node, _)| node == from) && !open.is_for_catalog() {
                    open.attempt = None;
                    self.routes.forget_leader(&open.key, from);
                    self.dispatch(id, &mut open);
                }
                self.asking.open.insert(id, open);
                return;
            }
        };
        self.actions.push_back(Action::Answer { id, result });
    }

    pub(super) fn review_requests(&mut self) {
        self.asking.is_review_due = false;
        let mut requests = std::mem::take(&mut self.asking.open);
        let is_crowded = requests.len() > self.setup.config.max_requests / 2;
        requests.retain(|&id, open| {
            if self.now < open.deadline {
                self.dispatch(id, open);
                // One range without a quorum must not take the room of all others.
                let gives_way =
                    is_crowded && open.attempt.is_none() && self.is_range_down(&open.key);
                if !gives_way {
                    return true;
                }
            }
            // No refusal is definite, because the network may have repeated the attempt.
            let may_be_in_log = open.was_sent && matches!(open.request, Request::Write { .. });
            let error = if may_be_in_log { ClientError::Unknown } else { ClientError::NoLeader };
            self.actions.push_back(Action::Answer { id, result: Err(error) });
            false
        });
        self.asking.open = requests;
    }

    fn dispatch(&mut self, id: u64, open: &mut Open) {
        if let Some((node, _)) = open.attempt.take_if(|(_, until)| *until <= self.now) {
            // A search is short, and on a slow link its answer shows that the attempt has arrived.
            self.routes.forget_leader(&open.key, node);
            open.patience = open.patience.saturating_mul(2);
        }
        let is_stale = matches!(
            open.request,
            Request::Read { read: Read { extent: Extent::StaleKey { .. }, .. } }
        );
        let is_untried =
            !open.was_sent || open.attempt.is_some_and(|(node, _)| node == self.setup.node);
        let is_local = open.is_for_catalog()
            || (is_stale && is_untried && self.replica_for(&open.key).is_some());
        let target = if is_local { Some(self.setup.node) } else { self.routes.leader(&open.key) };
        let Some(target) = target.filter(|node| self.is_heard(*node)) else {
            return self.search(&open.key);
        };
        if open.attempt.is_some_and(|(node, _)| node == target) {
            return;
        }
        // By now, this node has heard the time of the leader.
        if let Request::Write { ticket, .. } = &mut open.request
            && ticket.sender == self.asking.sender
            && !open.was_sent
        {
            ticket.stamp = self.time();
        }
        open.was_sent = true;
        open.attempt = Some((target, self.now + open.patience));
        self.send(
            target,
            Note::Request { id, key: open.key.clone(), request: open.request.clone() },
        );
    }
}

impl Open {
    const fn is_for_catalog(&self) -> bool {
        matches!(self.request, Request::Read { read: Read { extent: Extent::Catalog, .. } })
    }
}
