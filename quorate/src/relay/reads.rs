//! The reads of this node. Raft confirms them; those that fail because the leader has changed are
//! tried again.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_consensus::raft::{self, ReadId, ReadPolicy};
use quorate_core::Instant;

use super::{Delivery, Relay};
use crate::error::ReadError;

/// The waiting reads of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct Reads {
    last: u64,
    asked: BTreeMap<ReadId, Reading>,
    /// Reads that Raft does not know at present. The next check asks for them.
    waiting: Vec<Reading>,
    /// Whether all entries that were committed before the start of this node are delivered.
    pub(super) is_current: bool,
}

#[derive(Clone, Copy, Debug)]
struct Reading {
    number: u64,
    policy: ReadPolicy,
    /// `None` if the read is tried until it succeeds.
    until: Option<Instant>,
}

impl Reads {
    /// Returns whether a caller waits.
    pub(super) fn have_callers(&self) -> bool {
        self.asked.values().chain(&self.waiting).any(|reading| reading.until.is_some())
    }
}

impl Relay {
    /// Begins a read, and returns its number. It ends with [`Delivery::Read`].
    pub(crate) fn read(&mut self, now: Instant, policy: ReadPolicy) -> u64 {
        self.observe(now);
        self.reads.last += 1;
        let number = self.reads.last;
        if self.is_stopping() {
            self.deliver_read(number, Err(ReadError::Stopped));
        } else {
            let until = Some(self.now + self.config.request_timeout);
            self.ask(Reading { number, policy, until });
        }
        number
    }

    /// Begins a read without a caller, and returns its number. It ends once the state contains
    /// everything that is committed now.
    pub(super) fn confirm(&mut self) -> u64 {
        self.reads.last += 1;
        let number = self.reads.last;
        self.ask(Reading { number, policy: ReadPolicy::Index, until: None });
        number
    }

    fn ask(&mut self, reading: Reading) {
        let now = self.now;
        if let ReadPolicy::Stale { max_age: Duration::MAX, .. } = reading.policy
            && !self.reads.is_current
        {
            // The state may still lack entries of this node's own log. A working cluster has a
            // leader after two election timeouts.
            if now < self.started_at + 2 * self.config.election_timeout.end {
                self.reads.waiting.push(reading);
            } else {
                self.deliver_read(reading.number, Err(ReadError::TooOld { age: Duration::MAX }));
            }
            return;
        }
        let asked = self.raft_mut().map(|raft| raft.read(now, reading.policy));
        match asked {
            Some(Ok(read)) => {
                self.reads.asked.insert(read, reading);
            }
            Some(Err(error)) => self.handle_read_error(reading, error),
            None => self.reads.waiting.push(reading),
        }
    }

    /// Handles the outcome of a read by Raft.
    pub(super) fn handle_read(&mut self, read: ReadId, outcome: Result<(), raft::ReadError>) {
        let Some(reading) = self.reads.asked.remove(&read) else { return };
        match outcome {
            Ok(()) => {
                self.deliver_read(reading.number, Ok(()));
                if reading.until.is_none() && !self.reads.is_current {
                    self.reads.is_current = true;
                    self.checks.note_current();
                    self.check_reads();
                }
            }
            Err(error) => self.handle_read_error(reading, error),
        }
    }

    fn handle_read_error(&mut self, reading: Reading, error: raft::ReadError) {
        let may_wait = reading.until.is_none_or(|until| self.now < until);
        let error = match error {
            _ if reading.until.is_none() => return self.reads.waiting.push(reading),
            raft::ReadError::TooOld { age, .. } => ReadError::TooOld { age },
            raft::ReadError::Full { limit } => ReadError::Full { limit },
            _ if may_wait => return self.reads.waiting.push(reading),
            _ => ReadError::NoLeader,
        };
        self.deliver_read(reading.number, Err(error));
    }

    /// Asks again for the waiting reads, and ends those that have waited too long.
    pub(super) fn check_reads(&mut self) {
        let now = self.now;
        let Reads { asked, waiting, .. } = &mut self.reads;
        asked.retain(|_, reading| {
            let is_late = reading.until.is_some_and(|until| until <= now);
            waiting.extend(is_late.then_some(*reading));
            !is_late
        });
        for reading in std::mem::take(&mut self.reads.waiting) {
            if reading.until.is_none_or(|until| self.now < until) {
                self.ask(reading);
            } else {
                self.deliver_read(reading.number, Err(ReadError::NoLeader));
            }
        }
    }

    fn deliver_read(&mut self, read: u64, outcome: Result<(), ReadError>) {
        self.deliver(Delivery::Read { read, outcome });
    }
}
