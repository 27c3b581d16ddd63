//! One row in memory.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::{BufMut as _, Bytes, BytesMut};
use quorate_clocks::Timestamp;
use quorate_core::{DecodeError, Wire, list, varint};

use super::{Cells, Change, Read, Response, Write};
use crate::wire::{UNLIMITED, take_version};

/// The versions, the lock, the outcomes and the horizon of one key, as a plain value.
///
/// A row has no clock and sees no other key, so it can be a part of any replicated state. It keeps
/// its own horizon, and must therefore be stored for ever once it was collected. For a key that is
/// written often, implement [`Cells`] instead of storing the whole row after each write.
///
/// ```text
/// row = u8 1 | horizon | list of (name | u8 1 | value)
/// ```
///
/// # Examples
///
/// ```
/// use quorate_transactions::percolator::{
///     ClientId, Lock, Owner, Read, Response, Row, Timestamp, Write,
/// };
///
/// let at = Timestamp::from_u64;
/// let owner = Owner { start: at(10), client: ClientId(1) };
/// let lock = Lock { owner, primary: None, expires: at(99) };
/// let mut row = Row::default();
///
/// row.apply(Write::Prewrite { lock: lock.clone(), value: Some("tea".into()) });
/// assert_eq!(row.read(Read::Get { at: at(15) }), Response::Locked(lock));
///
/// row.apply(Write::Commit { owner, at: at(20) });
/// assert_eq!(row.read(Read::Get { at: at(15) }), Response::Outdated(None));
/// assert_eq!(row.read(Read::Get { at: at(20) }), Response::Value("tea".into()));
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Row {
    cells: CellMap,
    horizon: Timestamp,
}

/// Cells that were written by a row, or checked by a decoder.
pub(super) type CellMap = BTreeMap<Bytes, Bytes>;

/// Cells in memory, with the horizon of their row or their shard.
pub(super) struct InMemory<'a> {
    pub(super) cells: &'a CellMap,
    pub(super) horizon: Timestamp,
}

impl Row {
    /// Carries out `write`. Send its answer only after the row is durable.
    pub fn apply(&mut self, write: Write) -> Response {
        if let Write::Collect { horizon } = write {
            self.horizon = self.horizon.max(horizon);
        }

        let effect = self.in_memory().write(write);
        for Change { name, value } in effect.changes {
            match value {
                Some(value) => self.cells.insert(name, value),
                None => self.cells.remove(&name),
            };
        }
        effect.response
    }

    /// Answers `read`.
    #[must_use]
    pub fn read(&self, read: Read) -> Response {
        self.in_memory().read(read)
    }

    const fn in_memory(&self) -> InMemory<'_> {
        InMemory { cells: &self.cells, horizon: self.horizon }
    }
}

impl InMemory<'_> {
    pub(super) fn read(&self, read: Read) -> Response {
        read.run(self).expect("cells in memory are checked")
    }

    pub(super) fn write(&self, write: Write) -> super::Effect {
        write.run(self).expect("cells in memory are checked")
    }
}

impl Cells for InMemory<'_> {
    fn get(&self, name: &[u8]) -> Option<Bytes> {
        self.cells.get(name).cloned()
    }

    fn range(&self, first: &[u8], end: &[u8]) -> impl DoubleEndedIterator<Item = (Bytes, Bytes)> {
        let cells = self.cells.range::<[u8], _>((Bound::Included(first), Bound::Excluded(end)));
        cells.map(|(name, value)| (name.clone(), value.clone()))
    }

    fn horizon(&self) -> Timestamp {
        self.horizon
    }
}

impl Wire for Row {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(1);
        self.horizon.encode(out);
        varint::put(self.cells.len() as u64, out);
        for (name, value) in &self.cells {
            Change { name: name.clone(), value: Some(value.clone()) }.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        take_version(input, 1)?;
        let mut row = Self { horizon: Wire::decode(input)?, cells: CellMap::new() };
        for Change { name, value } in list::take(UNLIMITED, input, Wire::decode)? {
            let is_in_order = row.cells.last_key_value().is_none_or(|(last, _)| *last < name);
            match value {
                Some(value) if is_in_order => row.cells.insert(name, value),
                _ => return Err(DecodeError::Mismatch { field: "cell" }),
            };
        }
        Ok(row)
    }
}

/// A row is the bytes of its `Wire` form.
#[cfg(feature = "serde")]
impl serde::Serialize for Row {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        serializer.serialize_bytes(&out)
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for Row {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(&mut Bytes::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}
