//! Counts and times the work of a process. Without the feature `metrics`, this does nothing.

#[cfg(feature = "metrics")]
mod recording;

#[cfg(feature = "metrics")]
pub(crate) use recording::Meter;

/// Identifies a counter, including its `outcome` label if it has one.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Count {
    CallsRun,
    CallsReplayed,
    CallsMismatched,
    #[cfg(any(feature = "tower", feature = "metrics"))]
    CallsConcurrent,
    AttemptsOk,
    AttemptsRefused,
    AttemptsUnknown,
    SagasDone,
    SagasUndone,
    LostLeases,
    SentEvents,
    SendFailures,
    PositionJumps,
    DeletedRows,
}

/// The kinds of work whose time is recorded.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Timed {
    Attempt,
    Send,
}

#[cfg(not(feature = "metrics"))]
#[derive(Default)]
pub(crate) struct Meter {}

#[cfg(not(feature = "metrics"))]
impl Meter {
    pub(crate) const fn add(&self, _: Count, _: u64) {}

    pub(crate) const fn time(&self, _: Timed, _: std::time::Duration) {}
}
