//! The data of one entry in the log of a partition.
//!
//! ```text
//! kind u8 | end offset i64 | total bytes u64 | greatest time i64 | appended at i64 | resume at u64
//! 1 batch           the batch
//! 2 checkpoint      the summary of the log
//! 3 barrier         nothing
//! 4 transactional   serial u64 | the batch
//! 5 commit          serial u64 | the control batch
//! 6 abort           serial u64 | first offset i64 | previous abort u64 | the control batch
//! ```
//!
//! Numbers are big-endian, and describe the log up to and including the entry. The first four never
//! fall, so a binary search in the log replaces all index files.
//!
//! An entry without data stands for entries that compaction has removed. A single byte 0 stands
//! for an entry whose only copy was corrupt.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_replication::primary::Index;
use quorate_transactions::streams::Serial;

use crate::batch::Batch;

pub(crate) struct Entry {
    pub(crate) mark: Mark,
    pub(crate) content: Content,
}

/// The place of an entry.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Mark {
    pub(crate) index: Index,
    /// The offset of the first record. An entry without records has its `end_offset`.
    pub(crate) offset: i64,
    pub(crate) end_offset: i64,
    /// The size of all batches, including deleted ones.
    pub(crate) total_bytes: u64,
    /// The greatest time that a producer has given to any record.
    pub(crate) greatest_time: i64,
    /// The wall time of the leader, in milliseconds.
    pub(crate) appended_at: i64,
    /// The last checkpoint that was committed before this append, or 0. A restart reads from there.
    pub(crate) resume_at: Index,
}

pub(crate) enum Content {
    Batch(Batch),
    Checkpoint(Bytes),
    /// Once a barrier has its copies, all earlier entries have them.
    Barrier,
    Transactional {
        serial: Serial,
        batch: Batch,
    },
    /// Ends a transaction in this log. Without `abort`, the transaction is committed.
    Marker {
        serial: Serial,
        abort: Option<Abort>,
        batch: Batch,
    },
}

#[derive(Clone, Copy)]
pub(crate) struct Abort {
    /// The transaction's batches from this offset up to the marker are aborted.
    pub(crate) first_offset: i64,
    /// The previous abort marker of the log, or 0. This chain replaces an index file.
    pub(crate) previous: Index,
}

impl Entry {
    pub(crate) fn decode(index: Index, mut data: Bytes) -> Option<Self> {
        if data.len() < HEADER_BYTES {
            return None;
        }
        let kind = data.get_u8();
        let end_offset = data.get_i64();
        let mut mark = Mark {
            index,
            offset: end_offset,
            end_offset,
            total_bytes: data.get_u64(),
            greatest_time: data.get_i64(),
            appended_at: data.get_i64(),
            resume_at: Index(data.get_u64()),
        };

        let content = Content::decode(kind, data)?;
        if let Some(batch) = content.batch() {
            mark.offset = end_offset.checked_sub(batch.offsets().into())?;
        }
        Some(Self { mark, content })
    }

    /// Returns the data of an entry with another batch in place of its own, the `former` one.
    pub(crate) fn with_batch(data: &[u8], former: &Batch, batch: &Batch) -> Vec<u8> {
        [&data[..data.len() - former.bytes().len()], batch.bytes()].concat()
    }

    pub(crate) fn encode(&self, leader_epoch: i32) -> Bytes {
        let batch = self.content.batch();
        let content_bytes = TRANSACTION_BYTES_MAX + batch.map_or(0, |batch| batch.bytes().len());
        let mut out = BytesMut::with_capacity(HEADER_BYTES + content_bytes);
        out.put_u8(self.content.kind());
        out.put_i64(self.mark.end_offset);
        out.put_u64(self.mark.total_bytes);
        out.put_i64(self.mark.greatest_time);
        out.put_i64(self.mark.appended_at);
        out.put_u64(self.mark.resume_at.0);

        match &self.content {
            Content::Batch(_) | Content::Barrier => {}
            Content::Checkpoint(summary) => out.put_slice(summary),
            Content::Transactional { serial, .. } | Content::Marker { serial, abort: None, .. } => {
                out.put_u64(serial.0);
            }
            Content::Marker { serial, abort: Some(abort), .. } => {
                out.put_u64(serial.0);
                out.put_i64(abort.first_offset);
                out.put_u64(abort.previous.0);
            }
        }
        if let Some(batch) = batch {
            batch.put(self.mark.offset, leader_epoch, &mut out);
        }
        out.freeze()
    }
}

impl Content {
    /// Returns the batch that consumers get.
    pub(crate) const fn batch(&self) -> Option<&Batch> {
        match self {
            Self::Batch(batch) | Self::Transactional { batch, .. } | Self::Marker { batch, .. } => {
                Some(batch)
            }
            Self::Checkpoint(_) | Self::Barrier => None,
        }
    }

    fn decode(kind: u8, mut data: Bytes) -> Option<Self> {
        match kind {
            BATCH => Some(Self::Batch(Batch::new(data)?)),
            CHECKPOINT => Some(Self::Checkpoint(data)),
            BARRIER => Some(Self::Barrier),
            TRANSACTIONAL => {
                let serial = Serial(data.try_get_u64().ok()?);
                Some(Self::Transactional { serial, batch: Batch::new(data)? })
            }
            COMMIT | ABORT => {
                let serial = Serial(data.try_get_u64().ok()?);
                let mut abort = None;
                if kind == ABORT {
                    let first_offset = data.try_get_i64().ok()?;
                    abort = Some(Abort { first_offset, previous: Index(data.try_get_u64().ok()?) });
                }
                Some(Self::Marker { serial, abort, batch: Batch::new(data)? })
            }
            _ => None,
        }
    }

    const fn kind(&self) -> u8 {
        match self {
            Self::Batch(_) => BATCH,
            Self::Checkpoint(_) => CHECKPOINT,
            Self::Barrier => BARRIER,
            Self::Transactional { .. } => TRANSACTIONAL,
            Self::Marker { abort: None, .. } => COMMIT,
            Self::Marker { abort: Some(_), .. } => ABORT,
        }
    }
}

/// Stands in for an entry whose only copy was corrupt.
pub(crate) const LOST: &[u8] = &[0];

const HEADER_BYTES: usize = 41;
const TRANSACTION_BYTES_MAX: usize = 24;

const BATCH: u8 = 1;
const CHECKPOINT: u8 = 2;
const BARRIER: u8 = 3;
const TRANSACTIONAL: u8 = 4;
const COMMIT: u8 = 5;
const ABORT: u8 = 6;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_keep_their_bytes() {
        // A batch of two records, at the offset 7 and in the leader epoch 3.
        let mut bytes =
            [&[0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 49, 0, 0, 0, 3, 2][..], &[0; 44]].concat();
        bytes[26] = 1;
        bytes[60] = 2;
        let batch = || Batch::new(bytes.clone().into()).unwrap();
        let after = |numbers: &[u64]| {
            numbers.iter().flat_map(|it| it.to_be_bytes()).chain(bytes.clone()).collect()
        };
        let serial = Serial(30);
        let abort = Some(Abort { first_offset: 4, previous: Index(15) });

        let cases = [
            (1, 7, Content::Batch(batch()), after(&[])),
            (2, 9, Content::Checkpoint("table".into()), b"table".to_vec()),
            (3, 9, Content::Barrier, Vec::new()),
            (4, 7, Content::Transactional { serial, batch: batch() }, after(&[30])),
            (5, 7, Content::Marker { serial, abort: None, batch: batch() }, after(&[30])),
            (6, 7, Content::Marker { serial, abort, batch: batch() }, after(&[30, 4, 15])),
        ];
        for (kind, offset, content, rest) in cases {
            let mark = Mark {
                index: Index(20),
                offset,
                end_offset: 9,
                total_bytes: 10,
                greatest_time: 11,
                appended_at: 12,
                resume_at: Index(13),
            };
            let numbers = [9, 10, 11, 12, 13].map(u64::to_be_bytes).concat();
            let stored = Bytes::from([vec![kind], numbers, rest].concat());
            assert_eq!(Entry { mark, content }.encode(3), stored);
            let read = Entry::decode(mark.index, stored.clone()).unwrap();
            assert_eq!(read.mark, mark);
            assert_eq!(read.encode(3), stored);
        }
    }
}
