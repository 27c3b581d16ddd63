//! Event counts of a run.

/// The number of events of each kind in a run.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// All processed events. Outdated events are not included.
    pub events: u64,
    /// Messages that cores sent.
    pub sent: u64,
    /// Messages that reached a core, including repeated ones.
    pub delivered: u64,
    /// Messages that were lost: by chance, on a cut link, or because the receiver was down.
    pub lost: u64,
    /// Messages that were scheduled to arrive twice.
    pub repeated: u64,
    /// Messages that were damaged on the way.
    pub damaged: u64,
    /// Timeouts that a core handled.
    pub timeouts: u64,
    /// Syncs that succeeded.
    pub syncs: u64,
    /// Fetches that were answered.
    pub fetches: u64,
    /// Deliveries to the application.
    pub applied: u64,
    /// Operations that clients started.
    pub invoked: u64,
    /// Operations that were reported to clients as successful.
    pub completed: u64,
    /// Starts of nodes, including the first ones and those that failed.
    pub boots: u64,
    /// Crashes of any cause.
    pub crashes: u64,
    /// Crashes between two outputs or during a sync. They are included in `crashes`.
    pub power_cuts: u64,
    /// Pauses.
    pub pauses: u64,
    /// Partitions.
    pub partitions: u64,
    /// Faults of the plan that occurred.
    pub faults: u64,
    /// Faults of the plan that were skipped because they exceeded the budget.
    pub vetoed: u64,
    /// Starts that a node refused because its durable data was damaged.
    pub refused: u64,
}
