//! A store that keeps its pairs in memory. Only the log of its node is durable.

use std::io;
use std::ops::{Bound, Range};
use std::path::Path;

use bytes::Bytes;
use imbl::OrdMap;
use quorate::store::{Change, Order, Store, View, Visit};

/// Clones share their unchanged parts, so a view takes O(1) time.
#[derive(Clone, Default)]
pub struct Memory(OrdMap<Bytes, Bytes>);

impl Store for Memory {
    fn open(&mut self, _directory: &Path) -> io::Result<()> {
        Ok(())
    }

    fn view(&self) -> io::Result<Box<dyn View>> {
        Ok(Box::new(self.clone()))
    }

    fn commit(&mut self, changes: &[Change]) -> io::Result<()> {
        for Change { key, value } in changes {
            match value {
                Some(value) => self.0.insert(key.clone(), value.clone()),
                None => self.0.remove(key),
            };
        }
        Ok(())
    }
}

impl View for Memory {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(self.0.get(key).cloned())
    }

    fn scan(&self, keys: Range<&[u8]>, order: Order, visit: &mut Visit<'_>) -> io::Result<()> {
        let bounds = (Bound::Included(keys.start), Bound::Excluded(keys.end));
        let mut pairs = self.0.range::<_, [u8]>(bounds);
        _ = match order {
            Order::Ascending => pairs.try_for_each(|(key, value)| visit(key, value)),
            Order::Descending => pairs.rev().try_for_each(|(key, value)| visit(key, value)),
        };
        Ok(())
    }
}
