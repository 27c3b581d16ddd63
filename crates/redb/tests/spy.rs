//! A store that records its calls, and fails on request.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::{io, thread};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate::store::{Change, Order, Store, View, Visit};
use quorate_redb::Redb;

pub(crate) struct Spy<T> {
    inner: T,
    calls: Arc<Mutex<Calls>>,
}

#[derive(Default)]
pub(crate) struct Calls {
    pub(crate) commits: usize,
    /// The number of the commit that reports a failure after it has become durable, from 1.
    pub(crate) failing_commit: Option<usize>,
    /// The result of all commits.
    pub(crate) pairs: BTreeMap<Bytes, Bytes>,
    /// The size of the scanned values, by the name of the thread.
    pub(crate) scanned_bytes: BTreeMap<String, usize>,
    /// The names of the threads whose scans read nothing.
    pub(crate) blind_threads: &'static [&'static str],
}

impl Spy<Redb> {
    pub(crate) fn new(inner: Redb, calls: &Arc<Mutex<Calls>>) -> Self {
        Self { inner, calls: Arc::clone(calls) }
    }
}

impl Store for Spy<Redb> {
    fn open(&mut self, directory: &Path) -> io::Result<()> {
        self.inner.open(directory)
    }

    fn view(&self) -> io::Result<Box<dyn View>> {
        Ok(Box::new(Spy { inner: self.inner.view()?, calls: Arc::clone(&self.calls) }))
    }

    fn commit(&mut self, changes: &[Change]) -> io::Result<()> {
        self.inner.commit(changes)?;
        let mut calls = self.calls.lock();
        calls.commits += 1;
        for Change { key, value } in changes {
            match value {
                Some(value) => calls.pairs.insert(key.clone(), value.clone()),
                None => calls.pairs.remove(key),
            };
        }
        if calls.failing_commit == Some(calls.commits) {
            return Err(io::Error::other("interrupted"));
        }
        Ok(())
    }
}

impl View for Spy<Box<dyn View>> {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.inner.get(key)
    }

    fn scan(&self, keys: Range<&[u8]>, order: Order, visit: &mut Visit<'_>) -> io::Result<()> {
        let name = thread::current().name().unwrap_or_default().to_owned();
        if self.calls.lock().blind_threads.contains(&name.as_str()) {
            return Ok(());
        }
        self.inner.scan(keys, order, &mut |key, value| {
            *self.calls.lock().scanned_bytes.entry(name.clone()).or_default() += value.len();
            visit(key, value)
        })
    }
}
