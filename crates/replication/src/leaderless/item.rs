//! An *item* is a key with all its concurrent versions (siblings). It is the unit that replicas
//! store, send and compare.

use std::fmt;

use bytes::{Buf as _, BufMut as _};
use quorate_clocks::DvvSet;
use quorate_core::{Bytes, BytesMut, DecodeError, Wire};
use twox_hash::XxHash3_64;

/// An item stays encoded, so that the table, records and messages share one allocation.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Item {
    /// The encoded key, followed by the encoded `Siblings`. Always valid.
    bytes: Bytes,
    /// The hash of the key.
    pub(super) position: u64,
    /// The hash of `bytes`, whose encoding is canonical.
    pub(super) digest: u64,
    /// The key is `bytes[key_start..key_end]`, after its length prefix.
    key_start: u8,
    key_end: u32,
    /// Whether all siblings are deletions.
    pub(super) is_tombstone: bool,
    /// The number of writers whose versions are all replaced. It saturates.
    replaced_writers: u16,
}

/// The versions of a key, by writer. A writer is a random id for one run of one replica.
pub(super) type Siblings = DvvSet<Value, u64>;

/// `None` is a deletion.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Value(pub(super) Option<Bytes>);

/// Identifies an exact item without its contents.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct ItemId {
    pub(super) position: u64,
    pub(super) digest: u64,
}

impl Item {
    pub(super) fn new(key: &Bytes, siblings: &Siblings) -> Self {
        let values = siblings.values().filter_map(|value| value.0.as_ref());
        let room = key.len() + values.map(Bytes::len).sum::<usize>() + VERSIONS_BYTES;
        let mut out = BytesMut::with_capacity(room);
        key.encode(&mut out);
        let key_end = u32::try_from(out.len()).expect("keys are checked at their arrival");
        siblings.encode(&mut out);
        Self::copy(&out, key, key_end, siblings)
    }

    pub(super) fn parse(bytes: &Bytes) -> Result<Self, DecodeError> {
        let invalid = DecodeError::Mismatch { field: "item" };
        let mut rest = bytes.clone();
        let key = Bytes::decode(&mut rest)?;
        let key_end = u32::try_from(bytes.len() - rest.len()).map_err(|_| invalid)?;
        let siblings = Siblings::decode(&mut rest)?;
        if siblings.is_empty() || !rest.is_empty() {
            return Err(invalid);
        }
        Ok(Self::copy(bytes, &key, key_end, &siblings))
    }

    /// Builds an item from a copy of `bytes`. A shared slice would keep the whole source buffer
    /// alive.
    fn copy(bytes: &[u8], key: &[u8], key_end: u32, siblings: &Siblings) -> Self {
        let position = position(key);
        let replaced_writers = siblings.parts().filter(|(_, _, values)| values.is_empty()).count();
        Self {
            bytes: Bytes::copy_from_slice(bytes),
            position,
            digest: XxHash3_64::oneshot_with_seed(position, bytes),
            key_start: u8::try_from(key_end as usize - key.len()).expect("a varint is short"),
            key_end,
            is_tombstone: siblings.values().all(|value| value.0.is_none()),
            replaced_writers: u16::try_from(replaced_writers).unwrap_or(u16::MAX),
        }
    }

    pub(super) const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub(super) const fn id(&self) -> ItemId {
        ItemId { position: self.position, digest: self.digest }
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.bytes[usize::from(self.key_start)..self.key_end as usize]
    }

    pub(super) fn shared_key(&self) -> Bytes {
        self.bytes.slice_ref(self.key())
    }

    /// Returns whether the item lists too many obsolete writers. Tombstones are exempt, because
    /// they are removed entirely.
    pub(super) const fn needs_pruning(&self, max_replaced_writers: u16) -> bool {
        self.replaced_writers > max_replaced_writers && !self.is_tombstone
    }

    pub(super) fn siblings(&self) -> Siblings {
        Siblings::decode(&mut self.bytes.slice(self.key_end as usize..)).expect("items are valid")
    }
}

impl Wire for Item {
    fn encode(&self, out: &mut BytesMut) {
        self.bytes.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Self::parse(&Bytes::decode(input)?)
    }
}

impl Wire for Value {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(self.0.is_some()));
        if let Some(bytes) = &self.0 {
            bytes.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(if take_flag(input)? { Some(Bytes::decode(input)?) } else { None }))
    }
}

impl Wire for ItemId {
    fn encode(&self, out: &mut BytesMut) {
        self.position.encode(out);
        self.digest.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { position: u64::decode(input)?, digest: u64::decode(input)? })
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |value: &Value| match &value.0 {
            Some(bytes) => Text(bytes).to_string(),
            None => "(deleted)".to_owned(),
        };
        let values: Vec<_> = self.siblings().values().map(text).collect();
        write!(f, "{}=[{}]", Text(self.key()), values.join(" "))
    }
}

/// Prints short bytes as text, and long ones as their length.
pub(super) struct Text<'a>(pub(super) &'a [u8]);

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.len() {
            1..=32 => self.0.escape_ascii().fmt(f),
            length => write!(f, "({length} bytes)"),
        }
    }
}

/// Returns the hash that places `key` in the table and in the Merkle tree.
pub(super) fn position(key: &[u8]) -> u64 {
    XxHash3_64::oneshot(key)
}

pub(super) fn take_flag(input: &mut Bytes) -> Result<bool, DecodeError> {
    match input.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        found => Err(DecodeError::UnknownKind { field: "flag", found }),
    }
}

/// The digest of a key that a replica does not hold.
pub(super) const ABSENT: u64 = 0;

/// Room for the lengths, and for the versions of a few writers.
const VERSIONS_BYTES: usize = 96;
