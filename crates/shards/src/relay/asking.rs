//! The requests of this node and of its clients. Each is repeated, under the same ticket, until it
//! has an outcome or its time is over.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate::ClientError;
use quorate::internal::Ticket;
use quorate_core::{Instant, SplitMix64};

use super::trials::Trial;
use super::{Action, Relay};
use crate::command::SPAN_PREFIX;
use crate::message::Note;
use crate::request::{Extent, Outcome, Read, Request, Requester};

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
    purpose: Purpose,
    trial: Trial,
    attempt: Option<Attempt>,
    /// The time for one attempt. It doubles.
    patience: Duration,
    was_sent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Purpose {
    Client,
    /// Only the compatibility check of a write.
    Trial,
    /// A chunk of the frozen replica `source`.
    Merge {
        source: u32,
    },
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    node: u32,
    ends_at: Instant,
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

    /// Returns the command and the compatibility check of a write that no leader has seen.
    pub(super) fn trial_of(&mut self, id: u64) -> Option<(Bytes, &mut Trial)> {
        let open = self.open.get_mut(&id)?;
        match &open.request {
            Request::Write { command, .. } if !open.was_sent => {
                Some((command.clone(), &mut open.trial))
            }
            _ => None,
        }
    }

    /// The stamp is set at the first attempt.
    fn next_ticket(&self) -> Ticket {
        let oldest = self.open.keys().next().copied().unwrap_or(self.next_id);
        Ticket { sender: self.sender, number: self.next_id, oldest, stamp: 0 }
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
        let ticket = ticket.unwrap_or_else(|| self.asking.next_ticket());
        self.ask(now, key, Request::Write { ticket, command }, self.setup.config.request_timeout)
    }

    /// Checks whether all binaries read `command`, and returns the id of the answer.
    pub(crate) fn try_command(&mut self, now: Instant, key: Bytes, command: Bytes) -> u64 {
        self.observe(now);
        let request = Request::Write { ticket: self.asking.next_ticket(), command };
        self.open_request(Purpose::Trial, key, request, self.setup.config.request_timeout)
    }

    pub(crate) fn ask(
        &mut self,
        now: Instant,
        key: Bytes,
        request: Request,
        within: Duration,
    ) -> u64 {
        self.observe(now);
        self.open_request(Purpose::Client, key, request, within)
    }

    pub(super) fn open_request(
        &mut self,
        purpose: Purpose,
        key: Bytes,
        request: Request,
        within: Duration,
    ) -> u64 {
        let id = self.asking.next_id;
        self.asking.next_id += 1;

        let mut open = Open {
            key,
            request,
            deadline: self.now + within,
            purpose,
            trial: Trial::default(),
            attempt: None,
            patience: self.election_timeout(),
            was_sent: false,
        };
        if purpose == Purpose::Trial {
            self.asking.is_review_due = true;
        } else {
            self.dispatch(id, &mut open);
        }
        self.asking.open.insert(id, open);
        id
    }

    pub(super) fn handle_outcome(&mut self, from: u32, id: u64, outcome: Outcome) {
        let id = id & !Requester::KEEPS_SOMES;
        match outcome {
            Outcome::Done { result } => self.end_request(id, Ok(result)),
            Outcome::Unknown => self.end_request(id, Err(ClientError::Unknown)),
            Outcome::Again => {
                let Some(mut open) = self.asking.open.remove(&id) else { return };
                // The catalog has no other route, so its reads wait for the end of their attempt.
                if open.is_at(from) && !open.is_for_catalog() {
                    open.attempt = None;
                    self.routes.forget_leader(&open.key, from);
                    self.dispatch(id, &mut open);
                }
                self.asking.open.insert(id, open);
            }
        }
    }

    pub(super) fn end_request(&mut self, id: u64, result: Result<Bytes, ClientError>) {
        let Some(open) = self.asking.open.remove(&id) else { return };
        match open.purpose {
            Purpose::Client | Purpose::Trial => {
                self.actions.push_back(Action::Answer { id, result });
            }
            Purpose::Merge { source } => self.handle_merge_answer(source, result),
        }
    }

    pub(super) fn review_requests(&mut self) {
        self.asking.is_review_due = false;
        let mut requests = std::mem::take(&mut self.asking.open);
        let is_crowded = requests.len() > self.setup.config.max_requests / 2;

        let mut ended = Vec::new();
        for (&id, open) in &mut requests {
            if self.now >= open.deadline {
                ended.push((id, Err(open.failure())));
            } else if open.purpose == Purpose::Trial {
                if self.passes_trial(id, open) {
                    ended.push((id, Ok(Bytes::new())));
                }
            } else {
                self.dispatch(id, open);
                // One range without a quorum must not take the room of all others.
                if is_crowded && open.attempt.is_none() && self.is_range_down(&open.key) {
                    ended.push((id, Err(open.failure())));
                }
            }
        }

        self.asking.open = requests;
        for (id, result) in ended {
            self.end_request(id, result);
        }
    }

    /// Sends the request, unless an attempt at the right node is running.
    fn dispatch(&mut self, id: u64, open: &mut Open) {
        // A cluster of one needs no connections, so the hold of its host alone would not stop it.
        if self.joining.is_restore_unconfirmed {
            return;
        }

        if let Some(expired) = open.attempt.take_if(|attempt| attempt.ends_at <= self.now) {
            // A search is short, and on a slow link its answer shows that the attempt has arrived.
            self.routes.forget_leader(&open.key, expired.node);
            open.patience = open.patience.saturating_mul(2);
        }

        let Some(target) = self.target_of(open) else { return self.search(&open.key) };
        if open.is_at(target) || !self.passes_trial(id, open) {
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
        open.attempt = Some(Attempt { node: target, ends_at: self.now + open.patience });
        let id = id | Requester::KEEPS_SOMES;
        self.send(
            target,
            Note::Request { id, key: open.key.clone(), request: open.request.clone() },
        );
    }

    fn target_of(&self, open: &Open) -> Option<u32> {
        let own = self.setup.node;
        if open.is_for_catalog() {
            return Some(own);
        }

        // A stale read goes to the leader only after the replica of this node has refused it.
        let is_stale = matches!(
            open.request,
            Request::Read { read: Read { extent: Extent::StaleKey { .. }, .. } }
        );
        let is_untried = !open.was_sent || open.is_at(own);
        if is_stale && is_untried && self.replica_for(&open.key).is_some() {
            return Some(own);
        }
        self.routes.leader(&open.key).filter(|leader| self.is_reachable(*leader))
    }

    /// Returns whether the other binaries are known to read the request.
    fn passes_trial(&mut self, id: u64, open: &mut Open) -> bool {
        let Request::Write { command, .. } = &open.request else { return true };
        if open.was_sent || command.starts_with(SPAN_PREFIX) {
            return true;
        }
        self.continue_trial(id, &open.key, command, &mut open.trial)
    }
}

impl Open {
    fn is_at(&self, node: u32) -> bool {
        self.attempt.is_some_and(|attempt| attempt.node == node)
    }

    const fn is_for_catalog(&self) -> bool {
        matches!(self.request, Request::Read { read: Read { extent: Extent::Catalog, .. } })
    }

    /// Returns the error with which the request ends if it gets no outcome.
    const fn failure(&self) -> ClientError {
        // No refusal is definite, because the network may have repeated the attempt.
        let may_be_in_log = self.was_sent && matches!(self.request, Request::Write { .. });
        if may_be_in_log { ClientError::Unknown } else { ClientError::NoLeader }
    }
}
