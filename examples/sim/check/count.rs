//! Counts what a check was given, so that a check of nothing does not pass.

use std::fmt;

use quorate_sim::History;
use quorate_sim::history::Outcome;

/// The number of operations with each outcome.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Count {
    ok: usize,
    failed: usize,
    unknown: usize,
}

/// The reason why a file cannot show a violation.
#[derive(Debug, thiserror::Error)]
pub(super) enum NothingToCheck {
    #[error("no operations found, expected JSON lines")]
    Empty,
    #[error("nothing to check: no operation succeeded ({0})")]
    NoSuccess(Count),
    #[error("nothing to check: no read succeeded ({0})")]
    NoRead(Count),
    #[error("nothing to check: no watch received an event or a bookmark")]
    NoEvent,
    #[error("nothing to check: no copy was observed after the heal")]
    NoObservation,
}

impl Count {
    /// Counts the operations of `history`, of which at least one must have succeeded.
    pub(super) fn of<O, R>(history: &History<O, R>) -> Result<Self, NothingToCheck> {
        if history.spans().is_empty() {
            return Err(NothingToCheck::Empty);
        }
        let mut count = Self::default();
        for span in history.spans() {
            match span.outcome {
                Outcome::Ok { .. } => count.ok += 1,
                Outcome::Fail { .. } => count.failed += 1,
                Outcome::Info { .. } => count.unknown += 1,
            }
        }
        if count.ok == 0 {
            return Err(NothingToCheck::NoSuccess(count));
        }
        Ok(count)
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { ok, failed, unknown } = self;
        let operations = counted(ok + failed + unknown, "operation", "operations");
        write!(f, "{operations}: {ok} ok, {failed} failed, {unknown} unknown")
    }
}

/// Returns a number with the right form of its noun.
pub(super) fn counted(number: usize, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}
