//! The values of a key, as a caller sees them.

use std::fmt;

use bytes::{Buf as _, BufMut as _};
use quorate_clocks::VersionVector;
use quorate_core::{Bytes, BytesMut, DecodeError, SplitMix64, Wire};

use super::item::{Item, Text};
use super::{Ballot, Page, Refused};

/// The values of a key, after a read or a write.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Found {
    /// Empty if the key is absent or deleted. Concurrent writes leave several values: siblings.
    /// Their order is the same on every replica, and says nothing about time.
    pub values: Vec<Bytes>,
    /// The context for a write that replaces **all** of these values.
    pub seen: Context,
    /// The result of a [`scan`](super::Store::scan), and `None` for other requests.
    pub page: Option<Box<Page>>,
    /// The result of a [`prepare`](super::Store::prepare) or an `accept`, and `None` for other
    /// requests.
    pub ballot: Option<Ballot>,
}

/// The versions of one key that a caller has seen. The default has seen none.
///
/// A context is valid at every replica, and never expires. Send it to a remote client with
/// [`to_bytes`](Self::to_bytes). A checksum detects contexts that are corrupt or belong to another
/// key, but it is not a signature: a forged context can replace or block later writes of its key.
///
/// ```text
/// u8 1 | version vector | u64 checksum, little-endian
/// ```
#[doc(alias("causal context", "vector clock"))]
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Context {
    versions: VersionVector<u64>,
    checksum: u64,
}

impl Found {
    pub(super) fn of(item: Option<&Item>) -> Self {
        let Some(item) = item else { return Self::default() };
        let siblings = item.siblings();
        let versions = siblings.context();
        Self {
            values: siblings.values().filter_map(|value| value.0.clone()).collect(),
            seen: Context { checksum: checksum(item.position, &versions), versions },
            page: None,
            ballot: None,
        }
    }

    /// Returns one of the values, the same on every replica. It need not be the newest one.
    #[must_use]
    pub fn value(&self) -> Option<&Bytes> {
        self.values.first()
    }
}

impl Context {
    /// Reads the result of [`to_bytes`](Self::to_bytes).
    ///
    /// # Errors
    ///
    /// [`Refused::ForeignContext`] if `bytes` are not exactly one context.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Refused> {
        let mut rest = Bytes::copy_from_slice(bytes);
        match Self::decode(&mut rest) {
            Ok(context) if rest.is_empty() => Ok(context),
            _ => Err(Refused::ForeignContext),
        }
    }

    /// Returns the context as bytes, which a client passes back with its next write.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }

    /// Returns the versions if the context is empty, or belongs to the key whose hash is
    /// `position`.
    pub(super) fn into_versions(self, position: u64) -> Option<VersionVector<u64>> {
        let is_valid =
            self == Self::default() || self.checksum == checksum(position, &self.versions);
        is_valid.then_some(self.versions)
    }
}

impl Wire for Context {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(VERSION);
        self.versions.encode(out);
        self.checksum.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found });
        }
        Ok(Self { versions: VersionVector::decode(input)?, checksum: u64::decode(input)? })
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(page) = &self.page {
            let entries = page.entries.iter().map(|(key, found)| format!("{}={found}", Text(key)));
            let rest = page.next.as_ref().map(|_| "..".to_owned());
            return write!(f, "page [{}]", entries.chain(rest).collect::<Vec<_>>().join(" "));
        }

        let values: Vec<_> = self.values.iter().map(|value| Text(value).to_string()).collect();
        write!(f, "[{}]", values.join(" "))
    }
}

fn checksum(position: u64, versions: &VersionVector<u64>) -> u64 {
    let numbers = versions.iter().flat_map(|(writer, counter)| [*writer, counter]);
    numbers.fold(position, |sum, number| SplitMix64::new(sum ^ number).next_u64())
}

const VERSION: u8 = 1;
