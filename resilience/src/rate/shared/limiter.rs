//! Joins the stocks of the keys with a store and a timer. The futures of the callers do all I/O.
//!
//! Locks are taken in the order table, stock, health.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use quorate_core::{Instant, Timer};

use super::config::MAX_KEY_BYTES;
use super::health::{Access, Health};
use super::stock::{Terms, Verdict};
use super::store::AnyStore;
use super::table::{Entry, Table};
use super::{CheckError, Config, Grant, Outage, Request, Status, Store, StoreError};
#[cfg(feature = "tracing")]
use crate::observe::TARGET;
use crate::rate::Remaining;
use crate::sync::Mutex;
use crate::{ConfigError, Flight, KeyedRateLimiter, Quota, SystemTimer};

/// Gives each key one quota for all instances that use the same store. Clones share one state.
///
/// The [module](super) states the bound, and the effects of faults.
///
/// # Examples
///
/// ```
/// use quorate_resilience::rate::shared::MemoryStore;
/// use quorate_resilience::{Quota, SharedLimiter};
///
/// # futures::executor::block_on(async {
/// let store = MemoryStore::new();
/// let first = SharedLimiter::new("logins", store.clone(), Quota::per_minute(1))?;
/// let second = SharedLimiter::new("logins", store, Quota::per_minute(1))?;
/// assert!(first.check("ada").await.is_ok());
/// assert!(second.check("ada").await.is_err());
/// # Ok::<(), quorate_resilience::ConfigError>(())
/// # }).unwrap();
/// ```
#[doc(alias = "distributed rate limit")]
#[doc(alias = "global rate limit")]
pub struct SharedLimiter<T = SystemTimer> {
    instance: Arc<Instance<T>>,
}

impl SharedLimiter {
    /// Makes an exact limit, which refuses calls while the store is down. All instances of the
    /// limit use the same `name` and `quota`, and no other limit in the store has that name.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if the name is empty, or has more than 256 bytes.
    pub fn new(name: &str, store: impl Store, quota: Quota) -> Result<Self, ConfigError> {
        Self::with_config(store, Config::new(name, quota))
    }

    /// Makes a limit with other settings, such as batches.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if a setting is 0, the batch exceeds the burst, or the name is invalid.
    pub fn with_config(store: impl Store, config: Config) -> Result<Self, ConfigError> {
        Self::with_timer(store, config, SystemTimer)
    }
}

impl<T: Timer> SharedLimiter<T> {
    /// Makes a limit on another clock, such as that of a simulation.
    ///
    /// # Errors
    ///
    /// The errors of [`with_config`](SharedLimiter::with_config).
    pub fn with_timer(store: impl Store, config: Config, timer: T) -> Result<Self, ConfigError> {
        config.check()?;
        let local = match config.outage {
            Outage::Local(quota) => Some(KeyedRateLimiter::with_max_keys(quota, config.max_keys)?),
            Outage::Allow | Outage::Refuse => None,
        };

        let instance = Instance {
            store: Box::new(store),
            config,
            timer,
            table: Mutex::new(Table::default()),
            flight: Flight::default(),
            health: Mutex::new(Health::default()),
            local,
        };
        Ok(Self { instance: Arc::new(instance) })
    }

    /// Admits one call if the quota of `key` allows it now. A key has up to 256 arbitrary bytes.
    ///
    /// One caller of a key makes the request for all that wait. If its future is dropped, another
    /// caller takes over. As with an async mutex, a future that is neither polled nor dropped holds
    /// up the other callers of its key.
    ///
    /// # Errors
    ///
    /// [`CheckError::Limited`] with the time to wait, [`CheckError::TooLarge`] for a longer key,
    /// and [`CheckError::Store`] in an outage.
    pub async fn check(&self, key: impl AsRef<[u8]>) -> Result<(), CheckError> {
        self.check_n(key, 1).await
    }

    /// Like [`check`](Self::check), for a call that counts `cells` times. It gets all of them, or
    /// takes none.
    ///
    /// # Errors
    ///
    /// The errors of `check`, and [`CheckError::TooCostly`] if `cells` exceeds the burst.
    pub async fn check_n(&self, key: impl AsRef<[u8]>, cells: u32) -> Result<(), CheckError> {
        self.check_with(key, self.quota(), cells).await?;
        Ok(())
    }

    /// Like [`check_n`](Self::check_n), with a `quota` for this key, which may change from call to
    /// call, as with [`KeyedRateLimiter::check_with`].
    ///
    /// Returns what was left after the last request of this instance. A call that costs 0 does not
    /// ask the store, and reports a full bucket.
    ///
    /// # Errors
    ///
    /// The errors of `check_n`.
    pub async fn check_with(
        &self,
        key: impl AsRef<[u8]>,
        quota: Quota,
        cells: u32,
    ) -> Result<Remaining, CheckError> {
        let key = key.as_ref();
        if key.len() > MAX_KEY_BYTES {
            return Err(CheckError::TooLarge { bytes: key.len(), max: MAX_KEY_BYTES });
        }
        if cells > quota.burst() {
            return Err(CheckError::TooCostly { cells, max: quota.burst() });
        }
        if cells == 0 {
            return Ok(untouched(quota));
        }

        let terms = Terms { quota, cost: cells };
        let verdict = match self.instance.begin(key, terms) {
            Progress::Decided(verdict) => verdict,
            // Boxed, so that the future stays small for the checks that need no request.
            Progress::Waiting(waiter) => Box::pin(self.instance.wait(key, waiter)).await,
        };
        match verdict {
            Err(CheckError::Store(error)) => self.instance.decide_in_outage(key, terms, error),
            verdict => verdict,
        }
    }

    /// Returns the quota of the calls that name none.
    #[must_use]
    pub fn quota(&self) -> Quota {
        self.instance.config.quota
    }

    /// Makes a request that takes no cell, also during an outage. Call it at the start of a program
    /// to connect, and to find a wrong address.
    ///
    /// # Errors
    ///
    /// The [`StoreError`] of the request, whatever [`Config::outage`] says.
    pub async fn ping(&self) -> Result<(), StoreError> {
        self.instance.send(&Request::new("ping", self.instance.config.quota, 0)).await?;
        Ok(())
    }

    /// Returns the counters of this instance, and the error of an outage.
    #[must_use]
    pub fn status(&self) -> Status {
        self.instance.health.lock().status.clone()
    }
}

impl<T> Clone for SharedLimiter<T> {
    fn clone(&self) -> Self {
        Self { instance: Arc::clone(&self.instance) }
    }
}

impl<T> fmt::Debug for SharedLimiter<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let config = &self.instance.config;
        f.debug_struct("SharedLimiter").field("config", config).finish_non_exhaustive()
    }
}

struct Instance<T> {
    store: Box<dyn AnyStore>,
    config: Config,
    timer: T,
    table: Mutex<Table>,
    /// Chooses the caller that makes the request of an entry, by the id of the entry.
    flight: Flight<u64, ()>,
    health: Mutex<Health>,
    /// The limit of [`Outage::Local`].
    local: Option<KeyedRateLimiter>,
}

enum Progress {
    Decided(Verdict),
    Waiting(Waiter),
}

impl<T: Timer> Instance<T> {
    fn begin(&self, key: &[u8], terms: Terms) -> Progress {
        let entry = self.table.lock().entry(key, terms, self.config.max_keys);
        let now = self.timer.now();
        let mut stock = entry.stock.lock();
        if let Some(verdict) = stock.decide(now) {
            return Progress::Decided(verdict);
        }

        let access = match self.health.lock().enter(now, &self.config) {
            Ok(access) => access,
            Err(error) => return Progress::Decided(Err(error.into())),
        };
        let ticket = stock.enqueue();
        drop(stock);
        Progress::Waiting(Waiter { entry, ticket, access })
    }

    async fn wait(&self, key: &[u8], waiter: Waiter) -> Verdict {
        loop {
            // A caller needs another round if it has arrived after the request was sent, or if the
            // store has panicked in the caller that made it.
            _ = self.flight.run(waiter.entry.id, || self.restock(key, &waiter)).await;
            if let Some(verdict) = waiter.verdict() {
                return verdict;
            }
        }
    }

    /// Makes one request for `leader` and all other callers that wait for its key.
    async fn restock(&self, key: &[u8], leader: &Waiter) {
        if leader.verdict().is_some() {
            // The previous request has ended between `begin` and `wait`.
            return;
        }

        let stock = &leader.entry.stock;
        let outage = self.health.lock().status.error.clone();
        if let Some(error) = outage
            && leader.access != Access::Probe
        {
            // The outage has begun while these callers were waiting.
            stock.lock().fail(&error);
            return;
        }

        let sent_at = self.timer.now();
        let order = stock.lock().order(sent_at, key, leader.entry.terms, &self.config);
        let answer = self.send(&order.request).await;

        let now = self.timer.now();
        match answer {
            Ok(grant) => stock.lock().receive(now, &order, grant, &self.config),
            Err(error) => stock.lock().fail(&error),
        }
    }

    /// Asks the store within the timeout, and records the outcome.
    async fn send(&self, request: &Request) -> Result<Grant, StoreError> {
        self.health.lock().status.requests += 1;
        let timeout = self.config.timeout;
        let mut attempt = Attempt { instance: self, sent_at: self.timer.now(), has_ended: false };

        let mut take = self.store.take(request);
        let mut alarm = pin!(self.timer.sleep_until(attempt.sent_at + timeout));
        let answer = poll_fn(|cx| match take.as_mut().poll(cx) {
            Poll::Pending => {
                alarm.as_mut().poll(cx).map(|()| Err(StoreError::TimedOut { timeout }))
            }
            Poll::Ready(answer) => Poll::Ready(answer),
        });
        let answer = answer.await;
        attempt.has_ended = true;

        match &answer {
            Ok(_) => self.note_answer(),
            Err(error) => self.note_error(error),
        }
        answer
    }

    fn note_answer(&self) {
        let now = self.timer.now();
        let has_recovered = self.health.lock().note_answer(now);
        if has_recovered {
            #[cfg(feature = "tracing")]
            tracing::info!(target: TARGET, limit = self.config.name, "limit store recovered");
        }
    }

    fn note_error(&self, error: &StoreError) {
        self.store.reset();

        let now = self.timer.now();
        let is_new = self.health.lock().note_error(now, error, &self.config);
        if is_new {
            #[cfg(feature = "tracing")]
            tracing::warn!(target: TARGET, limit = self.config.name, %error, "limit store failed");
        }
    }

    fn decide_in_outage(&self, key: &[u8], terms: Terms, error: StoreError) -> Verdict {
        let mut health = self.health.lock();
        health.status.outage_checks += 1;
        // A deployment with a wrong password must not run without its limit, unnoticed.
        let is_unusable = matches!(error, StoreError::Misconfigured { .. }) && !health.has_answered;
        drop(health);
        if is_unusable || self.config.outage == Outage::Refuse {
            return Err(error.into());
        }

        // `Outage::Allow` has no local limit.
        let Some(local) = &self.local else { return Ok(untouched(terms.quota)) };
        let is_usual = terms.quota == self.config.quota;
        let quota = if is_usual { local.quota() } else { local.quota().slower(terms.quota) };
        let checked = local.check_at(self.timer.now(), key, quota, terms.cost);
        checked.map_err(|not_until| match not_until.wait() {
            Some(retry_after) => CheckError::Limited { retry_after },
            // The call is too large for the local quota, so it has to wait for the store.
            None => error.into(),
        })
    }
}

const fn untouched(quota: Quota) -> Remaining {
    Remaining { cells: quota.burst(), full_in: Duration::ZERO }
}

/// A place in the queue of a key, until it is dropped.
struct Waiter {
    entry: Arc<Entry>,
    ticket: u64,
    access: Access,
}

impl Waiter {
    fn verdict(&self) -> Option<Verdict> {
        self.entry.stock.lock().verdict(self.ticket)
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.entry.stock.lock().leave(self.ticket);
    }
}

/// A request in flight. If it is dropped early, its wait counts towards the timeout.
struct Attempt<'a, T: Timer> {
    instance: &'a Instance<T>,
    sent_at: Instant,
    has_ended: bool,
}

impl<T: Timer> Drop for Attempt<'_, T> {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }

        let now = self.instance.timer.now();
        let silence = self.instance.health.lock().note_dropped(now, self.sent_at);
        let timeout = self.instance.config.timeout;
        if silence >= timeout {
            self.instance.note_error(&StoreError::TimedOut { timeout });
        }
    }
}
