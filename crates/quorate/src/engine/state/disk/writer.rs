//! Runs a commit in the background.

use std::ops::{ControlFlow, Range};
use std::panic::resume_unwind;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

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

/// Where the commits of a store run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "no part of the API")]
pub enum Commits {
    /// Each commit has a thread.
    InBackground,
    /// A commit runs when its result is awaited. Simulations have no threads.
    Deferred,
}

/// A commit that has begun.
pub(super) enum Running {
    Thread {
        thread: JoinHandle<Result<Committed, Failure>>,
        began_at: Instant,
        /// The duration of the previous commit.
        expected: Duration,
    },
    /// In a simulation, a commit runs as late as possible, so that a crash can lose it.
    Deferred(Commit),
}

pub(super) struct Committed {
    pub(super) base: Base,
    /// Whether some of the garbage may be left.
    pub(super) has_garbage: bool,
}

impl Commits {
    /// Returns the choice that suits the runtime of a node.
    #[must_use]
    pub fn of(config: &crate::engine::config::NodeConfig) -> Self {
        if config.has_threads() { Self::InBackground } else { Self::Deferred }
    }
}

impl Commit {
    #[expect(clippy::disallowed_methods, reason = "a simulation has no threads")]
    pub(super) fn begin(self, commits: Commits) -> Result<Running, Failure> {
        if commits == Commits::Deferred {
            return Ok(Running::Deferred(self));
        }

        let store = Arc::clone(&self.base.store);
        let expected = self.base.commit_time;
        let began_at = Instant::now();
        let run = move || {
            let mut committed = self.run()?;
            committed.base.commit_time = began_at.elapsed();
            Ok(committed)
        };

        let builder = thread::Builder::new().name("quorate-store".to_owned());
        let thread = builder.spawn(run).map_err(|error| store.fail(error))?;
        Ok(Running::Thread { thread, began_at, expected })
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
            Self::Thread { thread, .. } => thread.is_finished(),
            Self::Deferred(_) => true,
        }
    }

    /// Delays the changes for the next commit, whose buffer has `cost` of `max_cost`. Otherwise
    /// they would fill the buffer at once, and one write would wait for this whole commit.
    #[expect(clippy::disallowed_methods, reason = "a simulation has no threads")]
    pub(super) fn pace(&self, cost: usize, max_cost: usize) {
        let Self::Thread { thread, began_at, expected } = self else { return };
        let Some(delay) = delay_for(cost, max_cost, *expected) else { return };
        while !thread.is_finished() && began_at.elapsed() < delay {
            thread::sleep(PAUSE);
        }
    }

    pub(super) fn wait(self) -> Result<Committed, Failure> {
        match self {
            Self::Thread { thread, .. } => {
                thread.join().unwrap_or_else(|panic| resume_unwind(panic))
            }
            Self::Deferred(commit) => commit.run(),
        }
    }
}

/// Returns how long after the beginning of a commit the next buffer may have `cost`. Its first half
/// is free, and its second half is spread over the `expected` time.
fn delay_for(cost: usize, max_cost: usize, expected: Duration) -> Option<Duration> {
    let half = (max_cost / 2).max(1);
    let excess = cost.checked_sub(half)?.min(half);
    Some(expected.mul_f64(excess as f64 / half as f64))
}

/// The bytes that each deleted key counts in addition, for its time.
const DELETION_COST: usize = 256;
/// A delayed change notices the end of a commit within this time.
const PAUSE: Duration = Duration::from_millis(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_half_of_a_buffer_is_spread_over_a_commit() {
        let millis = Duration::from_millis;
        for (cost, delay) in [(0, None), (49, None), (75, Some(400)), (100, Some(800))] {
            assert_eq!(delay_for(cost, 100, millis(800)), delay.map(millis), "{cost}");
        }
        assert_eq!(delay_for(usize::MAX, 100, millis(800)), Some(millis(800)));
    }
}
