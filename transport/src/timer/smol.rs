//! A timer on smol.

use std::future::pending;

use quorate_core::{Instant, Timer};

use super::Clock;

/// A timer on smol. Its time starts when it is created.
#[derive(Clone, Copy, Debug)]
pub struct SmolTimer {
    clock: Clock,
}

impl SmolTimer {
    /// Makes a timer whose time starts now.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "the time of its creation matters")]
    pub fn new() -> Self {
        Self { clock: Clock::start() }
    }
}

impl Timer for SmolTimer {
    fn now(&self) -> Instant {
        self.clock.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        sleep_until(self.clock, at)
    }
}

pub(crate) async fn sleep_until(clock: Clock, at: Instant) {
    match clock.to_std(at) {
        Some(at) => _ = smol::Timer::at(at).await,
        None => pending().await,
    }
}
