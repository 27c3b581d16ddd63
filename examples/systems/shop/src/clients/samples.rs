//! The goodput and the latency of each second.

use std::collections::VecDeque;
use std::time::Duration;

use serde::Serialize;
use tokio::time::Instant;

use crate::monitor::Ending;

pub(super) struct Samples {
    began: Instant,
    finished: VecDeque<Sample>,
    present: Sample,
    latencies: Vec<Duration>,
}

/// A request counts as offered in the second in which it begins, and is judged in the one in which
/// it ends.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Sample {
    pub(crate) second: u64,
    pub(crate) offered: u32,
    /// Includes the degraded ones.
    pub(crate) good: u32,
    pub(crate) degraded: u32,
    pub(crate) failed: u32,
    /// Of all requests that have ended, also the failed ones.
    pub(crate) p50_ms: f64,
    pub(crate) p99_ms: f64,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Verdict {
    Good,
    /// A page without recommendations, or with a price that is marked as stale.
    Degraded,
    Failed,
}

impl Samples {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, finished: VecDeque::new(), present: Sample::default(), latencies: Vec::new() }
    }

    pub(super) fn offer(&mut self, now: Instant) {
        self.advance(now);
        self.present.offered += 1;
    }

    /// Counts requests that could not be sent.
    pub(super) fn skip(&mut self, now: Instant, requests: u32) {
        self.advance(now);
        self.present.offered += requests;
        self.present.failed += requests;
    }

    pub(super) fn record(&mut self, now: Instant, verdict: Verdict, latency: Duration) {
        self.advance(now);
        self.latencies.push(latency);
        match verdict {
            Verdict::Good => self.present.good += 1,
            Verdict::Degraded => {
                self.present.good += 1;
                self.present.degraded += 1;
            }
            Verdict::Failed => self.present.failed += 1,
        }
    }

    pub(super) fn finished(&mut self, now: Instant) -> Vec<Sample> {
        self.advance(now);
        self.finished.iter().copied().collect()
    }

    pub(super) fn second(&self, now: Instant) -> u64 {
        (now - self.began).as_secs()
    }

    fn advance(&mut self, now: Instant) {
        while self.present.second < self.second(now) {
            self.latencies.sort_unstable();
            self.present.p50_ms = self.percentile_ms(50);
            self.present.p99_ms = self.percentile_ms(99);
            self.latencies.clear();
            self.finished.push_back(self.present);
            if self.finished.len() > SAMPLES_MAX {
                self.finished.pop_front();
            }
            self.present = Sample { second: self.present.second + 1, ..Sample::default() };
        }
    }

    fn percentile_ms(&self, percent: usize) -> f64 {
        let latency = self.latencies.get(self.latencies.len() * percent / 100);
        latency.map_or(0.0, |latency| (latency.as_secs_f64() * 1e5).round() / 100.0)
    }
}

impl From<Verdict> for Ending {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Good | Verdict::Degraded => Self::Ok,
            Verdict::Failed => Self::Failed,
        }
    }
}

const SAMPLES_MAX: usize = 120;
