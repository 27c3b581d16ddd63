//! The open writes of a client: their numbers, stamps and outcomes. Performs no I/O.
//!
//! ```text
//! push --> queued --take--> in a call --answer or final refusal--> ended
//!            ^                  |
//!            +------------------+ refused for now, or unknown
//! ```
//!
//! # Invariants
//!
//! - A write never changes its number.
//! - A write that may be in a log ends with its answer or as unknown.
//! - A write keeps its stamp once it may be in a log. The cluster applies it only if that stamp is
//!   at least the floor of the deduplication table, so a forgotten write is never applied again.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::Index;
use quorate_core::Instant;

use super::ClientError;
use crate::engine::protocol::batch::{Batch, OPEN_NUMBERS_MAX, WRITE_BYTES, WRITES_MAX, Write};
use crate::engine::protocol::calls::{Answer, WriteOutcome};

/// The writes of one client. `C` is the caller of a write.
#[derive(Debug)]
pub(crate) struct Session<C> {
    client: u128,
    last_number: u64,
    open: BTreeMap<u64, Open<C>>,
    /// The open writes that are in no call.
    queued: BTreeSet<u64>,
    queued_bytes: usize,
    stamp: Option<Stamp>,
    /// The size of the longest command that the nodes accept.
    max_command_bytes: usize,
    /// Why the last attempts have failed. `None` after a success.
    last_failure: Option<Failure>,
}

#[derive(Debug)]
struct Failure {
    error: ClientError,
    /// The number of the newest write at the time of the error.
    last_number: u64,
}

#[derive(Debug)]
struct Open<C> {
    command: Bytes,
    caller: C,
    /// No attempt begins after this time, because no refusal would arrive before the timeout.
    last_chance: Instant,
    stamp: Index,
    may_be_applied: bool,
    /// Whether a batch with this write was refused because of one of its commands.
    travels_alone: bool,
}

#[derive(Clone, Copy, Debug)]
struct Stamp {
    index: Index,
    at: Instant,
}

/// The next task of a client.
#[derive(Debug)]
pub(crate) enum Step {
    Idle,
    /// Make a linearizable read, and pass its result to `note_stamp` or `note_error`.
    RenewStamp,
    /// Make this call, and pass its result to `handle_result`.
    Send(Attempt),
}

#[derive(Debug)]
pub(crate) struct Attempt {
    pub(crate) batch: Batch,
    /// The stamp of the writes that cannot be in a log yet, if there are some.
    pub(crate) new_stamp: Option<Index>,
    /// The earliest `last_chance` of the writes.
    pub(crate) last_chance: Instant,
}

/// A write that has ended, with its encoded answer.
#[derive(Debug)]
pub(crate) struct Ended<C> {
    pub(crate) caller: C,
    pub(crate) result: Result<Bytes, ClientError>,
}

impl<C> Session<C> {
    /// Makes the session of `client`, which must be a random number.
    pub(crate) const fn new(client: u128) -> Self {
        Self {
            client,
            last_number: 0,
            open: BTreeMap::new(),
            queued: BTreeSet::new(),
            queued_bytes: 0,
            stamp: None,
            max_command_bytes: usize::MAX,
            last_failure: None,
        }
    }

    /// Queues a write, and returns its number.
    pub(crate) fn push(&mut self, command: Bytes, caller: C, last_chance: Instant) -> u64 {
        self.last_number += 1;
        let open = Open {
            command,
            caller,
            last_chance,
            stamp: Index::ZERO,
            may_be_applied: false,
            travels_alone: false,
        };
        self.open.insert(self.last_number, open);
        self.enqueue(self.last_number);
        self.last_number
    }

    /// Returns the next task. Adds the writes that have had their last chance to `ended`.
    pub(crate) fn next_step(&mut self, now: Instant, ended: &mut Vec<Ended<C>>) -> Step {
        // All writes have the same timeout, so the oldest ones are late first.
        while let Some(&number) = self.queued.first()
            && self.open[&number].last_chance < now
        {
            ended.extend(self.abandon(number));
        }
        let Some(first) = self.queued.first() else { return Step::Idle };
        let is_fresh = |stamp: &Stamp| now < stamp.at + STAMP_AGE_MAX;
        let fresh_stamp = self.stamp.filter(is_fresh).map(|stamp| stamp.index);
        if fresh_stamp.is_none() && !self.open[first].may_be_applied {
            return Step::RenewStamp;
        }
        self.take_batch(fresh_stamp).map_or(Step::Idle, Step::Send)
    }

    /// Handles the result of the call with the writes `numbers`. Adds those that end to `ended`.
    pub(crate) fn handle_result(
        &mut self,
        now: Instant,
        numbers: &[u64],
        result: Result<Answer, ClientError>,
        ended: &mut Vec<Ended<C>>,
    ) {
        match result {
            Ok(Answer::Written { index, outcomes })
                if (1..=numbers.len()).contains(&outcomes.len()) =>
            {
                self.note_stamp(now, index);
                // A busy node takes only the first writes. The others are in no log.
                for &number in &numbers[outcomes.len()..] {
                    self.enqueue(number);
                }
                for (&number, outcome) in numbers.iter().zip(outcomes) {
                    match outcome {
                        WriteOutcome::Answer(answer) => ended.extend(self.end(number, Ok(answer))),
                        WriteOutcome::Unknown => {
                            ended.extend(self.end(number, Err(ClientError::Unknown)));
                        }
                        WriteOutcome::AskAgain => self.repeat_unknown(number),
                    }
                }
            }
            // The table has forgotten other clients since the stamp. New writes get another one.
            Ok(Answer::Stale { index }) => {
                self.note_stamp(now, index);
                for &number in numbers {
                    self.enqueue(number);
                }
            }
            // An answer that does not fit the call proves nothing.
            Ok(_) | Err(ClientError::Unknown) => {
                for &number in numbers {
                    self.repeat_unknown(number);
                }
            }
            Err(error) => self.handle_refusal(numbers, error, ended),
        }
    }

    /// Notes an `index` that was applied at about `now`.
    pub(crate) fn note_stamp(&mut self, now: Instant, index: Index) {
        let index = self.stamp.map_or(index, |stamp| stamp.index.max(index));
        self.stamp = Some(Stamp { index, at: now });
        self.last_failure = None;
    }

    pub(crate) fn note_max_command_bytes(&mut self, bytes: u64) {
        self.max_command_bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
    }

    /// Handles the failure of [`Step::RenewStamp`]. A final error ends the queued writes.
    pub(crate) fn note_error(&mut self, error: ClientError, ended: &mut Vec<Ended<C>>) {
        if is_worth_a_repeat(&error) {
            self.remember(error);
        } else {
            self.refuse_queued(&error, ended);
        }
    }

    /// Ends all queued writes with `error`.
    pub(crate) fn refuse_queued(&mut self, error: &ClientError, ended: &mut Vec<Ended<C>>) {
        for number in self.queued.clone() {
            ended.extend(self.refuse(number, error.clone()));
        }
    }

    /// Ends a write whose caller no longer waits. Returns `None` if it has ended already.
    pub(crate) fn abandon(&mut self, number: u64) -> Option<Ended<C>> {
        if !self.queued.contains(&number) {
            // The write is in a call.
            return self.end(number, Err(ClientError::Unknown));
        }
        let error = self.last_failure.as_ref().map(|failure| failure.error.clone());
        self.refuse(number, error.unwrap_or(ClientError::Full))
    }

    /// Returns the queue to the writes of a call that was dropped without a result.
    pub(crate) fn handle_dropped(&mut self, numbers: &[u64]) {
        for &number in numbers {
            self.repeat_unknown(number);
        }
    }

    pub(crate) fn open_writes(&self) -> usize {
        self.open.len()
    }

    pub(crate) fn has_queued(&self) -> bool {
        !self.queued.is_empty()
    }

    /// Returns whether the next batch would gain nothing by waiting for further writes.
    pub(crate) fn has_full_batch(&self) -> bool {
        self.queued_bytes >= self.batch_bytes()
            || self.queued.first().is_some_and(|number| self.open[number].travels_alone)
    }

    fn batch_bytes(&self) -> usize {
        BATCH_BYTES.min(self.max_command_bytes)
    }

    fn take_batch(&mut self, fresh_stamp: Option<Index>) -> Option<Attempt> {
        let (&oldest, first) = self.open.first_key_value()?;
        let mut attempt = Attempt {
            batch: Batch { client: self.client, oldest, writes: Vec::new() },
            new_stamp: None,
            last_chance: first.last_chance,
        };
        let mut room = self.batch_bytes();
        while let Some(&number) = self.queued.first()
            && number - oldest < OPEN_NUMBERS_MAX
            && attempt.batch.writes.len() < WRITES_MAX
            && let Some(open) = self.open.get_mut(&number)
        {
            let bytes = open.bytes();
            if attempt.batch.writes.is_empty() {
                attempt.last_chance = open.last_chance;
            } else if bytes > room || open.travels_alone {
                break;
            }
            if !open.may_be_applied {
                let Some(stamp) = fresh_stamp else { break };
                open.stamp = stamp;
                attempt.new_stamp = Some(stamp);
            }
            let command = open.command.clone();
            attempt.batch.writes.push(Write { number, stamp: open.stamp, command });
            room = if open.travels_alone { 0 } else { room.saturating_sub(bytes) };
            self.queued.remove(&number);
            self.queued_bytes -= bytes;
        }
        (!attempt.batch.writes.is_empty()).then_some(attempt)
    }

    /// Handles an error that proves that this attempt has put no write into a log.
    fn handle_refusal(&mut self, numbers: &[u64], error: ClientError, ended: &mut Vec<Ended<C>>) {
        let is_of_one_command = matches!(
            error,
            ClientError::NotUpgraded { .. }
                | ClientError::TooLarge { .. }
                | ClientError::Echo { .. }
        );
        let must_split = is_of_one_command && numbers.len() > 1;
        if !must_split && !is_worth_a_repeat(&error) {
            for &number in numbers {
                ended.extend(self.refuse(number, error.clone()));
            }
            return;
        }
        for &number in numbers {
            if let Some(open) = self.open.get_mut(&number) {
                open.travels_alone |= must_split;
            }
            self.enqueue(number);
        }
        if !must_split {
            self.remember(error);
        }
    }

    /// Keeps the error that says most. A reply counts only while a write of its time is open, or
    /// the last words of a dead node would explain all later failures.
    fn remember(&mut self, error: ClientError) {
        let keeps_earlier = self.last_failure.as_ref().is_some_and(|earlier| {
            let is_recent = self.open.range(..=earlier.last_number).next().is_some();
            is_recent && earlier.error.says_more_than(&error)
        });
        if !keeps_earlier {
            self.last_failure = Some(Failure { error, last_number: self.last_number });
        }
    }

    fn repeat_unknown(&mut self, number: u64) {
        if let Some(open) = self.open.get_mut(&number) {
            open.may_be_applied = true;
        }
        self.enqueue(number);
    }

    fn enqueue(&mut self, number: u64) {
        if let Some(open) = self.open.get(&number)
            && self.queued.insert(number)
        {
            self.queued_bytes += open.bytes();
        }
    }

    /// Ends a write with `error`, or as unknown if an earlier attempt may have applied it.
    fn refuse(&mut self, number: u64, error: ClientError) -> Option<Ended<C>> {
        let may_be_applied = self.open.get(&number)?.may_be_applied;
        self.end(number, Err(if may_be_applied { ClientError::Unknown } else { error }))
    }

    fn end(&mut self, number: u64, result: Result<Bytes, ClientError>) -> Option<Ended<C>> {
        let open = self.open.remove(&number)?;
        if self.queued.remove(&number) {
            self.queued_bytes -= open.bytes();
        }
        Some(Ended { caller: open.caller, result })
    }
}

impl<C> Open<C> {
    const fn bytes(&self) -> usize {
        WRITE_BYTES + self.command.len()
    }
}

const fn is_worth_a_repeat(error: &ClientError) -> bool {
    error.is_transient() || error.is_of_one_node()
}

/// An older stamp may be close to the floor. One lost attempt would then end a write as unknown.
const STAMP_AGE_MAX: Duration = Duration::from_secs(10);

/// The size of a batch, unless its only command is longer. It takes 4 s at 128 kbit/s.
const BATCH_BYTES: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_explains_only_the_writes_that_were_open_at_its_time() {
        let refused = ClientError::Unreachable { address: "a:1".into(), cause: "refused".into() };
        for reply in [ClientError::Full, ClientError::NoLeader, ClientError::DiskFull] {
            let mut session = Session::new(1);
            let mut ended = Vec::new();
            let early = session.push(Bytes::new(), (), Instant::default());
            session.note_error(reply.clone(), &mut ended);
            let late = session.push(Bytes::new(), (), Instant::default());
            session.note_error(refused.clone(), &mut ended);
            ended.extend(session.abandon(early));
            session.note_error(refused.clone(), &mut ended);
            ended.extend(session.abandon(late));
            let results: Vec<_> = ended.into_iter().map(|write| write.result).collect();
            assert_eq!(results, [Err(reply), Err(refused.clone())]);
        }
    }
}
