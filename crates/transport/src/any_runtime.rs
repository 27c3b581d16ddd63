//! A runtime without its type, so that the code of a node is compiled once for all runtimes. No
//! part of the API.

#[cfg(feature = "tokio")]
mod ambient;
mod network;
#[cfg(feature = "wal")]
mod offline;
mod stream;

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io, thread};

use futures::channel::oneshot;
use futures::future::{BoxFuture, FutureExt as _, poll_fn};
use quorate_core::{Instant, Runtime, Timer, system};

use crate::socket::Lookup;

#[cfg(feature = "tokio")]
pub use self::ambient::{ambient_runtime, background_runtime, current_runtime};
pub use self::network::{AnyListener, AnyNetwork};
pub use self::stream::AnyStream;

/// Any [`Runtime`], with the further services that a node needs. Cheap to clone.
///
/// Its methods work on every thread, because they enter the tokio runtime in which it was made.
#[derive(Clone)]
pub struct AnyRuntime {
    executor: Arc<dyn Executor>,
    network: Arc<dyn AnyNetwork>,
    /// `None` if the network has its own forms of addresses, and gets them as they were written.
    pub(crate) lookup: Option<fn() -> Option<Lookup>>,
    is_simulated: bool,
    #[cfg(feature = "tokio")]
    context: Option<tokio::runtime::Handle>,
    /// Finds the context for each call, if there is no fixed one.
    #[cfg(feature = "tokio")]
    find_context: fn() -> Option<tokio::runtime::Handle>,
    #[cfg(feature = "tracing")]
    span: tracing::Span,
}

impl AnyRuntime {
    pub fn new<R: Runtime>(runtime: R) -> Self {
        Self {
            is_simulated: runtime.simulated_random().is_some(),
            lookup: Some(crate::socket::lookup_of::<R>),
            ..Self::of(Arc::new(runtime.clone()), Arc::new(network::OfRuntime(runtime)))
        }
    }

    fn of(executor: Arc<dyn Executor>, network: Arc<dyn AnyNetwork>) -> Self {
        Self {
            executor,
            network,
            lookup: None,
            is_simulated: false,
            #[cfg(feature = "tokio")]
            context: tokio::runtime::Handle::try_current().ok(),
            #[cfg(feature = "tokio")]
            find_context: || None,
            #[cfg(feature = "tracing")]
            span: tracing::Span::none(),
        }
    }

    /// Returns `Tokio` without a fixed runtime: each call uses the one that `find_context` returns.
    #[cfg(feature = "tokio")]
    fn unbound(find_context: fn() -> Option<tokio::runtime::Handle>) -> Self {
        Self { context: None, find_context, ..Self::new(crate::Tokio) }
    }

    /// Returns this runtime with other connections.
    #[must_use]
    pub fn with_network(&self, network: impl AnyNetwork) -> Self {
        Self { network: Arc::new(network), lookup: None, ..self.clone() }
    }

    /// Returns this runtime with the connections of `other`.
    #[must_use]
    pub fn with_network_of(&self, other: impl Runtime) -> Self {
        self.with_network(network::OfRuntime(other))
    }

    /// Returns this runtime with tasks whose events name `part`.
    #[must_use]
    pub fn of_part(&self, part: &str) -> Self {
        _ = part;
        Self {
            // A span of a lower level would be missing where only warnings are logged.
            #[cfg(feature = "tracing")]
            span: tracing::error_span!(parent: None, "host", part),
            ..self.clone()
        }
    }

    /// Returns whether time is virtual. A node then starts no thread, and never blocks.
    #[must_use]
    pub const fn is_simulated(&self) -> bool {
        self.is_simulated
    }

    /// Returns a random number, for seeds and ids. It is not fit for secrets.
    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "drivers give the seeds to the cores")]
    pub fn random(&self) -> u64 {
        self.simulated_random().unwrap_or_else(system::random)
    }

    #[must_use]
    #[expect(clippy::disallowed_methods, reason = "drivers give the wall time to the cores")]
    pub fn time_since_1970(&self) -> Duration {
        if self.is_simulated {
            return SIMULATED_START + Duration::from_nanos(self.now().as_nanos());
        }
        Duration::from_nanos(system::wall().0)
    }

    #[must_use]
    pub fn wall_millis(&self) -> u64 {
        u64::try_from(self.time_since_1970().as_millis()).unwrap_or(u64::MAX)
    }

    pub async fn sleep(&self, pause: Duration) {
        self.sleep_until(self.now() + pause).await;
    }

    /// Returns the output of `future`, or `None` if it takes longer than `limit`.
    pub async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        crate::alarm::within(self, limit, future).await
    }

    /// Runs `work` on a thread that may block. Its panic reaches the caller. Fails if the system
    /// has no thread, or if the runtime is shutting down.
    pub async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<T> {
        if self.is_simulated {
            return Ok(work());
        }

        let (sender, outcome) = oneshot::channel();
        let runtime = self.clone();
        self.spawn_blocking(Box::new(move || {
            // The caller may have dropped its future.
            _ = sender.send(catch_unwind(AssertUnwindSafe(|| runtime.enter(work))));
        }))?;
        let outcome = outcome.await.map_err(|_| io::Error::other("the runtime has ended"))?;
        Ok(outcome.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Starts `upkeep`, which blocks. Returns the future that runs its rounds as blocking work, so
    /// all directories share the threads, and one that hangs delays no other.
    #[cfg(feature = "wal")]
    pub fn start_upkeep(
        &self,
        upkeep: &quorate_wal::data_dir::Upkeep,
        each_second: impl FnMut() + Send + 'static,
    ) -> BoxFuture<'static, ()> {
        let runtime = self.clone();
        let blocking = move |round: Box<dyn FnOnce() + Send>| {
            let runtime = runtime.clone();
            // A round that finds no thread is repeated.
            async move { _ = runtime.blocking(round).await }
        };
        Box::pin(upkeep.start(self.clone(), blocking, each_second))
    }

    /// Runs `task` on a new thread, where it may block, in the context of this runtime.
    #[cfg(feature = "wal")]
    pub fn spawn_thread(&self, task: BoxFuture<'static, ()>) -> io::Result<()> {
        let builder = thread::Builder::new().name("quorate-user".to_owned());
        #[cfg(feature = "tokio")]
        if let Some(context) = self.context.clone() {
            return builder.spawn(move || context.block_on(task)).map(drop);
        }
        builder.spawn(|| futures::executor::block_on(task)).map(drop)
    }

    /// Returns the first IP address of `host:port`, for a listener.
    pub async fn resolve(&self, address: &str) -> io::Result<SocketAddr> {
        let address = address.trim().to_owned();
        if let Ok(socket) = address.parse() {
            return Ok(socket);
        }
        let mut found = self.blocking(move || address.to_socket_addrs()).await??;
        found.next().ok_or_else(|| io::Error::other("the name has no address"))
    }

    /// Runs `work` in the context and the span of this runtime.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        #[cfg(feature = "tracing")]
        let _span = self.span.enter();
        self.in_context(work)
    }

    /// Polls `future` in the context of this runtime, under any executor.
    pub async fn poll_in_context<T>(&self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        poll_fn(|cx| self.in_context(|| future.as_mut().poll(cx))).await
    }

    fn in_context<T>(&self, work: impl FnOnce() -> T) -> T {
        #[cfg(feature = "tokio")]
        let found = (self.find_context)();
        #[cfg(feature = "tokio")]
        let _context = self.context.as_ref().or(found.as_ref()).map(tokio::runtime::Handle::enter);
        work()
    }

    fn spawn_blocking(&self, work: Box<dyn FnOnce() + Send>) -> io::Result<()> {
        #[cfg(feature = "tokio")]
        if let Some(context) = self.context.clone().or_else(self.find_context) {
            context.spawn_blocking(work);
            return Ok(());
        }
        thread::Builder::new().name("quorate-blocking".to_owned()).spawn(work).map(drop)
    }
}

impl Timer for AnyRuntime {
    fn now(&self) -> Instant {
        self.executor.time()
    }

    async fn sleep_until(&self, at: Instant) {
        // The mutex is never locked. It makes this future `Sync`, as those of the handles must be.
        let mut wait = Mutex::new(self.executor.wait_until(at));
        let wait = poll_fn(move |cx| {
            wait.get_mut().unwrap_or_else(PoisonError::into_inner).poll_unpin(cx)
        });
        self.poll_in_context(wait).await;
    }
}

impl Runtime for AnyRuntime {
    type Stream = AnyStream;
    type Listener = Box<dyn AnyListener>;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        #[cfg(feature = "tracing")]
        let task = tracing::Instrument::instrument(task, self.span.clone());
        self.in_context(|| self.executor.start_task(task.boxed()));
    }

    async fn connect(&self, address: &str) -> io::Result<AnyStream> {
        self.poll_in_context(self.network.connect(address)).await
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        self.in_context(|| self.network.listen(address))
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(AnyStream, SocketAddr)> {
        self.poll_in_context(listener.accept()).await
    }

    fn simulated_random(&self) -> Option<u64> {
        self.executor.draw()
    }
}

// Runtimes outlive the panics of their tasks.
impl UnwindSafe for AnyRuntime {}
impl RefUnwindSafe for AnyRuntime {}

impl fmt::Debug for AnyRuntime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyRuntime").finish_non_exhaustive()
    }
}

/// The clock and the tasks of a `Runtime`, as a trait object.
trait Executor: Send + Sync {
    fn time(&self) -> Instant;
    fn wait_until(&self, at: Instant) -> BoxFuture<'_, ()>;
    fn start_task(&self, task: BoxFuture<'static, ()>);
    fn draw(&self) -> Option<u64>;
}

impl<R: Runtime> Executor for R {
    fn time(&self) -> Instant {
        self.now()
    }

    fn wait_until(&self, at: Instant) -> BoxFuture<'_, ()> {
        self.sleep_until(at).boxed()
    }

    fn start_task(&self, task: BoxFuture<'static, ()>) {
        self.spawn(task);
    }

    fn draw(&self) -> Option<u64> {
        self.simulated_random()
    }
}

/// The wall time at which a simulation begins: 2020-01-01. Some formats take 0 for "unknown".
const SIMULATED_START: Duration = Duration::from_secs(1_577_836_800);
