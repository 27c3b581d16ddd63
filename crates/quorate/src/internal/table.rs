//! The deduplication table of one range. Times in milliseconds take the place of indexes, so that a
//! stamp is valid in every range.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, Wire, varint};

use crate::engine::protocol::requests::{Group, Key, Known, Request, Requests};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Table(Requests);

/// Identifies a write on all of its routes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Ticket {
    pub sender: u128,
    pub number: u64,
    /// The oldest write of this sender that is still open.
    pub oldest: u64,
    /// A time before the first attempt.
    pub stamp: u64,
}

impl Table {
    /// Calls `apply` unless the write may have been applied. Returns the answer, if it is known.
    /// `time` must not decrease.
    pub fn apply_once<E>(
        &mut self,
        ticket: Ticket,
        time: u64,
        apply: impl FnOnce() -> Result<Option<Bytes>, E>,
    ) -> Result<Option<Bytes>, E> {
        let Ticket { sender, number, oldest, stamp } = ticket;
        let key = Key { request: Request { group: Group::Remote, sender, number }, oldest };
        Ok(match self.0.look_up_remote(key, Index(stamp), Index(time)) {
            Known::New => {
                let answer = apply()?;
                self.0.store_remote(key, answer.clone(), Index(time));
                answer
            }
            Known::Applied(answer) => answer,
            Known::TooOld => None,
        })
    }

    /// Adds the writes that the table of another range remembers.
    pub fn absorb(&mut self, other: Self) {
        self.0.absorb(other.0);
    }

    /// Forgets enough to be encoded in `max_bytes`. Repeats of forgotten writes end as unknown.
    pub fn shrink_to(&mut self, max_bytes: usize) {
        self.0.shrink_to(max_bytes);
    }

    /// Forgets the senders that have not written since `time`.
    pub fn forget_idle(&mut self, time: u64) {
        self.0.forget_idle(Index(time));
    }
}

impl Wire for Table {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Requests::decode(input).map(Self)
    }
}

/// ```text
/// sender: u128 | number: u64 | oldest: u64 | stamp: u64
/// ```
impl Wire for Ticket {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u128_le(self.sender);
        varint::put(self.number, out);
        varint::put(self.oldest, out);
        varint::put(self.stamp, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            sender: input.try_get_u128_le()?,
            number: varint::take("number", input)?,
            oldest: varint::take("oldest", input)?,
            stamp: varint::take("stamp", input)?,
        })
    }
}
