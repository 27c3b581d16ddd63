//! The rows of a shard.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_clocks::Timestamp;

use super::record::{Kind, cell_bytes};
use crate::percolator::request::PAGE_ROWS_MAX;
use crate::percolator::row::{CellMap, InMemory};
use crate::percolator::{Change, KeyRange, Page, Read, Response};

/// All rows share one horizon, so an empty row can be removed.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Rows {
    rows: BTreeMap<Bytes, CellMap>,
    pub(super) horizon: Timestamp,
    pub(super) bytes: usize,
}

impl Rows {
    pub(super) fn change(&mut self, key: &Bytes, changes: &[Change]) {
        let cells = self.rows.entry(key.clone()).or_default();
        for Change { name, value } in changes {
            let former = match value {
                Some(value) => {
                    self.bytes += cell_bytes(key, name, value);
                    cells.insert(name.clone(), value.clone())
                }
                None => cells.remove(name),
            };
            self.bytes -= former.map_or(0, |former| cell_bytes(key, name, &former));
        }
        if cells.is_empty() {
            self.rows.remove(key);
        }
    }

    pub(super) fn row(&self, key: &[u8]) -> InMemory<'_> {
        static EMPTY: CellMap = CellMap::new();
        InMemory { cells: self.rows.get(key).unwrap_or(&EMPTY), horizon: self.horizon }
    }

    pub(super) fn scan(&self, range: &KeyRange, max_rows: usize, read: Read) -> Page {
        let mut page = Page { horizon: self.horizon, ..Page::default() };
        let mut bytes = 0;
        for (count, (key, cells)) in self.rows.range::<[u8], _>(range.bounds()).enumerate() {
            if count == max_rows.clamp(1, PAGE_ROWS_MAX) || bytes >= PAGE_BYTES {
                page.next = Some(key.clone());
                break;
            }

            let response = InMemory { cells, horizon: self.horizon }.read(read);
            match &response {
                Response::Nothing => continue,
                Response::Value(value) | Response::Outdated(Some(value)) => bytes += value.len(),
                Response::Locked(lock) => bytes += lock.primary.as_ref().map_or(0, Bytes::len),
                // The other responses have a small, fixed size.
                _ => {}
            }
            bytes += key.len();
            page.rows.push((key.clone(), response));
        }
        page
    }

    /// Returns a record for each cell. A row may be too large for one record.
    pub(super) fn records(&self) -> Vec<Kind> {
        let mut records = Vec::new();
        for (key, cells) in &self.rows {
            for (name, value) in cells {
                let changes = vec![Change { name: name.clone(), value: Some(value.clone()) }];
                records.push(Kind::Changes { key: key.clone(), changes });
            }
        }
        records
    }
}

/// A page ends once its keys and values have this size.
const PAGE_BYTES: usize = 1 << 20;
