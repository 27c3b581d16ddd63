//! The handle of a work queue.
//!
//! `store` has the replicated state, `ticks` advances its clock, and `link` is the way to it.

mod command;
mod error;
mod gauges;
mod job;
mod limits;
mod link;
mod queries;
mod store;
mod ticks;

use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeBounds;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, Either, pending, select};
use quorate_core::{Runtime as _, Timer};
use quorate_transport::any_runtime::ambient_runtime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, MutexGuard};

use crate::engine::config::NodeConfig;
use crate::engine::server::part::start_private;
use crate::engine::values;
use crate::internal::{attach, open_part};
use crate::server::Opening;
use crate::{ClientConfig, ConfigError, Host, Node, StartError, Tuning};

pub use self::command::{QueueAction, QueueAnswer, QueueCommand};
pub use self::error::QueueError;
pub use self::job::{DeadLetter, JobId, Receipt, Received};
pub use self::limits::{QueueLimits, QueueStats};
use self::link::{Link, Route, keep_up};
use self::queries::{DeadLetters, Names, Stats};
pub use self::store::QueueStore;

#[doc = include_str!("work_queue.md")]
#[doc(alias("SQS", "job queue", "task queue", "competing consumers"))]
pub struct WorkQueue<T> {
    link: Arc<Link>,
    name: Arc<str>,
    receivers: Arc<Receivers>,
    visibility_timeout: Duration,
    delay: Duration,
    job: PhantomData<fn(T) -> T>,
}

/// The callers of `receive` on a handle and its clones. They take turns, so that a new job causes
/// one write, and not one for each caller.
#[derive(Default)]
struct Receivers {
    turn: Mutex<()>,
    /// The number of jobs that were seen as ready, and that no caller has asked for yet.
    unclaimed: AtomicU64,
}

impl<T: Serialize + DeserializeOwned + Send> WorkQueue<T> {
    /// Starts a member under any executor, as [`Node::start`] does, and returns the queue
    /// `default`. Other processes can use [`remote`](Self::remote).
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(config: crate::Config) -> Result<Self, StartError> {
        start_private(config, |host, name| async move { Self::on(&host, name).await }).await
    }

    /// Like [`start`](Self::start), as the part `name` of `host`: see [`crate::Node::on`].
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn on(host: &Host, name: &str) -> Result<Self, StartError> {
        Self::on_with(host, name, |_| {}).await
    }

    /// Like [`on`](Self::on), and `tune` changes the default timeouts and limits.
    ///
    /// # Errors
    ///
    /// As for [`crate::Node::on_with`].
    pub async fn on_with(
        host: &Host,
        name: &str,
        tune: impl FnOnce(&mut Tuning) + Send,
    ) -> Result<Self, StartError> {
        let (opening, config) = open_part(host, name, "work-queue", tune).await?;
        Ok(Self::at(start_part(opening, config).await?, DEFAULT_NAME))
    }

    /// Returns the queue `default` for a process that is no member. It connects at its first
    /// request. With TLS, workers need the right `writer`.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] if there is no address, if one is malformed, or if the certificates cannot
    /// be used.
    pub fn remote(config: ClientConfig) -> Result<Self, ConfigError> {
        let route = Route::Remote(crate::Client::new(config)?);
        Ok(Self::at(Link::new(route, Arc::new(ambient_runtime().clone())), DEFAULT_NAME))
    }

    /// Makes the member of a node that a test drives. The future ends timeouts and delays.
    #[doc(hidden)]
    pub fn of_node(
        node: Node<QueueStore>,
        timer: impl Timer + 'static,
    ) -> (Self, BoxFuture<'static, ()>) {
        queries::serve(&node);
        let timer = Arc::new(timer);
        let task = Box::pin(keep_up(node.clone(), Arc::clone(&timer)));
        (Self::at(Link::new(Route::Member(node), timer), DEFAULT_NAME), task)
    }

    /// Returns another queue of the same cluster, with the default timeout and no delay. A queue
    /// exists while it has jobs or limits of its own. A name has 1 to 128 bytes.
    #[must_use]
    pub fn named<U: Serialize + DeserializeOwned + Send>(&self, name: &str) -> WorkQueue<U> {
        WorkQueue::at(Arc::clone(&self.link), name)
    }

    /// Returns a handle whose received jobs are hidden from other workers for `timeout`. Default:
    /// 30 s. Receiving fails unless it is from 1 s to 14 days.
    #[must_use]
    pub fn with_visibility_timeout(&self, timeout: Duration) -> Self {
        Self { visibility_timeout: timeout, ..self.clone() }
    }

    /// Returns a handle whose sent jobs become ready after `delay`, at most 14 days.
    #[must_use]
    pub fn with_delay(&self, delay: Duration) -> Self {
        Self { delay, ..self.clone() }
    }

    /// Adds a job, and returns when a majority has it on disk. Concurrent calls share their syncs.
    ///
    /// # Errors
    ///
    /// [`QueueError`]. If it is not definite, the job may have been added: see
    /// [`send_once`](Self::send_once).
    pub async fn send(&self, job: T) -> Result<JobId, QueueError> {
        self.add(None, job).await
    }

    /// Like [`send`](Self::send), with an idempotency key of 1 to 128 bytes. For five minutes, a
    /// repeat of `key` in this queue adds nothing and returns the first id.
    ///
    /// # Errors
    ///
    /// [`QueueError::Mismatch`] if the key was used for another job, by the rules of
    /// [`write_once`](crate::Node::write_once). The call is safe to repeat after each error.
    #[doc(alias = "deduplication")]
    pub async fn send_once(&self, key: &str, job: T) -> Result<JobId, QueueError> {
        self.add(Some(key.into()), job).await
    }

    /// Waits for the oldest ready job, and hides it for the visibility timeout. Waiting writes
    /// nothing. A member also waits while it is cut off.
    ///
    /// If the future is dropped just as it takes a job, that job returns after its timeout, and has
    /// used an attempt. [`receive_within`](Self::receive_within) avoids this. Clones of a handle
    /// take turns, so a future that is kept but no longer polled holds up their calls.
    ///
    /// # Errors
    ///
    /// [`QueueError`], also for a job that is no `T`. A worker continues unless the error
    /// [is permanent](QueueError::is_permanent).
    pub async fn receive(&self) -> Result<Received<T>, QueueError> {
        loop {
            if let Some(received) = self.receive_until(pending()).await? {
                return Ok(received);
            }
        }
    }

    /// Like [`receive`](Self::receive), but returns `None` if no job is ready after `wait`. With
    /// zero, it looks once. Only the wait for a job is limited, not the request that takes it.
    ///
    /// # Errors
    ///
    /// The errors of `receive`. An unreachable cluster is an error, and never looks empty.
    #[doc(alias("long polling", "try_receive"))]
    pub async fn receive_within(&self, wait: Duration) -> Result<Option<Received<T>>, QueueError> {
        self.receive_until(self.link.sleep(wait)).await
    }

    /// Acknowledges a job, which removes it.
    ///
    /// # Errors
    ///
    /// [`QueueError::StaleReceipt`] if the attempt has ended, also by an earlier call.
    #[doc(alias = "delete")]
    pub async fn ack(&self, receipt: Receipt) -> Result<(), QueueError> {
        self.write(QueueAction::Ack { receipt }).await.map(drop)
    }

    /// Ends an attempt as failed. The job is ready again after `delay`, or becomes a dead letter if
    /// this was its last attempt.
    ///
    /// # Errors
    ///
    /// [`QueueError::StaleReceipt`] if the attempt has ended.
    pub async fn nack(&self, receipt: Receipt, delay: Duration) -> Result<(), QueueError> {
        self.write(QueueAction::Nack { receipt, delay_millis: millis(delay) }).await.map(drop)
    }

    /// Makes a job a dead letter without further attempts. Keeps the first 256 bytes of `reason`.
    ///
    /// # Errors
    ///
    /// [`QueueError::StaleReceipt`] if the attempt has ended.
    pub async fn reject(&self, receipt: Receipt, reason: &str) -> Result<(), QueueError> {
        let reason = command::shortened(reason).to_owned();
        self.write(QueueAction::Reject { receipt, reason }).await.map(drop)
    }

    /// Hides a received job for `timeout` from now, in place of its remaining time. The receipt
    /// stays valid.
    ///
    /// # Errors
    ///
    /// [`QueueError::StaleReceipt`] if the attempt has ended.
    #[doc(alias = "change visibility")]
    pub async fn extend(&self, receipt: Receipt, timeout: Duration) -> Result<(), QueueError> {
        self.write(QueueAction::Extend { receipt, timeout_millis: millis(timeout) }).await.map(drop)
    }

    /// Runs `work`, and extends the job at once and after each third of this handle's timeout.
    /// `work` must not block its thread. If it hangs, it keeps the job, so give it a time limit.
    ///
    /// # Errors
    ///
    /// A permanent error of [`extend`](Self::extend). `work` is dropped then, because another
    /// worker may have the job. While the cluster is unreachable, `work` continues.
    #[doc(alias = "heartbeat")]
    pub async fn extend_while<R>(
        &self,
        receipt: Receipt,
        work: impl Future<Output = R>,
    ) -> Result<R, QueueError> {
        let extend = async {
            loop {
                if let Err(error) = self.extend(receipt, self.visibility_timeout).await
                    && error.is_permanent()
                {
                    return error;
                }
                self.link.sleep(self.visibility_timeout / 3).await;
            }
        };
        match select(pin!(work), pin!(extend)).await {
            Either::Left((result, _)) => Ok(result),
            Either::Right((error, _)) => Err(error),
        }
    }

    /// Returns the next dead letters, oldest job first, up to about 1 MiB. Begin with `None`, and
    /// then pass the last id, until the list is empty.
    ///
    /// # Errors
    ///
    /// [`QueueError`] if the cluster does not answer.
    pub async fn dead_letters(
        &self,
        after: Option<JobId>,
    ) -> Result<Vec<DeadLetter<T>>, QueueError> {
        let page = self.link.read(DeadLetters { queue: self.checked_name()?, after }).await?;
        let letters = page.into_iter().map(|letter| DeadLetter {
            id: letter.id,
            attempts: letter.attempts,
            job: decode_job(letter.id, &letter.body),
            reason: letter.reason,
        });
        Ok(letters.collect())
    }

    /// Makes dead letters ready again, with their ids and with all attempts. `ids` is `..` for all
    /// of them, and `id..=id` for one. Returns their number.
    ///
    /// # Errors
    ///
    /// [`QueueError`] if the cluster does not answer.
    #[doc(alias = "redrive")]
    pub async fn requeue_dead_letters(
        &self,
        ids: impl RangeBounds<JobId>,
    ) -> Result<u64, QueueError> {
        let (first, end) = JobId::span(&ids);
        self.count(QueueAction::RequeueDead { first, end }).await
    }

    /// Removes the dead letters in `ids`, and returns their number.
    ///
    /// # Errors
    ///
    /// [`QueueError`] if the cluster does not answer.
    pub async fn purge_dead_letters(
        &self,
        ids: impl RangeBounds<JobId>,
    ) -> Result<u64, QueueError> {
        let (first, end) = JobId::span(&ids);
        self.count(QueueAction::PurgeDead { first, end }).await
    }

    /// Removes all jobs except the dead letters, also those in flight, and returns their number.
    ///
    /// # Errors
    ///
    /// [`QueueError`] if the cluster does not answer.
    pub async fn purge(&self) -> Result<u64, QueueError> {
        self.count(QueueAction::Purge).await
    }

    /// Sets the limits of this queue, for all processes. Lower limits remove no job.
    ///
    /// # Errors
    ///
    /// [`QueueError::Invalid`] if a limit is out of range.
    pub async fn set_limits(&self, limits: QueueLimits) -> Result<(), QueueError> {
        self.write(QueueAction::SetLimits(limits)).await.map(drop)
    }

    /// Returns the exact numbers of jobs, and the limits.
    ///
    /// # Errors
    ///
    /// [`QueueError`] if the cluster does not answer.
    pub async fn stats(&self) -> Result<QueueStats, QueueError> {
        self.link.read(Stats { queue: self.checked_name()? }).await
    }

    /// Returns the names of all queues of the cluster that have jobs or limits of their own.
    ///
    /// # Errors
    ///
    /// [`QueueError`] if the cluster does not answer.
    pub async fn names(&self) -> Result<Vec<String>, QueueError> {
        self.link.read(Names {}).await
    }

    /// Returns the node of a member: for its status, backups, and changes of the members.
    #[must_use]
    pub fn node(&self) -> Option<&Node<QueueStore>> {
        self.link.node()
    }

    /// Stops the node of a member, for all its queues. Does nothing in another process.
    pub async fn stop(&self) {
        if let Some(node) = self.node() {
            node.stop().await;
        }
    }

    fn at(link: Arc<Link>, name: &str) -> Self {
        Self {
            link,
            name: name.into(),
            receivers: Arc::default(),
            visibility_timeout: VISIBILITY_TIMEOUT,
            delay: Duration::ZERO,
            job: PhantomData,
        }
    }

    async fn add(&self, key: Option<Arc<str>>, job: T) -> Result<JobId, QueueError> {
        let body =
            values::encode_value(&job).map_err(|reason| QueueError::Unwritable { reason })?;
        let fingerprint = key.as_ref().and_then(|_| crate::codec::command_fingerprint(&job));
        let delay_millis = millis(self.delay);
        match self.write(QueueAction::Send { body, key, delay_millis, fingerprint }).await? {
            QueueAnswer::Sent(id) => Ok(id),
            _ => Err(QueueError::unfit_answer()),
        }
    }

    async fn receive_until(
        &self,
        end: impl Future<Output = ()>,
    ) -> Result<Option<Received<T>>, QueueError> {
        // A wrong timeout must not go unnoticed until the first job comes.
        self.receive_action().check()?;
        let mut end = pin!(end);
        loop {
            let _turn = match select(end.as_mut(), pin!(self.claim())).await {
                Either::Left(_) => break,
                Either::Right((turn, _)) => turn?,
            };
            if let Some(received) = self.take().await? {
                return Ok(Some(received));
            }
        }
        // The copy of a member may lag, so only a linearizable read shows that the queue is empty.
        if self.stats().await?.ready == 0 { Ok(None) } else { self.take().await }
    }

    /// Waits until a job is ready that no other caller on this handle has asked for. The caller of
    /// the last one keeps the turn during its write, or the next caller would see that job too.
    async fn claim(&self) -> Result<Option<MutexGuard<'_, ()>>, QueueError> {
        let turn = self.receivers.turn.lock().await;
        let mut ready = self.receivers.unclaimed.load(Ordering::Relaxed);
        if ready == 0 {
            ready = self.link.wait_for(Stats { queue: self.checked_name()? }).await?.ready;
        }
        self.receivers.unclaimed.store(ready.saturating_sub(1), Ordering::Relaxed);
        Ok(if ready > 1 { None } else { Some(turn) })
    }

    async fn take(&self) -> Result<Option<Received<T>>, QueueError> {
        match self.write(self.receive_action()).await? {
            QueueAnswer::Received { receipt, attempt, body } => {
                let id = receipt.job;
                Ok(Some(Received { job: decode_job(id, &body)?, id, attempt, receipt }))
            }
            QueueAnswer::Done => {
                // Other processes have taken the jobs.
                self.receivers.unclaimed.store(0, Ordering::Relaxed);
                Ok(None)
            }
            _ => Err(QueueError::unfit_answer()),
        }
    }

    fn receive_action(&self) -> QueueAction {
        QueueAction::Receive { timeout_millis: millis(self.visibility_timeout) }
    }

    async fn count(&self, action: QueueAction) -> Result<u64, QueueError> {
        match self.write(action).await? {
            QueueAnswer::Count(count) => Ok(count),
            _ => Err(QueueError::unfit_answer()),
        }
    }

    async fn write(&self, action: QueueAction) -> Result<QueueAnswer, QueueError> {
        action.check()?;
        let name = self.checked_name()?;
        if matches!(action, QueueAction::Send { .. }) {
            self.link.seed().await?;
        }
        self.link.write(QueueCommand::Queue { name, action }).await
    }

    fn checked_name(&self) -> Result<Arc<str>, QueueError> {
        command::check_name(&self.name)?;
        Ok(Arc::clone(&self.name))
    }
}

impl<T> Clone for WorkQueue<T> {
    fn clone(&self) -> Self {
        Self {
            link: Arc::clone(&self.link),
            name: Arc::clone(&self.name),
            receivers: Arc::clone(&self.receivers),
            ..*self
        }
    }
}

impl<T> fmt::Debug for WorkQueue<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WorkQueue").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The box keeps the code of the future, with the codec of the store, out of the user's build.
fn start_part(
    opening: Opening,
    config: NodeConfig,
) -> BoxFuture<'static, Result<Arc<Link>, StartError>> {
    Box::pin(async {
        let runtime = Arc::new(config.runtime().clone());
        let node = Node::launch(config).await?;
        queries::serve(&node);

        // A part serves its clients without a handle too, so this task ends only with the node.
        runtime.spawn(keep_up(node.clone(), Arc::clone(&runtime)));
        let member = attach(node, opening, None).await?;
        Ok(Link::new(Route::Member(member), runtime))
    })
}

fn decode_job<T: Serialize + DeserializeOwned + Send>(
    id: JobId,
    body: &Bytes,
) -> Result<T, QueueError> {
    values::decode_value(body).map_err(|reason| QueueError::Unreadable { id, reason })
}

/// Rounds up, so that no timeout ends early.
fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

const DEFAULT_NAME: &str = "default";

/// Long enough for most jobs, and for an election during one.
const VISIBILITY_TIMEOUT: Duration = Duration::from_secs(30);
