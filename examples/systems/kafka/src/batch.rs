//! Kafka's record batch, which is stored as it came until compaction removes records.
//!
//! ```text
//!  0 base offset i64    8 length i32           12 leader epoch i32    16 magic, 2
//! 17 CRC-32C of the rest                       21 attributes i16      23 last offset delta i32
//! 27 first time i64    35 greatest time i64    43 producer id i64     51 producer epoch i16
//! 53 sequence i32      57 count i32            61 records
//! ```

mod build;
mod codec;
mod record;
#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use kafka_protocol::ResponseError as Error;

use self::codec::Codec;
use self::record::Record;

/// A batch that has at least a whole header.
#[derive(Clone, Debug)]
pub(crate) struct Batch {
    bytes: Bytes,
}

/// A batch of a producer that has passed all checks.
#[derive(Debug)]
pub(crate) struct Checked {
    pub(crate) batch: Batch,
    pub(crate) greatest_time: i64,
}

/// The place of a batch among those of an idempotent producer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sequence {
    pub(crate) producer: u64,
    pub(crate) epoch: u16,
    pub(crate) first: u32,
    pub(crate) count: u32,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedOffset {
    pub(crate) offset: i64,
    pub(crate) time: i64,
}

impl Batch {
    /// Wraps a batch from the log, which has checksums of its own.
    pub(crate) fn new(bytes: Bytes) -> Option<Self> {
        (bytes.len() >= RECORDS).then_some(Self { bytes })
    }

    /// Checks that `bytes` are exactly one sound batch. Does not look into compressed records.
    pub(crate) fn check(bytes: Bytes) -> Result<Checked, Error> {
        if bytes.len() > BATCH_BYTES_MAX {
            return Err(Error::MessageTooLarge);
        }
        match bytes.get(MAGIC) {
            Some(2) => {}
            Some(0 | 1) => return Err(Error::UnsupportedForMessageFormat),
            _ => return Err(Error::CorruptMessage),
        }
        let batch = Self::new(bytes).ok_or(Error::CorruptMessage)?;
        let is_sound = batch.at(LENGTH).get_u32() as usize == batch.at(LEADER_EPOCH).len()
            && batch.at(CRC).get_u32() == crc32c::crc32c(batch.at(ATTRIBUTES))
            && batch.count() > 0
            && batch.count() - 1 == batch.at(LAST_OFFSET_DELTA).get_i32();
        if !is_sound {
            return Err(Error::CorruptMessage);
        }

        let has_valid_producer = match batch.sequence() {
            Some(_) => batch.at(PRODUCER_EPOCH).get_i16() >= 0,
            None => !batch.is_transactional(),
        };
        if !has_valid_producer || batch.attributes() & (CONTROL | BROKER_TIMES) != 0 {
            return Err(Error::InvalidRecord);
        }

        let greatest_time = match batch.codec()? {
            Codec::Uncompressed => batch.check_records().ok_or(Error::CorruptMessage)?,
            _ => batch.stated_greatest_time(),
        };
        Ok(Checked { batch, greatest_time })
    }

    /// Copies the batch to `out`, with the two fields that the broker sets. The CRC omits both.
    pub(crate) fn put(&self, base_offset: i64, leader_epoch: i32, out: &mut BytesMut) {
        out.put_i64(base_offset);
        out.put_slice(&self.bytes[LENGTH..LEADER_EPOCH]);
        out.put_i32(leader_epoch);
        out.put_slice(self.at(MAGIC));
    }

    pub(crate) const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the number of records.
    pub(crate) fn count(&self) -> i32 {
        self.at(COUNT).get_i32()
    }

    /// Returns the number of offsets, including those of records that compaction has removed.
    pub(crate) fn offsets(&self) -> i32 {
        self.at(LAST_OFFSET_DELTA).get_i32().saturating_add(1)
    }

    /// Returns the producer id, which is negative if the producer is not idempotent.
    pub(crate) fn producer(&self) -> i64 {
        self.at(PRODUCER_ID).get_i64()
    }

    pub(crate) fn is_transactional(&self) -> bool {
        self.attributes() & TRANSACTIONAL != 0
    }

    pub(crate) fn is_compressed(&self) -> bool {
        self.attributes() & CODEC_BITS != 0
    }

    pub(crate) fn sequence(&self) -> Option<Sequence> {
        Some(Sequence {
            producer: u64::try_from(self.producer()).ok()?,
            epoch: self.at(PRODUCER_EPOCH).get_u16(),
            first: self.at(SEQUENCE).get_u32(),
            count: self.offsets().cast_unsigned(),
        })
    }

    /// Returns the first record from `start_offset` on with `time` or a later one. Decompresses.
    pub(crate) fn find_time(&self, time: i64, start_offset: i64) -> Option<TimedOffset> {
        if self.is_compressed() && self.stated_greatest_time() < time {
            return None;
        }

        let base_offset = self.at(BASE_OFFSET).get_i64();
        let mut found = None;
        let searched = self.records().and_then(|records| {
            self.walk(&records, |record| {
                let offset = base_offset.saturating_add(record.offset_delta);
                if record.time >= time && offset >= start_offset {
                    found.get_or_insert(TimedOffset { offset, time: record.time });
                }
            })
        });
        if searched.is_err() {
            // A consumer may be able to read these records, and must not skip any.
            let offset = base_offset.max(start_offset);
            return Some(TimedOffset { offset, time: self.at(FIRST_TIME).get_i64() });
        }
        found
    }

    /// Visits the key of each record, and whether its value is null. Decompresses, and fails
    /// before the first visit or not at all.
    pub(crate) fn each_key(&self, mut visit: impl FnMut(Option<&[u8]>, bool)) -> Result<(), Error> {
        let records = self.records()?;
        self.walk(&records, |_| {})?;
        self.walk(&records, |record| visit(record.key, record.is_tombstone))
    }

    /// Checks that a new batch can be compacted later. Decompresses.
    pub(crate) fn check_keys(&self) -> Result<(), Error> {
        let mut has_all_keys = true;
        self.walk(&self.records()?, |record| has_all_keys &= record.key.is_some())?;
        if !has_all_keys || self.count() != self.offsets() {
            return Err(Error::InvalidRecord);
        }
        Ok(())
    }

    /// Returns the greatest time, or `None` for records that would stop every consumer.
    fn check_records(&self) -> Option<i64> {
        let mut greatest = i64::MIN;
        self.walk(self.at(RECORDS), |record| greatest = greatest.max(record.time)).ok()?;
        Some(greatest)
    }

    /// Visits the decompressed `records`. Their offsets must rise within those of the batch, so
    /// they are consecutive if the batch has as many records as offsets.
    fn walk(&self, mut records: &[u8], mut visit: impl FnMut(Record<'_>)) -> Result<(), Error> {
        let first_time = self.at(FIRST_TIME).get_i64();
        let mut free_deltas = 0..i64::from(self.offsets());
        for _ in 0..self.count() {
            let record = Record::take(&mut records, first_time).ok_or(Error::InvalidRecord)?;
            if !free_deltas.contains(&record.offset_delta) {
                return Err(Error::InvalidRecord);
            }
            free_deltas.start = record.offset_delta + 1;
            visit(record);
        }
        if records.is_empty() { Ok(()) } else { Err(Error::InvalidRecord) }
    }

    fn records(&self) -> Result<Cow<'_, [u8]>, Error> {
        self.codec()?.decompress(self.at(RECORDS))
    }

    fn stated_greatest_time(&self) -> i64 {
        // Some producers leave the field for the broker to fill.
        self.at(GREATEST_TIME).get_i64().max(self.at(FIRST_TIME).get_i64())
    }

    fn codec(&self) -> Result<Codec, Error> {
        Codec::from_number(self.attributes() & CODEC_BITS)
    }

    fn attributes(&self) -> u16 {
        self.at(ATTRIBUTES).get_u16()
    }

    fn at(&self, position: usize) -> &[u8] {
        &self.bytes[position..]
    }
}

/// An entry of a log has at most 4 MiB, including its own header.
pub(crate) const BATCH_BYTES_MAX: usize = (4 << 20) - (1 << 10);

const BASE_OFFSET: usize = 0;
const LENGTH: usize = 8;
const LEADER_EPOCH: usize = 12;
const MAGIC: usize = 16;
const CRC: usize = 17;
const ATTRIBUTES: usize = 21;
const LAST_OFFSET_DELTA: usize = 23;
const FIRST_TIME: usize = 27;
const GREATEST_TIME: usize = 35;
const PRODUCER_ID: usize = 43;
const PRODUCER_EPOCH: usize = 51;
const SEQUENCE: usize = 53;
const COUNT: usize = 57;
const RECORDS: usize = 61;

// The bits of the attributes.
const CODEC_BITS: u16 = 0b111;
const BROKER_TIMES: u16 = 1 << 3;
const TRANSACTIONAL: u16 = 1 << 4;
const CONTROL: u16 = 1 << 5;
