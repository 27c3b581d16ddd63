//! A rate limit that holds in every period of time, wherever the period begins.

use std::time::Duration;

use quorate_core::Instant;

use super::NotUntil;
use crate::ConfigError;
use crate::config::{lasts, nanos, within};
use crate::sync::{AtomicU64, Mutex, Ordering};

/// A rate limit that is never exceeded in any period of the configured length. Use it to respect a
/// limit that another service imposes.
///
/// All cells can be taken at once; [`Gcra`](super::Gcra) permits at most `burst`. A cell is
/// available again after the period, plus up to 1/16 of it. An admitted call usually costs a
/// compare-exchange. A rejection locks a mutex, and takes at most 17 steps.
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
    /// All cells that were ever taken.
    taken: AtomicU64,
    /// How far `taken` may rise before `rolls_at`: the expired cells, and `cells` more.
    allowed: AtomicU64,
    /// The end of the newest bucket, in nanoseconds.
    rolls_at: AtomicU64,
    buckets: Mutex<Buckets>,
}

#[derive(Debug)]
struct Buckets {
    /// The number of the newest bucket: its time divided by the width.
    newest: u64,
    /// The value of `taken` when each bucket began. Bucket number n is at the place n modulo the
    /// number of buckets.
    starts: [u64; BUCKETS],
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
        Ok(Self {
            cells,
            width: nanos(per).div_ceil(BUCKETS as u64 - 1),
            taken: AtomicU64::new(0),
            allowed: AtomicU64::new(0),
            rolls_at: AtomicU64::new(0),
            buckets: Mutex::new(Buckets { newest: 0, starts: [0; BUCKETS] }),
        })
    }

    /// Takes `cells` if there are enough now.
    ///
    /// # Errors
    ///
    /// [`NotUntil`] if there are not enough. No cells are taken then. If `cells` is more than the
    /// limit, the call never succeeds, and the error has no time to wait for.
    #[inline]
    pub fn check(&self, now: Instant, cells: u32) -> Result<(), NotUntil> {
        // A cell that races with a roll counts in the newer bucket, and so only expires later.
        let is_current = now.as_nanos() < self.rolls_at.load(Ordering::Acquire);
        if is_current && self.take(cells).is_ok() {
            return Ok(());
        }
        self.roll_and_take(now, cells)
    }

    /// Takes `cells` if `allowed` has room. Otherwise returns what `taken` would have become.
    #[inline]
    fn take(&self, cells: u32) -> Result<(), u64> {
        let allowed = self.allowed.load(Ordering::Relaxed);
        let add = |taken: u64| Some(taken + u64::from(cells)).filter(|next| *next <= allowed);
        match self.taken.try_update(Ordering::Relaxed, Ordering::Relaxed, add) {
            Ok(_) => Ok(()),
            Err(taken) => Err(taken + u64::from(cells)),
        }
    }

    fn roll_and_take(&self, now: Instant, cells: u32) -> Result<(), NotUntil> {
        if cells > self.cells {
            return Err(NotUntil::NEVER);
        }

        let mut buckets = self.buckets.lock();
        buckets.roll(now.as_nanos() / self.width, self.taken.load(Ordering::Relaxed));
        let allowed_after = |rolls: u64| buckets.expired_after(rolls) + u64::from(self.cells);
        let time_after = |rolls| buckets.newest.saturating_add(rolls).saturating_mul(self.width);
        self.allowed.store(allowed_after(0), Ordering::Relaxed);
        self.rolls_at.store(time_after(1), Ordering::Release);
        let Err(needed) = self.take(cells) else { return Ok(()) };

        // After as many rolls as there are buckets, all cells have expired.
        let rolls = (1..BUCKETS as u64).find(|rolls| allowed_after(*rolls) >= needed);
        let free_at = time_after(rolls.unwrap_or(BUCKETS as u64));
        Err(NotUntil { nanos: free_at.saturating_sub(now.as_nanos()) })
    }
}

impl Buckets {
    /// Begins the buckets up to `newest`. If the time runs backwards, nothing changes.
    fn roll(&mut self, newest: u64, taken: u64) {
        for number in 0..newest.saturating_sub(self.newest).min(BUCKETS as u64) {
            self.starts[place(newest - number)] = taken;
        }
        self.newest = self.newest.max(newest);
    }

    /// Returns how many cells will have expired after so many further `rolls`.
    fn expired_after(&self, rolls: u64) -> u64 {
        // The oldest bucket is in the place of the next one.
        self.starts[place(self.newest % BUCKETS as u64 + 1 + rolls)]
    }
}

fn place(number: u64) -> usize {
    usize::try_from(number % BUCKETS as u64).expect("the index is less than the length")
}

/// A period with the length of 16 buckets overlaps up to 17 of them.
const BUCKETS: usize = 17;
