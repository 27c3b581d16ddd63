//! The log as a core sees it: the actions that wait for a write, the part that a restart needs, and
//! the numbers by which a restart notices a missing record.
//!
//! ```text
//! sequence       5   6   7 | 8   9   10 | 11      8 to 10 are the state, written anew
//! first_needed   1   1   1 | 1   1   8  | 8       the log is complete if it has 8 to 11
//! ```

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, WriteId, varint};

/// The writes of a core, with the actions `A` that wait for them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Journal<A> {
    pub(crate) last_write: WriteId,
    pub(crate) durable: WriteId,
    /// The number of records since the last rewrite of the state, also of former generations.
    pub(crate) record_count: usize,
    pub(crate) first_needed: WriteId,
    /// The last sequence number of former generations. Write `w` has the number `replayed + w`.
    replayed: u64,
    /// The replay had all sequence numbers from this one to `replayed`.
    contiguous_from: u64,
    /// The sequence number of the first record that a restart needs.
    needed_from: u64,
    /// The pending compactions, oldest first.
    cuts: VecDeque<Cut>,
    /// The waiting actions, in the order of their writes.
    actions: VecDeque<Waiting<A>>,
}

/// An action that may run once `write` is durable.
#[derive(Clone, Debug, Eq, PartialEq)]
struct Waiting<A> {
    write: WriteId,
    action: A,
}

/// The place of a record in its log. Records of format version 1 have none.
///
/// Its format is `sequence`, and `sequence - first_needed`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Position {
    /// The number of the record, from 1, across all generations.
    pub(crate) sequence: u64,
    /// The number of the first record that a restart needs, if this one is the last.
    pub(crate) first_needed: u64,
}

/// The next value of `first_needed`, which holds once `write` is durable.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Cut {
    write: WriteId,
    first_needed: WriteId,
}

impl<A> Journal<A> {
    pub(crate) const fn new() -> Self {
        Self {
            last_write: WriteId(0),
            durable: WriteId(0),
            record_count: 0,
            first_needed: WriteId(0),
            replayed: 0,
            contiguous_from: 1,
            needed_from: 1,
            cuts: VecDeque::new(),
            actions: VecDeque::new(),
        }
    }

    /// Notes a record of a former generation.
    pub(crate) fn note_replayed(&mut self, position: Option<Position>) {
        self.record_count += 1;
        let Some(Position { sequence, first_needed }) = position else { return };
        if sequence.saturating_sub(self.replayed) > 1 {
            // A gap. It is harmless if a later record declares the missing ones obsolete.
            self.contiguous_from = sequence;
        }
        self.replayed = self.replayed.max(sequence);
        if first_needed > self.needed_from {
            self.needed_from = first_needed;
            // The storage still returns obsolete records. They are no reason for another rewrite.
            let needed = usize::try_from(sequence - first_needed + 1).unwrap_or(usize::MAX);
            self.record_count = self.record_count.min(needed);
        }
    }

    /// Counts the next write, and returns the position for its record.
    pub(crate) fn next_position(&mut self) -> Position {
        self.last_write.0 += 1;
        self.record_count += 1;
        Position { sequence: self.sequence_of(self.last_write), first_needed: self.needed_from }
    }

    /// Makes `action` wait for all writes so far.
    pub(crate) fn after_write(&mut self, action: A) {
        self.actions.push_back(Waiting { write: self.last_write, action });
    }

    /// Makes the next record declare all records up to and including `last` obsolete. The storage
    /// may drop them once that record is durable.
    pub(crate) fn cut_with_next_write(&mut self, last: WriteId) {
        let first_needed = WriteId(last.0 + 1);
        self.needed_from = self.sequence_of(first_needed);
        self.cuts.push_back(Cut { write: WriteId(self.last_write.0 + 1), first_needed });
    }

    /// Notes that `durable` is durable, and removes the actions that may run.
    pub(crate) fn take_ready(&mut self, durable: WriteId) -> Vec<A> {
        self.durable = self.durable.max(durable);
        while let Some(cut) = self.cuts.front()
            && cut.write <= durable
        {
            self.first_needed = cut.first_needed;
            self.cuts.pop_front();
        }
        let ready = self.actions.partition_point(|waiting| waiting.write <= durable);
        self.actions.drain(..ready).map(|waiting| waiting.action).collect()
    }

    /// Returns the sequence number of the last needed record that is missing from the log.
    pub(crate) fn missing(&self) -> Option<u64> {
        (self.contiguous_from > self.needed_from).then(|| self.contiguous_from - 1)
    }

    /// Returns the sequence number of a write of this generation.
    pub(crate) const fn sequence_of(&self, write: WriteId) -> u64 {
        self.replayed.saturating_add(write.0)
    }
}

impl Wire for Position {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.sequence, out);
        varint::put(self.sequence - self.first_needed, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let sequence = varint::take("sequence", input)?;
        let distance = varint::take("distance", input)?;
        if distance >= sequence {
            return Err(DecodeError::OutOfRange { field: "first_needed", found: distance });
        }
        Ok(Self { sequence, first_needed: sequence - distance })
    }
}
