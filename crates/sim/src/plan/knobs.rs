//! The parameters of random decisions, which are made anew for each message, sync, output and
//! wake-up.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::Family;
use super::json::nanos;
use crate::clock::Wander;
use crate::decision::{Delay, Ratio};

/// The probabilities, durations and limits of a [`Plan`](crate::Plan).
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields, default)]
#[non_exhaustive]
pub struct Knobs {
    /// The delay of a message.
    pub delay: Delay,
    /// The greatest extra delay of a link. Each pair of nodes draws its own.
    #[serde(with = "nanos")]
    pub max_extra: Duration,
    /// The share of messages that are lost.
    pub loss: Ratio,
    /// The share of messages that arrive again.
    pub repeat: Ratio,
    /// The share of messages that later ones may overtake. All others arrive in the order in which
    /// they were sent.
    pub reorder: Ratio,
    /// The share of messages that are damaged: see [`System::damage`](crate::System::damage).
    pub corrupt: Ratio,
    /// Whether links are connections. Messages are then neither reordered nor repeated. Losing one
    /// breaks the connection in both directions, and loses all messages in transit.
    pub is_stream: bool,
    /// How many messages may be in transit on a link. Further ones are dropped. `None`: no limit.
    pub queue: Option<u32>,
    /// How many bytes a link carries per second. `None`: no limit.
    pub rate: Option<u64>,
    /// The duration of a sync.
    pub sync_latency: Delay,
    /// The duration of a fetch.
    pub fetch_latency: Delay,
    /// The probability that the power fails before an output. This output and all later ones are
    /// not carried out.
    pub power_cut: Ratio,
    /// The probability that the power fails during a sync.
    pub sync_cut: Ratio,
    /// The time from a power failure to the restart of the node.
    pub down_for: Delay,
    /// The greatest offset of a monotonic clock, which is drawn at each start of a node. Also the
    /// greatest initial error of a wall clock, in both directions.
    #[serde(with = "nanos")]
    pub max_clock_offset: Duration,
    /// The maximum number of microseconds per second that a monotonic clock gains or loses.
    pub max_drift_ppm: u32,
    /// How the error of a wall clock changes.
    pub wander: Wander,
    /// The probability that a wake-up before the deadline is passed on to the core.
    pub early_wake: Ratio,
    /// The probability that a wake-up is late.
    pub late_wake: Ratio,
    /// Whether events with equal times occur in random order.
    pub shuffle_ties: bool,
    /// The probability that a request of a client arrives between two outputs of a node.
    pub interleave: Ratio,
    /// The mean time between two operations of a client.
    #[serde(with = "nanos")]
    pub think: Duration,
    /// The delay of requests and replies between clients and nodes.
    pub client_delay: Delay,
    /// The time after which a client stops waiting for a reply. The result of the operation is then
    /// unknown.
    #[serde(with = "nanos")]
    pub client_timeout: Duration,
    /// Whether cores run with unusual limits: see [`Boot::tuning`](crate::Boot::tuning).
    pub is_tuned: bool,
}

impl Knobs {
    /// Returns the knobs of a run without faults.
    #[must_use]
    pub const fn calm() -> Self {
        Self {
            delay: Delay::Uniform { min_nanos: 500_000, end_nanos: 1_500_000 },
            max_extra: Duration::ZERO,
            loss: Ratio::NEVER,
            repeat: Ratio::NEVER,
            reorder: Ratio::NEVER,
            corrupt: Ratio::NEVER,
            is_stream: false,
            queue: None,
            rate: None,
            sync_latency: Delay::Uniform { min_nanos: 100_000, end_nanos: 300_000 },
            fetch_latency: Delay::Uniform { min_nanos: 50_000, end_nanos: 500_000 },
            power_cut: Ratio::NEVER,
            sync_cut: Ratio::NEVER,
            down_for: Delay::Exponential { min_nanos: 1_000_000, mean_nanos: 300_000_000 },
            max_clock_offset: Duration::ZERO,
            max_drift_ppm: 0,
            wander: Wander::Still,
            early_wake: Ratio::NEVER,
            late_wake: Ratio::NEVER,
            shuffle_ties: false,
            interleave: Ratio::NEVER,
            think: Duration::from_millis(20),
            client_delay: Delay::Uniform { min_nanos: 50_000, end_nanos: 500_000 },
            client_timeout: Duration::from_secs(2),
            is_tuned: false,
        }
    }

    /// Resets all knobs of `family` to those of a calm run.
    pub(crate) fn turn_off(&mut self, family: Family) {
        let calm = Self::calm();
        match family {
            Family::Delay => {
                (self.delay, self.max_extra) = (calm.delay, calm.max_extra);
            }
            Family::Loss => self.loss = calm.loss,
            Family::Repeat => self.repeat = calm.repeat,
            Family::Reorder => self.reorder = calm.reorder,
            Family::Corrupt => self.corrupt = calm.corrupt,
            Family::Stream => self.is_stream = false,
            Family::SlowLink => (self.queue, self.rate) = (None, None),
            Family::Crash => {
                (self.power_cut, self.sync_cut) = (calm.power_cut, calm.sync_cut);
                self.down_for = calm.down_for;
            }
            Family::DiskSlow => {
                (self.sync_latency, self.fetch_latency) = (calm.sync_latency, calm.fetch_latency);
            }
            Family::Skew => self.max_clock_offset = calm.max_clock_offset,
            Family::Drift => self.max_drift_ppm = 0,
            Family::Wander => self.wander = calm.wander,
            Family::Wake => (self.early_wake, self.late_wake) = (calm.early_wake, calm.late_wake),
            Family::Tie => self.shuffle_ties = false,
            Family::Interleave => self.interleave = calm.interleave,
            Family::Tuning => self.is_tuned = false,
            _ => {}
        }
    }

    /// Returns the families with a knob that differs from a calm run.
    pub(crate) fn families(&self) -> impl Iterator<Item = Family> + use<'_> {
        Family::ALL.into_iter().filter(|family| {
            let mut without = self.clone();
            without.turn_off(*family);
            without != *self
        })
    }
}

impl Default for Knobs {
    fn default() -> Self {
        Self::calm()
    }
}

impl fmt::Display for Knobs {
    /// Writes each knob that differs from a calm run, after a space.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let calm = Self::calm();
        let delays = [
            ("delay", self.delay, calm.delay),
            ("sync", self.sync_latency, calm.sync_latency),
            ("fetch", self.fetch_latency, calm.fetch_latency),
            ("down", self.down_for, calm.down_for),
            ("client", self.client_delay, calm.client_delay),
        ];
        for (name, delay, calm) in delays {
            if delay != calm {
                write!(f, " {name} {delay}")?;
            }
        }
        let ratios = [
            ("loss", self.loss),
            ("repeat", self.repeat),
            ("reorder", self.reorder),
            ("corrupt", self.corrupt),
            ("power_cut", self.power_cut),
            ("sync_cut", self.sync_cut),
            ("early_wake", self.early_wake),
            ("late_wake", self.late_wake),
            ("interleave", self.interleave),
        ];
        for (name, ratio) in ratios.iter().filter(|(_, ratio)| *ratio != Ratio::NEVER) {
            write!(f, " {name} {ratio}")?;
        }
        if self.max_clock_offset != calm.max_clock_offset || self.max_drift_ppm != 0 {
            write!(f, " clock +{:?} {}ppm", self.max_clock_offset, self.max_drift_ppm)?;
        }
        if self.wander != calm.wander {
            write!(f, " wander {}", self.wander)?;
        }
        let limits = [("queue", self.queue.map(u64::from)), ("rate", self.rate)];
        for (name, limit) in limits {
            limit.map_or(Ok(()), |limit| write!(f, " {name} {limit}"))?;
        }
        let flags =
            [("stream", self.is_stream), ("ties", self.shuffle_ties), ("tuned", self.is_tuned)];
        for (name, _) in flags.iter().filter(|(_, is_on)| *is_on) {
            write!(f, " {name}")?;
        }
        Ok(())
    }
}
