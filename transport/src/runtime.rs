//! The runtimes of tokio and smol, and their timers.

#[cfg(feature = "smol")]
pub(crate) mod smol;
#[cfg(feature = "tokio")]
pub(crate) mod tokio;

mod listener;

use std::sync::LazyLock;

use crate::clock::Clock;

/// Both runtimes have this clock, so that a deadline of one is valid on the other.
static CLOCK: LazyLock<Clock> = LazyLock::new(Clock::start);
