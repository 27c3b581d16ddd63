//! The reads of this node. Raft confirms them; those that fail because the leader has changed are
//! tried again.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_consensus::raft::{self, ReadId, ReadPolicy};
use quorate_core::Instant;

use super::{Delivery, Relay};
use crate::engine::error::ReadError;

/// The waiting reads of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    last_number: u64,
    /// The reads that Raft is confirming.
    asked: BTreeMap<ReadId, OpenRead>,
    /// Reads that Raft does not know at present. The next tick passes them to Raft.
    waiting: Vec<OpenRead>,
    /// Whether all entries that were committed before the start of this node are delivered.
    pub(super) is_current: bool,
    /// Whether the state has also applied these entries.
    pub(super) is_replayed: bool,
}

#[derive(Clone, Copy, Debug)]
struct OpenRead {
    number: u64,
    policy: ReadPolicy,
    /// `None` for a barrier read, which is tried until it succeeds.
    deadline: Option<Instant>,
}

impl OpenRead {
    const fn is_barrier(&self) -> bool {
        self.deadline.is_none()
    }

    fn is_late(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| deadline <= now)
    }
}

impl Reads {
    /// Returns whether a caller waits.
    pub(super) fn have_callers(&self) -> bool {
        self.asked.values().chain(&self.waiting).any(|open| !open.is_barrier())
    }
}

impl Relay {
    /// Begins a read, and returns its number. It ends with [`Delivery::Read`].
    pub(crate) fn read(&mut self, now: Instant, policy: ReadPolicy) -> u64 {
        self.read_within(now, policy, Duration::MAX)
    }

    /// Like [`read`](Self::read), for a caller that waits at most `patience` for a leader.
    pub(crate) fn read_within(
        &mut self,
        now: Instant,
        policy: ReadPolicy,
        patience: Duration,
    ) -> u64 {
        self.observe(now);
        self.reads.last_number += 1;
        let number = self.reads.last_number;
        if self.is_stopping() {
            self.deliver_read(number, Err(ReadError::Stopped));
        } else {
            let deadline = Some(self.now + self.config.request_timeout.min(patience));
            self.ask(OpenRead { number, policy, deadline });
        }
        number
    }

    /// Begins a read without a caller, and returns its number. It ends once the state contains
    /// everything that is committed now.
    pub(super) fn begin_barrier_read(&mut self) -> u64 {
        self.reads.last_number += 1;
        let number = self.reads.last_number;
        self.ask(OpenRead { number, policy: ReadPolicy::Index, deadline: None });
        number
    }

    /// Passes a read to Raft, or keeps it for the next tick.
    fn ask(&mut self, open: OpenRead) {
        let now = self.now;
        if let ReadPolicy::Stale { max_age: Duration::MAX, .. } = open.policy
            && !self.reads.is_current
        {
            // Raft would allow this read at once, but the state may still lack entries of this
            // node's own log. The read waits for as long as a working cluster needs for a leader.
            if now < self.started_at + 2 * self.config.election_timeout.end {
                self.reads.waiting.push(open);
            } else {
                self.deliver_read(open.number, Err(ReadError::TooOld { age: Duration::MAX }));
            }
            return;
        }

        // A cluster of one needs no connections, so the hold of its host alone would not stop it.
        // Writes wait too, for the barrier.
        let is_held = self.is_restore_unconfirmed;
        let Some(raft) = self.raft_mut().filter(|_| !is_held) else {
            self.reads.waiting.push(open);
            return;
        };
        match raft.read(now, open.policy) {
            Ok(read) => {
                self.reads.asked.insert(read, open);
            }
            Err(error) => self.handle_read_error(open, error),
        }
    }

    /// Handles the outcome of a read by Raft.
    pub(super) fn handle_read(&mut self, read: ReadId, outcome: Result<(), raft::ReadError>) {
        let Some(open) = self.reads.asked.remove(&read) else { return };
        match outcome {
            Ok(()) => {
                self.deliver_read(open.number, Ok(()));
                // The first barrier read shows that the node has caught up after its start.
                if open.is_barrier() && !self.reads.is_current {
                    self.reads.is_current = true;
                    self.checks.note_current();
                    self.check_reads();
                }
            }
            Err(error) => self.handle_read_error(open, error),
        }
    }

    fn handle_read_error(&mut self, open: OpenRead, error: raft::ReadError) {
        if open.is_barrier() {
            self.reads.waiting.push(open);
            return;
        }
        let error = match error {
            raft::ReadError::TooOld { age, .. } => ReadError::TooOld { age },
            raft::ReadError::Full { limit } => ReadError::Full { limit },
            _ if open.is_late(self.now) => ReadError::NoLeader,
            // No leader has confirmed the read, but the next one may.
            _ => {
                self.reads.waiting.push(open);
                return;
            }
        };
        self.deliver_read(open.number, Err(error));
    }

    /// Asks again for the waiting reads, and ends those that have waited too long.
    pub(super) fn check_reads(&mut self) {
        let now = self.now;
        let Reads { asked, waiting, .. } = &mut self.reads;
        // Late reads move to `waiting`, and end in the loop below.
        asked.retain(|_, open| {
            let is_late = open.is_late(now);
            if is_late {
                waiting.push(*open);
            }
            !is_late
        });
        for open in std::mem::take(&mut self.reads.waiting) {
            if open.is_late(now) {
                self.deliver_read(open.number, Err(ReadError::NoLeader));
            } else {
                self.ask(open);
            }
        }
    }

    fn deliver_read(&mut self, read: u64, outcome: Result<(), ReadError>) {
        self.deliver(Delivery::Read { read, outcome });
    }
}
