//! The phi-accrual detector, on the clock of the system.
#![expect(clippy::disallowed_methods, reason = "this type gives the time to the core")]

use quorate_core::system;

use crate::{ConfigError, FailureDetector, PhiAccrual};

/// Suspects a peer whose silence is unusual for its heartbeats. This is [`FailureDetector::phi`]
/// with the clock of the system, which needs the feature `js` in WebAssembly.
///
/// The first silence begins when the detector is made, so a peer that never starts becomes suspect.
/// The default suits heartbeats that are up to 4 s apart. For slower ones, set
/// [`PhiAccrual::first_estimate`].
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
    has_heartbeat: bool,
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
        Ok(Self { detector, has_heartbeat: false })
    }

    /// Records a heartbeat.
    pub fn heartbeat(&mut self) {
        if !self.has_heartbeat {
            // The wait for the first heartbeat is no interval, and would distort the mean.
            self.detector.heard_at = None;
            self.has_heartbeat = true;
        }
        self.detector.heartbeat(system::now());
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
}

impl Default for PhiDetector {
    fn default() -> Self {
        Self::new(PhiAccrual::default()).expect("the default settings are valid")
    }
}
