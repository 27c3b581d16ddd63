//! The data of one entry in the log of a partition.
//!
//! ```text
//! kind u8 | end offset i64 | total bytes u64 | greatest time i64 | appended at i64 | resume at u64
//! content: 1, a batch;  2, a checkpoint with the table of producers;  3, a barrier, with nothing
//! ```
//!
//! Numbers are big-endian, and describe the log up to and including the entry. The first four never
//! fall, so a binary search in the log replaces all index files.
//!
//! An entry without any data stands for one whose only copy was corrupt.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_replication::primary::Index;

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
        let content = match kind {
            BATCH => {
                let batch = Batch::new(data)?;
                mark.offset = end_offset.checked_sub(batch.count().into())?;
                Content::Batch(batch)
            }
            CHECKPOINT => Content::Checkpoint(data),
            BARRIER => Content::Barrier,
            _ => return None,
        };
        Some(Self { mark, content })
    }

    pub(crate) fn encode(&self, leader_epoch: i32) -> Bytes {
        let (kind, content_bytes) = match &self.content {
            Content::Batch(batch) => (BATCH, batch.bytes().len()),
            Content::Checkpoint(table) => (CHECKPOINT, table.len()),
            Content::Barrier => (BARRIER, 0),
        };
        let mut out = BytesMut::with_capacity(HEADER_BYTES + content_bytes);
        out.put_u8(kind);
        out.put_i64(self.mark.end_offset);
        out.put_u64(self.mark.total_bytes);
        out.put_i64(self.mark.greatest_time);
        out.put_i64(self.mark.appended_at);
        out.put_u64(self.mark.resume_at.0);
        match &self.content {
            Content::Batch(batch) => batch.put(self.mark.offset, leader_epoch, &mut out),
            Content::Checkpoint(table) => out.put_slice(table),
            Content::Barrier => {}
        }
        out.freeze()
    }
}

const HEADER_BYTES: usize = 41;

const BATCH: u8 = 1;
const CHECKPOINT: u8 = 2;
const BARRIER: u8 = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_keep_their_bytes() {
        // A batch of two records, at the offset 7 and in the leader epoch 3.
        let batch = [&[0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 49, 0, 0, 0, 3, 2][..], &[0; 43], &[2]];
        let cases = [
            (1, 7, Content::Batch(Batch::new(batch.concat().into()).unwrap()), batch.concat()),
            (2, 9, Content::Checkpoint("table".into()), b"table".to_vec()),
            (3, 9, Content::Barrier, Vec::new()),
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
