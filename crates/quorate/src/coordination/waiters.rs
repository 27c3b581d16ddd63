//! Finds the watches and locks of this process that a change concerns, by its key.
//!
//! A node calls each closure of `wait_for` after each change. With one closure for all waiters, a
//! write costs the same however many of them wait for other keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::Mutex;
use quorate_clocks::Revision;

use crate::ReadError;
use crate::coordination::keys::copy;
use crate::coordination::{Keys, Store};

/// The waiters of a process. Each is woken once, and then reads the store itself.
#[derive(Clone, Default)]
pub(crate) struct Waiters(Arc<Mutex<Index>>);

/// Waits for the next change of some keys.
pub(crate) struct Waiter {
    _registration: Registration,
    changed: oneshot::Receiver<Revision>,
}

/// A place in the index. Dropping it leaves nothing behind.
pub(crate) struct Registration {
    waiters: Waiters,
    id: WaiterId,
}

/// Receives the first revision that may concern a waiter.
type Signal = Box<dyn FnOnce(Revision) -> Option<FollowUp> + Send>;

/// Runs after all signals, and before the next change of the store.
pub(crate) type FollowUp = Box<dyn FnOnce(&Store, &Waiters)>;

/// Orders waiters by prefix, so that a range of the index has all waiters with one prefix.
#[derive(Clone, Eq, Ord, PartialEq, PartialOrd)]
struct WaiterId {
    /// A prefix that all keys of the waiter have.
    prefix: Bytes,
    /// Makes the id unique.
    number: u64,
}

/// The keys that a waiter waits for, and the signal that wakes it.
struct Subscription {
    keys: Keys,
    signal: Signal,
}

/// A waiter that has left the index, and the first revision that may concern it.
struct Wakeup {
    signal: Signal,
    revision: Revision,
}

#[derive(Default)]
struct Index {
    waiting: BTreeMap<WaiterId, Subscription>,
    /// The lengths of the prefixes in `waiting`, and some that are no longer there.
    prefix_lengths: BTreeSet<usize>,
    last_number: u64,
    /// The waiters for all changes up to this revision have been woken.
    revision: Revision,
    is_closed: bool,
}

impl Waiters {
    /// Adds a waiter. Call it only inside a read of the store, so that no change comes in between.
    pub(crate) fn add(&self, keys: Keys) -> Waiter {
        let (sender, changed) = oneshot::channel();
        let signal = Box::new(|revision| {
            _ = sender.send(revision);
            None
        });
        Waiter { _registration: self.register(keys, signal), changed }
    }

    /// Like [`add`](Self::add), for a caller that has its own way to wait.
    pub(crate) fn register(&self, keys: Keys, signal: Signal) -> Registration {
        let mut index = self.0.lock();
        index.last_number += 1;
        let id = WaiterId { prefix: keys.common_prefix(), number: index.last_number };
        // After `close`, the signal is dropped instead, which ends the wait with an error.
        if !index.is_closed {
            index.prefix_lengths.insert(id.prefix.len());
            index.waiting.insert(id.clone(), Subscription { keys, signal });
        }
        Registration { waiters: self.clone(), id }
    }

    /// Wakes the waiters whose keys have changed since the last call.
    pub(crate) fn wake(&self, store: &Store) {
        // A waker may run any code, so wake after the lock is released.
        let wakeups = self.0.lock().take_changed(store);
        let mut follow_ups = Vec::new();
        for Wakeup { signal, revision } in wakeups {
            follow_ups.extend(signal(revision));
        }
        for follow_up in follow_ups {
            follow_up(store, self);
        }
    }

    /// Ends all present and later waits with an error.
    pub(crate) fn close(&self) {
        let mut index = self.0.lock();
        index.is_closed = true;
        let waiting = std::mem::take(&mut index.waiting);
        // Dropping a signal wakes its waiter, so release the lock first.
        drop(index);
        drop(waiting);
    }
}

impl Index {
    /// Removes the waiters whose keys have changed since the last call, and returns them.
    fn take_changed(&mut self, store: &Store) -> Vec<Wakeup> {
        let last_seen = std::mem::replace(&mut self.revision, store.revision());
        let mut wakeups = Vec::new();
        if self.waiting.is_empty() {
            self.prefix_lengths.clear();
            return wakeups;
        }
        let Some(changes) = store.keys_after(last_seen) else {
            // After a snapshot, the history may not tell which keys have changed, so all wake up.
            let revision = Revision(last_seen.0 + 1);
            for Subscription { signal, .. } in std::mem::take(&mut self.waiting).into_values() {
                wakeups.push(Wakeup { signal, revision });
            }
            return wakeups;
        };
        for (revision, key) in changes {
            for id in self.waiting_for(key) {
                if let Some(Subscription { signal, .. }) = self.waiting.remove(&id) {
                    wakeups.push(Wakeup { signal, revision });
                }
            }
        }
        wakeups
    }

    /// Returns the waiters whose keys include `key`. Only waiters with a prefix of `key` are tried.
    fn waiting_for(&self, key: &[u8]) -> Vec<WaiterId> {
        let mut ids = Vec::new();
        for &length in self.prefix_lengths.range(..=key.len()) {
            let prefix = copy(&key[..length]);
            let first = WaiterId { prefix: prefix.clone(), number: 0 };
            let last = WaiterId { prefix, number: u64::MAX };
            for (id, subscription) in self.waiting.range(first..=last) {
                if subscription.keys.contains(key) {
                    ids.push(id.clone());
                }
            }
        }
        ids
    }
}

impl Waiter {
    /// Waits until the keys may have changed. Returns the first revision that may change them.
    pub(crate) async fn changed(mut self) -> Result<Revision, ReadError> {
        (&mut self.changed).await.map_err(|_| ReadError::Stopped)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        // Dropping the signal may run a waker, so drop it after the lock is released.
        let removed = self.waiters.0.lock().waiting.remove(&self.id);
        drop(removed);
    }
}
