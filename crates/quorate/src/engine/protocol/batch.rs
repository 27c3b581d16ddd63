//! The writes of a remote client that share one call and one entry.
//!
//! ```text
//! batch   u128 client | u64 oldest open number | varint count | write, ..
//! write   varint number - oldest | varint stamp | command as `Bytes`
//! ```

use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, Wire, varint};

use crate::engine::protocol::calls::{ANSWER_BYTES_MAX, Answer, WriteOutcome};
use crate::engine::protocol::requests::{Group, Key, Request};
use crate::engine::state::backlog::Backlog;

/// Writes of one client. Each has its own number, and its own outcome.
///
/// # Invariants
///
/// - `writes` is not empty.
/// - Each number is at least `oldest`, and less than [`OPEN_NUMBERS_MAX`] above it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Batch {
    pub(crate) client: u128,
    /// The oldest write of the client that is still open.
    pub(crate) oldest: u64,
    pub(crate) writes: Vec<Write>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Write {
    pub(crate) number: u64,
    /// An index that was committed before the write was first passed to a log.
    pub(crate) stamp: Index,
    pub(crate) command: Bytes,
}

/// The outcomes of the writes of a batch, in their order.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct BatchAnswers {
    /// The entry of the batch.
    index: Index,
    outcomes: Vec<WriteOutcome>,
    /// The size of the answers that one reply can still carry.
    room_bytes: usize,
}

impl Batch {
    /// Returns the key of `write` in the deduplication table.
    pub(crate) const fn key_of(&self, write: &Write) -> Key {
        let request = Request { group: Group::Remote, sender: self.client, number: write.number };
        Key { request, oldest: self.oldest }
    }

    /// Returns an upper bound of the size of the encoded writes.
    pub(crate) fn bytes(&self) -> usize {
        self.writes.iter().map(|write| WRITE_BYTES + write.command.len()).sum()
    }
}

impl BatchAnswers {
    pub(crate) fn new(index: Index, writes: usize) -> Self {
        Self { index, outcomes: Vec::with_capacity(writes), room_bytes: ANSWER_BYTES_MAX }
    }

    /// Adds the encoded answer of the next write, or `None` if its outcome is unknown.
    pub(crate) fn push(&mut self, answer: Option<Bytes>) {
        let outcome = match answer {
            Some(answer) if answer.len() <= self.room_bytes => {
                self.room_bytes -= answer.len();
                WriteOutcome::Answer(answer)
            }
            Some(answer) if answer.len() <= ANSWER_BYTES_MAX => WriteOutcome::AskAgain,
            // The table lacks the answer, or no reply could carry it.
            Some(_) | None => WriteOutcome::Unknown,
        };
        self.outcomes.push(outcome);
    }

    /// Adds a write that has not ended.
    pub(crate) fn push_open(&mut self) {
        self.outcomes.push(WriteOutcome::AskAgain);
    }

    /// Adds the answers to `backlog`. The client must ask again for those that find it full.
    pub(crate) fn fit_into(&mut self, backlog: &Arc<Backlog>) {
        for outcome in &mut self.outcomes {
            match outcome {
                WriteOutcome::Answer(answer) if backlog.has_room_for(answer) => backlog.add(answer),
                WriteOutcome::Answer(_) => *outcome = WriteOutcome::AskAgain,
                WriteOutcome::AskAgain | WriteOutcome::Unknown => {}
            }
        }
    }

    pub(crate) const fn writes(&self) -> usize {
        self.outcomes.len()
    }

    pub(crate) fn unknown_writes(&self) -> usize {
        self.outcomes.iter().filter(|outcome| **outcome == WriteOutcome::Unknown).count()
    }
}

impl From<BatchAnswers> for Answer {
    fn from(BatchAnswers { index, outcomes, .. }: BatchAnswers) -> Self {
        Self::Written { index, outcomes }
    }
}

impl Wire for Batch {
    fn encode(&self, out: &mut BytesMut) {
        out.reserve(HEAD_BYTES + self.bytes());
        out.put_u128_le(self.client);
        out.put_u64_le(self.oldest);
        varint::put(self.writes.len() as u64, out);
        for Write { number, stamp, command } in &self.writes {
            varint::put(number - self.oldest, out);
            varint::put(stamp.0, out);
            command.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let client = input.try_get_u128_le()?;
        let oldest = input.try_get_u64_le()?;
        let count = varint::take_count("writes", 3, input)?;
        if !(1..=WRITES_MAX).contains(&count) {
            return Err(DecodeError::OutOfRange { field: "writes", found: count as u64 });
        }
        let mut writes = Vec::with_capacity(count);
        for _ in 0..count {
            let found = varint::take("number", input)?;
            let Some(number) = oldest.checked_add(found).filter(|_| found < OPEN_NUMBERS_MAX)
            else {
                return Err(DecodeError::OutOfRange { field: "number", found });
            };
            let stamp = Index(varint::take("stamp", input)?);
            writes.push(Write { number, stamp, command: Bytes::decode(input)? });
        }
        Ok(Self { client, oldest, writes })
    }
}

/// The distance between the oldest open write of a client and its newest one. It limits the answers
/// that the deduplication table holds for one client.
pub(crate) const OPEN_NUMBERS_MAX: u64 = 1 << 16;

/// The number of writes in a batch.
pub(crate) const WRITES_MAX: usize = 4096;

/// The most bytes that a write needs beside its command.
pub(crate) const WRITE_BYTES: usize = 20;

const HEAD_BYTES: usize = 26;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_answers_that_find_the_backlog_full_are_dropped() {
        let backlog = Arc::default();
        let batches = [(); 4].map(|()| {
            let mut answers = BatchAnswers::new(Index(1), 2);
            answers.push(Some(vec![0; 7 << 20].into()));
            answers.push(Some("short".into()));
            answers.fit_into(&backlog);
            answers.outcomes
        });
        assert!(matches!(batches[2][..], [WriteOutcome::Answer(_), WriteOutcome::Answer(_)]));
        assert!(matches!(batches[3][..], [WriteOutcome::AskAgain, WriteOutcome::Answer(_)]));
    }
}
