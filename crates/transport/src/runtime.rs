//! The runtimes of tokio and smol, and their timers.

#[cfg(feature = "smol")]
pub(crate) mod smol;
#[cfg(feature = "tokio")]
pub(crate) mod tokio;

mod listener;

use std::io;
use std::sync::LazyLock;
use std::time::Duration;

use quorate_core::Runtime;

use crate::address::Address;
use crate::clock::Clock;
use crate::socket::{Connects, End};

fn parse(address: &str) -> io::Result<Address> {
    Address::parse(address).map_err(|error| End::Address(error).into())
}

/// Connects to the first IP address of the name in `address` that answers.
async fn connect_by_name<R: Runtime>(runtime: &R, address: &str) -> io::Result<R::Stream> {
    let attempt = Connects::new(runtime, [address], Duration::MAX).next().await;
    Ok(attempt.expect("each address has at least one attempt").stream?)
}

/// Both runtimes have this clock, so that a deadline of one is valid on the other.
static CLOCK: LazyLock<Clock> = LazyLock::new(|| {
    let clock = Clock::start();
    // A paused clock of tokio may be behind that of the system. If it is ahead, its time must not
    // become the origin for the other runtimes of the process.
    #[cfg(feature = "tokio")]
    let clock = clock.min(Clock::starting_at(tokio::std_now()));
    clock
});
