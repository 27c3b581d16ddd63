//! The keys under which the store holds a partition.
//!
//! ```text
//! register    table | first token of a bucket
//! partition   table | token | u8 length | routing key          up to 254 bytes
//!             table | token | u8 255 | SHA-256 of the routing key
//! deletion    partition | u8 0 | u64 hash of its bounds
//! batch       partition | u8 1 | u64 node | u64 slot
//! row         partition | u8 2 | clustering key
//! ```
//!
//! Range deletions and staged batches are the *head* of a partition, which every read includes.
//! Each value is a [`Partition`]. A routing key that is too long for the key precedes it.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire as _};
use quorate_partitioning::hash::CassandraMurmur3;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::partition::Partition;
use crate::ring::{BUCKET_BITS, place};
use crate::schema::TableId;

/// One partition of one table. Partitions compare in the order of the store.
#[derive(Clone, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(from = "(TableId, Bytes)", into = "(TableId, Bytes)")]
pub(crate) struct PartitionKey {
    pub(crate) prefix: Bytes,
    pub(crate) routing_key: Bytes,
    pub(crate) table: TableId,
}

/// The part of a partition that a key holds.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Kind {
    Deletion = 0,
    Batch = 1,
    Row = 2,
}

impl PartitionKey {
    pub(crate) fn new(table: TableId, routing_key: Bytes) -> Self {
        let mut prefix = Vec::from(token_start(table, CassandraMurmur3::token(&routing_key)));
        let length = u8::try_from(routing_key.len()).unwrap_or(HASHED);
        prefix.push(length);
        if length == HASHED {
            prefix.extend_from_slice(&Sha256::digest(&routing_key));
        } else {
            prefix.extend_from_slice(&routing_key);
        }
        Self { prefix: prefix.into(), routing_key, table }
    }

    /// Returns the partition to which an entry of the store belongs.
    pub(crate) fn of_entry(key: &Bytes, siblings: &[Bytes]) -> Result<Self, DecodeError> {
        let malformed = || DecodeError::Mismatch { field: "key of a partition" };
        let table = TableId::of_key(key).ok_or_else(malformed)?;
        let prefix = key.slice(..prefix_bytes(key).ok_or_else(malformed)?);
        let routing_key = if prefix[TOKEN_END] == HASHED {
            Bytes::decode(&mut siblings.first().ok_or_else(malformed)?.clone())?
        } else {
            prefix.slice(TOKEN_END + 1..)
        };
        Ok(Self { prefix, routing_key, table })
    }

    /// Returns the key of a row, or the bound of a range of rows.
    pub(crate) fn row(&self, row: &[u8]) -> Bytes {
        // No row tells a longer bound from its first bytes.
        self.key(Kind::Row, &row[..row.len().min(ROW_KEY_BYTES_MAX + 1)])
    }

    pub(crate) fn rows(&self, range: &Range<Bytes>) -> Range<Bytes> {
        self.row(&range.start)..self.row(&range.end)
    }

    /// Deletions with the same hash share a value, in which they merge.
    pub(crate) fn deletion(&self, bounds: &[u8]) -> Bytes {
        self.key(Kind::Deletion, &CassandraMurmur3::token(bounds).to_be_bytes())
    }

    pub(crate) fn batch(&self, node: NodeId, slot: u64) -> Bytes {
        self.key(Kind::Batch, [node.0.to_be_bytes(), slot.to_be_bytes()].as_flattened())
    }

    pub(crate) fn batches(&self) -> Range<Bytes> {
        self.key(Kind::Batch, &[])..self.row(&[])
    }

    pub(crate) fn head(&self) -> Range<Bytes> {
        self.prefix.clone()..self.row(&[])
    }

    /// Returns the key of the Paxos register, which all partitions of a bucket share.
    pub(crate) fn register(&self) -> Bytes {
        let first = bucket(&self.prefix) << BUCKET_BITS;
        [&self.table.prefix()[..], &first.to_be_bytes()].concat().into()
    }

    /// Returns the value for a part of this partition. An empty part has none.
    pub(crate) fn encode(&self, part: &Partition) -> Option<Bytes> {
        if part.is_empty() {
            return None;
        }
        let mut out = BytesMut::new();
        if self.is_hashed() {
            self.routing_key.encode(&mut out);
        }
        part.encode(&mut out);
        Some(out.freeze())
    }

    /// Returns the merge of the values of one key.
    pub(crate) fn decode(&self, siblings: &[Bytes]) -> Result<Partition, DecodeError> {
        let mut merged = Partition::default();
        for mut sibling in siblings.iter().cloned() {
            if self.is_hashed() {
                Bytes::decode(&mut sibling)?;
            }
            merged.merge(Partition::decode(&mut sibling)?);
        }
        Ok(merged)
    }

    /// Returns how many bytes of each value the routing key may take, with its length.
    pub(crate) fn bytes_in_value(&self) -> usize {
        if self.is_hashed() { self.routing_key.len() + 3 } else { 0 }
    }

    fn is_hashed(&self) -> bool {
        self.prefix[TOKEN_END] == HASHED
    }

    fn key(&self, kind: Kind, rest: &[u8]) -> Bytes {
        [&self.prefix[..], &[kind as u8], rest].concat().into()
    }
}

impl From<(TableId, Bytes)> for PartitionKey {
    fn from(pair: (TableId, Bytes)) -> Self {
        Self::new(pair.0, pair.1)
    }
}

impl From<PartitionKey> for (TableId, Bytes) {
    fn from(key: PartitionKey) -> Self {
        (key.table, key.routing_key)
    }
}

impl Kind {
    /// Returns `None` for a key of no partition, such as a register.
    pub(crate) fn of(key: &[u8]) -> Option<Self> {
        let tag = *key.get(prefix_bytes(key)?)?;
        [Self::Deletion, Self::Batch, Self::Row].into_iter().find(|kind| *kind as u8 == tag)
    }
}

pub(crate) fn token_start(table: TableId, token: i64) -> Bytes {
    [&table.prefix()[..], &place(token).to_be_bytes()].concat().into()
}

/// Returns the keys of all partitions with these tokens.
pub(crate) fn token_span(table: TableId, tokens: &Range<i128>) -> Range<Bytes> {
    let bound = |token: i128| match i64::try_from(token.max(i64::MIN.into())) {
        Ok(token) => token_start(table, token),
        // Above the length, the digest and the kind of any key with the greatest token.
        Err(_) => [&token_start(table, i64::MAX)[..], &[0xFF; DIGEST_BYTES + 2]].concat().into(),
    };
    bound(tokens.start)..bound(tokens.end)
}

/// Returns the part of a head that a scan from `start` would miss. It may be empty.
pub(crate) fn head_before(start: &Bytes) -> Range<Bytes> {
    let Some(length) = prefix_bytes(start) else { return Range::default() };
    let rows = Bytes::from([&start[..length], &[Kind::Row as u8]].concat());
    start.slice(..length)..rows.min(start.clone())
}

pub(crate) fn bucket(key: &[u8]) -> u64 {
    let token = key.get(TableId::BYTES..).and_then(<[u8]>::first_chunk);
    token.map_or(0, |bytes| u64::from_be_bytes(*bytes) >> BUCKET_BITS)
}

fn prefix_bytes(key: &[u8]) -> Option<usize> {
    let length = *key.get(TOKEN_END)?;
    let end = TOKEN_END + 1 + if length == HASHED { DIGEST_BYTES } else { length.into() };
    (end <= key.len()).then_some(end)
}

/// With the longest prefix, this fits into the 64 KiB of a key.
pub(crate) const ROW_KEY_BYTES_MAX: usize = 65_000;

const TOKEN_END: usize = TableId::BYTES + 8;
const HASHED: u8 = u8::MAX;
const DIGEST_BYTES: usize = 32;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::partition::Cell;

    #[test]
    fn keys_keep_their_bytes() {
        // Cassandra gives the int 1 the token -4069959284402364209.
        let key = PartitionKey::new(TableId(7), Bytes::from_static(&[0, 0, 0, 1]));
        let token = ((1_u64 << 63) - 4_069_959_284_402_364_209).to_be_bytes();
        let with = |rest: &[u8]| [&[0, 0, 0, 7], &token[..], &[4, 0, 0, 0, 1], rest].concat();

        assert_eq!(key.row(b"r"), with(b"\x02r"));
        assert_eq!(key.deletion(b"")[..18], with(b"\0"));
        assert_eq!(key.batch(NodeId(2), 3), with(b"\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03"));
        assert_eq!(key.register(), b"\0\0\0\x07\x47\x80\0\0\0\0\0\0"[..]);
    }

    #[test]
    fn a_value_with_a_long_key_and_a_path_keeps_its_bytes() {
        let key = PartitionKey::new(TableId(7), vec![b'k'; 255].into());
        let mut part = Partition::default();
        let cell =
            Cell { column: 1, path: "p".into(), timestamp: 5, value: None, ends_at: Some(6) };
        part.write("r".into(), vec![cell]);
        let cells = b"\x01\0\x01\x01r\x01\x01\0\0\0\0\0\0\0\x05\x06\x06\x01p";
        let stored = [Bytes::from([&[0xFF, 1], &key.routing_key[..], cells].concat())];

        assert_eq!(key.encode(&part).as_slice(), stored);
        assert_eq!(key.decode(&stored), Ok(part));
        assert!(PartitionKey::of_entry(&key.row(b"r"), &stored) == Ok(key));
    }
}
