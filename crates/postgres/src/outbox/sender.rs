//! Calls the user's send function on the user's runtime, and tracks how much of a batch was sent.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::event::Verdict;
use super::table::{Receipt, SetAside};
use super::{Config, Event};
use crate::BoxError;
use crate::events::in_span;
use crate::worker::{blocking_limit, supervise};

pub(super) struct Sender {
    /// The lock keeps a new call from overlapping a blocked one, which cannot be aborted.
    function: Arc<Mutex<Function>>,
    runtime: Handle,
    config: Config,
    lease: Duration,
}

type Function = dyn FnMut(Vec<Event>) -> BoxFuture<'static, Result<(), BoxError>> + Send;

/// The relay's view of which events of a batch have been confirmed or set aside.
pub(super) struct Verdicts(Vec<Slot>);

struct Slot {
    position: i64,
    /// Shared with the [`Event`], through which the send function sets it.
    verdict: Arc<OnceLock<Verdict>>,
}

impl Sender {
    pub(super) fn new<F>(
        config: Config,
        lease: Duration,
        mut send: impl FnMut(Vec<Event>) -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let function = Arc::new(Mutex::new(move |events| send(events).boxed()));
        Self { function, runtime: Handle::current(), config, lease }
    }

    /// Sends one batch, and returns the message of any failure. Dropping the future aborts the
    /// call.
    pub(super) async fn send(&self, events: Vec<Event>) -> Result<(), String> {
        let count = events.len();
        let function = Arc::clone(&self.function);
        let sending = supervise(self.config.send_timeout, async move {
            let mut function = function.lock().await;
            function(events).await
        });
        let sending = in_span!(sending, "send", relay = self.config.name, events = count);

        // A `JoinSet` aborts its task when it is dropped.
        let mut task = JoinSet::new();
        task.spawn_on(sending, &self.runtime);

        // The timeout in `supervise` cannot fire while the user's runtime is blocked, so a second
        // one runs on this thread.
        let limit = blocking_limit(self.config.send_timeout, self.lease);
        match timeout(limit, task.join_next()).await {
            Ok(Some(Ok(result))) => result.map_err(|failed| failed.text),
            Ok(_) => Err("the runtime of this replica has ended".to_owned()),
            Err(_) => Err(BLOCKED.to_owned()),
        }
    }

    /// Returns whether an aborted call is still stuck. Its task then holds a clone of `function`.
    pub(super) fn is_blocked(&self) -> bool {
        Arc::strong_count(&self.function) > 1
    }
}

impl Verdicts {
    pub(super) fn of(events: &[Event]) -> Self {
        let slot_of = |event: &Event| Slot {
            position: event.position.cast_signed(),
            verdict: Arc::clone(&event.delivery.verdict),
        };
        Self(events.iter().map(slot_of).collect())
    }

    /// Confirms the events that have no verdict.
    pub(super) fn confirm_rest(&self) {
        for slot in &self.0 {
            slot.verdict.get_or_init(|| Verdict::Confirmed);
        }
    }

    /// Returns a receipt for the longest prefix of the batch that is confirmed or set aside, or
    /// `None` if that prefix is empty. `after` is the position before the batch.
    pub(super) fn receipt(&self, after: i64) -> Option<Receipt> {
        let mut receipt = Receipt { after, last: after, confirmed: 0, set_aside: Vec::new() };
        for Slot { position, verdict } in &self.0 {
            match verdict.get() {
                Some(Verdict::Confirmed) => receipt.confirmed += 1,
                Some(Verdict::SetAside { reason }) => {
                    let event = SetAside { position: *position, reason: reason.clone() };
                    receipt.set_aside.push(event);
                }
                // This event must be retried, so the receipt cannot cover any later one.
                None => break,
            }
            receipt.last = *position;
        }
        (receipt.last > after).then_some(receipt)
    }
}

pub(super) const BLOCKED: &str =
    "a call blocks its thread, or no thread is free: use `spawn_blocking`";
