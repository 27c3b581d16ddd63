//! A clock that stands still while the cluster cannot commit, because no holder can renew then.

use std::time::Duration;

use quorate_core::{Instant, Timer};

use crate::{Node, StateMachine};

/// Counts real time, as far as the node confirms that the cluster could commit.
///
/// The node confirms time in rounds. Each round is a credit, which this clock spends as real time
/// passes. So no interval is longer on this clock than in reality.
pub(crate) struct WorkingClock {
    /// The real time of the last update.
    updated_at: Instant,
    /// The total that the node has last reported. `None` before the first update.
    confirmed: Option<Duration>,
    credit: Duration,
    /// The real time that has not counted since the last call of `take_lost`.
    lost: Duration,
}

impl WorkingClock {
    pub(crate) const fn new(now: Instant) -> Self {
        Self { updated_at: now, confirmed: None, credit: FIRST_CREDIT, lost: Duration::ZERO }
    }

    /// Returns the time that has counted since the last update.
    pub(crate) async fn update<S: StateMachine>(
        &mut self,
        node: &Node<S>,
        timer: &impl Timer,
    ) -> Duration {
        let Some(confirmed) = node.working_time().await else { return Duration::ZERO };
        self.credit += confirmed.saturating_sub(self.confirmed.unwrap_or(confirmed));
        self.confirmed = Some(confirmed);

        let passed = timer.now().saturating_duration_since(self.updated_at);
        self.updated_at = self.updated_at + passed;
        let covered = passed.min(self.credit);
        self.credit -= covered;

        let counted = covered.min(COUNTED_PER_UPDATE_MAX);
        self.lost += passed.saturating_sub(counted);
        counted
    }

    pub(crate) fn take_lost(&mut self) -> Duration {
        std::mem::take(&mut self.lost)
    }
}

/// Covers the lag of the confirmations, with the default election timeout.
const FIRST_CREDIT: Duration = Duration::from_millis(500);

/// A longer time between updates shows a busy state or runtime, which has delayed holders too.
const COUNTED_PER_UPDATE_MAX: Duration = Duration::from_secs(2);
