//! The detector with a fixed timeout, on the clock of the system.
#![expect(clippy::disallowed_methods, reason = "this type gives the time to the core")]

use std::time::Duration;

use quorate_core::system;

use crate::{ConfigError, FailureDetector};

/// Suspects a peer after a fixed time without a heartbeat. This is [`FailureDetector::fixed`] with
/// the clock of the system, which needs the feature `js` in WebAssembly.
///
/// The first silence begins when the detector is made, so a peer that never starts becomes suspect.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_membership::HeartbeatDetector;
///
/// let mut peer = HeartbeatDetector::new(Duration::from_secs(3))?;
/// peer.heartbeat();
/// println!("available: {}", peer.is_available());
/// # Ok::<(), quorate_membership::ConfigError>(())
/// ```
#[derive(Clone, Debug)]
pub struct HeartbeatDetector(FailureDetector);

impl HeartbeatDetector {
    /// Begins to watch a peer, which is suspect after a silence of `timeout`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `timeout` is 0, or longer than a day.
    pub fn new(timeout: Duration) -> Result<Self, ConfigError> {
        let mut detector = Self(FailureDetector::fixed(timeout)?);
        detector.heartbeat();
        Ok(detector)
    }

    /// Records a heartbeat, or any other message from the peer.
    pub fn heartbeat(&mut self) {
        self.0.heartbeat(system::now());
    }

    /// Returns whether the present silence is shorter than the timeout.
    #[must_use]
    pub fn is_available(&self) -> bool {
        self.0.is_available(system::now())
    }
}
