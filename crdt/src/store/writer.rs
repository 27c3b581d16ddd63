//! The id under which a copy writes, and the reuse of such ids within a process.
//!
//! A stateless handler loads a value, writes to it and stores it. With a new id for each request,
//! the value would grow without end. A dropped copy therefore leaves its id to a later one.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::ReplicaId;
use crate::dots::Context;

/// The id of a copy, and the last counter that it has used.
///
/// # Invariants
///
/// - At most one copy writes under a drawn id at a time.
/// - That copy has seen every change of the id, so no two changes share a dot.
pub(super) struct Writer {
    pub(super) id: ReplicaId,
    pub(super) counter: u64,
    /// The process that may use the id again, after this copy is dropped.
    reusable_in: Option<u32>,
}

/// The ids of dropped copies, each with its last counter. When `recent` is full, it replaces
/// `older`, so that the ids of values that are never loaded again are forgotten.
struct Released {
    process: u32,
    recent: BTreeMap<ReplicaId, u64>,
    older: BTreeMap<ReplicaId, u64>,
}

impl Writer {
    pub(super) const fn new(id: ReplicaId) -> Self {
        Self { id, counter: 0, reusable_in: None }
    }

    /// Returns the writer for a copy that has `seen` these dots: a released one, or a new one.
    pub(super) fn draw(seen: &Context) -> Self {
        // `random` panics inside a replicated state, so it is called even if an id is reused.
        let mut writer = Self::new(ReplicaId::random());
        if seen.is_empty() {
            // Most empty values are never stored, and their ids would only displace useful ones.
            return writer;
        }

        let mut released = Released::lock();
        writer.reusable_in = Some(released.process);
        for (id, counters) in seen.ranges() {
            // Reuse an id only if this copy has all its changes, from the first to the last.
            if *counters.start() == 1 && released.take(*id, *counters.end()) {
                writer.id = *id;
                writer.counter = *counters.end();
                break;
            }
        }
        writer
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if let Some(process) = self.reusable_in {
            let mut released = Released::lock();
            if released.process == process {
                released.insert(self.id, self.counter);
            }
        }
    }
}

impl Released {
    const fn new(process: u32) -> Self {
        Self { process, recent: BTreeMap::new(), older: BTreeMap::new() }
    }

    fn lock() -> MutexGuard<'static, Self> {
        let mut released = RELEASED.lock().unwrap_or_else(PoisonError::into_inner);
        // The child of a fork must leave the ids to its parent.
        let process = if cfg!(unix) { std::process::id() } else { 0 };
        if released.process != process {
            *released = Self::new(process);
        }
        released
    }

    fn insert(&mut self, id: ReplicaId, counter: u64) {
        if self.recent.len() >= RECENT_MAX {
            self.older = mem::take(&mut self.recent);
        }
        self.recent.insert(id, counter);
    }

    /// Removes `id` if its last change is `counter`. Returns whether it did.
    fn take(&mut self, id: ReplicaId, counter: u64) -> bool {
        for ids in [&mut self.recent, &mut self.older] {
            if ids.get(&id) == Some(&counter) {
                ids.remove(&id);
                return true;
            }
        }
        false
    }
}

static RELEASED: Mutex<Released> = Mutex::new(Released::new(0));

/// Both maps together then take at most about 12 MB.
const RECENT_MAX: usize = 250_000;
