//! Metrics of a state. For `quorate::coordination`, and no part of the API.

/// A metric with one label.
#[derive(Clone, Debug)]
#[expect(clippy::exhaustive_structs, reason = "no part of the API")]
pub struct Gauge {
    /// The name, without the prefix `quorate_`.
    pub name: &'static str,
    pub help: &'static str,
    pub label: &'static str,
    /// The figure for each value of the label.
    pub series: Vec<(String, u64)>,
}
