//! The stocks that an instance remembers. Forgetting one lifts no limit: the store has the bucket.

#[expect(clippy::disallowed_types, reason = "it is never iterated")]
use std::collections::HashMap;
use std::collections::VecDeque;
use std::sync::Arc;

use super::stock::{Stock, Terms};
use crate::sync::Mutex;

#[derive(Default)]
pub(super) struct Table {
    #[expect(clippy::disallowed_types, reason = "it is never iterated")]
    entries: HashMap<Terms, HashMap<Arc<[u8]>, Arc<Entry>>>,
    oldest_first: VecDeque<(Terms, Arc<[u8]>)>,
    next_id: u64,
}

/// Waiting callers keep their entry, even if the table has replaced it.
pub(super) struct Entry {
    pub(super) id: u64,
    pub(super) terms: Terms,
    pub(super) stock: Mutex<Stock>,
}

impl Table {
    /// Returns the entry of `key` with these `terms`. A new one may replace the oldest.
    pub(super) fn entry(&mut self, key: &[u8], terms: Terms, max_keys: u32) -> Arc<Entry> {
        if let Some(entry) = self.entries.get(&terms).and_then(|by_key| by_key.get(key)) {
            return Arc::clone(entry);
        }
        if self.oldest_first.len() >= max_keys as usize {
            self.remove_oldest();
        }

        let key = Arc::from(key);
        let stock = Mutex::new(Stock::default());
        let entry = Arc::new(Entry { id: self.next_id, terms, stock });
        self.next_id += 1;
        self.oldest_first.push_back((terms, Arc::clone(&key)));
        self.entries.entry(terms).or_default().insert(key, Arc::clone(&entry));
        entry
    }

    fn remove_oldest(&mut self) {
        let (terms, key) = self.oldest_first.pop_front().expect("`max_keys` is not 0");
        let by_key = self.entries.get_mut(&terms).expect("both have the same entries");
        by_key.remove(&key);
        if by_key.is_empty() {
            self.entries.remove(&terms);
        }
    }
}
