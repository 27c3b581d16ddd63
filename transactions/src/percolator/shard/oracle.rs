//! Issues timestamps that rise across restarts.

use std::time::Duration;

use quorate_clocks::{HybridState, Restart, TickError, Timestamp};
use quorate_core::{Instant, Wall};

/// A core has no wall clock, so this time is the last ceiling plus the time since the start.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Oracle {
    clock: HybridState,
    /// No timestamp is above it. The shard logs it, and holds replies back until it is durable.
    pub(super) ceiling: Timestamp,
    start_millis: u64,
    started_at: Instant,
}

impl Oracle {
    pub(super) fn new(ceiling: Timestamp, now: Instant) -> Self {
        // Timestamps only have to rise, and no other clock checks them.
        let builder = HybridState::builder().max_lead(Duration::MAX).ceiling(Restart::Jump);
        let clock = builder.recover(ceiling, Timestamp::MIN).state();
        let clock = clock.expect("the default window fits the default limits");
        Self { clock, ceiling, start_millis: ceiling.millis(), started_at: now }
    }

    pub(super) fn issue(&mut self, now: Instant) -> Result<Timestamp, TickError> {
        let uptime = now.as_nanos().saturating_sub(self.started_at.as_nanos());
        let wall = Wall(self.start_millis.saturating_mul(1_000_000).saturating_add(uptime));
        match self.clock.tick(wall) {
            // The shard logs the new ceiling before the reply leaves.
            Err(TickError::CeilingReached { needed }) => {
                self.ceiling = needed;
                self.clock.ceiling_persisted(needed);
                self.clock.tick(wall)
            }
            result => result,
        }
    }
}
