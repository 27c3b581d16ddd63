//! The *horizon* of a log that is compacted by key: the index up to which tombstones may be gone.
//!
//! A reader that has a value, but never gets its tombstone, keeps a deleted key forever. Entries
//! therefore carry the horizon of the log from which they were read. Backups and deliveries compare
//! it with their own horizon, and start over if they could miss a tombstone.

use quorate_clocks::Generation;
use quorate_core::{Bytes, BytesMut, DecodeError, Wire};

use super::{Entries, Index, Position};

/// # Invariants
///
/// Values deleted at or before `index` are gone. Later tombstones are still in the log, unless
/// their key has a newer entry. During a copy, `index` may be after the end.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Horizon {
    pub(super) index: Index,
    /// The last generation in which the log was compacted or got compacted entries, or 0.
    pub(super) generation: Generation,
}

impl Horizon {
    pub(super) const fn is_compacted(self) -> bool {
        self.generation.0 > 0
    }

    /// Returns whether a reader with this horizon, which has read up to `last`, may hold a value
    /// whose tombstone is missing from the `next` entries.
    pub(super) fn misses_tombstones(self, last: Index, next: &Entries) -> bool {
        let last_missing = next.horizon.index.min(next.last_index());
        last_missing > self.index.max(last)
    }

    /// Returns the horizon of that reader after it has taken the `next` entries.
    pub(super) fn after(self, last: Index, next: &Entries) -> Self {
        // Lower the horizon if `next` is less compacted: it may bring deleted values, whose
        // tombstones must follow.
        let index = self.index.min(next.horizon.index.max(last));
        Self { index, generation: self.generation.max(next.horizon.generation) }
    }
}

/// Only the horizon of a compacted log is ever encoded.
impl Wire for Horizon {
    fn encode(&self, out: &mut BytesMut) {
        Position { generation: self.generation, index: self.index }.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let Position { generation, index } = Position::decode(input)?;
        if generation == Generation(0) {
            return Err(DecodeError::OutOfRange { field: "generation of the horizon", found: 0 });
        }
        Ok(Self { index, generation })
    }
}
