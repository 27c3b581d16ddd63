//! Tells open connections of a renewal, and spreads their replacements over time.
//!
//! ```text
//! renew --> links of nodes        n2 ---- 200 ms ---- n3 ---- 200 ms ---- n4
//!       +-> connections of rpc    first -- 20 ms -- second -- 20 ms -- third
//! ```
//!
//! Links have a schedule of their own, so that they do not wait behind a thousand clients.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::Instant;

/// The open connections that are made again after a renewal.
#[derive(Default)]
pub(super) struct Schedule {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The tasks of the connections, oldest first. Some connections may have ended.
    tasks: Vec<Weak<AtomicWaker>>,
    next_link_at: Instant,
    next_rpc_at: Instant,
}

impl Schedule {
    /// Adds a connection. Each renewal wakes the result, for as long as the connection keeps it.
    pub(super) fn subscribe(&self) -> Arc<AtomicWaker> {
        let task = Arc::default();
        let tasks = &mut self.state.lock().tasks;
        // Ended connections are removed before the list grows, so the open ones bound its size.
        if tasks.len() == tasks.capacity() {
            tasks.retain(|task| task.strong_count() > 0);
        }
        tasks.push(Arc::downgrade(&task));
        task
    }

    pub(super) fn wake_all(&self) {
        let tasks: Vec<_> = self.state.lock().tasks.iter().filter_map(Weak::upgrade).collect();
        // A waker may run any code, so wake after the lock is released.
        for task in tasks {
            task.wake();
        }
    }

    /// Returns the time at which one more connection is to be made again.
    pub(super) fn reserve(&self, now: Instant, is_link: bool) -> Instant {
        let mut state = self.state.lock();
        let (next_at, interval) = if is_link {
            (&mut state.next_link_at, LINK_INTERVAL)
        } else {
            (&mut state.next_rpc_at, RPC_INTERVAL)
        };
        let at = now.max(*next_at);
        *next_at = at + interval;
        at
    }
}

/// The time for the handshakes of one link. A slower one does no harm, because the old connection
/// is used until the new one is established.
const LINK_INTERVAL: Duration = Duration::from_millis(200);

/// With this interval, a server with the default of 1,024 connections is done in 21 s.
const RPC_INTERVAL: Duration = Duration::from_millis(20);
