//! A timer of any type, for the guards that have no type parameter for it.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use quorate_core::{Instant, Timer};

use crate::SystemTimer;

/// The caller's timer, or by default [`SystemTimer`].
#[derive(Clone, Default)]
pub(crate) struct AnyTimer(Option<Arc<dyn Erased>>);

trait Erased: Send + Sync {
    fn read(&self) -> Instant;

    fn sleep(&self, until: Instant) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;
}

impl AnyTimer {
    pub(crate) fn new(timer: impl Timer + 'static) -> Self {
        Self(Some(Arc::new(timer)))
    }

    /// Returns the time of the caller's timer, or else that of `system`.
    #[inline(always)]
    pub(crate) fn now_or(&self, system: impl FnOnce() -> Instant) -> Instant {
        match self.0.as_deref() {
            None => system(),
            Some(timer) => timer.read(),
        }
    }
}

impl Timer for AnyTimer {
    #[inline]
    fn now(&self) -> Instant {
        self.now_or(|| SystemTimer.now())
    }

    async fn sleep_until(&self, at: Instant) {
        match self.0.as_deref() {
            None => SystemTimer.sleep_until(at).await,
            Some(timer) => timer.sleep(at).await,
        }
    }
}

impl fmt::Debug for AnyTimer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Timer" } else { "SystemTimer" })
    }
}

impl<T: Timer> Erased for T {
    fn read(&self) -> Instant {
        self.now()
    }

    fn sleep(&self, until: Instant) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(self.sleep_until(until))
    }
}
