//! The binary format of messages and records.

mod collections;
mod scalars;

use bytes::{Bytes, BytesMut, TryGetError};
use thiserror::Error;

/// A value with a binary format. Each type documents its format, which never changes once it is
/// released.
///
/// A value carries neither its length nor a checksum: the frame around it does.
///
/// This crate implements these formats:
///
/// ```text
/// ()                     nothing
/// bool                   u8 0 or 1
/// integers, except u8    8 bytes, little-endian, so a type can be widened; 16 for 128 bits
/// char, f64              the code point, or the bits, as a u64
/// Bytes, Vec<u8>         the length as a varint, and the bytes
/// String                 the same, of UTF-8
/// [u8; N]                the bytes
/// Option                 u8 0, or u8 1 and the value
/// tuples of 2 to 4       the values in order
/// Vec, BTreeSet          the number of items as a varint, and the items; a set in rising order
/// BTreeMap               like the set of its keys, each followed by its value
/// NodeId                 a varint
/// Instant                the nanoseconds as a varint
/// Infallible             has no values, so decoding always fails
/// ```
///
/// The modules [`varint`](crate::varint) and [`list`](crate::list) have short numbers and lists.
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
    note = "use numbers, strings, tuples and collections, or implement `Wire` for your type",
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
