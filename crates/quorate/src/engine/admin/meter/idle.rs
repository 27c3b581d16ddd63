//! A meter that records nothing. `recording.rs` documents the methods.

use super::{Kind, Outcome, Timed};

#[derive(Debug, Default)]
pub(crate) struct Meter {}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Stopwatch;

impl Meter {
    pub(crate) const fn count(&self, _: Kind, _: Outcome, _: usize) {}

    pub(crate) const fn time(&self, _: Timed, _: Stopwatch) {}

    pub(crate) const fn note_snapshot(&self, _: usize) {}
}

impl Stopwatch {
    pub(crate) const fn start() -> Self {
        Self
    }
}
