//! Lets the transactions of this node take turns at a Paxos register of the store.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use quorate_replication::leaderless::Ballot;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::timeout;

use super::Replica;
use crate::call::{Miss, Outcome};
use crate::operation::Answer;

/// A register has an entry while a transaction uses it or waits for it.
pub(super) type Queues = BTreeMap<Bytes, Queue>;

#[derive(Default)]
pub(super) struct Queue {
    length: usize,
    handover: Arc<Mutex<Option<Handover>>>,
}

/// Saves the next transaction in the queue its prepare phase.
struct Handover {
    ballot: Ballot,
    value: Bytes,
}

/// The exclusive use of a register at this node. Other nodes may still compete.
pub(crate) struct Turn<'a> {
    /// Allows one accept.
    ballot: Option<Ballot>,
    handover: OwnedMutexGuard<Option<Handover>>,
    ticket: Ticket<'a>,
}

/// A place in a queue.
struct Ticket<'a> {
    replica: &'a Replica,
    register: Bytes,
}

impl Replica {
    pub(crate) async fn take_turn(&self, register: Bytes) -> Outcome<Turn<'_>> {
        let handover = {
            let mut queues = self.queues.lock();
            let queue = queues.entry(register.clone()).or_default();
            queue.length += 1;
            Arc::clone(&queue.handover)
        };
        let ticket = Ticket { replica: self, register };

        // After a longer wait, the coordinator would give up in the middle of the transaction.
        let waiting = timeout(self.timeout / 2, handover.lock_owned());
        let handover = waiting.await.map_err(|_| Miss::Busy)?;
        Ok(Turn { ballot: None, handover, ticket })
    }
}

impl Turn<'_> {
    /// Returns the last accepted value, which may not be chosen yet.
    pub(crate) async fn prepare(&mut self) -> Outcome<Option<Bytes>> {
        if let Some(Handover { ballot, value }) = self.handover.take() {
            self.ballot = Some(ballot);
            return Ok(Some(value));
        }

        let register = self.ticket.register.clone();
        let preparing =
            self.ticket.replica.request_once(move |store, now| Ok(store.prepare(now, register)?));
        let found = preparing.await?;
        self.ballot = found.ballot;
        Ok(found.value().cloned())
    }

    /// Succeeds if `value` is chosen. After [`Miss::TimedOut`], it may still be.
    pub(crate) async fn accept(&mut self, value: Bytes) -> Outcome<()> {
        let ballot = self.ballot.take().ok_or_else(Answer::unexpected)?;
        let register = self.ticket.register.clone();
        let accepting = self
            .ticket
            .replica
            .request_once(move |store, now| Ok(store.accept(now, register, ballot, value)?));
        self.ballot = accepting.await?.ballot;
        Ok(())
    }

    pub(crate) fn has_successor(&self) -> bool {
        let queues = self.ticket.replica.queues.lock();
        queues.get(&self.ticket.register).is_some_and(|queue| queue.length > 1)
    }

    /// Lets a waiting transaction continue as if its prepare had returned `value`.
    pub(crate) fn hand_over(&mut self, value: Bytes) {
        *self.handover = self.ballot.take().map(|ballot| Handover { ballot, value });
    }
}

impl Drop for Ticket<'_> {
    fn drop(&mut self) {
        let mut queues = self.replica.queues.lock();
        match queues.get_mut(&self.register) {
            Some(queue) if queue.length > 1 => queue.length -= 1,
            _ => drop(queues.remove(&self.register)),
        }
    }
}
