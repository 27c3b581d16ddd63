//! A rate limit that holds in every period of time, wherever the period begins.

use std::time::Duration;

use quorate_core::Instant;

use super::NotUntil;
use crate::ConfigError;
use crate::config::{lasts, nanos, within};
use crate::sync::Mutex;

/// A rate limit that is never exceeded in any period of the configured length. Use it to respect a
/// limit that another service imposes.
///
/// All cells can be taken at once; [`Gcra`](super::Gcra) permits at most `burst`. A cell is
/// available again after the period, plus up to 1/16 of it. A check locks a mutex, and takes at
/// most 17 steps.
///
/// ```text
///     |<------------- per ------------->|
///   |-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-+-|        16 full buckets, and the current one
///    ^ expires with its bucket         ^ now
/// ```
///
/// A fixed window admits up to twice the limit around its end. Counting a part of the previous
/// window, as many limiters do, can exceed the limit too, because it is unknown when in that window
/// the cells were taken. Here, a cell counts until its whole bucket has expired.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_resilience::Instant;
/// use quorate_resilience::rate::SlidingWindow;
///
/// let window = SlidingWindow::new(100, Duration::from_secs(60))?;
/// let now = Instant::default(); // of your clock
/// assert!(window.check(now, 100).is_ok());
/// assert!(window.check(now + Duration::from_secs(59), 1).is_err());
/// assert!(window.check(now + Duration::from_secs(64), 100).is_ok());
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// ```
#[derive(Debug)]
pub struct SlidingWindow {
    cells: u32,
    /// The length of a bucket, in nanoseconds.
    width: u64,
    taken: Mutex<Taken>,
}

#[derive(Debug)]
struct Taken {
    /// The number of the newest bucket: its time divided by the width.
    newest: u64,
    /// Bucket number n is at the place n modulo the number of buckets.
    buckets: [u32; BUCKETS],
    sum: u32,
}

impl SlidingWindow {
    /// Makes a limit of `cells` in any period of length `per`. All cells are available at first.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if an argument is 0.
    pub fn new(cells: u32, per: Duration) -> Result<Self, ConfigError> {
        within("cells", cells, 1_u32, u32::MAX)?;
        lasts("per", per)?;
        let taken = Taken { newest: 0, buckets: [0; BUCKETS], sum: 0 };
        Ok(Self { cells, width: nanos(per).div_ceil(BUCKETS as u64 - 1), taken: Mutex::new(taken) })
    }

    /// Takes `cells` if there are enough now.
    ///
    /// # Errors
    ///
    /// [`NotUntil`] if there are not enough. No cells are taken then. If `cells` is more than the
    /// limit, the call never succeeds, and the error has no time to wait for.
    pub fn check(&self, now: Instant, cells: u32) -> Result<(), NotUntil> {
        let Some(most) = self.cells.checked_sub(cells) else { return Err(NotUntil::NEVER) };
        let mut taken = self.taken.lock();
        taken.roll(now.as_nanos() / self.width);
        if taken.sum <= most {
            let place = place(taken.newest);
            taken.buckets[place] += cells;
            taken.sum += cells;
            return Ok(());
        }
        let free = taken.free(most).saturating_mul(self.width);
        Err(NotUntil { nanos: free.saturating_sub(now.as_nanos()) })
    }
}

impl Taken {
    /// Removes expired buckets. If the time runs backwards, nothing changes.
    fn roll(&mut self, newest: u64) {
        for number in 0..newest.saturating_sub(self.newest).min(BUCKETS as u64) {
            self.sum -= std::mem::take(&mut self.buckets[place(newest - number)]);
        }
        self.newest = self.newest.max(newest);
    }

    /// Returns the number of the first bucket in which at most `most` cells will still count.
    fn free(&self, most: u32) -> u64 {
        let mut left = self.sum;
        let mut steps = 0;
        while most < left {
            // The oldest bucket is in the place of the next one.
            steps += 1;
            left -= self.buckets[place(self.newest % BUCKETS as u64 + steps)];
        }
        self.newest.saturating_add(steps)
    }
}

fn place(number: u64) -> usize {
    usize::try_from(number % BUCKETS as u64).expect("the index is less than the length")
}

/// A period with the length of 16 buckets overlaps up to 17 of them.
const BUCKETS: usize = 17;
