//! The shared handle of a store, and the repetition of refused transactions.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, ReentrantMutex};
use quorate_core::{DecodeError, Wire as _};

use super::footprint::Footprint;
use super::state::{Access, State};
use super::{Config, Prepared, Stats, Transaction};
use crate::{Conflict, Isolation};

/// An ordered map of bytes in memory, with snapshot or serializable transactions.
///
/// Clones share the data, and can be sent to other threads. The [module](super) has the rules.
///
/// # Examples
///
/// ```
/// use quorate_transactions::mvcc::Store;
///
/// let store = Store::default();
/// store.transact(|t| t.put("color", "red"))?;
/// let mut before = store.begin_read_only();
/// store.transact(|t| t.put("color", "blue"))?;
/// assert_eq!(before.get("color")?.unwrap(), "red");
/// # Ok::<(), quorate_transactions::Conflict>(())
/// ```
#[derive(Clone)]
#[doc(alias = "SSI", alias = "snapshot isolation")]
pub struct Store {
    shared: Arc<Shared>,
}

struct Shared {
    config: Config,
    /// No code of the user runs under this lock.
    state: Mutex<State>,
    /// Held during an attempt of `transact` that has priority. Reentrant, because its closure may
    /// call `transact`.
    priority: ReentrantMutex<()>,
}

impl Store {
    /// Returns an empty store with the default limits.
    #[must_use]
    pub fn new(isolation: Isolation) -> Self {
        Self::with_config(Config { isolation, ..Config::default() })
    }

    /// Returns an empty store with the level and the limits of `config`.
    #[must_use]
    pub fn with_config(config: Config) -> Self {
        let state = Mutex::new(State::new(&config));
        Self { shared: Arc::new(Shared { config, state, priority: ReentrantMutex::new(()) }) }
    }

    /// Begins a transaction that sees everything that is committed at this moment.
    pub fn begin(&self) -> Transaction {
        Transaction::begin(self.clone(), Access::ReadWrite)
    }

    /// Begins a transaction whose writes fail with [`Conflict::ReadOnly`].
    ///
    /// If only read-only transactions are open and none is prepared, its snapshot is safe: its
    /// reads are not recorded, and it never gets [`Conflict::Serialization`].
    pub fn begin_read_only(&self) -> Transaction {
        Transaction::begin(self.clone(), Access::ReadOnly)
    }

    /// Runs `work` in a transaction, commits it, and repeats both after a conflict.
    ///
    /// `work` may run several times, so it should change nothing outside the transaction.
    ///
    /// After four conflicts, attempts have priority: they run one at a time, and other calls of
    /// `transact` wait before they commit writes. Short transactions therefore do not starve a long
    /// one. Transactions from [`begin`](Self::begin) never wait, and can still refuse it. These
    /// attempts are separated by growing pauses, which block the thread.
    ///
    /// # Errors
    ///
    /// The last conflict after [`Config::max_attempts`], [`Conflict::TooLarge`] at once, or an
    /// error that `work` has from elsewhere. Nothing is written.
    pub fn transact<T>(
        &self,
        work: impl FnMut(&mut Transaction) -> Result<T, Conflict>,
    ) -> Result<T, Conflict> {
        self.try_transact(work)
    }

    /// Is [`transact`](Self::transact) for work that can fail with an error of its own.
    ///
    /// # Errors
    ///
    /// As for `transact`. If `work` fails although its transaction has no conflict, the
    /// transaction is rolled back, and the error is returned without another attempt.
    ///
    /// # Examples
    ///
    /// ```
    /// use std::error::Error;
    ///
    /// let store = quorate_transactions::mvcc::Store::default();
    /// let booked: Result<(), Box<dyn Error>> = store.try_transact(|t| {
    ///     t.put("ticket/ada", "seat 7")?;
    ///     t.get("free/seat 7")?.ok_or("the seat is taken")?;
    ///     Ok(t.delete("free/seat 7")?)
    /// });
    /// assert_eq!(booked.unwrap_err().to_string(), "the seat is taken");
    /// assert_eq!(store.begin().get("ticket/ada"), Ok(None));
    /// ```
    pub fn try_transact<T, E: From<Conflict>>(
        &self,
        mut work: impl FnMut(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        let Shared { config, priority, .. } = &*self.shared;
        let mut pause = MIN_PAUSE;
        let mut attempt = 1;
        loop {
            let has_priority = CAN_WAIT && attempt > PLAIN_ATTEMPTS;
            let turn =
                if has_priority { priority.try_lock_for(config.max_priority_wait) } else { None };
            let mut transaction = self.begin();
            let result = work(&mut transaction).and_then(|value| {
                if !has_priority && priority.is_locked() && transaction.has_writes() {
                    drop(priority.try_lock_for(config.max_priority_wait));
                }
                transaction.try_commit()?;
                Ok(value)
            });
            drop(turn);
            if !transaction.can_be_repeated() || attempt >= config.max_attempts {
                return result;
            }
            if has_priority {
                // The likely cause is a prepared transaction, which needs time to end.
                #[expect(clippy::disallowed_methods, reason = "a store is no protocol core")]
                std::thread::sleep(pause);
                pause = MAX_PAUSE.min(pause * 2);
            }
            attempt += 1;
        }
    }

    /// Restores a prepared transaction from its [`redo`](Prepared::redo), after a restart.
    ///
    /// Call it before other transactions begin. Until the result ends, every transaction is refused
    /// that writes one of its keys. In a serializable store, so is every one that reads a key that
    /// it writes, or writes a key that it has read. Neither limits nor other transactions refuse a
    /// recovery: the transaction was promised.
    ///
    /// # Errors
    ///
    /// If the bytes are not a redo. The store is unchanged.
    pub fn recover(&self, redo: impl AsRef<[u8]>) -> Result<Prepared, DecodeError> {
        let mut input = Bytes::copy_from_slice(redo.as_ref());
        let footprint = Arc::new(Footprint::decode(&mut input)?);
        if !input.is_empty() {
            let found = input.len() as u64;
            return Err(DecodeError::OutOfRange { field: "bytes after the redo", found });
        }
        let id = self.lock().recover(Arc::clone(&footprint));
        Ok(Prepared::new(self.clone(), id, footprint))
    }

    /// Drops the versions that are older than the oldest open transaction needs.
    ///
    /// Each commit does a part of this, so call it only to free memory when commits have stopped.
    /// Other threads continue meanwhile.
    pub fn collect(&self) {
        let mut state = self.lock();
        // Garbage from later commits is left, so that this call ends.
        let horizon = state.horizon();
        while state.has_garbage(horizon) {
            state.collect(BATCH);
            MutexGuard::bump(&mut state);
        }
    }

    /// Returns the numbers of transactions and versions.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.lock().stats()
    }

    /// Returns the level and the limits.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.shared.config
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }
}

impl Default for Store {
    /// Returns an empty, serializable store.
    fn default() -> Self {
        Self::with_config(Config::default())
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("config", self.config()).finish_non_exhaustive()
    }
}

/// The rows that a scan or a collection visits before other threads get the lock.
pub(super) const BATCH: usize = 256;

/// The attempts without priority. Few transactions lose more often by chance.
const PLAIN_ATTEMPTS: u32 = 4;

/// The first pause: about the shortest sleep of a thread.
const MIN_PAUSE: Duration = Duration::from_micros(50);

/// The longest pause: several syncs of a disk, as a two-phase commit needs them.
const MAX_PAUSE: Duration = Duration::from_millis(50);

/// WebAssembly has no clock for a timeout, and no second thread that could end a wait.
const CAN_WAIT: bool = !cfg!(all(target_family = "wasm", target_os = "unknown"));
