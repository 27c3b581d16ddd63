//! A rate limit for each key that owns its clock and its seed.

use std::hash::Hash;
use std::sync::Arc;

use quorate_core::{Instant, Timer};

use super::gcra::Pace;
use super::queues::Queues;
use super::{Keyed, KeyedError, NotUntil, Quota, Remaining};
use crate::any_timer::AnyTimer;
use crate::clock::Clock;
use crate::system_timer::{random_seed, sleep_blocking};
use crate::{ConfigError, Rejected};

/// Gives each key its own quota: a [`Keyed`] on the system clock. Clones share one state.
///
/// Keys are compared by a hash with a random seed. Use one type of key: `String` and `&str` hash
/// alike, but `7_u32` and `7_u64` do not. For the address of a client, take a
/// [`ClientKey`](super::ClientKey).
///
/// Memory is bounded, and needs no cleanup. A key stays in the table until it has its whole burst
/// again, so the limit is exact while the active keys fit. Further keys share an overflow table of
/// a quarter of that size, in which a new key replaces the one that has used the least of its
/// burst. A flood of keys therefore locks no client out, and lifts no limit in the main table.
/// Clients beyond both tables may escape their limit.
///
/// # Examples
///
/// ```
/// use quorate_resilience::{KeyedRateLimiter, Quota};
///
/// let limiter = KeyedRateLimiter::per_minute(1);
/// assert!(limiter.check("ada").is_ok());
/// assert!(limiter.check("ada").is_err());
/// assert!(limiter.check("bob").is_ok());
///
/// // A quota from the customer's plan, and a call that costs 20.
/// let remaining = limiter.check_with("eve", Quota::per_minute(100), 20)?;
/// assert_eq!(remaining.cells, 80);
/// # Ok::<(), quorate_resilience::Rejected>(())
/// ```
#[derive(Clone, Debug)]
pub struct KeyedRateLimiter {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    quota: Quota,
    max_keys: u32,
    limits: Keyed<()>,
    /// Only this table replaces active keys. If `limits` did, clients that call in turn would
    /// replace each other, and a single key too many would lift the limits of all.
    overflow: Keyed<()>,
    clock: Clock,
    queues: Queues,
}

impl KeyedRateLimiter {
    /// Makes a limit of `calls` per second and key. After a pause, all of them may come at once.
    ///
    /// # Panics
    ///
    /// If `calls` is 0. [`Quota::new`] returns an error instead.
    #[must_use]
    #[track_caller]
    pub fn per_second(calls: u32) -> Self {
        Self::new(Quota::per_seconds(calls, 1))
    }

    /// Makes a limit of `calls` per minute and key. After a pause, all of them may come at once.
    ///
    /// # Panics
    ///
    /// If `calls` is 0. [`Quota::new`] returns an error instead.
    #[must_use]
    #[track_caller]
    pub fn per_minute(calls: u32) -> Self {
        Self::new(Quota::per_seconds(calls, 60))
    }

    /// Makes a limit with any period and burst. Its table holds 100,000 keys.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "the default is valid")]
    pub fn new(quota: Quota) -> Self {
        Self::with_max_keys(quota, DEFAULT_MAX_KEYS).expect("the default is not 0")
    }

    /// Makes a limit whose table grows to `max_keys` keys, of about 50 bytes each.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if `max_keys` is 0.
    pub fn with_max_keys(quota: Quota, max_keys: u32) -> Result<Self, ConfigError> {
        Self::assemble(quota, max_keys, AnyTimer::default())
    }

    /// Returns a new limit with these settings, which takes its times from `timer`, such as that of
    /// a test with virtual time. Blocking calls still sleep.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "the settings were valid before")]
    pub fn with_timer(self, timer: impl Timer + 'static) -> Self {
        let Shared { quota, max_keys, .. } = *self.shared;
        Self::assemble(quota, max_keys, AnyTimer::new(timer)).expect("they are checked")
    }

    /// Returns the quota of the calls that name none.
    #[must_use]
    pub fn quota(&self) -> Quota {
        self.shared.quota
    }

    /// Admits one call if the quota of `key` allows it now.
    ///
    /// # Errors
    ///
    /// [`Rejected`], with the time to wait. A rejected call uses none of the quota.
    #[inline]
    pub fn check(&self, key: impl Hash) -> Result<(), Rejected> {
        self.check_n(key, 1)
    }

    /// Like [`check`](Self::check), for a call that counts `cells` times.
    ///
    /// # Errors
    ///
    /// [`Rejected`]. It has no time to wait if `cells` exceeds the burst.
    #[inline]
    pub fn check_n(&self, key: impl Hash, cells: u32) -> Result<(), Rejected> {
        let Shared { limits, clock, .. } = &*self.shared;
        self.take(clock.now(), limits.hash_of(key), limits.pace, cells)?;
        Ok(())
    }

    /// Like [`check_n`](Self::check_n), with a `quota` for this key, which may change from call to
    /// call. When its cells or its burst change, the key keeps the fraction of the burst that it
    /// has used. A key has one bucket for each period, so a quota per second and one per day do
    /// not interfere.
    ///
    /// # Errors
    ///
    /// [`Rejected`]. It has no time to wait if `cells` exceeds the burst.
    pub fn check_with(
        &self,
        key: impl Hash,
        quota: Quota,
        cells: u32,
    ) -> Result<Remaining, Rejected> {
        Ok(self.check_at(self.shared.clock.now(), key, quota, cells)?)
    }

    /// Waits until one call of `key` is admitted. The futures of a key wait in the order of their
    /// arrival, and a dropped one uses none of the quota.
    ///
    /// Waiting keeps the limit of another service. With `per_second(10)`, the waiting calls of a
    /// key are spread evenly, so that no second has more than 10 of them. Only a [`Quota`] whose
    /// burst differs from its cells admits that burst at once. Waiting calls also use the bucket of
    /// [`check`](Self::check).
    pub async fn until_ready(&self, key: impl Hash) {
        self.until_ready_with(key, self.shared.quota).await;
    }

    /// Like [`until_ready`](Self::until_ready), with a `quota` as for
    /// [`check_with`](Self::check_with).
    pub async fn until_ready_with(&self, key: impl Hash, quota: Quota) {
        let Shared { clock, queues, .. } = &*self.shared;
        let hash = self.hash_of(key, quota);
        let check = || self.check_waiting(hash, quota);

        // Without waiting futures, this call overtakes none.
        if !queues.is_empty() || check().is_err() {
            queues.wait(hash, clock, check).await;
        }
    }

    /// Blocks the thread until one call of `key` is admitted. Threads are admitted in any order.
    pub fn until_ready_blocking(&self, key: impl Hash) {
        let hash = self.shared.limits.hash_of(key);
        while let Err(not_until) = self.check_waiting(hash, self.shared.quota) {
            sleep_blocking(not_until.wait().unwrap_or_default());
        }
    }

    pub(super) fn check_at(
        &self,
        now: Instant,
        key: impl Hash,
        quota: Quota,
        cells: u32,
    ) -> Result<Remaining, NotUntil> {
        let pace = self.shared.limits.pace.of(quota);
        let arrival = self.take(now, self.hash_of(key, quota), pace, cells)?;
        Ok(pace.remaining(arrival, pace.ticks(now)))
    }

    fn assemble(quota: Quota, max_keys: u32, timer: AnyTimer) -> Result<Self, ConfigError> {
        let shared = Shared {
            quota,
            max_keys,
            limits: Keyed::new(quota, max_keys, random_seed())?,
            overflow: Keyed::new(quota, max_keys.div_ceil(4), random_seed())?,
            clock: Clock::new(timer),
            queues: Queues::new(),
        };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Returns the hash of the bucket in which `key` counts against `quota`.
    fn hash_of(&self, key: impl Hash, quota: Quota) -> u64 {
        let limits = &self.shared.limits;
        let hash = limits.hash_of(key);
        if quota.per == self.shared.quota.per { hash } else { limits.hash_of((hash, quota.per)) }
    }

    /// Takes one cell from the bucket with `hash`, for a caller that would wait for it.
    fn check_waiting(&self, hash: u64, quota: Quota) -> Result<(), NotUntil> {
        let Shared { limits, clock, .. } = &*self.shared;
        let now = clock.now();
        if quota.is_per_period() {
            // A second bucket spreads the waiting calls. In the bucket of the checks, its small
            // burst would let them starve until that bucket is almost full.
            self.take(now, limits.hash_of((hash, "spread")), limits.pace.of(quota.spread()), 1)?;
        }
        self.take(now, hash, limits.pace.of(quota), 1)?;
        Ok(())
    }

    /// Takes `cells` from the bucket with `hash`, and returns its new arrival.
    #[inline]
    fn take(&self, now: Instant, hash: u64, pace: Pace, cells: u32) -> Result<u64, NotUntil> {
        let Shared { limits, overflow, .. } = &*self.shared;
        match limits.check_hash(now, hash, pace, cells) {
            Ok(arrival) => Ok(arrival),
            Err(KeyedError::NotUntil(error)) => Err(error),
            Err(KeyedError::Full) => overflow.check_evicting(now, hash, pace, cells),
        }
    }
}

/// About 5 MB when the table is full.
const DEFAULT_MAX_KEYS: u32 = 100_000;
