//! The clocks and random numbers of the platform, for the types that own their clock or seed.
//!
//! This is the only module of the crate that reads a clock. No protocol core may call it.

use std::cell::Cell;
use std::sync::LazyLock;
use std::time::Duration;

#[cfg(not(all(target_family = "wasm", target_os = "unknown", feature = "js")))]
use std::time as platform;
#[cfg(all(target_family = "wasm", target_os = "unknown", feature = "js"))]
use web_time as platform;

use crate::{Instant, Wall};

/// Returns the monotonic time. All threads of a process share its origin.
#[inline]
#[must_use]
#[expect(clippy::disallowed_methods, reason = "the one place that reads this clock")]
pub fn now() -> Instant {
    require_platform();
    let first_reading = *FIRST_READING;
    AT_FIRST_READING + platform::Instant::now().duration_since(first_reading)
}

/// Returns the wall time.
#[inline]
#[must_use]
#[expect(clippy::disallowed_methods, reason = "the one place that reads this clock")]
pub fn wall() -> Wall {
    require_platform();
    let elapsed = platform::SystemTime::now().duration_since(platform::UNIX_EPOCH);
    Wall(nanos(elapsed.unwrap_or_default()))
}

/// Returns a random number, for seeds and ids. It is not fit for secrets.
#[cfg(not(all(target_family = "wasm", target_os = "unknown", feature = "js")))]
#[must_use]
#[expect(clippy::disallowed_methods, reason = "the result must not replay")]
pub fn random() -> u64 {
    use std::hash::{BuildHasher as _, RandomState};

    // The keys of `RandomState` stem from the system, but a thread fetches them only once. The
    // time tells apart the children of a fork, and the clones of a virtual machine.
    RandomState::new().hash_one(wall())
}

/// Returns a random number, for seeds and ids. In WebAssembly, `RandomState` is the same in every
/// run, so this asks JavaScript.
#[cfg(all(target_family = "wasm", target_os = "unknown", feature = "js"))]
#[must_use]
pub fn random() -> u64 {
    getrandom::u64().expect("browsers, and Node.js from version 19, have `crypto.getRandomValues`")
}

/// Runs `code` of a replicated state with [`is_replicated`] set. CRDTs then refuse to draw an id or
/// to read the clock, which would differ on each node.
pub fn run_replicated<R>(code: impl FnOnce() -> R) -> R {
    /// Restores the flag, also after a panic.
    struct Restore(bool);

    impl Drop for Restore {
        fn drop(&mut self) {
            IS_REPLICATED.set(self.0);
        }
    }

    let _restore = Restore(IS_REPLICATED.replace(true));
    code()
}

/// Returns whether this thread is inside [`run_replicated`]. A type that draws an id or reads a
/// clock without being asked must refuse to do so there.
#[must_use]
pub fn is_replicated() -> bool {
    IS_REPLICATED.get()
}

/// Returns `duration` in nanoseconds, or `u64::MAX` if it is longer.
#[inline]
#[must_use]
pub const fn nanos(duration: Duration) -> u64 {
    // `as_nanos` computes with 128 bits, which would double the cost of a timestamp.
    duration.as_secs().saturating_mul(1_000_000_000).saturating_add(duration.subsec_nanos() as u64)
}

/// All conversions in a process share one origin, so their results can be compared. A
/// [`Timer`](crate::Timer) has an origin of its own: never mix its instants with these.
impl From<platform::Instant> for Instant {
    fn from(time: platform::Instant) -> Self {
        let first_reading = *FIRST_READING;
        if time >= first_reading {
            return AT_FIRST_READING + (time - first_reading);
        }
        Self::from_nanos(AT_FIRST_READING.as_nanos().saturating_sub(nanos(first_reading - time)))
    }
}

/// Reverses the conversion from the standard library, for example to sleep until a deadline. A time
/// that the platform cannot represent becomes a nearer one.
impl From<Instant> for platform::Instant {
    fn from(time: Instant) -> Self {
        let shift = if time >= AT_FIRST_READING { Self::checked_add } else { Self::checked_sub };
        let mut distance_nanos = time.as_nanos().abs_diff(AT_FIRST_READING.as_nanos());

        // Some platforms have no instant before their boot, and std does not expose the range. So
        // the distance is halved until it fits.
        loop {
            if let Some(shifted) = shift(&FIRST_READING, Duration::from_nanos(distance_nanos)) {
                return shifted;
            }
            distance_nanos /= 2;
        }
    }
}

/// Stops a program whose platform has no clock and no random numbers. Constant ones would give
/// all replicas the same id.
#[inline]
fn require_platform() {
    if cfg!(all(target_family = "wasm", target_os = "unknown", not(feature = "js"))) {
        turn_on_the_feature_js();
    }
}

/// WebAssembly prints the stack of a panic but not its message, so the name of this function
/// states the remedy.
#[cold]
#[inline(never)]
fn turn_on_the_feature_js() -> ! {
    panic!("WebAssembly has no clock and no random numbers: turn on the feature `js` of this crate")
}

thread_local! {
    static IS_REPLICATED: Cell<bool> = const { Cell::new(false) };
}

/// The time of the platform at the first use of this module.
#[expect(clippy::disallowed_methods, reason = "the one place that reads this clock")]
static FIRST_READING: LazyLock<platform::Instant> = LazyLock::new(platform::Instant::now);

/// [`FIRST_READING`] as an [`Instant`]. These 31 years leave room for times that were read earlier.
const AT_FIRST_READING: Instant = Instant::from_nanos(1_000_000_000_000_000_000);
