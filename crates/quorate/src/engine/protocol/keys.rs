//! The idempotency keys of `write_once`, each with the fingerprint of its command and its answer.
//!
//! A key is a client and a number. A text key is a client of its own. A *claim* is a key with the
//! fingerprint of a command, and a *record* is a claim with its answer.
//!
//! Keys are kept in *pages*, in the order of their entries. The first stamp of the replicated clock
//! that was read after the last entry of a page *dates* that page. When the table is full, its
//! oldest page is dropped if it is older than the retention. Otherwise, the new key is refused.
//!
//! A snapshot shares the pages instead of copying them, and a store writes only the changed ones.
//!
//! ```text
//! keys     limits | varint count | varint number and page, ..
//! limits   u64 retention in nanoseconds | u64 max bytes
//! page     u8 0, or u8 1 and u64 date in nanoseconds since 1970 | varint last index
//!          | varint count | record, ..
//! record   claim | u8 0, or u8 1 and the answer as `Bytes`
//! claim    u128 client | varint number | u8 0, or u8 1 and u64 fingerprint
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, Wall, Wire, varint};

use crate::engine::error::WriteError;
use crate::engine::protocol::wire::{decode_option, encode_option};

/// The table of keys. All nodes apply the same entries, and therefore have the same table.
///
/// # Invariants
///
/// - Each client has at most one record, which is that of its greatest number.
/// - No page is empty, and the dated pages come before the others.
#[derive(Debug, Default)]
pub(crate) struct KeyTable {
    stored: StoredKeys,
    /// The number of the page that has the record of each client.
    page_numbers: BTreeMap<u128, u64>,
    /// The cost of all records.
    bytes: u64,
}

/// The part of the table that snapshots contain. Cheap to clone.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct StoredKeys {
    pub(crate) limits: KeyLimits,
    pub(crate) pages: Pages,
}

pub(crate) type Pages = BTreeMap<u64, Arc<Page>>;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct KeyLimits {
    retention_nanos: u64,
    max_bytes: u64,
}

/// Keys that expire together.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct Page {
    /// A time after the commit of `last_index`, once the clock has shown one.
    date: Option<Wall>,
    /// The entry of the newest record.
    last_index: Index,
    records: Vec<Record>,
    /// The cost of the records.
    bytes: u64,
}

/// A key, and the command for which a caller uses it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Claim {
    pub(crate) client: u128,
    pub(crate) number: u64,
    /// `None` if the command has no stable encoding, or if release 0.1 has applied it.
    pub(crate) fingerprint: Option<u64>,
}

/// The decision about a claim.
#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Verdict {
    /// Apply the command, and then call [`KeyTable::insert`].
    New,
    /// The command was applied before, with this answer. `None` if it has no stored answer.
    Repeat(Option<Bytes>),
    Refused(WriteError),
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Record {
    claim: Claim,
    answer: Option<Box<[u8]>>,
}

impl KeyTable {
    /// Decides about `claim` at the replicated `time`. Drops expired keys if a new one needs room.
    pub(crate) fn admit(&mut self, claim: Claim, time: Wall) -> Verdict {
        if let Some(record) = self.record(claim.client) {
            // The client has written a later request, which has replaced the record of this one.
            if claim.number < record.claim.number {
                return Verdict::Refused(WriteError::Unknown);
            }
            if claim.number == record.claim.number {
                return record.verdict_for_repeat(claim);
            }
        }

        let KeyLimits { retention_nanos, max_bytes } = self.stored.limits;
        // The new record replaces the last one of its client. Its size is not known yet, so the
        // table may exceed the limit by one record.
        while self.bytes_without(claim.client) >= max_bytes {
            if !self.drop_expired_page(time) {
                let retention = Duration::from_nanos(retention_nanos);
                return Verdict::Refused(WriteError::TooManyKeys { max_bytes, retention });
            }
        }
        Verdict::New
    }

    /// Stores the `answer` to a claim that the entry `index` has made.
    pub(crate) fn insert(&mut self, claim: Claim, answer: Option<&[u8]>, index: Index) {
        self.remove(claim.client);

        // A small table needs small pages, or its newest key would keep all others from expiring.
        let max_page_bytes = PAGE_BYTES_MAX.min(self.stored.limits.max_bytes / PAGES_MIN);
        let number = match self.stored.pages.last_key_value() {
            Some((number, page)) if page.bytes < max_page_bytes => *number,
            Some((number, _)) => number.saturating_add(1),
            None => 0,
        };

        let record = Record { claim, answer: answer.map(Box::from) };
        self.bytes += record.bytes();
        self.page_numbers.insert(claim.client, number);
        let page = Arc::make_mut(self.stored.pages.entry(number).or_default());
        // A page expires with its newest key, so it needs a new date.
        page.date = None;
        page.last_index = index;
        page.push(record);
    }

    /// Begins the retention of the keys up to the entry `last`, at the replicated `time`.
    pub(crate) fn start_retention(&mut self, last: Index, time: Wall) {
        let undated = self.stored.pages.values_mut().rev().take_while(|page| page.date.is_none());
        for page in undated.filter(|page| page.last_index <= last) {
            Arc::make_mut(page).date = Some(time);
        }
    }

    pub(crate) const fn set_limits(&mut self, limits: KeyLimits) {
        self.stored.limits = limits;
    }

    pub(crate) const fn stored(&self) -> &StoredKeys {
        &self.stored
    }

    fn bytes_without(&self, client: u128) -> u64 {
        self.bytes - self.record(client).map_or(0, Record::bytes)
    }

    fn record(&self, client: u128) -> Option<&Record> {
        let page = self.stored.pages.get(self.page_numbers.get(&client)?)?;
        page.records.iter().rfind(|record| record.claim.client == client)
    }

    fn remove(&mut self, client: u128) {
        let Some(number) = self.page_numbers.remove(&client) else { return };
        let Some(page) = self.stored.pages.get_mut(&number).map(Arc::make_mut) else { return };
        let Some(at) = page.records.iter().rposition(|it| it.claim.client == client) else {
            return;
        };

        let bytes = page.records.remove(at).bytes();
        page.bytes -= bytes;
        self.bytes -= bytes;
        if page.records.is_empty() {
            self.stored.pages.remove(&number);
        } else if page.records.len() < page.records.capacity() / 4 {
            page.records.shrink_to_fit();
        }
    }

    /// Drops the oldest page if it has expired at `time`, and returns whether it has.
    fn drop_expired_page(&mut self, time: Wall) -> bool {
        let Some(oldest) = self.stored.pages.first_entry() else { return false };
        let Some(date) = oldest.get().date else { return false };
        if time.0.saturating_sub(date.0) < self.stored.limits.retention_nanos {
            return false;
        }

        let page = oldest.remove();
        self.bytes -= page.bytes;
        for record in &page.records {
            self.page_numbers.remove(&record.claim.client);
        }
        true
    }
}

impl From<StoredKeys> for KeyTable {
    fn from(stored: StoredKeys) -> Self {
        let mut page_numbers = BTreeMap::new();
        let mut bytes = 0;
        for (number, page) in &stored.pages {
            bytes += page.bytes;
            page_numbers.extend(page.records.iter().map(|record| (record.claim.client, *number)));
        }
        Self { stored, page_numbers, bytes }
    }
}

impl KeyLimits {
    pub(crate) fn new(retention: Duration, max_bytes: u64) -> Self {
        let retention_nanos = u64::try_from(retention.as_nanos()).unwrap_or(u64::MAX);
        Self { retention_nanos, max_bytes }
    }
}

/// Replicas must refuse the same keys, also when they replay a log. So these values never change.
impl Default for KeyLimits {
    fn default() -> Self {
        Self::new(Duration::from_mins(10), 128 << 20)
    }
}

impl Page {
    fn push(&mut self, record: Record) {
        self.bytes += record.bytes();
        self.records.push(record);
    }
}

impl Record {
    fn verdict_for_repeat(&self, claim: Claim) -> Verdict {
        match (self.claim.fingerprint, claim.fingerprint) {
            (Some(first), Some(second)) if first != second => {
                Verdict::Refused(WriteError::Mismatch)
            }
            _ => Verdict::Repeat(self.answer.as_deref().map(Bytes::copy_from_slice)),
        }
    }

    fn bytes(&self) -> u64 {
        RECORD_BYTES + self.answer.as_ref().map_or(0, |answer| answer.len() as u64)
    }
}

impl Wire for StoredKeys {
    fn encode(&self, out: &mut BytesMut) {
        self.limits.encode(out);
        varint::put(self.pages.len() as u64, out);
        for (number, page) in &self.pages {
            varint::put(*number, out);
            page.encode(out);
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let limits = KeyLimits::decode(input)?;
        let mut pages = Pages::new();
        for _ in 0..varint::take_count("pages", ENCODED_PAGE_BYTES_MIN, input)? {
            let number = varint::take("page", input)?;
            pages.insert(number, Arc::new(Page::decode(input)?));
        }
        Ok(Self { limits, pages })
    }
}

impl Wire for KeyLimits {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.retention_nanos);
        out.put_u64_le(self.max_bytes);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { retention_nanos: input.try_get_u64_le()?, max_bytes: input.try_get_u64_le()? })
    }
}

impl Wire for Page {
    fn encode(&self, out: &mut BytesMut) {
        encode_option(self.date.map(|date| date.0), out);
        varint::put(self.last_index.0, out);
        varint::put(self.records.len() as u64, out);
        for Record { claim, answer } in &self.records {
            claim.encode(out);
            out.put_u8(answer.is_some().into());
            if let Some(answer) = answer {
                varint::put(answer.len() as u64, out);
                out.extend_from_slice(answer);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let date = decode_option("date", input)?.map(Wall);
        let last_index = Index(varint::take("last index", input)?);
        let mut page = Self { date, last_index, ..Self::default() };
        for _ in 0..varint::take_count("keys", ENCODED_RECORD_BYTES_MIN, input)? {
            let claim = Claim::decode(input)?;
            let answer = decode_option::<Bytes>("answer", input)?;
            page.push(Record { claim, answer: answer.as_deref().map(Box::from) });
        }
        Ok(page)
    }
}

impl Wire for Claim {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u128_le(self.client);
        varint::put(self.number, out);
        encode_option(self.fingerprint, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            client: input.try_get_u128_le()?,
            number: varint::take("number", input)?,
            fingerprint: decode_option("fingerprint", input)?,
        })
    }
}

// The following constants decide which keys a replica refuses, so they never change.

/// The cost of a key without its answer: about the memory of its record and of its page number.
const RECORD_BYTES: u64 = 128;

/// The cost at which a page takes no further key. A repeat scans one page.
const PAGE_BYTES_MAX: u64 = 16 << 10;

/// The number of pages that a full table has at least, if it has room for as many keys.
const PAGES_MIN: u64 = 64;

const ENCODED_PAGE_BYTES_MIN: usize = 4;
const ENCODED_RECORD_BYTES_MIN: usize = 19;

#[cfg(test)]
mod tests {
    use super::*;

    const fn claim(client: u128, number: u64) -> Claim {
        Claim { client, number, fingerprint: Some(1) }
    }

    const fn second(number: u64) -> Wall {
        Wall(number * 1_000_000_000)
    }

    #[test]
    fn the_defaults_sustain_a_thousand_new_keys_a_second() {
        let mut table = KeyTable::default();
        for now in 0..700 {
            // A stamp dates the keys of the second before the last one.
            table.start_retention(Index(now.max(2) - 2), second(now));
            for client in u128::from(now) * 1000..u128::from(now + 1) * 1000 {
                assert_eq!(table.admit(claim(client, 0), second(now)), Verdict::New, "at {now} s");
                table.insert(claim(client, 0), Some(&[7; 90]), Index(now));
            }
        }
        assert!(matches!(table.admit(claim(100_000, 0), second(700)), Verdict::Repeat(Some(_))));
        assert_eq!(table.admit(claim(0, 0), second(700)), Verdict::New, "it has made room");
    }

    #[test]
    fn a_stamp_from_before_a_key_does_not_begin_its_retention() {
        let mut table = KeyTable::default();
        table.set_limits(KeyLimits::new(Duration::from_secs(10), 1));
        table.insert(claim(1, 0), None, Index(5));
        table.start_retention(Index(4), second(0));
        table.start_retention(Index(5), second(100));
        assert!(matches!(table.admit(claim(2, 0), second(109)), Verdict::Refused(_)));
        assert_eq!(table.admit(claim(2, 0), second(110)), Verdict::New);
    }

    #[test]
    fn a_client_that_numbers_its_requests_takes_the_room_of_one_key() {
        let mut table = KeyTable::default();
        table.set_limits(KeyLimits::new(Duration::MAX, 2 * RECORD_BYTES));
        for number in 0..100 {
            for client in [1, 2] {
                assert_eq!(table.admit(claim(client, number), Wall(0)), Verdict::New);
                table.insert(claim(client, number), None, Index(number));
            }
        }
        assert_eq!(table.admit(claim(1, 98), Wall(0)), Verdict::Refused(WriteError::Unknown));
        assert_eq!(table.admit(claim(1, 99), Wall(0)), Verdict::Repeat(None));
        assert!(matches!(table.admit(claim(3, 0), Wall(0)), Verdict::Refused(_)));
    }
}
