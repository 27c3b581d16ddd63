//! The state of Paxos in one key. `store/paxos.rs` has the protocol.

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, varint};

use super::item::take_flag;
use super::{Found, Refused};

/// The permission to [accept](super::Store::accept) one value, at the node that has prepared it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Ballot {
    /// The hash of the key.
    pub(super) position: u64,
    pub(super) promise: Promise,
    /// The number of values that were chosen under this promise.
    pub(super) sequence: u64,
}

/// A merge keeps the greater of each field, so the order of writes does not matter.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Register {
    pub(super) promised: Promise,
    pub(super) accepted: Option<Proposal>,
}

/// Ordered by round. The writer id makes the promises of different runs and nodes distinct.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Promise {
    pub(super) round: u64,
    pub(super) writer: u64,
}

/// Ordered by promise, and then by sequence.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Proposal {
    pub(super) promise: Promise,
    pub(super) sequence: u64,
    pub(super) value: Bytes,
}

impl Register {
    /// Merges the siblings of a key.
    pub(super) fn of(found: &Found) -> Result<Self, Refused> {
        let mut merged = Self::default();
        for value in &found.values {
            let mut rest = value.clone();
            let sibling = Self::decode(&mut rest).map_err(|_| Refused::NoRegister)?;
            if !rest.is_empty() {
                return Err(Refused::NoRegister);
            }

            merged.promised = merged.promised.max(sibling.promised);
            // `None` is less than every proposal.
            merged.accepted = merged.accepted.max(sibling.accepted);
        }
        Ok(merged)
    }

    /// Returns whether a value was accepted with `ballot`, or with a later one of its promise.
    pub(super) fn has_used(&self, ballot: Ballot) -> bool {
        let Some(accepted) = &self.accepted else { return false };
        accepted.promise == ballot.promise && accepted.sequence >= ballot.sequence
    }
}

impl Wire for Register {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32(TAG);
        self.promised.encode(out);

        out.put_u8(u8::from(self.accepted.is_some()));
        if let Some(Proposal { promise, sequence, value }) = &self.accepted {
            promise.encode(out);
            varint::put(*sequence, out);
            value.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        if input.try_get_u32()? != TAG {
            return Err(DecodeError::Mismatch { field: "tag" });
        }

        let mut register = Self { promised: Promise::decode(input)?, accepted: None };
        if take_flag(input)? {
            register.accepted = Some(Proposal {
                promise: Promise::decode(input)?,
                sequence: varint::take("sequence", input)?,
                value: Bytes::decode(input)?,
            });
        }
        Ok(register)
    }
}

/// The size is fixed, so that a new promise always fits where the last one did.
impl Wire for Promise {
    fn encode(&self, out: &mut BytesMut) {
        self.round.encode(out);
        self.writer.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { round: u64::decode(input)?, writer: u64::decode(input)? })
    }
}

/// Tells a register from an ordinary value. The last byte is the version of the format.
const TAG: u32 = u32::from_be_bytes(*b"pax\x01");
