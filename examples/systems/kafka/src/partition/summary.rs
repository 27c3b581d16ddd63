//! The state that follows from the entries of a partition. Checkpoints store it in the log.
//!
//! ```text
//! the table of producers | deleted before i64 | last abort u64 | each open transaction:
//!     serial u64 | producer u64 | epoch u16 | index u64 | offset i64 | total bytes u64
//! ```
//!
//! The fields after the table are left out while they are all 0.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut, TryGetError};
use quorate_replication::primary::Index;
use quorate_transactions::streams::{Producer, Serial};

use super::entry::{Content, Entry};
use super::producers::Producers;
use super::view::End;

#[derive(Clone)]
pub(super) struct Summary {
    pub(super) producers: Producers,
    /// The transactions that have a batch, and no marker after it.
    pub(super) open: BTreeMap<Serial, Open>,
    /// The last abort marker, or 0.
    pub(super) last_abort: Index,
    /// The offset of the last `DeleteRecords`.
    pub(super) deleted_before: i64,
}

#[derive(Clone, Copy)]
pub(super) struct Open {
    pub(super) producer: Producer,
    /// The end of the log before the first batch of the transaction.
    pub(super) start: End,
}

impl Summary {
    pub(super) const fn new() -> Self {
        Self {
            producers: Producers::new(),
            open: BTreeMap::new(),
            last_abort: Index(0),
            deleted_before: 0,
        }
    }

    pub(super) fn decode(mut data: Bytes) -> Option<Self> {
        let mut summary = Self { producers: Producers::decode(&mut data)?, ..Self::new() };
        if !data.is_empty() {
            summary.decode_rest(data).ok()?;
        }
        Some(summary)
    }

    pub(super) fn apply(&mut self, Entry { mark, content }: &Entry) {
        match content {
            Content::Batch(batch) => self.producers.record(batch, mark.offset, None),
            Content::Transactional { serial, batch } => {
                self.producers.record(batch, mark.offset, Some(*serial));
                let Some(sequence) = batch.sequence() else { return };

                let producer = Producer { id: sequence.producer, epoch: sequence.epoch };
                let total_bytes = mark.total_bytes.saturating_sub(batch.bytes().len() as u64);
                let start = End { index: mark.index, offset: mark.offset, total_bytes };
                self.open.entry(*serial).or_insert(Open { producer, start });
            }
            Content::Marker { serial, abort, .. } => {
                self.open.remove(serial);
                if abort.is_some() {
                    self.last_abort = mark.index;
                }
            }
            // A checkpoint only repeats the summary.
            Content::Checkpoint(_) | Content::Barrier => {}
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.producers.encode(&mut out);
        if self.open.is_empty() && self.last_abort == Index(0) && self.deleted_before == 0 {
            return out.freeze();
        }

        out.put_i64(self.deleted_before);
        out.put_u64(self.last_abort.0);
        for (serial, Open { producer, start }) in &self.open {
            out.put_u64(serial.0);
            out.put_u64(producer.id);
            out.put_u16(producer.epoch);
            out.put_u64(start.index.0);
            out.put_i64(start.offset);
            out.put_u64(start.total_bytes);
        }
        out.freeze()
    }

    fn decode_rest(&mut self, mut data: Bytes) -> Result<(), TryGetError> {
        self.deleted_before = data.try_get_i64()?;
        self.last_abort = Index(data.try_get_u64()?);

        while !data.is_empty() {
            let serial = Serial(data.try_get_u64()?);
            let producer = Producer { id: data.try_get_u64()?, epoch: data.try_get_u16()? };
            let start = End {
                index: Index(data.try_get_u64()?),
                offset: data.try_get_i64()?,
                total_bytes: data.try_get_u64()?,
            };
            self.open.insert(serial, Open { producer, start });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::Batch;
    use crate::partition::entry::Mark;
    use crate::partition::producers::Verdict;

    /// The producer 7, in its epoch 1, sends the sequence numbers 0 and 1.
    fn batch() -> Batch {
        let sequence = [0, 0, 0, 0, 0, 0, 0, 7, 0, 1, 0, 0, 0, 0, 0, 0, 0, 2];
        Batch::new([&[0; 26][..], &[1], &[0; 16], &sequence].concat().into()).unwrap()
    }

    fn summary_of(content: Content) -> Summary {
        let mark = Mark { index: Index(4), offset: 9, total_bytes: 66, ..Mark::default() };
        let mut summary = Summary::new();
        summary.apply(&Entry { mark, content });
        summary
    }

    #[test]
    fn a_checkpoint_keeps_its_bytes() {
        let stored = b"\x01\x80\x20\x01\x07\x00\x01\x01\x00\x01\x08\0\0\0\0\0\0\0\x09";
        assert_eq!(summary_of(Content::Batch(batch())).encode(), stored[..]);

        let restored = Summary::decode(Bytes::from_static(stored)).unwrap().producers;
        assert!(matches!(restored.check(&batch(), None), Ok(Verdict::Duplicate { offset: 9 })));
    }

    #[test]
    fn a_checkpoint_with_a_transaction_keeps_its_bytes() {
        let mut summary = summary_of(Content::Transactional { serial: Serial(30), batch: batch() });
        summary.deleted_before = 2;
        summary.last_abort = Index(3);

        let stored = [
            b"\x01\x80\x20\x01\x07\x00\x01\x01\x00\x01\x10".to_vec(),
            [9, 30, 2, 3, 30, 7].map(u64::to_be_bytes).concat(),
            vec![0, 1],
            [4, 9, 5].map(u64::to_be_bytes).concat(),
        ];
        assert_eq!(summary.encode(), stored.concat());
        assert_eq!(Summary::decode(stored.concat().into()).unwrap().encode(), stored.concat());
    }
}
