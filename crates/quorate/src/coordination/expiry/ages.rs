//! The ages of lease numbers, as one node has measured them. All times are those of its
//! `WorkingClock`.

use std::collections::VecDeque;
use std::time::Duration;

use crate::coordination::leases::{Checkpoints, LEASE_AGE_MAX};

/// The observations of one node.
#[derive(Clone, Default)]
pub(crate) struct Ages {
    /// Oldest first. Their numbers rise.
    samples: VecDeque<Sample>,
    /// The counter at the first read. Leases up to this number are older than this task.
    inherited_number: u64,
    /// The time since the last outage or election.
    since_outage: Duration,
    /// The time since holders last got their whole ttl again.
    since_full_grace: Duration,
}

/// All lease numbers up to `last_number` have existed for at least `age`.
#[derive(Clone, Copy)]
struct Sample {
    age: Duration,
    last_number: u64,
}

impl Ages {
    pub(super) fn pass(&mut self, time: Duration) {
        self.since_outage += time;
        self.since_full_grace += time;
        for sample in &mut self.samples {
            sample.age += time;
        }

        // Greater ages make no difference, so one such sample is enough.
        while self.samples.get(1).is_some_and(|second| second.age >= LEASE_AGE_MAX) {
            self.samples.pop_front();
        }
    }

    /// Gives holders the time to connect again.
    pub(super) const fn begin_reconnect_grace(&mut self) {
        self.since_outage = Duration::ZERO;
    }

    /// Gives holders their whole ttl again.
    pub(super) const fn begin_full_grace(&mut self) {
        self.since_full_grace = Duration::ZERO;
    }

    /// Adds the result of a read. Returns `false` if it is the first one of its table.
    pub(super) fn record(&mut self, last_number: u64, checkpoints: &Checkpoints) -> bool {
        let sample = Sample { age: Duration::ZERO, last_number };
        // A counter that has gone back belongs to a new table.
        let Some(newest) = self.samples.back().filter(|it| it.last_number <= last_number) else {
            *self = Self { inherited_number: last_number, ..Self::default() };
            for (age, last_number) in checkpoints.oldest_first() {
                self.push(Sample { age, last_number });
            }
            self.push(sample);
            return false;
        };

        // Samples must not pile up while the clock stands still.
        if newest.age >= SAMPLE_DISTANCE_MIN {
            self.push(sample);
        }
        true
    }

    /// Returns for how long `number` has existed at least, or `None` if no read has seen it.
    pub(super) fn of(&self, number: u64) -> Option<Duration> {
        let first = self.samples.partition_point(|sample| sample.last_number < number);
        Some(self.samples.get(first)?.age)
    }

    /// Returns the time until the lease with `number` is due, if its present step lasts `step`.
    pub(crate) fn due_in(&self, number: u64, step: Duration) -> Duration {
        let age = self.of(number).unwrap_or_default();
        // A grace period begins again with each outage, but ends at the age `step + grace`.
        // Otherwise, repeated outages would keep the lease of a failed holder forever.
        let rest_of = |grace: Duration, since: Duration| {
            grace.saturating_sub(since).min((step + grace).saturating_sub(age))
        };
        let reconnect_grace = rest_of(RECONNECT_GRACE.min(step), self.since_outage);
        let full_grace = rest_of(step, self.since_full_grace);
        step.saturating_sub(age).max(reconnect_grace).max(full_grace)
    }

    /// Returns whether `number` is from before the start of this task.
    pub(super) const fn is_inherited(&self, number: u64) -> bool {
        number <= self.inherited_number
    }

    fn push(&mut self, sample: Sample) {
        if self.samples.back().is_none_or(|newest| newest.last_number < sample.last_number) {
            self.samples.push_back(sample);
        }
    }
}

/// After a short outage, a client needs some attempts to find a working member.
const RECONNECT_GRACE: Duration = Duration::from_secs(3);

const SAMPLE_DISTANCE_MIN: Duration = Duration::from_millis(250);
