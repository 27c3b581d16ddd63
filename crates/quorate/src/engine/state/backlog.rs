//! The answers that the state has computed for one connection, and that `rpc` has not taken yet.
//!
//! `rpc` stops polling the calls of a client that does not read. But the state works on all calls
//! that have begun, so their answers need a limit of their own. The limit holds for each
//! connection, so that one client cannot use up the room of the others.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use bytes::Bytes;

/// The backlogs of all connections with open calls, by the addresses of their clients.
#[derive(Default)]
pub(crate) struct Backlogs(Mutex<Known>);

#[derive(Default)]
struct Known {
    backlogs: BTreeMap<SocketAddr, Weak<Backlog>>,
    /// The number of entries at which those without open calls are removed.
    max_entries: usize,
}

/// The backlog of one connection.
#[derive(Default)]
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    /// Queries that have found the backlog full take this lock, and so run one at a time.
    pub(crate) turn: tokio::sync::Mutex<()>,
    /// The queries that other nodes may be answering, which cannot see this backlog.
    pub(crate) forwarded: Permits,
}

/// An answer that counts for its backlog until it is dropped.
struct Counted {
    answer: Bytes,
    backlog: Arc<Backlog>,
}

pub(crate) struct Permits(pub(crate) tokio::sync::Semaphore);

impl Default for Permits {
    fn default() -> Self {
        Self(tokio::sync::Semaphore::new(64))
    }
}

impl Backlogs {
    pub(crate) fn of(&self, client: SocketAddr) -> Arc<Backlog> {
        let mut known = self.lock();
        if let Some(backlog) = known.backlogs.get(&client).and_then(Weak::upgrade) {
            return backlog;
        }
        if known.backlogs.len() >= known.max_entries {
            known.backlogs.retain(|_, backlog| backlog.strong_count() > 0);
            known.max_entries = 2 * known.backlogs.len();
        }
        let backlog = Arc::default();
        known.backlogs.insert(client, Arc::downgrade(&backlog));
        backlog
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Backlog {
    /// Counts `answer` until it is dropped.
    pub(crate) fn add(self: &Arc<Self>, answer: &mut Bytes) {
        if answer.len() <= UNCOUNTED_BYTES_MAX {
            return;
        }
        self.bytes.fetch_add(answer.len(), Ordering::Relaxed);
        let counted = Counted { answer: std::mem::take(answer), backlog: Arc::clone(self) };
        *answer = Bytes::from_owner(counted);
    }

    pub(crate) fn has_room_for(&self, answer: &Bytes) -> bool {
        answer.len() <= UNCOUNTED_BYTES_MAX || !self.is_full()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) >= BYTES_MAX
    }
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.answer
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.backlog.bytes.fetch_sub(self.answer.len(), Ordering::Relaxed);
    }
}

/// Two replies of the greatest size.
const BYTES_MAX: usize = 16 << 20;

/// Counting so short an answer would take more memory than the answer itself.
const UNCOUNTED_BYTES_MAX: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn client(port: u16) -> SocketAddr {
        ([127, 0, 0, 1], port).into()
    }

    #[test]
    fn an_answer_counts_for_its_own_connection_until_it_is_dropped() {
        let backlogs = Backlogs::default();
        let backlog = backlogs.of(client(1));
        let mut answer = Bytes::from(vec![0; BYTES_MAX]);
        backlog.add(&mut answer);
        for port in 2..1000 {
            assert!(!backlogs.of(client(port)).is_full());
        }
        assert_eq!(backlogs.lock().backlogs.len(), 2, "former clients are forgotten");
        assert!(backlogs.of(client(1)).is_full());
        drop(answer);
        assert!(!backlog.is_full());
    }
}
