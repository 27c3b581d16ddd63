//! Waits for conditions, with a time limit.

#![expect(clippy::disallowed_methods, reason = "real processes run in real time")]

use std::thread;
use std::time::{Duration, Instant};

/// Repeats `attempt` until it succeeds. Returns its last error after `seconds`.
pub(crate) fn until<T>(
    seconds: u64,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> Result<T, String> {
    let start = Instant::now();
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(why) if start.elapsed().as_secs() >= seconds => {
                return Err(format!("after {seconds} s: {why}"));
            }
            // Short waits end promptly, and long ones leave the processors to the servers.
            Err(_) => pause((start.elapsed() / 4).clamp(PAUSE_MIN, PAUSE_MAX)),
        }
    }
}

/// Repeats `check` for `seconds`, and returns its first error.
pub(crate) fn throughout(
    seconds: u64,
    mut check: impl FnMut() -> Result<(), String>,
) -> Result<(), String> {
    let start = Instant::now();
    while start.elapsed().as_secs() < seconds {
        pause(PAUSE_MAX);
        check()?;
    }
    Ok(())
}

pub(crate) fn pause(duration: Duration) {
    thread::sleep(duration);
}

const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(500);
