//! Metrics of a state, such as those of a work queue.

/// A metric with one label.
#[derive(Clone, Debug)]
#[cfg_attr(not(feature = "metrics"), expect(dead_code, reason = "only metrics read it"))]
pub(crate) struct Gauge {
    /// The name, without the prefix `quorate_`.
    pub(crate) name: &'static str,
    /// The description.
    pub(crate) help: &'static str,
    /// The name of the label.
    pub(crate) label: &'static str,
    /// The figure for each value of the label.
    pub(crate) series: Vec<(String, u64)>,
}
