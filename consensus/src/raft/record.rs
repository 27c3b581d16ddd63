//! The records and queries of a node for its storage, and the binary format of records.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, NodeId, Wire, take_bytes};

use super::message::write_entries;
use crate::entry::{decode_entries, encode_entries, encoded_bytes};
use crate::{Entry, Index, LogId, Membership, Term};

/// A record that must survive a crash. A restart restores the state of a node by applying its
/// records in order.
///
/// # Binary format
///
/// ```text
/// offset  bytes  field    meaning
///      0      1  version  1
///      1      1  kind     below
///      2      2  flags    below; others 0
///      4      8  number   below
///     12      .  body     u64 each, except where noted
///
/// kind              number       flags           body
///    1  hard state  term         1 = has vote    vote or 0, generation
///                                2 = log lost
///    2  entries     first index                  count u32, not 0, entries
///    3  compact     first index                  nothing
///    4  snapshot    offset       1 = end         meta, length u32, bytes
/// ```
///
/// Integers are little-endian. The format of `meta` is documented at
/// [`Message`](super::Message#binary-format), that of entries at
/// [`Entry`](crate::Entry#binary-format).
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a storage must see every record")]
pub enum Record {
    /// Replaces the previous hard state.
    HardState(HardState),
    /// Replaces all entries from the index of the first one on. Never empty.
    Entries(Vec<Entry>),
    /// Entries before an index are no longer needed. A storage may keep them and replay them.
    Compact {
        /// The first needed entry. It may not exist yet.
        first_index: Index,
    },
    /// A chunk of a snapshot. With the last chunk, the snapshot replaces the previous one, and all
    /// entries up to `meta.last`. If the log contains `meta.last`, the entries after it remain.
    /// Otherwise, the log is empty after the snapshot.
    ///
    /// A chunk at offset 0 begins a new snapshot, and makes an unfinished one void.
    SnapshotChunk {
        /// The last entry of the snapshot, its members and its writer.
        meta: SnapshotMeta,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The chunk.
        data: Bytes,
        /// Whether this is the last chunk.
        last: bool,
    },
}

/// The state that a node must not lose, or it could vote twice in a term.
#[doc(alias = "persistent state")]
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "storages of other forms make it")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct HardState {
    /// The latest term that the node knows.
    pub term: Term,
    /// The candidate that this node voted for in `term`, if any.
    pub vote: Option<NodeId>,
    /// Grows by one with each start of the node. A `RaftNode` keeps a hash of its identity in the
    /// upper 32 bits.
    pub generation: u64,
    /// Whether acknowledged entries were lost, and not all are restored. The node must not vote.
    pub is_log_lost: bool,
}

/// The description of a snapshot.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "storages of other forms make it")]
pub struct SnapshotMeta {
    /// The last entry whose effect the snapshot contains.
    pub last: LogId,
    /// The members of the cluster as of that entry.
    pub membership: Arc<Membership>,
    /// The node that wrote the snapshot. Snapshots of the same entry by different nodes may differ
    /// in their bytes.
    pub writer: NodeId,
}

/// A request to read stored data.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a storage must see every question")]
pub enum Query {
    /// Reads the entries in a range, beginning with the first. The answer may have fewer.
    Entries {
        /// The indexes of the entries. Never empty.
        range: Range<Index>,
        /// The limit for the size of the answer. The first entry is returned even if it is larger.
        max_bytes: usize,
    },
    /// Reads a chunk of the newest snapshot.
    Snapshot {
        /// The last entry of the snapshot.
        last: LogId,
        /// The offset of the chunk, in bytes.
        offset: u64,
        /// The limit for the size of the chunk, in bytes.
        max_bytes: usize,
    },
}

/// The answer of the storage to a [`Query`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a storage has nothing else to say")]
pub enum Answer {
    /// The entries from the start of the range on, without a gap. At least one.
    Entries(Vec<Entry>),
    /// A chunk of the snapshot. It is empty only at the end.
    Snapshot {
        /// The chunk.
        data: Bytes,
        /// Whether this is the last chunk.
        last: bool,
    },
    /// The data was replaced by a later snapshot.
    Gone,
    /// The data cannot be read at the moment. The node repeats the query after a heartbeat
    /// interval.
    Unavailable,
}

impl Wire for Record {
    fn encode(&self, out: &mut BytesMut) {
        let (kind, flags, number) = match self {
            Self::HardState(HardState { term, vote, is_log_lost, .. }) => {
                let flags = u16::from(vote.is_some()) | (u16::from(*is_log_lost) << 1);
                (HARD_STATE, flags, term.0)
            }
            Self::Entries(entries) => {
                (ENTRIES, 0, entries.first().map_or(0, |first| first.index.0))
            }
            Self::Compact { first_index } => (COMPACT, 0, first_index.0),
            Self::SnapshotChunk { offset, last, .. } => (SNAPSHOT, u16::from(*last), *offset),
        };
        out.put_u8(VERSION);
        out.put_u8(kind);
        out.put_u16_le(flags);
        out.put_u64_le(number);
        match self {
            Self::HardState(HardState { vote, generation, .. }) => {
                out.put_u64_le(vote.map_or(0, |vote| vote.0));
                out.put_u64_le(*generation);
            }
            Self::Entries(entries) => {
                out.reserve(encoded_bytes(entries));
                encode_entries(entries, out);
            }
            Self::Compact { .. } => {}
            Self::SnapshotChunk { meta, data, .. } => {
                meta.encode(out);
                out.put_u32_le(u32::try_from(data.len()).expect("a chunk is below 4 GiB"));
                out.put_slice(data);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let version = input.try_get_u8()?;
        if version != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found: version });
        }
        let kind = input.try_get_u8()?;
        let flags = input.try_get_u16_le()?;
        let number = input.try_get_u64_le()?;
        let flags_max = match kind {
            HARD_STATE => 3,
            ENTRIES | COMPACT => 0,
            SNAPSHOT => 1,
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        if flags_max < flags {
            return Err(DecodeError::OutOfRange { field: "flags", found: flags.into() });
        }
        match kind {
            HARD_STATE => {
                let vote = input.try_get_u64_le()?;
                let generation = input.try_get_u64_le()?;
                let vote = (flags & 1 != 0).then_some(NodeId(vote));
                let term = Term(number);
                let is_log_lost = flags & 2 != 0;
                Ok(Self::HardState(HardState { term, vote, generation, is_log_lost }))
            }
            SNAPSHOT => {
                let meta = SnapshotMeta::decode(input)?;
                let length = input.try_get_u32_le()?;
                let data = take_bytes(input, length as usize)?;
                Ok(Self::SnapshotChunk { meta, offset: number, data, last: flags == 1 })
            }
            _ if number == 0 => Err(DecodeError::OutOfRange { field: "number", found: number }),
            COMPACT => Ok(Self::Compact { first_index: Index(number) }),
            _ => match decode_entries(Index(number), input)? {
                entries if entries.is_empty() => {
                    Err(DecodeError::OutOfRange { field: "count", found: 0 })
                }
                entries => Ok(Self::Entries(entries)),
            },
        }
    }
}

impl SnapshotMeta {
    /// Returns the description of the empty snapshot that a cluster begins with.
    pub(super) fn founding(membership: Arc<Membership>) -> Self {
        Self { last: LogId::default(), membership, writer: NodeId(0) }
    }
}

impl fmt::Display for HardState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "term={}", self.term)?;
        if let Some(vote) = self.vote {
            write!(f, " vote={vote}")?;
        }
        if self.is_log_lost { f.write_str(" log lost") } else { Ok(()) }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::HardState(state) => write!(f, "{state}"),
            Self::Entries(entries) => write_entries(entries, f),
            Self::Compact { first_index } => write!(f, "compact to {first_index}"),
            Self::SnapshotChunk { meta, offset, data, last } => {
                let end = if *last { " end" } else { "" };
                write!(f, "snapshot {} offset={offset} bytes={}{end}", meta.last, data.len())
            }
        }
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entries { range, max_bytes } => {
                write!(f, "entries {}..{} max_bytes={max_bytes}", range.start, range.end)
            }
            Self::Snapshot { last, offset, max_bytes } => {
                write!(f, "snapshot {last} offset={offset} max_bytes={max_bytes}")
            }
        }
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Entries(entries) => write_entries(entries, f),
            Self::Snapshot { data, last } => {
                write!(f, "snapshot bytes={}{}", data.len(), if *last { " end" } else { "" })
            }
            Self::Gone => f.write_str("gone"),
            Self::Unavailable => f.write_str("unavailable"),
        }
    }
}

const VERSION: u8 = 1;
const HARD_STATE: u8 = 1;
const ENTRIES: u8 = 2;
const COMPACT: u8 = 3;
const SNAPSHOT: u8 = 4;
