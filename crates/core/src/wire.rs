//! The binary format of messages and records.

use std::convert::Infallible;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut, TryGetError};
use thiserror::Error;

use crate::{Instant, NodeId, varint};

/// A value with a binary format. Each type documents its format, which never changes once it is
/// released.
///
/// A value carries neither its length nor a checksum: the frame around it does.
///
/// This crate implements these formats:
///
/// ```text
/// ()           nothing
/// u64          8 bytes, little-endian
/// Bytes        the length as a varint, and the bytes
/// String       the same, of UTF-8
/// Option       u8 0, or u8 1 and the value
/// NodeId       a varint
/// Instant      the nanoseconds as a varint
/// Infallible   has no values, so decoding always fails
/// ```
///
/// The modules [`varint`] and [`list`](crate::list) have short numbers and lists.
///
/// # Examples
///
/// ```
/// use bytes::{Bytes, BytesMut};
/// use quorate_core::{DecodeError, Wire};
///
/// #[derive(Debug, PartialEq)]
/// struct Deposit {
///     account: String,
///     cents: u64,
/// }
///
/// impl Wire for Deposit {
///     fn encode(&self, out: &mut BytesMut) {
///         self.account.encode(out);
///         self.cents.encode(out);
///     }
///
///     fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
///         let account = String::decode(input)?;
///         let cents = u64::decode(input)?;
///         Ok(Self { account, cents })
///     }
/// }
///
/// let deposit = Deposit { account: "ada".to_owned(), cents: 250 };
/// let mut out = BytesMut::new();
/// deposit.encode(&mut out);
/// let frame = out.freeze();
/// assert_eq!(Deposit::decode(&mut frame.clone()), Ok(deposit));
/// assert!(Deposit::decode(&mut frame.slice(..6)).is_err()); // a truncated frame
/// ```
#[diagnostic::on_unimplemented(
    note = "use `u64`, `String` or `Bytes`, or implement `Wire` for a type of your own",
    note = "a CRDT of any serde type is stored and sent with the feature `serde` of quorate-crdt"
)]
pub trait Wire: Sized {
    /// Appends the encoded value to `out`.
    fn encode(&self, out: &mut BytesMut);

    /// Reads one value from the front of `input`. Payloads share the buffer of `input`, without a
    /// copy.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not a valid value. A part of `input` may then be consumed:
    /// drop the whole frame, and count it.
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError>;

    /// Returns the encoded value.
    #[must_use]
    fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }

    /// Reads a value that fills all of `bytes`.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not a valid value, or continue after it.
    fn from_bytes(mut bytes: Bytes) -> Result<Self, DecodeError> {
        let value = Self::decode(&mut bytes)?;
        if bytes.is_empty() { Ok(value) } else { Err(DecodeError::Mismatch { field: "length" }) }
    }
}

/// Why bytes could not be decoded. The sender, the network or the disk is at fault, so never panic
/// because of this error.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum DecodeError {
    /// The bytes end in the middle of the value.
    #[error("the next field needs {needed} bytes, {found} are left")]
    Truncated {
        /// The number of bytes that the next field needs.
        needed: usize,
        /// The number of bytes that are left.
        found: usize,
    },
    /// The value has a kind that this version does not know. The sender is newer, or uses another
    /// protocol.
    #[error("unknown {field}: {found}")]
    UnknownKind {
        /// The name of the field in the documented format.
        field: &'static str,
        /// Its value.
        found: u8,
    },
    /// A number that no correct sender sends.
    #[error("{field} is out of range: {found}")]
    OutOfRange {
        /// The name of the field in the documented format.
        field: &'static str,
        /// Its value.
        found: u64,
    },
    /// A field has the wrong value: a checksum does not match the bytes, or the sender has another
    /// setting than the receiver.
    #[error("invalid {field}")]
    Mismatch {
        /// The name of the field in the documented format.
        field: &'static str,
    },
}

/// Takes `needed` bytes from the front of `input`, sharing its buffer.
///
/// # Errors
///
/// [`DecodeError::Truncated`] if `input` is shorter. It is then left unchanged.
pub fn take_bytes(input: &mut Bytes, needed: usize) -> Result<Bytes, DecodeError> {
    if input.len() < needed {
        return Err(DecodeError::Truncated { needed, found: input.len() });
    }
    Ok(input.split_to(needed))
}

impl From<TryGetError> for DecodeError {
    fn from(error: TryGetError) -> Self {
        Self::Truncated { needed: error.requested, found: error.available }
    }
}

impl Wire for () {
    fn encode(&self, _: &mut BytesMut) {}

    fn decode(_: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(())
    }
}

/// One byte, 0 or 1.
impl Wire for bool {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(*self));
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(false),
            1 => Ok(true),
            found => Err(DecodeError::UnknownKind { field: "bool", found }),
        }
    }
}

// This must stay the only integer type. With a second one, a bare literal in a user's program
// would no longer be a `u64`, and its stored bytes would change without an error.
impl Wire for u64 {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(*self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(input.try_get_u64_le()?)
    }
}

impl Wire for Bytes {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.len() as u64, out);
        out.extend_from_slice(self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let length = varint::take("length", input)?;
        take_bytes(input, usize::try_from(length).unwrap_or(usize::MAX))
    }
}

/// The same bytes as [`Bytes`].
impl Wire for Vec<u8> {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.len() as u64, out);
        out.extend_from_slice(self);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Bytes::decode(input)?.to_vec())
    }
}

/// Both values, in order. Pairs may be nested.
impl<A: Wire, B: Wire> Wire for (A, B) {
    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
        self.1.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok((A::decode(input)?, B::decode(input)?))
    }
}

impl<T: Wire> Wire for Option<T> {
    fn encode(&self, out: &mut BytesMut) {
        self.is_some().encode(out);
        if let Some(value) = self {
            value.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        bool::decode(input)?.then(|| T::decode(input)).transpose()
    }
}

impl Wire for NodeId {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.0, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("node", input).map(Self)
    }
}

impl Wire for Instant {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.as_nanos(), out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        varint::take("time", input).map(Self::from_nanos)
    }
}

impl Wire for String {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.len() as u64, out);
        out.extend_from_slice(self.as_bytes());
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let bytes = Bytes::decode(input)?;
        let text =
            std::str::from_utf8(&bytes).map_err(|_| DecodeError::Mismatch { field: "UTF-8" });
        text.map(str::to_owned)
    }
}

/// For protocols without messages or without records. Decoding always fails.
impl Wire for Infallible {
    fn encode(&self, _: &mut BytesMut) {
        match *self {}
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Err(DecodeError::UnknownKind { field: "value", found: input.try_get_u8()? })
    }
}
