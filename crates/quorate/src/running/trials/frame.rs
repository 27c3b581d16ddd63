//! The messages of a compatibility check, which travel on the same connections as the core's.
//!
//! ```text
//! 0xff "trial" | u8 version = 1 | u64 number, little-endian | u8 kind | content
//!
//! kind 0   a question   varint length | the write, as its handle encodes it
//!      1   accepted
//!      2   refused      varint length | the reason in UTF-8
//!      3   an echo      varint length | the write as the reader would encode it
//! ```
//!
//! Cores that use these checks have no message that begins with 0xff, so the two cannot be
//! confused. The frames are sent only to peers whose hello has the hash of their binary.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

#[doc(hidden)]
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TrialFrame {
    pub(super) number: u64,
    pub(super) body: Body,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Body {
    Question(Bytes),
    Answer(Verdict),
}

/// The result of trying to decode a write from a different binary.
#[doc(hidden)]
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a new case needs a new version of the format")]
pub enum Verdict {
    Accepted,
    Refused(String),
    /// The reader would encode the value as these bytes. Only the writer can tell whether they lose
    /// information.
    Echo(Bytes),
}

impl Verdict {
    /// Converts the result of a decoder, which is `Ok(Some(bytes))` if the write does not
    /// round-trip.
    pub fn of(reading: Result<Option<Bytes>, impl ToString>) -> Self {
        match reading {
            Ok(None) => Self::Accepted,
            Ok(Some(echo)) => Self::Echo(echo),
            Err(error) => Self::Refused(error.to_string()),
        }
    }
}

impl Wire for TrialFrame {
    fn encode(&self, out: &mut BytesMut) {
        out.put_slice(MARK);
        out.put_u8(VERSION);
        out.put_u64_le(self.number);
        match &self.body {
            Body::Question(write) => {
                out.put_u8(0);
                write.encode(out);
            }
            Body::Answer(Verdict::Accepted) => out.put_u8(1),
            Body::Answer(Verdict::Refused(reason)) => {
                out.put_u8(2);
                reason.encode(out);
            }
            Body::Answer(Verdict::Echo(echo)) => {
                out.put_u8(3);
                echo.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        for expected in MARK.iter().chain(&[VERSION]) {
            let found = input.try_get_u8()?;
            if found != *expected {
                return Err(DecodeError::UnknownKind { field: "version", found });
            }
        }

        let number = input.try_get_u64_le()?;
        let body = match input.try_get_u8()? {
            0 => Body::Question(Bytes::decode(input)?),
            1 => Body::Answer(Verdict::Accepted),
            2 => Body::Answer(Verdict::Refused(String::decode(input)?)),
            3 => Body::Answer(Verdict::Echo(Bytes::decode(input)?)),
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        Ok(Self { number, body })
    }
}

pub(super) const MARK: &[u8] = b"\xfftrial";
const VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_keep_their_format() {
        let cases: [(Body, &[u8]); 4] = [
            (Body::Question("a".into()), b"\0\x01a"),
            (Body::Answer(Verdict::Accepted), b"\x01"),
            (Body::Answer(Verdict::Refused("a".into())), b"\x02\x01a"),
            (Body::Answer(Verdict::Echo("a".into())), b"\x03\x01a"),
        ];
        for (body, tail) in cases {
            let stored = [b"\xfftrial\x01\x07\0\0\0\0\0\0\0", tail].concat();
            let frame = TrialFrame { number: 7, body };
            let mut written = BytesMut::new();
            frame.encode(&mut written);
            assert_eq!(written, stored);
            assert_eq!(TrialFrame::decode(&mut stored.into()), Ok(frame));
        }
    }
}
