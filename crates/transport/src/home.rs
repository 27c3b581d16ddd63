//! Deadlines for callers whose task runs on another runtime.
//!
//! A tokio runtime with one thread runs its tasks only during a `block_on`. A caller elsewhere can
//! therefore rely neither on such a task nor on the timers of its runtime. The caller may have no
//! timers itself, so a thread wakes it.

use std::pin::pin;
use std::sync::LazyLock;
use std::time::Duration;

use futures::future::{Either, select};
use quorate_core::Timer as _;
#[cfg(feature = "tokio")]
use tokio::runtime::{Handle, Id, RuntimeFlavor};

use crate::ThreadTimer;

/// The runtime on which a task was spawned.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Home {
    /// `None` unless it is a tokio runtime with one thread.
    #[cfg(feature = "tokio")]
    id: Option<Id>,
}

#[cfg(feature = "tokio")]
impl Home {
    /// Returns the runtime of the caller.
    pub(crate) fn current() -> Self {
        let handle = Handle::try_current().ok();
        let handle = handle.filter(|it| it.runtime_flavor() == RuntimeFlavor::CurrentThread);
        Self { id: handle.map(|it| it.id()) }
    }

    /// Returns whether this runtime may be idle while the caller waits.
    pub(crate) fn may_be_idle(self) -> bool {
        let Some(home) = self.id else { return false };
        !Handle::try_current().is_ok_and(|current| current.id() == home)
    }
}

#[cfg(not(feature = "tokio"))]
impl Home {
    pub(crate) const fn current() -> Self {
        Self {}
    }

    pub(crate) const fn may_be_idle(self) -> bool {
        false
    }
}

/// Returns the output of `future`, or `None` after `limit` in real time. Needs no runtime.
pub(crate) async fn within_real_time<T>(
    limit: Duration,
    future: impl Future<Output = T>,
) -> Option<T> {
    static TIMER: LazyLock<Option<ThreadTimer>> = LazyLock::new(|| ThreadTimer::start().ok());
    // If the system has no room for a thread, only the task keeps the deadline.
    let Some(timer) = &*TIMER else { return Some(future.await) };
    match select(pin!(future), pin!(timer.sleep_until(timer.now() + limit))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}
