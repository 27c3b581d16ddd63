//! How a process reaches the queues: by its own node, or by calls to the members.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{BoxFuture, FutureExt as _, join, pending, poll_fn, select};
use parking_lot::Mutex;
use quorate_core::Timer;

use super::gauges::publish_gauges;
use super::queries::IsUnused;
use super::ticks::write_ticks;
use super::{QueueAnswer, QueueCommand, QueueError, QueueStore};
use crate::{Client, Node, Query};

/// The part that all handles of a process share.
pub(super) struct Link {
    route: Route,
    is_seeded: AtomicBool,
    sleep: Box<dyn Fn(Duration) -> BoxFuture<'static, ()> + Send + Sync>,
}

pub(super) enum Route {
    Member(Member),
    Remote(Client<QueueStore>),
}

/// The node of this process.
pub(super) struct Member {
    node: Node<QueueStore>,
    /// `None` on a host, where the task outlives the handles.
    _task: Option<OwnedTask>,
}

/// Ends the task of a member when it is dropped.
struct OwnedTask {
    /// Holds a clone of the node. The last handle drops it at once, and not when the task is polled
    /// next, so that a following start can wait for the directory.
    ticks: Arc<Mutex<BoxFuture<'static, ()>>>,
    /// Wakes the task when it is dropped.
    _alive: oneshot::Sender<Infallible>,
}

impl Member {
    /// Returns the member and its task.
    pub(super) fn new(
        node: Node<QueueStore>,
        timer: Arc<impl Timer + 'static>,
    ) -> (Self, BoxFuture<'static, ()>) {
        let ticks = Arc::new(Mutex::new(keep_up(node.clone(), timer).boxed()));
        let polled = Arc::clone(&ticks);
        let (alive, dropped) = oneshot::channel();
        let task = select(dropped, poll_fn(move |cx| polled.lock().poll_unpin(cx))).map(drop);
        let owned = OwnedTask { ticks, _alive: alive };
        (Self { _task: Some(owned), ..Self::without_task(node) }, task.boxed())
    }

    pub(super) const fn without_task(node: Node<QueueStore>) -> Self {
        Self { node, _task: None }
    }
}

impl Drop for OwnedTask {
    fn drop(&mut self) {
        // A waker may run any code, so drop the future after the lock is released.
        let ticks = std::mem::replace(&mut *self.ticks.lock(), pending().boxed());
        drop(ticks);
    }
}

impl Link {
    pub(super) fn new(route: Route, timer: Arc<impl Timer + 'static>) -> Arc<Self> {
        let sleep = move |time: Duration| {
            let timer = Arc::clone(&timer);
            let sleep = async move {
                match timer.now().checked_add(time) {
                    _ if time.is_zero() => {}
                    Some(end) => timer.sleep_until(end).await,
                    None => pending().await,
                }
            };
            sleep.boxed()
        };
        Arc::new(Self { route, is_seeded: AtomicBool::new(false), sleep: Box::new(sleep) })
    }

    pub(super) const fn node(&self) -> Option<&Node<QueueStore>> {
        match &self.route {
            Route::Member(Member { node, .. }) => Some(node),
            Route::Remote(_) => None,
        }
    }

    pub(super) async fn sleep(&self, time: Duration) {
        (self.sleep)(time).await;
    }

    pub(super) async fn write(&self, command: QueueCommand) -> Result<QueueAnswer, QueueError> {
        match &self.route {
            Route::Member(member) => member.node.write(command).await?,
            Route::Remote(client) => client.write(command).await?,
        }
    }

    /// Makes sure that the ids of a new cluster begin at a random number.
    pub(super) async fn seed(&self) -> Result<(), QueueError> {
        if self.is_seeded.load(Ordering::Relaxed) {
            return Ok(());
        }
        if self.read(IsUnused {}).await? {
            self.write(QueueCommand::Seed { random: 0 }).await?;
        }
        self.is_seeded.store(true, Ordering::Relaxed);
        Ok(())
    }

    pub(super) async fn read<Q: Query<QueueStore>>(
        &self,
        query: Q,
    ) -> Result<Q::Answer, QueueError> {
        match &self.route {
            Route::Member(Member { node, .. }) => Ok(node.read(|store| query.run(store)).await?),
            Route::Remote(client) => Ok(client.read(query).await?),
        }
    }

    pub(super) async fn wait_for<Q: Query<QueueStore>>(
        &self,
        query: Q,
    ) -> Result<Q::Answer, QueueError> {
        match &self.route {
            Route::Member(Member { node, .. }) => {
                let mut waiting = Some(query);
                let run_if_ready = move |store: &QueueStore| {
                    waiting.take_if(|query| query.is_ready(store)).map(|query| query.run(store))
                };
                Ok(node.wait_for(run_if_ready).await?)
            }
            Route::Remote(client) => Ok(client.wait_for(query).await?),
        }
    }
}

/// Ends timeouts and delays, and publishes the metrics, until the node has stopped.
pub(super) async fn keep_up(node: Node<QueueStore>, timer: Arc<impl Timer>) {
    join(write_ticks(&node, &*timer), publish_gauges(&node, &*timer)).await;
}
