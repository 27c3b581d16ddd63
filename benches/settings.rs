//! The settings of criterion that all benchmarks share.

use std::time::Duration;

use criterion::Criterion;

/// Gives each benchmark about a second, so that all of them end within minutes. Arguments such as
/// `--measurement-time 10` replace these values.
pub(crate) fn short() -> Criterion {
    Criterion::default()
        .warm_up_time(Duration::from_millis(300))
        .measurement_time(Duration::from_secs(1))
        .sample_size(20)
        .nresamples(10_000)
}
