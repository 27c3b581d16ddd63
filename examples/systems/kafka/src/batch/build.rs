//! The batches that the broker writes: markers, fillers, and compacted ones.

use bytes::{BufMut as _, BytesMut};

use super::{
    ATTRIBUTES, Batch, CODEC_BITS, CONTROL, COUNT, CRC, FIRST_TIME, GREATEST_TIME, LEADER_EPOCH,
    LENGTH, MAGIC, PRODUCER_EPOCH, PRODUCER_ID, RECORDS, TRANSACTIONAL,
};

impl Batch {
    /// Returns the control batch that ends a transaction.
    pub(crate) fn marker(producer: u64, epoch: u16, is_commit: bool, time: i64) -> Self {
        let mut header = Header::blank();
        header.at(ATTRIBUTES).put_u16(TRANSACTIONAL | CONTROL);
        header.at(FIRST_TIME).put_i64(time);
        header.at(GREATEST_TIME).put_i64(time);
        header.at(PRODUCER_ID).put_u64(producer);
        header.at(PRODUCER_EPOCH).put_u16(epoch);
        header.at(COUNT).put_i32(1);

        // As a zigzag varint, each length is doubled.
        let record: [&[u8]; 4] = [
            &[32, 0, 0, 0],                     // length, attributes, both deltas
            &[8, 0, 0, 0, u8::from(is_commit)], // key: version i16, kind i16
            &[12, 0, 0, 0, 0, 0, 0],            // value: version i16, coordinator epoch i32
            &[0],                               // no headers
        ];
        header.seal(&record.concat())
    }

    /// Returns a batch that consumers skip, and after which they continue past `last_offset`. It is
    /// a commit marker, because kafkajs does not get past a batch without records.
    pub(crate) fn filler(last_offset: i64, leader_epoch: i32) -> Self {
        let mut bytes = BytesMut::new();
        Self::marker(0, 0, true, 0).put(last_offset, leader_epoch, &mut bytes);
        Self { bytes: bytes.freeze() }
    }

    /// Returns the batch with only the `kept` records, which may be none. Offsets, times and the
    /// sequence stay. The result can be longer, if the producer has compressed better.
    ///
    /// Returns `None` if the batch must stay whole: its records are unreadable, `kept` does not
    /// have one element for each, or the result would not fit into an entry.
    pub(crate) fn retain(&self, kept: &[bool]) -> Option<Self> {
        if usize::try_from(self.count()) != Ok(kept.len()) {
            return None;
        }

        let mut kept = kept.iter();
        let mut records = Vec::new();
        let mut count = 0;
        let copied = self.walk(&self.records().ok()?, |record| {
            if kept.next() == Some(&true) {
                records.extend_from_slice(record.bytes);
                count += 1;
            }
        });
        copied.ok()?;

        let mut header = Header(self.bytes[..RECORDS].to_vec());
        header.at(COUNT).put_i32(count);
        match self.codec().ok()?.compress(&records) {
            Some(compressed) if compressed.len() < records.len() => records = compressed,
            _ => header.at(ATTRIBUTES).put_u16(self.attributes() & !CODEC_BITS),
        }
        if RECORDS + records.len() > REWRITTEN_BYTES_MAX {
            return None;
        }
        Some(header.seal(&records))
    }
}

struct Header(Vec<u8>);

impl Header {
    /// Returns a header for one offset. Its times, its producer and its sequence are -1.
    fn blank() -> Self {
        let mut bytes = vec![0; RECORDS];
        bytes[MAGIC] = 2;
        bytes[FIRST_TIME..COUNT].fill(0xff);
        Self(bytes)
    }

    fn at(&mut self, position: usize) -> &mut [u8] {
        &mut self.0[position..]
    }

    /// Adds the records, and sets the length and the CRC.
    fn seal(mut self, records: &[u8]) -> Batch {
        self.0.extend_from_slice(records);
        let length = self.at(LEADER_EPOCH).len();
        self.at(LENGTH).put_uint(length as u64, 4);
        let crc = crc32c::crc32c(self.at(ATTRIBUTES));
        self.at(CRC).put_u32(crc);
        Batch { bytes: self.0.into() }
    }
}

/// Logs store and replicate entries of up to 16 MiB, although appends have a lower limit.
const REWRITTEN_BYTES_MAX: usize = 15 << 20;
