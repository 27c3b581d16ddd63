//! The definitions that this node has read last.
//!
//! An entry is only a guess, which each transaction compares with the definition in its snapshot.
//! The guess lets a statement read its rows together with that definition, and not after it.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::error::Result;
use crate::table::Table;

#[derive(Default)]
pub(crate) struct TableCache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    by_key: BTreeMap<Bytes, Entry>,
    /// The size of all entries that were added since the cache was empty.
    added_bytes: usize,
}

struct Entry {
    stored: Vec<u8>,
    table: Arc<Table>,
}

impl TableCache {
    pub(crate) fn guess(&self, key: &[u8]) -> Option<Arc<Table>> {
        self.0.lock().by_key.get(key).map(|entry| Arc::clone(&entry.table))
    }

    /// Returns the definition that a transaction has read at `key`, and makes it the next guess.
    pub(crate) fn decode(&self, key: Bytes, stored: Option<&[u8]>) -> Result<Option<Arc<Table>>> {
        let mut entries = self.0.lock();
        let Some(stored) = stored else {
            entries.by_key.remove(&key);
            return Ok(None);
        };
        if let Some(entry) = entries.by_key.get(&key).filter(|entry| entry.stored == stored) {
            return Ok(Some(Arc::clone(&entry.table)));
        }
        let table = Arc::new(Table::decode(stored)?);
        if entries.added_bytes > BYTES_MAX {
            *entries = Entries::default();
        }
        entries.added_bytes += stored.len();
        let entry = Entry { stored: stored.to_vec(), table: Arc::clone(&table) };
        entries.by_key.insert(key, entry);
        Ok(Some(table))
    }
}

/// Enough for about 10,000 usual tables.
const BYTES_MAX: usize = 2 << 20;
