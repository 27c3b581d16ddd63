//! The keys inside the store.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

/// A key that is stored and ordered as `Bytes` are.
///
/// Short keys are stored inline, which saves an allocation, and a cache miss in each comparison.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(from = "Bytes")]
pub(super) enum Key {
    /// The first `length` of `bytes` are the key. The others are zeros.
    Short { length: u8, bytes: [u8; SHORT_BYTES_MAX] },
    /// A key of more than `SHORT_BYTES_MAX` bytes.
    Long(Arc<[u8]>),
}

impl From<Bytes> for Key {
    fn from(key: Bytes) -> Self {
        Self::from(&key[..])
    }
}

impl From<&[u8]> for Key {
    fn from(key: &[u8]) -> Self {
        if key.len() > SHORT_BYTES_MAX {
            return Self::Long(Arc::from(key));
        }
        let length = u8::try_from(key.len()).expect("a short key has at most 22 bytes");
        let mut bytes = [0; SHORT_BYTES_MAX];
        bytes[..key.len()].copy_from_slice(key);
        Self::Short { length, bytes }
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Short { length, bytes } => &bytes[..usize::from(*length)],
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

/// With its length and its tag, a short key takes 24 bytes, as a long one does.
const SHORT_BYTES_MAX: usize = 22;
