//! The handles of elections. `candidate.rs` has the rule.
#![expect(clippy::disallowed_methods, reason = "the handles run in real time")]

pub(crate) mod candidate;
pub(crate) mod lease;
pub(crate) mod observation;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::Generation;
use quorate_core::{Instant, system};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use self::candidate::{Campaign, Candidate, Progress};
use self::lease::Lease;
use self::observation::Observations;
use crate::Error;
use crate::driver::{self, Driver, Store, TASK_RUNS};
use crate::format::{Format as _, key_of};
use crate::request::{Request, Response};

/// A named election on a bucket or on PostgreSQL. It also serves as a distributed lock.
///
/// The store holds one lease per election. The leader renews it four times per ttl, and each other
/// candidate reads it ten times. A candidate takes over after a release, or once it has seen the
/// lease unchanged for a whole ttl on its own clock. There is no queue, so any candidate may win.
///
/// Source: Gray and Cheriton, "Leases" (SOSP 1989); Burrows, "The Chubby lock service" (2006), 2.4.
///
/// # Examples
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), quorate_object_store::Error> {
/// # let bucket = quorate_object_store::Bucket::from_url("memory://").await?;
/// let election = bucket.election("billing").with_value("10.0.0.7:8080");
/// let lock = election.campaign().await?;
/// assert!(election.leader().await?.is_some_and(|leader| leader.value == "10.0.0.7:8080"));
///
/// let first_token = lock.token();
/// lock.unlock().await?;
/// assert!(election.campaign().await?.token() > first_token);
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[doc(alias("lease", "mutex", "leader election"))]
#[must_use = "an election does nothing before `campaign`"]
pub struct Election {
    store: Arc<dyn Store>,
    observations: Observations,
    name: String,
    ttl: Duration,
    value: Bytes,
}

/// A won election. A background thread renews its lease. Dropping it unlocks, without waiting.
///
/// A process can lose its lock at any time, and a suspended one does not notice that. So send the
/// [`token`](Self::token) with each write, and let the receiver refuse outdated ones.
#[derive(Debug)]
#[must_use = "dropping a lock unlocks it"]
pub struct Lock {
    token: Generation,
    /// `None` once the lock is lost. Dropping it makes the task release the lease.
    term: watch::Receiver<Option<Term>>,
    task: JoinHandle<Result<(), Error>>,
}

/// The holder of a lease, as others see it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Leader {
    /// Its fencing token.
    pub token: Generation,
    /// The argument of its [`Election::with_value`].
    pub value: Bytes,
}

#[derive(Clone, Copy, Debug)]
struct Term {
    token: Generation,
    until: Instant,
}

impl Election {
    #[doc(hidden)]
    pub fn on(store: Arc<dyn Store>, observations: Observations, name: &str) -> Self {
        Self { store, observations, name: name.to_owned(), ttl: TTL, value: Bytes::new() }
    }

    /// Sets how long the others wait for a dead leader: from 100 ms to a day. Default: 10 s.
    ///
    /// A shorter ttl costs more requests, and a shorter outage then ends a leadership.
    pub fn with_ttl(self, ttl: Duration) -> Self {
        Self { ttl, ..self }
    }

    /// Sets the value that [`leader`](Self::leader) shows while this candidate leads, such as its
    /// address. It has at most 4 KiB. Default: empty.
    pub fn with_value(self, value: impl AsRef<[u8]>) -> Self {
        Self { value: Bytes::copy_from_slice(value.as_ref()), ..self }
    }

    /// Waits until this caller leads. Dropping the future withdraws the candidate.
    ///
    /// Only a process that has watched for a whole ttl can replace a dead leader. A program that
    /// runs once must therefore wait at least that long.
    ///
    /// # Errors
    ///
    /// [`Error::Unavailable`] after an outage of one ttl, so a standby calls this in a loop. Other
    /// errors need a correction first. The caller does not lead after any error.
    #[expect(clippy::missing_panics_doc, reason = "the task always has a result")]
    pub async fn campaign(&self) -> Result<Lock, Error> {
        let key = self.checked_key()?;
        loop {
            let (sender, mut term) = watch::channel(None);
            let task = driver::runtime()?.spawn(self.clone().run(key.clone(), sender));

            let won = term.wait_for(Option::is_some).await.ok().and_then(|term| *term);
            if let Some(Term { token, until }) = won
                && system::now() < until
            {
                return Ok(Lock { token, term, task });
            }

            // Without an error, the candidate has won and lost before this future was polled.
            drop(term);
            task.await.expect(TASK_RUNS)?;
        }
    }

    /// Returns the holder of the lease, with one read.
    ///
    /// A dead leader is returned until it has a successor, or until this process has seen its lease
    /// unchanged for a ttl.
    ///
    /// # Errors
    ///
    /// The errors of [`campaign`](Self::campaign).
    pub async fn leader(&self) -> Result<Option<Leader>, Error> {
        let key = self.checked_key()?;
        let mut observation = self.observations.get(&key);
        let asked_at = system::now();

        let found = match driver::call(&self.store, Request::get(&key), self.ttl).await? {
            Response::Found { content, .. } => Some(Lease::from_object(&key, content)?),
            _ => None,
        };
        observation.update(system::now(), found);
        self.observations.insert(&key, observation.clone());

        let held = observation.lease.filter(|it| it.is_held && asked_at < observation.free_at);
        Ok(held.map(|Lease { token, value, .. }| Leader { token, value }))
    }

    fn checked_key(&self) -> Result<String, Error> {
        if !(TTL_MIN..=TTL_MAX).contains(&self.ttl) {
            return Err(Error::invalid("the ttl must be from 100 ms to a day"));
        }
        Error::check_length(self.value.len(), VALUE_BYTES_MAX)?;
        key_of("elections", &self.name)
    }

    /// Runs one campaign, which resigns when the receivers of `term` are gone.
    async fn run(self, key: String, term: watch::Sender<Option<Term>>) -> Result<(), Error> {
        let campaign = Campaign {
            key: key.clone(),
            id: system::random(),
            ttl: self.ttl,
            value: self.value,
            started_at: system::now(),
            wall: system::wall(),
        };
        let candidate = Candidate::new(campaign, self.observations.get(&key));
        let mut driver = Driver::new(&self.store, candidate, self.ttl)?;

        let mut has_resigned = false;
        loop {
            let progress = tokio::select! {
                progress = driver.next() => progress,
                () = term.closed(), if !has_resigned => {
                    has_resigned = true;
                    driver.command(Candidate::resign);
                    continue;
                }
            };

            match progress {
                Progress::Observed(observation) => self.observations.insert(&key, observation),
                Progress::Leads { token, until } => {
                    term.send_replace(Some(Term { token, until }));
                }
                Progress::Lost => {
                    term.send_replace(None);
                }
                Progress::Ended(result) => {
                    term.send_replace(None);
                    return result;
                }
            }
        }
    }
}

impl Lock {
    /// Returns the fencing token, which is greater than those of all earlier leaders. Receivers
    /// refuse outdated ones by a [`GenerationClock`](quorate_clocks::GenerationClock).
    ///
    /// A token is at least the wall time in microseconds. So tokens also rise after a restore of
    /// the store, unless the clock of an earlier leader was ahead by more than the time since it
    /// won.
    #[must_use]
    #[doc(alias = "fencing token")]
    pub const fn token(&self) -> Generation {
        self.token
    }

    /// Returns whether the lease is valid at this moment. It reads the clock, and sends nothing.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.term.borrow().is_some_and(|term| system::now() < term.until)
    }

    /// Waits until the lock is lost: nine tenths of the ttl after the last successful renewal was
    /// sent, or when a renewal finds another holder.
    ///
    /// This method returns before another process gets the lock, unless this process is suspended,
    /// the store loses a write, or two clocks differ in speed by more than 10 %.
    pub async fn lost(&self) {
        if self.is_held() {
            // An error says that the task has ended, which is a loss too.
            _ = self.term.clone().wait_for(Option::is_none).await;
        }
    }

    /// Releases the lease, so that the next leader need not wait for the ttl. Call it before the
    /// process ends.
    ///
    /// # Errors
    ///
    /// [`Error::Lost`] if the lock was lost before. After other errors, the lease expires.
    #[expect(clippy::missing_panics_doc, reason = "the task always has a result")]
    pub async fn unlock(self) -> Result<(), Error> {
        if !self.is_held() {
            return Err(Error::Lost);
        }
        drop(self.term);
        self.task.await.expect(TASK_RUNS)
    }
}

impl fmt::Debug for Election {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, ttl, .. } = self;
        f.debug_struct("Election").field("name", name).field("ttl", ttl).finish_non_exhaustive()
    }
}

const TTL: Duration = Duration::from_secs(10);
const TTL_MIN: Duration = Duration::from_millis(100);
const TTL_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Each renewal uploads the value.
const VALUE_BYTES_MAX: usize = 4 << 10;
