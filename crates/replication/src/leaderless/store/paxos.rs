//! Paxos on one key, built from the quorum writes and reads of the store.
//!
//! Replicas only merge, so they cannot reject an old ballot. Instead, each *step* writes the key
//! and then reads it. Of two competing steps, at least one sees the write of the other. The state
//! is an ordinary value, so moves, repairs and rebuilds cover it too.

use quorate_core::{Bytes, BytesMut, Instant, Reply, RequestId, Wire as _};

use super::Store;
use super::versions::Write;
use crate::Copies;
use crate::leaderless::item::{self, Value};
use crate::leaderless::register::{Promise, Proposal, Register};
use crate::leaderless::{Ballot, Failed, Found, Refused};

/// Accompanies the two requests of a `prepare` or an `accept`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Step {
    kind: Kind,
    ballot: Ballot,
    /// `None` during the write. During the read, the id of the write, which the caller knows.
    reply_to: Option<RequestId>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Kind {
    Prepare,
    Accept,
}

impl Store {
    /// Begins a linearizable change of `key`, which must be used for nothing else. Takes two round
    /// trips to a quorum, each with its own timeout.
    ///
    /// The reply has a [`ballot`](Found::ballot) and the last accepted value, **which may not be
    /// chosen yet**. Derive the next value from it, and call [`accept`](Self::accept). To read the
    /// key, accept the same value again. Do not delete the key while it has callers, because that
    /// also deletes their promises.
    ///
    /// Source: Gafni and Lamport, "Disk Paxos" (2003); Rystsov, "`CASPaxos`" (2018).
    ///
    /// # Errors
    ///
    /// See [`Refused`]. The reply is [`Refused::Preempted`] if another caller has a higher ballot.
    #[doc(alias("compare and set", "lightweight transaction"))]
    pub fn prepare(&mut self, now: Instant, key: Bytes) -> Result<RequestId, Refused> {
        self.update_clock(now);
        let mut register = self.register(&key)?;

        // Deleting the key resets its round. `last_round` keeps this node from repeating a round,
        // which would make a used ballot valid again.
        let highest = register.promised.round.max(self.last_round);
        let round = highest.checked_add(1).ok_or(Refused::NoRegister)?;
        self.last_round = round;
        let promise = Promise { round, writer: self.local.identity.writer };
        register.promised = promise;

        let ballot = Ballot { position: item::position(&key), promise, sequence: 0 };
        self.begin_step(key, &register, Step { kind: Kind::Prepare, ballot, reply_to: None })
    }

    /// Proposes `value` with a ballot from this node. On success, the value is chosen, and the
    /// reply has a ballot for the next value. Takes two round trips to a quorum.
    ///
    /// # Errors
    ///
    /// [`Refused::Preempted`] if the ballot is no longer valid, or has been used. After a reply of
    /// [`Failed::Contended`] or a timeout, the value may still be chosen.
    pub fn accept(
        &mut self,
        now: Instant,
        key: Bytes,
        ballot: Ballot,
        value: Bytes,
    ) -> Result<RequestId, Refused> {
        self.update_clock(now);
        let mut register = self.register(&key)?;

        // Only the writer of a ballot knows for certain whether it has been used.
        let Ballot { position, promise, sequence } = ballot;
        let is_own =
            promise.writer == self.local.identity.writer && position == item::position(&key);
        if !is_own || register.promised != promise || register.has_used(ballot) {
            return Err(Refused::Preempted);
        }

        register.accepted = Some(Proposal { promise, sequence, value });
        self.begin_step(key, &register, Step { kind: Kind::Accept, ballot, reply_to: None })
    }

    /// Returns the last accepted value in the local copy of `key`, which may not be chosen.
    #[must_use]
    pub fn peek_accepted(&self, key: &[u8]) -> Option<Bytes> {
        Some(Register::of(&self.peek(key)).ok()?.accepted?.value)
    }

    /// Handles the end of the write or the read of a step.
    pub(super) fn continue_step(
        &mut self,
        key: &Bytes,
        step: Step,
        reply: Reply<Result<Found, Failed>>,
    ) {
        let request = step.reply_to.unwrap_or(reply.request);
        let outcome = match reply.outcome {
            Ok(_) if step.reply_to.is_none() => {
                // The write has succeeded, so begin the read. It skips backpressure, because the
                // number of open requests does not grow.
                let reading = Step { reply_to: Some(request), ..step };
                match self.open_request(key.clone(), None, Copies::Quorum, Some(reading)) {
                    Ok(_) => return,
                    Err(refused) => Err(refused.into()),
                }
            }
            Ok(found) => step.judge(&found).map_err(Failed::from),
            Err(failed) => Err(failed),
        };

        let outcome = match outcome {
            // The value has been written, so the next proposer may adopt it.
            Err(Failed::Refused(_)) if step.kind == Kind::Accept => Err(Failed::Contended),
            other => other,
        };
        self.local.outputs.deliver(Reply { request, outcome });
    }

    /// Returns the local state of a register.
    fn register(&self, key: &[u8]) -> Result<Register, Refused> {
        self.local.quorum(key, Copies::Quorum)?;
        self.admit(key, None)?;
        // A step cannot wait for a rebuild, which changes the writer id.
        if !self.local.is_complete() {
            return Err(Refused::Refilling);
        }
        Register::of(&self.peek(key))
    }

    /// Writes `register`, the merge of the local siblings, in their place.
    fn begin_step(
        &mut self,
        key: Bytes,
        register: &Register,
        step: Step,
    ) -> Result<RequestId, Refused> {
        let mut encoded = BytesMut::new();
        register.encode(&mut encoded);
        let slot = self.local.table.get(step.ballot.position, &key);
        let seen = slot.map(|slot| slot.item.siblings().context()).unwrap_or_default();
        let write = Write { value: Value(Some(encoded.freeze())), seen: Some(seen) };

        self.admit(&key, Some(&write))?;
        self.open_request(key, Some(write), Copies::Quorum, Some(step))
    }
}

impl Step {
    /// Returns the reply for the caller, given the result of the read.
    fn judge(self, found: &Found) -> Result<Found, Refused> {
        let register = Register::of(found)?;
        if register.promised != self.ballot.promise {
            return Err(Refused::Preempted);
        }

        let mut ballot = self.ballot;
        if self.kind == Kind::Accept {
            ballot.sequence += 1;
        }
        let values = register.accepted.into_iter().map(|proposal| proposal.value).collect();
        Ok(Found { values, ballot: Some(ballot), ..Found::default() })
    }
}
