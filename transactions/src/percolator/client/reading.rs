//! Reads keys and ranges in the snapshot, and lays the transaction's own writes over them.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_core::Instant;

use super::{Answer, Client, Phase};
use crate::percolator::exchange::{OnLock, Outcome, responses, unexpected};
use crate::percolator::request::PAGE_ROWS_MAX;
use crate::percolator::round::Job;
use crate::percolator::{Call, Error, KeyRange, Read, Response};
use crate::{Conflict, Isolation};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Get {
    keys: Vec<Bytes>,
    /// The values that are known so far.
    values: BTreeMap<Bytes, Option<Bytes>>,
    unasked: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Scan {
    /// The keys that are not read yet.
    rest: KeyRange,
    wanted_rows: usize,
    /// Doubles after each page without a value, so that deleted rows take few requests.
    page_rows: usize,
}

impl Client {
    /// Reads `keys` concurrently, and answers with [`Answer::Values`]. A read waits for a
    /// transaction that is committing its key.
    ///
    /// # Errors
    ///
    /// [`Error::TooLarge`] or [`Error::NotOpen`].
    pub fn get(
        &mut self,
        now: Instant,
        keys: impl IntoIterator<Item = Bytes>,
    ) -> Result<(), Error> {
        self.check_open()?;

        let mut get = Get { keys: Vec::new(), values: BTreeMap::new(), unasked: Vec::new() };
        for key in keys {
            self.check_key(&key)?;
            if let Some(own) = self.footprint.writes.get(&key) {
                get.values.insert(key.clone(), own.clone());
            } else {
                get.unasked.push(key.clone());
            }
            get.keys.push(key);
        }

        self.abandon_read();
        self.answer = self.continue_get(now, get).map(Ok);
        Ok(())
    }

    /// Reads the first keys of `range` that have a value, and answers with [`Answer::Page`].
    /// `max_rows` is limited to the range from 1 to 10,000, and a page may have fewer.
    ///
    /// # Errors
    ///
    /// [`Error::TooLarge`] or [`Error::NotOpen`].
    pub fn scan(&mut self, now: Instant, range: KeyRange, max_rows: usize) -> Result<(), Error> {
        self.check_range(&range)?;
        self.abandon_read();
        if range.is_empty() {
            self.answer = Some(Ok(Answer::Page { rows: Vec::new(), next: None }));
        } else {
            let wanted_rows = max_rows.clamp(1, PAGE_ROWS_MAX);
            self.request_page(now, Scan { rest: range, wanted_rows, page_rows: wanted_rows });
        }
        Ok(())
    }

    /// Returns `None` if further requests are needed.
    pub(super) fn handle_values(
        &mut self,
        now: Instant,
        mut get: Get,
        outcome: Outcome,
    ) -> Result<Option<Answer>, Error> {
        let jobs = outcome.answered()?;
        for (key, value) in values_of(jobs.iter().flat_map(responses))? {
            if self.isolation == Isolation::Serializable {
                self.footprint.read_key(key.clone())?;
            }
            get.values.insert(key, value);
        }

        self.note_outdated(jobs.iter().flat_map(responses));
        Ok(self.continue_get(now, get))
    }

    /// Returns `None` if further requests are needed.
    pub(super) fn handle_page(
        &mut self,
        now: Instant,
        mut scan: Scan,
        outcome: Outcome,
    ) -> Result<Option<Answer>, Error> {
        let page = outcome.page()?;
        // The shard may have removed rows that this snapshot needs.
        if self.owner.start < page.horizon {
            return Err(Conflict::TooOld { limit: page.horizon }.into());
        }

        let mut values = values_of(page.rows.iter().map(|(key, response)| (key, response)))?;
        let mut next = page.next;
        let mut searched = up_to(&scan.rest, next.as_ref());
        self.overlay_writes(&mut values, &searched, scan.wanted_rows);

        // Surplus rows are left to the next page, and do not count as read.
        let mut present = values.into_iter().filter_map(|(key, value)| Some((key, value?)));
        let rows = Vec::from_iter(present.by_ref().take(scan.wanted_rows));
        if let Some((key, _)) = present.next() {
            searched.end = Some(key.clone());
            next = Some(key);
        }

        let responses = page.rows.iter().map(|(key, response)| (key, response));
        self.note_outdated(responses.filter(|(key, _)| searched.contains(key)));
        // A new key in the searched range would change the result as much as a new value.
        if self.isolation == Isolation::Serializable {
            self.footprint.read_range(searched)?;
        }

        match next {
            // The caller gets an empty page only at the end of its range.
            Some(next) if rows.is_empty() => {
                scan.rest.first = next;
                scan.page_rows = (scan.page_rows * 2).min(PAGE_ROWS_MAX);
                self.request_page(now, scan);
                Ok(None)
            }
            next => Ok(Some(Answer::Page { rows, next })),
        }
    }

    /// Lets a page show the transaction's own writes in `range`.
    fn overlay_writes(
        &self,
        values: &mut BTreeMap<Bytes, Option<Bytes>>,
        range: &KeyRange,
        wanted_rows: usize,
    ) {
        let mut own_rows = 0;
        for (key, value) in self.footprint.writes.range::<[u8], _>(range.bounds()) {
            values.insert(key.clone(), value.clone());
            if value.is_some() {
                own_rows += 1;
            }
            // Further writes are after the first key of the next page.
            if own_rows > wanted_rows {
                break;
            }
        }
    }

    fn note_outdated<'a>(&mut self, responses: impl Iterator<Item = (&'a Bytes, &'a Response)>) {
        let outdated = responses.filter(|(_, response)| matches!(response, Response::Outdated(_)));
        let room = OUTDATED_KEYS_MAX - self.outdated_keys.len();
        self.outdated_keys.extend(outdated.take(room).map(|(key, _)| key.clone()));
    }

    fn continue_get(&mut self, now: Instant, mut get: Get) -> Option<Answer> {
        let read = Read::Get { at: self.owner.start };
        let keys = std::iter::from_fn(|| get.unasked.pop());
        let jobs = self.exchange.take_batch(keys.map(|key| Job::new(key, Call::Read(read))));
        if jobs.is_empty() {
            let values = get.keys.iter().map(|key| get.values.get(key).cloned().flatten());
            return Some(Answer::Values(values.collect()));
        }

        self.exchange.begin(now, jobs, OnLock::Wait);
        self.phase = Phase::Getting(get);
        None
    }

    fn request_page(&mut self, now: Instant, scan: Scan) {
        let read = Read::Get { at: self.owner.start };
        let call = Call::Scan { end: scan.rest.end.clone(), max_rows: scan.page_rows, read };
        self.exchange.begin(now, vec![Job::new(scan.rest.first.clone(), call)], OnLock::Wait);
        self.phase = Phase::Scanning(scan);
    }
}

fn values_of<'a>(
    responses: impl Iterator<Item = (&'a Bytes, &'a Response)>,
) -> Result<BTreeMap<Bytes, Option<Bytes>>, Error> {
    let mut values = BTreeMap::new();
    let mut is_complete = true;
    for (key, response) in responses {
        let value = match response {
            Response::Value(value) => Some(value.clone()),
            Response::Outdated(value) => value.clone(),
            Response::Nothing => None,
            Response::TooOld { horizon } => return Err(Conflict::TooOld { limit: *horizon }.into()),
            // A lock stays unresolved if a later row refuses the transaction.
            _ => {
                is_complete = false;
                continue;
            }
        };
        values.insert(key.clone(), value);
    }
    if is_complete { Ok(values) } else { Err(unexpected()) }
}

/// Returns the part of `range` that a page has covered.
fn up_to(range: &KeyRange, next: Option<&Bytes>) -> KeyRange {
    KeyRange { first: range.first.clone(), end: next.or(range.end.as_ref()).cloned() }
}

/// Further keys are left to the prewrite and the validation.
const OUTDATED_KEYS_MAX: usize = 16;
