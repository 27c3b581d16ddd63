//! Decides from the times of its heartbeats whether a peer has failed.

mod exponential;
mod heartbeat_detector;
mod normal;
mod phi_accrual;
mod phi_detector;
mod window;

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::config::check_time;
use crate::{ConfigError, Instant};
pub use exponential::Exponential;
pub use heartbeat_detector::HeartbeatDetector;
pub use phi_accrual::PhiAccrual;
pub use phi_detector::PhiDetector;
use window::{MAX_INTERVAL, Window, from_nanos};

/// The failure detector of one peer. Any message from the peer may count as a heartbeat.
///
/// A detector cannot tell a failed peer from a slow one, or from a pause of the local process. All
/// methods take O(1) time.
///
/// Source: Hayashibara, Defago, Yared and Katayama, "The phi Accrual Failure Detector" (2004),
/// section 4; Lakshman and Malik, "Cassandra" (2009), section 5.3.1.
///
/// ```text
/// heartbeats    |     |      |    |
///               <--- window ------><------ timeout ------>| suspect_at
/// available     yes ..................................... | no
/// ```
///
/// The caller sends the heartbeats, and passes the time. [`PhiDetector`] and [`HeartbeatDetector`]
/// read the clock themselves.
///
/// # Invariants
///
/// - The peer is available exactly before [`suspect_at`](Self::suspect_at).
/// - Only integers decide, so equal heartbeats give equal decisions on every platform.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_membership::{FailureDetector, Instant, PhiAccrual};
///
/// let now = Instant::default();
/// let mut peer = FailureDetector::phi(PhiAccrual::default())?;
/// peer.heartbeat(now);
/// assert!(peer.is_available(now + Duration::from_secs(2)));
/// assert!(!peer.is_available(now + Duration::from_secs(6)));
/// # Ok::<(), quorate_membership::ConfigError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[doc(alias = "Heartbeat")]
pub struct FailureDetector {
    model: Model,
    heard_at: Option<Instant>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Model {
    Fixed(Duration),
    Phi(PhiAccrual, Window),
    Exponential(Exponential, Window),
}

impl FailureDetector {
    /// Makes a detector that suspects the peer after a silence of `timeout`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `timeout` is 0, or longer than a day.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use quorate_membership::{FailureDetector, Instant};
    ///
    /// let now = Instant::default();
    /// let mut peer = FailureDetector::fixed(Duration::from_secs(3))?;
    /// peer.heartbeat(now);
    /// assert_eq!(peer.suspect_at(), Some(now + Duration::from_secs(3)));
    /// # Ok::<(), quorate_membership::ConfigError>(())
    /// ```
    pub fn fixed(timeout: Duration) -> Result<Self, ConfigError> {
        check_time("timeout", timeout, VALID_TIMES)?;
        Ok(Self { model: Model::Fixed(timeout), heard_at: None })
    }

    /// Makes a detector for regular heartbeats, which adapts to their mean interval and jitter.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is outside of its documented range.
    pub fn phi(config: PhiAccrual) -> Result<Self, ConfigError> {
        Ok(Self { model: Model::Phi(config, config.first_window()?), heard_at: None })
    }

    /// Makes a detector for heartbeats at random times, such as those that gossip passes on.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is outside of its documented range.
    pub fn exponential(config: Exponential) -> Result<Self, ConfigError> {
        Ok(Self { model: Model::Exponential(config, config.first_window()?), heard_at: None })
    }

    /// Records a heartbeat. A heartbeat with an earlier time than the last one is ignored.
    pub fn heartbeat(&mut self, now: Instant) {
        if self.heard_at.is_some_and(|last| now < last) {
            return;
        }
        let was_available = self.is_available(now);
        let previous = self.heard_at.replace(now);
        // The first heartbeat ends no interval.
        let Some(last) = previous else { return };
        let interval = now.saturating_duration_since(last);
        match &mut self.model {
            // An outage in the window would delay the detection of the next one.
            Model::Phi(_, window) if was_available => window.push(interval),
            Model::Exponential(config, window) => config.record(window, interval, was_available),
            Model::Phi(..) | Model::Fixed(_) => {}
        }
    }

    /// Returns the time from which the peer is not available, unless a heartbeat arrives. Callers
    /// can set a timer for it instead of polling.
    ///
    /// Before the first heartbeat, the result is `None` and the peer is available. To detect a peer
    /// that never starts, record a heartbeat when you begin to watch it. With
    /// [`Exponential::is_smoothed`], such a peer is suspect from time 0.
    #[must_use]
    pub fn suspect_at(&self) -> Option<Instant> {
        let timeout = match &self.model {
            Model::Fixed(timeout) => *timeout,
            Model::Phi(config, window) => config.timeout(window),
            // Only a smoothed window can be empty. Its peer is suspect until an interval is known.
            Model::Exponential(_, window) if window.count() == 0 => {
                return Some(self.heard_at.unwrap_or_default());
            }
            // The peer is still available at exactly the threshold.
            Model::Exponential(config, window) => from_nanos(config.tolerated_nanos(window) + 1),
        };
        Some(self.heard_at? + timeout)
    }

    /// Returns whether the peer is considered to be running at `now`.
    #[must_use]
    pub fn is_available(&self, now: Instant) -> bool {
        self.suspect_at().is_none_or(|at| now < at)
    }

    /// Returns phi, for logs and dashboards. Phi grows with the silence of the peer, and reaches
    /// the threshold at [`suspect_at`](Self::suspect_at). It may be infinite, but is never NaN.
    ///
    /// With a fixed timeout, or without enough heartbeats, phi is 0 for an available peer and
    /// infinite for any other.
    #[must_use]
    pub fn suspicion(&self, now: Instant) -> f64 {
        let silence = self.heard_at.map(|last| now.saturating_duration_since(last));
        match (&self.model, silence) {
            (Model::Phi(config, window), Some(silence)) => config.phi(window, silence),
            (Model::Exponential(config, window), Some(silence)) if window.count() > 0 => {
                config.phi(window, silence)
            }
            _ if self.is_available(now) => 0.0,
            _ => f64::INFINITY,
        }
    }
}

const VALID_TIMES: RangeInclusive<Duration> = Duration::from_nanos(1)..=MAX_INTERVAL;
