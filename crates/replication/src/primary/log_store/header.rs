//! The metadata of a log, stored as the state of its `Wal`. `LogStore` documents the format.

use std::ops::Range;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, take_bytes, varint};
use quorate_wal::Index as RecordIndex;

use crate::primary::horizon::Horizon;
use crate::primary::outline::{Completeness, Outline};
use crate::primary::{Index, Position, Record};

#[derive(Clone, Debug, Default)]
pub(super) struct Header {
    pub(super) outline: Outline,
    /// The `Wal` index minus the entry index, wrapping. The two differ after a reset, which can
    /// move entry indexes to any value while `Wal` indexes keep rising.
    pub(super) shift: u64,
}

impl Header {
    /// Reads the `state` of a `Wal` that has these `records`.
    pub(super) fn load(mut state: Bytes, records: Range<RecordIndex>) -> Result<Self, DecodeError> {
        let mut header = Self::decode(&mut state)?;
        let first = Index(records.start.0.wrapping_sub(header.shift));
        let last = Index(records.end.0.wrapping_sub(header.shift)).previous();

        // Appends and compactions do not rewrite the state, so take both ends from the `Wal`.
        let outline = &mut header.outline;
        if last != outline.last().index {
            let last = Position { index: last, ..outline.last() };
            outline.apply(&Record::Stored { last }).map_err(|_| MISMATCH)?;
        }
        outline.apply(&Record::Compact { first }).map_err(|_| MISMATCH)?;

        if state.is_empty() && outline.first() == first { Ok(header) } else { Err(MISMATCH) }
    }

    pub(super) const fn record_of(&self, index: Index) -> RecordIndex {
        RecordIndex(index.0.wrapping_add(self.shift))
    }

    pub(super) const fn entry_of(&self, record: RecordIndex) -> Index {
        Index(record.0.wrapping_sub(self.shift))
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }
}

impl Wire for Header {
    fn encode(&self, out: &mut BytesMut) {
        let horizon = self.outline.horizon;
        out.put_slice(MAGIC);
        out.put_u8(if horizon.is_compacted() { COMPACTED_FORMAT } else { FORMAT });
        self.outline.log_id.encode(out);
        // `InDoubt` is stored as complete, because the `Wal` records the doubt in a separate file.
        out.put_u8((self.outline.completeness != Completeness::Incomplete).into());
        self.shift.encode(out);
        self.outline.boundary.encode(out);
        varint::put(self.outline.ends.len() as u64, out);
        for end in &self.outline.ends {
            end.encode(out);
        }

        if horizon.is_compacted() {
            horizon.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        if take_bytes(input, MAGIC.len())? != MAGIC {
            return Err(DecodeError::Mismatch { field: "kind of log" });
        }
        let format = input.try_get_u8()?;
        if format != FORMAT && format != COMPACTED_FORMAT {
            return Err(DecodeError::UnknownKind { field: "format", found: format });
        }

        let log_id = u64::decode(input)?;
        let completeness = match input.try_get_u8()? {
            0 => Completeness::Incomplete,
            1 => Completeness::Complete,
            found => return Err(DecodeError::UnknownKind { field: "is complete", found }),
        };

        let shift = u64::decode(input)?;
        let boundary = Position::decode(input)?;
        let mut outline = Outline { log_id, completeness, boundary, ..Outline::default() };
        for _ in 0..varint::take_count("generations", 2, input)? {
            outline.extend(Position::decode(input)?).map_err(|_| MISMATCH)?;
        }

        if format == COMPACTED_FORMAT {
            outline.horizon = Horizon::decode(input)?;
        }
        Ok(Self { outline, shift })
    }
}

const MISMATCH: DecodeError = DecodeError::Mismatch { field: "table of generations" };
const MAGIC: &[u8] = b"PRIMARY";
const FORMAT: u8 = 1;
const COMPACTED_FORMAT: u8 = 2;
