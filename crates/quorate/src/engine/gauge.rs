//! Metrics of a state, such as those of a work queue.

/// A metric with one label.
#[derive(Clone, Debug)]
#[expect(clippy::exhaustive_structs, reason = "no part of the API")]
pub struct Gauge {
    /// The name, without the prefix `quorate_`.
    pub name: &'static str,
    /// The description.
    pub help: &'static str,
    /// The name of the label.
    pub label: &'static str,
    /// The figure for each value of the label.
    pub series: Vec<(String, u64)>,
}
