//! The keys inside the store.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

/// A key that is stored and ordered as `Bytes` are.
///
/// A snapshot clones all keys while requests wait, and each reference count is a cache miss. So
/// short keys have none.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(from = "Bytes")]
pub(super) enum Key {
    /// The length, and the bytes followed by zeros.
    Short(u8, [u8; SHORT_BYTES_MAX]),
    Long(Arc<[u8]>),
}

impl From<Bytes> for Key {
    fn from(key: Bytes) -> Self {
        let bytes = std::array::from_fn(|at| key.get(at).copied().unwrap_or_default());
        match u8::try_from(key.len()) {
            Ok(length) if key.len() <= SHORT_BYTES_MAX => Self::Short(length, bytes),
            _ => Self::Long(key[..].into()),
        }
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Short(length, bytes) => &bytes[..usize::from(*length)],
            Self::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.as_ref()
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self.as_ref().cmp(other.as_ref())
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.as_ref())
    }
}

/// The most that fits into three words, which a long key needs with its tag.
const SHORT_BYTES_MAX: usize = 22;
