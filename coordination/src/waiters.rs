//! Finds the watches and locks of this process that a change concerns, by its key.
//!
//! A node calls each closure of `wait_for` after each change. With one closure for all waiters, a
//! write costs the same however many of them wait for other keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate::ReadError;
use quorate_clocks::Revision;

use crate::keys::copy;
use crate::{Keys, Store};

/// The waiters of a process. Each is woken once, and then reads the store itself.
#[derive(Clone, Default)]
pub(crate) struct Waiters(Arc<Mutex<Index>>);

/// Waits for the next change of some keys. Dropping it leaves nothing behind.
pub(crate) struct Waiter {
    waiters: Waiters,
    place: Place,
    changed: oneshot::Receiver<Revision>,
}

/// The bytes with which the keys of a waiter begin, and a unique number.
type Place = (Bytes, u64);

#[derive(Default)]
struct Index {
    waiting: BTreeMap<Place, (Keys, oneshot::Sender<Revision>)>,
    /// The lengths of the stems in `waiting`, and some that are no longer there.
    lengths: BTreeSet<usize>,
    last_number: u64,
    /// The waiters for all changes up to this revision have been woken.
    revision: Revision,
    is_closed: bool,
}

impl Waiters {
    /// Adds a waiter. The caller must be a closure that has the store, so that it misses no change.
    pub(crate) fn add(&self, keys: Keys) -> Waiter {
        let (sender, changed) = oneshot::channel();
        let mut index = self.0.lock();
        index.last_number += 1;
        let place = (keys.stem(), index.last_number);
        if !index.is_closed {
            index.lengths.insert(place.0.len());
            index.waiting.insert(place.clone(), (keys, sender));
        }
        Waiter { waiters: self.clone(), place, changed }
    }

    /// Wakes the waiters whose keys have changed since the last call.
    pub(crate) fn wake(&self, store: &Store) {
        // A waker may run any code, so wake after the lock is released.
        let woken = self.0.lock().take_changed(store);
        woken.into_iter().for_each(|(sender, revision)| _ = sender.send(revision));
    }

    /// Ends all present and later waits with an error.
    pub(crate) fn close(&self) {
        let mut index = self.0.lock();
        index.is_closed = true;
        let waiting = std::mem::take(&mut index.waiting);
        drop(index);
        drop(waiting);
    }
}

impl Index {
    fn take_changed(&mut self, store: &Store) -> Vec<(oneshot::Sender<Revision>, Revision)> {
        let last = std::mem::replace(&mut self.revision, store.revision());
        if self.waiting.is_empty() {
            self.lengths.clear();
            return Vec::new();
        }
        // After a snapshot, the history may not tell which keys have changed.
        let Some(changes) = store.keys_after(last) else {
            let all = std::mem::take(&mut self.waiting).into_values();
            return all.map(|(_, sender)| (sender, Revision(last.0 + 1))).collect();
        };
        let mut woken = Vec::new();
        for (revision, key) in changes {
            for stem in self.lengths.range(..=key.len()).map(|length| copy(&key[..*length])) {
                let near = self.waiting.range((stem.clone(), 0)..=(stem, u64::MAX));
                let hit = near.filter(|(_, (keys, _))| keys.contains(key));
                for place in Vec::from_iter(hit.map(|(place, _)| place.clone())) {
                    woken.extend(self.waiting.remove(&place).map(|(_, sender)| (sender, revision)));
                }
            }
        }
        woken
    }
}

impl Waiter {
    /// Waits until the keys may have changed. Returns a revision before which they have not.
    pub(crate) async fn changed(mut self) -> Result<Revision, ReadError> {
        (&mut self.changed).await.map_err(|_| ReadError::Stopped)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let removed = self.waiters.0.lock().waiting.remove(&self.place);
        drop(removed);
    }
}
