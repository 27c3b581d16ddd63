//! The stored form of a partition.
//!
//! ```text
//! partition   u8 format = 1 | count | deletion .. | count | row ..
//! deletion    bytes start | bytes end | i64 timestamp | made_at
//! row         bytes key | count | cell ..
//! cell        column | i64 timestamp | u8 flags | bytes value, with flag 1 | ends_at, with flag 2
//!             | bytes path, with flag 4
//! ```
//!
//! Timestamps are big-endian. Other numbers, and the lengths before bytes, are varints.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, varint};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::{Cell, Deletion, Partition, cell};

impl Partition {
    pub(crate) fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode(&mut out);
        out.freeze()
    }
}

impl Serialize for Partition {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.to_bytes())
    }
}

impl<'de> Deserialize<'de> for Partition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::decode(&mut Bytes::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

impl Wire for Partition {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        varint::put(self.deletions.iter().count() as u64, out);
        for (range, deletion) in self.deletions.iter() {
            range.start.encode(out);
            range.end.encode(out);
            out.put_i64(deletion.timestamp);
            varint::put(deletion.made_at, out);
        }
        varint::put(self.rows.len() as u64, out);
        for (key, cells) in &self.rows {
            key.encode(out);
            varint::put(cells.len() as u64, out);
            for cell in cells {
                cell.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format of a partition", found });
        }
        let mut partition = Self::default();
        for _ in 0..varint::take("deletions", input)? {
            let range = Bytes::decode(input)?..Bytes::decode(input)?;
            let timestamp = input.try_get_i64()?;
            let made_at = varint::take("time of a deletion", input)?;
            partition.delete(range, Deletion { timestamp, made_at });
        }
        let mut rows = Vec::new();
        for _ in 0..varint::take("rows", input)? {
            let key = Bytes::decode(input)?;
            let cells = decode_cells(input, partition.deletions.at(&key))?;
            rows.push((key, cells));
        }
        // A map is built from sorted entries in linear time.
        partition.rows = rows.into_iter().collect();
        Ok(partition)
    }
}

fn decode_cells(input: &mut Bytes, deletion: Option<Deletion>) -> Result<Vec<Cell>, DecodeError> {
    let count = varint::take_count("cells", CELL_BYTES_MIN, input)?;
    let mut cells = Vec::with_capacity(count);
    for _ in 0..count {
        cells.push(Cell::decode(input)?);
    }
    let is_sorted = cells.is_sorted_by(|left, right| left.name() < right.name());
    cell::reconcile(&mut cells);
    let is_covered = deletion.is_some_and(|it| cells.iter().any(|cell| it.covers(cell)));
    if cells.is_empty() || !is_sorted || is_covered || cells.len() < count {
        return Err(DecodeError::Mismatch { field: "row" });
    }
    Ok(cells)
}

impl Wire for Cell {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.column, out);
        out.put_i64(self.timestamp);
        let value_flag = if self.value.is_some() { HAS_VALUE } else { 0 };
        let end_flag = if self.ends_at.is_some() { HAS_END } else { 0 };
        let path_flag = if self.path.is_empty() { 0 } else { HAS_PATH };
        out.put_u8(value_flag | end_flag | path_flag);

        if let Some(value) = &self.value {
            value.encode(out);
        }
        if let Some(end) = self.ends_at {
            varint::put(end, out);
        }
        if !self.path.is_empty() {
            self.path.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let column = varint::take("column", input)?;
        let timestamp = input.try_get_i64()?;
        let flags = input.try_get_u8()?;
        let value = if flags & HAS_VALUE == 0 { None } else { Some(Bytes::decode(input)?) };
        let ends_at = if flags & HAS_END == 0 { None } else { Some(varint::take("end", input)?) };
        let path = if flags & HAS_PATH == 0 { Bytes::new() } else { Bytes::decode(input)? };
        Ok(Self { column, path, timestamp, value, ends_at })
    }
}

const FORMAT: u8 = 1;
const HAS_VALUE: u8 = 1;
const HAS_END: u8 = 2;
const HAS_PATH: u8 = 4;
const CELL_BYTES_MIN: usize = 10;
