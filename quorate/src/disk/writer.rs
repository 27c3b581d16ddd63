//! Runs a commit in the background.

use std::ops::{ControlFlow, Range};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use bytes::Bytes;

use super::owned::{Base, Failure};
use crate::store::{Change, Order};

/// The content of one commit.
pub(super) struct Commit {
    /// The store after the previous commit.
    pub(super) base: Base,
    pub(super) changes: Vec<Change>,
    /// Keys that belong to no state. The commit deletes about `garbage_bytes` of them.
    pub(super) garbage: Vec<Range<Bytes>>,
    pub(super) garbage_bytes: usize,
}

/// A commit that has begun.
pub(super) enum Running {
    Thread(JoinHandle<Result<Committed, Failure>>),
    /// In a simulation, a commit runs as late as possible, so that a crash can lose it.
    Deferred(Commit),
}

pub(super) struct Committed {
    pub(super) base: Base,
    /// Whether some of the garbage may be left.
    pub(super) has_garbage: bool,
}

impl Commit {
    pub(super) fn begin(self, has_threads: bool) -> Result<Running, Failure> {
        if !has_threads {
            return Ok(Running::Deferred(self));
        }
        let store = Arc::clone(&self.base.store);
        let thread = thread::Builder::new().name("quorate-store".to_owned()).spawn(|| self.run());
        thread.map(Running::Thread).map_err(|error| store.fail(error))
    }

    pub(super) fn run(self) -> Result<Committed, Failure> {
        let Self { base, mut changes, garbage, garbage_bytes } = self;
        let mut bytes = 0;
        for keys in &garbage {
            base.scan(keys, Order::Ascending, &mut |key, value| {
                bytes += key.len() + value.len() + DELETION_COST;
                changes.push(Change { key: Bytes::copy_from_slice(key), value: None });
                if bytes < garbage_bytes {
                    ControlFlow::Continue(())
                } else {
                    ControlFlow::Break(())
                }
            })?;
        }
        let base = if changes.is_empty() { base } else { base.store.commit(&changes)? };
        Ok(Committed { base, has_garbage: bytes > 0 })
    }
}

impl Running {
    pub(super) fn is_finished(&self) -> bool {
        match self {
            Self::Thread(thread) => thread.is_finished(),
            Self::Deferred(_) => true,
        }
    }

    pub(super) fn wait(self) -> Result<Committed, Failure> {
        match self {
            Self::Thread(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Self::Deferred(commit) => commit.run(),
        }
    }
}

/// The bytes that each deleted key counts in addition, for its time.
const DELETION_COST: usize = 256;
