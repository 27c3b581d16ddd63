//! A timer on tokio.

use std::future::pending;

use quorate_core::{Instant, Timer};

use super::Clock;

/// A timer on tokio. Its time starts when it is created.
///
/// Its futures must be polled in a tokio runtime with time enabled.
#[derive(Clone, Copy, Debug)]
pub struct TokioTimer {
    clock: Clock,
}

impl TokioTimer {
    /// Makes a timer whose time starts now.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "the time of its creation matters")]
    pub fn new() -> Self {
        Self { clock: Clock::start() }
    }
}

impl Timer for TokioTimer {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        sleep_until(self.clock, at)
    }
}

pub(crate) async fn sleep_until(clock: Clock, at: Instant) {
    // Tokio's `sleep_until` yields to the runtime even if the time has passed.
    if at <= clock.now() {
        return;
    }
    match clock.to_std(at) {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => pending().await,
    }
}
