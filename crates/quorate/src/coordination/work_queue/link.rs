//! How a process reaches the queues: by its own node, or by calls to the members.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _, join, pending};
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
    Member(Node<QueueStore>),
    Remote(Client<QueueStore>),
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
            Route::Member(node) => Some(node),
            Route::Remote(_) => None,
        }
    }

    pub(super) async fn sleep(&self, time: Duration) {
        (self.sleep)(time).await;
    }

    pub(super) async fn write(&self, command: QueueCommand) -> Result<QueueAnswer, QueueError> {
        match &self.route {
            Route::Member(node) => node.write(command).await?,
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
            Route::Member(node) => Ok(node.read(|store| query.run(store)).await?),
            Route::Remote(client) => Ok(client.read(query).await?),
        }
    }

    pub(super) async fn wait_for<Q: Query<QueueStore>>(
        &self,
        query: Q,
    ) -> Result<Q::Answer, QueueError> {
        match &self.route {
            Route::Member(node) => {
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
