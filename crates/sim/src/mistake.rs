//! Mistakes of drivers, to test whether a suite detects them.

/// A mistake in the driver of a core, which breaks the contract of
/// [`Protocol`](quorate_core::Protocol).
///
/// A suite whose laws hold under [`None`](Self::None) should fail under each mistake that its
/// protocol depends on. If it does not, it would also miss a core that makes the same mistake.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum Mistake {
    /// The driver keeps the contract.
    #[default]
    None,
    /// Each write is reported as durable before it is synced.
    Hasty,
    /// One deadline in four is ignored until the core sets another one.
    ForgetsDeadlines,
    /// One delivery in four is applied after the next one.
    ReordersDeliveries,
    /// One fetch in four is never answered.
    DropsFetches,
}
