//! The id of a branch.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};

/// The globally unique id of one branch of a transaction. Store it as its text:
///
/// ```text
/// qxa-5d1c0f3a9be27784-00c4e1b2a7f09d35-2a-1of2
///     log              start            number, branch and count of branches
/// ```
///
/// The log and each start of its coordinator have a random number, so a copy of a log repeats no
/// id. The text has at most 64 lower-case letters, digits and `-`, and needs no escaping. The
/// branches of a transaction differ only after the last `-`.
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[doc(alias = "gid")]
pub struct Xid {
    pub(super) log: u64,
    pub(super) start: u64,
    pub(super) number: u64,
    pub(super) count: u8,
    /// From 0, and below `count`.
    pub(super) index: u8,
}

impl Xid {
    /// Returns the id with exactly this text, or `None` for the id of another program.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.strip_prefix("qxa-")?.split('-');
        let mut hexadecimal = || u64::from_str_radix(parts.next()?, 16).ok();
        let log = hexadecimal()?;
        let start = hexadecimal()?;
        let number = hexadecimal()?;
        let (branch, count) = parts.next()?.split_once("of")?;
        let index = branch.parse::<u8>().ok()?.checked_sub(1)?;

        let xid = Self { log, start, number, count: count.parse().ok()?, index };
        // Another spelling would name another branch in the resource.
        (xid.index < xid.count && xid.to_string() == text).then_some(xid)
    }

    /// Returns the identity of the log that has begun the transaction.
    #[must_use]
    pub const fn log(self) -> u64 {
        self.log
    }

    /// Returns the id of the first branch, which also names the whole transaction.
    #[must_use]
    pub const fn transaction(self) -> Self {
        Self { index: 0, ..self }
    }

    pub(super) fn branches(self) -> impl Iterator<Item = Self> {
        (0..self.count).map(move |index| Self { index, ..self })
    }
}

/// Records name only whole transactions.
impl Wire for Xid {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.log);
        out.put_u64_le(self.start);
        varint::put(self.number, out);
        out.put_u8(self.count);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let log = input.try_get_u64_le()?;
        let start = input.try_get_u64_le()?;
        let number = varint::take("number", input)?;
        match input.try_get_u8()? {
            0 => Err(DecodeError::OutOfRange { field: "branches", found: 0 }),
            count => Ok(Self { log, start, number, count, index: 0 }),
        }
    }
}

impl fmt::Debug for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Xid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { log, start, number, count, index } = self;
        write!(f, "qxa-{log:016x}-{start:016x}-{number:x}-{}of{count}", index + 1)
    }
}
