//! Moves the leadership, for a caller at any node.
//!
//! The leader refuses proposals during a transfer. It is therefore asked only once in a term, and
//! never for a target that is known to be down.

use quorate_consensus::Term;
use quorate_core::{Instant, NodeId};

use super::message::Body;
use super::{Delivery, Relay};
use crate::engine::error::WriteError;
use crate::engine::protocol::requests::Request;

/// A transfer for which a caller at this node waits.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    request: Request,
    /// `None` for any other voter.
    to: Option<NodeId>,
    asked: Option<Asked>,
    deadline: Instant,
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    leader: NodeId,
    term: Term,
}

impl Relay {
    /// Begins a transfer. It ends with [`Delivery::Changed`] or [`Delivery::Ended`].
    pub(crate) fn transfer(&mut self, now: Instant, to: Option<NodeId>) -> Request {
        self.observe(now);
        let request = self.next_request();
        let deadline = self.now + self.config.request_timeout;
        self.transfers.push(Transfer { request, to, asked: None, deadline });
        self.check_transfers();
        request
    }

    /// Asks the leader for new transfers, and answers the callers of those that have ended.
    pub(super) fn check_transfers(&mut self) {
        for mut transfer in std::mem::take(&mut self.transfers) {
            let request = transfer.request;
            match self.continue_transfer(&mut transfer) {
                Some(Ok(())) => self.deliver(Delivery::Changed { request }),
                Some(Err(error)) => self.deliver(Delivery::Ended { request, error }),
                None => self.transfers.push(transfer),
            }
        }
    }

    /// Hands leadership over. A late copy of the message has another `term`, and is ignored.
    pub(super) fn handle_transfer(&mut self, term: Term, to: Option<NodeId>) {
        if self.raft.status().term == term {
            // After an error, the leader stays, and the caller learns this at its deadline.
            _ = self.raft.transfer_leadership(self.now, to);
        }
    }

    /// Returns the outcome of `transfer`, or `None` if its caller must still wait.
    fn continue_transfer(&mut self, transfer: &mut Transfer) -> Option<Result<(), WriteError>> {
        let is_late = self.now >= transfer.deadline;
        let Some(leader) = self.leader else {
            // After a definite error, a client would repeat the call, and move the leader twice.
            let error =
                if transfer.asked.is_some() { WriteError::Unknown } else { WriteError::NoLeader };
            return is_late.then_some(Err(error));
        };
        let is_done = match transfer.to {
            Some(to) => leader == to,
            None => transfer.asked.is_some_and(|asked| asked.leader != leader),
        };
        if is_done {
            return Some(Ok(()));
        }
        if is_late {
            let reason = "no other node has taken over in time";
            return Some(Err(WriteError::NotTransferred { reason }));
        }
        let term = self.raft.status().term;
        if transfer.asked.is_some_and(|asked| asked.term == term) {
            return None;
        }
        if let Some(reason) = self.transfer_obstacle(leader, transfer.to) {
            return Some(Err(WriteError::NotTransferred { reason }));
        }
        if transfer.asked.is_none() {
            // The target has one election timeout to catch up, and one for its election.
            transfer.deadline = self.now + 2 * self.config.election_timeout.end;
        }
        transfer.asked = Some(Asked { leader, term });
        if leader == self.config.node {
            self.handle_transfer(term, transfer.to);
        } else {
            self.send(leader, Body::Transfer { term, to: transfer.to });
        }
        None
    }

    fn transfer_obstacle(&self, leader: NodeId, to: Option<NodeId>) -> Option<&'static str> {
        let voters = &self.raft.membership().voters;
        let is_running = |node: NodeId| node == self.config.node || !self.is_silent(node);
        match to {
            Some(to) if !voters.contains(&to) => Some("the target is no voter"),
            Some(to) if !is_running(to) => Some("the target does not answer"),
            None if !voters.iter().any(|node| *node != leader && is_running(*node)) => {
                Some("no other voter answers")
            }
            Some(_) | None => None,
        }
    }
}
