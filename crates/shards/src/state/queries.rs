//! Runs queries for one key, or for a page of keys.

use std::any::{TypeId, type_name};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use parking_lot::RwLock;
use quorate::internal::{KeyError, encode_request, encode_result};
use quorate::{ClientError, Machine, Query};
use quorate_core::Wire;
use quorate_partitioning::range_map::KeyRange;

use super::{State, keys};
use crate::form::Varint;
use crate::page::{PAGE_BYTES, PAGE_KEYS_MAX, Page};
use crate::request::{Extent, Outcome, Read};

/// The queries that a node serves, by their names.
pub(crate) struct Queries<S: Machine>(RwLock<BTreeMap<&'static str, (TypeId, Run<S>)>>);

type Run<S> = fn(&Read, &<S as Machine>::State) -> Result<Bytes, ClientError>;

impl<S: Machine> Queries<S> {
    pub(crate) fn serve<Q: Query<S>>(&self) {
        let run: Run<S> = |read, state| {
            let query: Q = quorate_codec::decode(&read.query).map_err(|_| unknown(read))?;
            encode_request(&query.run(state))
        };
        let (known, _) = *self.0.write().entry(Q::NAME).or_insert_with(|| (TypeId::of::<Q>(), run));
        assert!(known == TypeId::of::<Q>(), "{} has the name of another query", type_name::<Q>());
    }
}

impl<S: Machine> Default for Queries<S> {
    fn default() -> Self {
        Self(RwLock::default())
    }
}

impl<S: Machine> State<S> {
    pub(super) fn read(&mut self, number: u32, key: Bytes, read: &Read) -> Outcome {
        #[cfg(feature = "transactions")]
        if let Some(result) = self.read_rows(number, &key, read) {
            return Outcome::Done { result: encode_result(&result) };
        }

        // The read index of a parent is after its split, if the child has accepted a write.
        let Some(meta) = self.metas.get(&number).filter(|meta| meta.serves(&key)) else {
            return Outcome::Again;
        };
        let horizon = meta.horizon;
        self.store.set_horizon(horizon);
        let result = match &read.extent {
            Extent::Key if read.name == crate::backup::PAGE_QUERY => {
                self.read_for_backup(number, key, read.query.clone())
            }
            Extent::Key | Extent::StaleKey { .. } => self.run_query(meta.space, &key, read),
            Extent::Scan { end, max_keys } => {
                let wanted = KeyRange { start: key, end: end.clone() };
                let (keys, next_range) = meta.descriptor.part_of(wanted);
                let page = self.scan(meta.space, &keys, *max_keys, read);
                page.map(|page| {
                    (Page { next: page.next.or(next_range), ..page }, Varint(horizon)).to_bytes()
                })
            }
            Extent::Ranges | Extent::Statuses | Extent::Catalog => Ok(Bytes::new()),
        };
        Outcome::Done { result: encode_result(&result) }
    }

    fn scan(
        &mut self,
        space: u32,
        keys: &KeyRange,
        max_keys: u64,
        read: &Read,
    ) -> Result<Page<Bytes>, ClientError> {
        let mut rest = keys::span(space, keys);
        let mut items = Vec::new();
        let mut bytes = 0;
        while let Some((stored, _)) = self.store.data.range(&rest.start, &rest.end).next() {
            let key = keys::owner(&stored);
            if items.len() as u64 >= max_keys.min(PAGE_KEYS_MAX) || bytes >= PAGE_BYTES {
                return Ok(Page { items, next: Some(key) });
            }
            let answer = self.run_query(space, &key, read)?;
            // The query is decoded for each key.
            bytes += key.len() + answer.len() + read.query.len();
            rest.start = keys::after(space, &key);
            items.push((key, answer));
        }
        Ok(Page { items, next: None })
    }

    fn run_query(&mut self, space: u32, key: &[u8], read: &Read) -> Result<Bytes, ClientError> {
        let (_, run) =
            *self.queries.0.read().get(read.name.as_str()).ok_or_else(|| unknown(read))?;
        let result = self.store.scoped(keys::scope(space, key), |data| {
            catch_unwind(AssertUnwindSafe(|| S::read_key(data, |state| run(read, state))))
        });
        let reason = match result {
            Ok(Ok(result)) => return result,
            Ok(Err(KeyError::Refused(error))) => return Err(error),
            Ok(Err(KeyError::Unreadable(reason))) => {
                format!("cannot read the state of the key: {reason}")
            }
            Err(_) => "the query has panicked".to_owned(),
        };
        Err(ClientError::Refused { reason })
    }
}

fn unknown(read: &Read) -> ClientError {
    ClientError::UnknownQuery { name: read.name.chars().take(128).collect() }
}
