//! The client, as its callers see it.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::{Instant, Runtime};
use scopeguard::{ScopeGuard, guard};

use super::calls::{Call, Calls, Outcome};
use super::connection::Task;
use super::{Cause, Config, Context, RequestError, Response, Stats};
use crate::address::AddressText;
use crate::home::{Home, within_real_time};

/// Makes calls to one server. Clones share one connection, and the last one closes it.
///
/// ```text
/// no connection --a call waits--> attempt --hellos--> open --goaway--> closing, until its last
///       ^                            |                 |               request has an outcome
///       +------ backoff -------------+-----------------+
/// ```
///
/// The first call spawns a task on the runtime, and connects. After the connection has ended, the
/// next call connects again. The time between attempts grows from `min_backoff` to `max_backoff`
/// until a response arrives. Calls in that time end at once as not sent; after a goaway of a
/// closing server, they wait.
///
/// The task stays on the runtime of the first call. A tokio runtime with one thread runs it only
/// during a `block_on`. While that runtime is idle, calls from elsewhere end at their deadlines,
/// without a response. One shared thread per process enforces those deadlines.
///
/// The client keeps a slot for each call of its greatest burst.
///
/// # Connecting
///
/// If a name has several IP addresses, a silent one does not delay the others.
///
/// ```text
/// db:7100       lookup --+-- connect to its first IP address ------------------ time limit
///                        +--- 250 ms --- connect to its second one --> stream
/// every 3 s              lookup and connect again, while the first attempts continue
/// ```
///
/// A `Runtime` from another crate resolves and connects in one step. With such a runtime, a name
/// whose hosts are all silent fails only after 40 s by default.
///
/// Source: Schinazi and Pauly, "Happy Eyeballs Version 2" (RFC 8305, 2017), section 5.
///
/// # Invariants
///
/// - Each call has exactly one outcome.
/// - A call ends as `NotSent` only if no socket has taken a byte of its request, or if a closing
///   server has refused it.
/// - The client sends a request again only if a closing server has refused it.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use quorate_transport::Tokio;
/// use quorate_transport::rpc::{Cause, Client, Request, RequestError, Server};
///
/// #[tokio::main]
/// async fn main() -> Result<(), Box<dyn std::error::Error>> {
///     let echo = |request: Request| async move { request.body };
///     let server = Server::start(Tokio, "127.0.0.1:0".parse()?, echo)?;
///
///     let client = Client::new(Tokio, server.address());
///     let response = client.call("hello", Duration::from_secs(5)).await?;
///     assert_eq!(response.body, "hello");
///
///     // A call without any time is not sent, so another try would be safe.
///     let outcome = client.call("hello", Duration::ZERO).await;
///     assert!(matches!(outcome, Err(RequestError::NotSent(Cause::Deadline))));
///     Ok(())
/// }
/// ```
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
}

/// The part that only the clones of the client own, and not its task.
struct Inner {
    /// Dropping this guard ends the task.
    shared: ScopeGuard<Arc<Shared>, fn(Arc<Shared>)>,
    /// `now` and `spawn` hold the runtime, so that `Client` needs no type parameter.
    now: Box<dyn Fn() -> Instant + Send + Sync>,
    spawn: Box<dyn Fn(Arc<Shared>) + Send + Sync>,
}

/// The part that the callers share with the task.
pub(super) struct Shared {
    pub(super) address: AddressText,
    pub(super) config: Config,
    calls: Mutex<Calls>,
    /// Wakes the task.
    pub(super) task: AtomicWaker,
}

impl Client {
    /// Makes a client for the server at `address`: `10.0.0.7:7100`, `[2001:db8::7]:7100`, or a name
    /// such as `db-2.internal:7100`. Names are resolved at every attempt to connect. With a
    /// malformed address, each call ends as [`Cause::Unreachable`], with the reason.
    pub fn new(runtime: impl Runtime, address: impl ToString) -> Self {
        Self::with_config(runtime, address, Config::default())
    }

    /// Like [`new`](Self::new), with other limits, another cluster, or TLS.
    pub fn with_config(runtime: impl Runtime, address: impl ToString, config: Config) -> Self {
        let config = config.clamped();
        let calls = Mutex::new(Calls::new(config.max_calls));
        let task = AtomicWaker::new();
        let address = AddressText(address.to_string());
        let shared = Arc::new(Shared { address, config, calls, task });
        let clock = runtime.clone();
        let now = Box::new(move || clock.now());
        let spawn = Box::new(move |shared| Task::spawn(&runtime, shared));
        let close: fn(Arc<Shared>) = |shared| shared.notify(|calls| calls.is_closed = true);
        Self { inner: Arc::new(Inner { shared: guard(shared, close), now, spawn }) }
    }

    /// Sends `body`, and waits at most `within` for the response. The server gets the remaining
    /// time as its deadline.
    ///
    /// Dropping the future cancels the request. It may have run by then.
    ///
    /// # Errors
    ///
    /// [`RequestError`], which says whether the request may have run.
    pub async fn call(
        &self,
        body: impl Into<Bytes>,
        within: Duration,
    ) -> Result<Response, RequestError> {
        let now = (self.inner.now)();
        self.call_at(now, now.checked_add(within).into(), body.into()).await
    }

    /// Like [`call`](Self::call), with the deadline and the trace of `context`. Without a deadline,
    /// the call waits for as long as the connection lasts.
    ///
    /// # Errors
    ///
    /// [`RequestError`], which says whether the request may have run.
    pub async fn call_in(
        &self,
        context: &Context,
        body: impl Into<Bytes>,
    ) -> Result<Response, RequestError> {
        self.call_at((self.inner.now)(), context.clone(), body.into()).await
    }

    /// Returns the counters of calls and connections, for all clones together.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.inner.shared.calls.lock().stats()
    }

    async fn call_at(&self, now: Instant, context: Context, body: Bytes) -> Outcome {
        let Inner { shared, spawn, .. } = &*self.inner;
        let (caller, mut outcome) = oneshot::channel();
        let until = context.until;
        let call = Call { body, context, caller, place: None, number: 0 };
        // `earlier_home` is the runtime of the connection task before this call, or `None` if there
        // was no task. In that case, this call spawns the task below, on the current runtime.
        let (id, earlier_home) = shared.notify(|calls| {
            let id = calls.begin(&shared.config, now, call);
            let earlier_home = calls.task_home;
            if earlier_home.is_none() {
                calls.task_home = Some(Home::current());
            }
            (id, earlier_home)
        });
        // Dropping this future cancels the call. A call without an id has ended already.
        let cancel_on_drop =
            id.map(|id| guard(id, |id| _ = shared.notify(|calls| calls.cancel(id))));
        let must_spawn = earlier_home.is_none();
        if must_spawn {
            spawn(Arc::clone(shared));
        }
        let outcome = match (id, until) {
            // An earlier call has spawned the task on another runtime, which may be idle. So the
            // caller watches the deadline too.
            (Some(id), Some(until)) if earlier_home.is_some_and(Home::may_be_idle) => {
                let limit = until.saturating_duration_since(now);
                match Box::pin(within_real_time(limit, &mut outcome)).await {
                    Some(outcome) => outcome,
                    None => {
                        shared.notify(|calls| calls.time_out(id));
                        outcome.await
                    }
                }
            }
            _ => outcome.await,
        };
        // The call has ended, so there is nothing to cancel.
        if let Some(armed) = cancel_on_drop {
            ScopeGuard::into_inner(armed);
        }
        // The sender is dropped without an outcome only if another waker has panicked.
        outcome.unwrap_or(Err(RequestError::Unknown(Cause::Disconnected)))
    }
}

impl Shared {
    /// Runs `work` with the lock. Wakers may run any code, so callers get their outcomes after the
    /// lock is released.
    pub(super) fn with<T>(&self, work: impl FnOnce(&mut Calls) -> T) -> T {
        let mut calls = self.calls.lock();
        let result = work(&mut calls);
        let settled = std::mem::take(&mut calls.settled);
        drop(calls);
        for (call, outcome) in settled {
            // The caller may have dropped its future.
            _ = call.caller.send(outcome);
        }
        result
    }

    /// Runs `work` with the lock, and then wakes the task.
    fn notify<T>(&self, work: impl FnOnce(&mut Calls) -> T) -> T {
        let result = self.with(work);
        self.task.wake();
        result
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = &self.inner.shared.address;
        f.debug_struct("Client").field("address", address).finish_non_exhaustive()
    }
}
