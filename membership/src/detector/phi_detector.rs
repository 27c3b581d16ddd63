//! The phi-accrual detector, on the clock of the system.
#![expect(clippy::disallowed_methods, reason = "this type gives the time to the core")]

use std::time::Duration;

use quorate_core::{Instant, system};

use super::MAX_INTERVAL;
use crate::{ConfigError, FailureDetector, PhiAccrual};

/// Suspects a peer whose silence is unusual for its heartbeats. This is [`FailureDetector::phi`]
/// with the clock of the system, which needs the feature `js` in WebAssembly.
///
/// The first silence begins when the detector is made, so a peer that never starts becomes suspect.
/// One long silence is an outage, and is not learned. If three heartbeats in a row come too late,
/// the peer has a slower pace, and the detector starts again from the shortest of these intervals.
///
/// # Examples
///
/// ```
/// use quorate_membership::PhiDetector;
///
/// let mut peer = PhiDetector::default();
/// peer.heartbeat();
/// if peer.phi() > 8.0 {
///     println!("the peer is suspect");
/// }
/// ```
#[derive(Clone, Debug)]
pub struct PhiDetector {
    detector: FailureDetector,
    config: PhiAccrual,
    has_heartbeat: bool,
    /// The intervals since the last one that was in time.
    late_intervals: Vec<Duration>,
}

impl PhiDetector {
    /// Begins to watch a peer.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is outside of its documented range.
    pub fn new(config: PhiAccrual) -> Result<Self, ConfigError> {
        let mut detector = FailureDetector::phi(config)?;
        detector.heartbeat(system::now());
        Ok(Self { detector, config, has_heartbeat: false, late_intervals: Vec::new() })
    }

    /// Records a heartbeat.
    pub fn heartbeat(&mut self) {
        self.heartbeat_at(system::now());
    }

    /// Returns the suspicion, which grows from 0 with the silence of the peer. About one in 10^phi
    /// heartbeats is this late. Phi may be infinite, but is never NaN.
    #[must_use]
    pub fn phi(&self) -> f64 {
        self.detector.suspicion(system::now())
    }

    /// Returns whether phi is below [`PhiAccrual::threshold`].
    #[must_use]
    pub fn is_available(&self) -> bool {
        self.detector.is_available(system::now())
    }

    fn heartbeat_at(&mut self, now: Instant) {
        if !self.has_heartbeat {
            // The wait for the first heartbeat is no interval, and would distort the mean.
            self.detector.heard_at = None;
            self.has_heartbeat = true;
        }

        match self.detector.heard_at {
            Some(last) if !self.detector.is_available(now) => self.late_intervals.push(now - last),
            _ => self.late_intervals.clear(),
        }
        if self.late_intervals.len() == LATE_IN_A_ROW {
            let first_estimate = self.late_intervals.drain(..).fold(MAX_INTERVAL, Duration::min);
            let config = PhiAccrual { first_estimate, ..self.config };
            self.detector = FailureDetector::phi(config).expect("a late interval is above 0");
        }

        self.detector.heartbeat(now);
    }
}

impl Default for PhiDetector {
    fn default() -> Self {
        Self::new(PhiAccrual::default()).expect("the default settings are valid")
    }
}

/// Two late heartbeats in a row may be one outage that a single packet has interrupted.
const LATE_IN_A_ROW: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slower_pace_is_learned_but_outages_are_not() {
        for (intervals, is_available) in [([30, 600, 30, 30], true), ([30, 30, 1, 30], false)] {
            let mut peer = PhiDetector::default();
            let mut now = Instant::default();
            peer.heartbeat_at(now);
            for seconds in intervals {
                now = now + Duration::from_secs(seconds);
                peer.heartbeat_at(now);
            }

            assert_eq!(peer.detector.is_available(now + Duration::from_secs(30)), is_available);
            assert!(!peer.detector.is_available(now + Duration::from_secs(90)));
        }
    }
}
