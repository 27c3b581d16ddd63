//! The handle of a core that runs on a thread of its own.
//!
//! `launch` starts the core, and `directory` opens its log. `listen`, `gate` and `pins` admit its
//! peers, and `trials` checks writes during a rolling upgrade.

mod barrier;
mod caller;
mod config;
mod directory;
mod environment;
#[cfg(feature = "tracing")]
mod events;
mod gate;
mod launch;
mod listen;
mod part;
mod pins;
mod rejection;
mod start;
mod status;
mod storage;
mod trials;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select;
use quorate_core::{Instant, RequestError, Runtime as _};
use quorate_transport::CommandError;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::StopError;
use tokio::sync::oneshot;

use self::launch::{Owner, Started};
use crate::server::{Budget, Host};

pub use self::caller::Caller;
pub use self::config::CoreConfig;
pub use self::environment::{Boot, Environment};
pub use self::listen::listen;
pub use self::part::Family;
pub use self::start::SendProtocol;
pub use self::status::Status;
pub(crate) use self::trials::own_program;
pub use self::trials::{TrialFrame, Trials, Verdict};

/// A handle to a core `P` and its application `A`, running with a log on disk and TCP. Cheap to
/// clone.
///
/// The node has threads of its own, so its futures work on any runtime. It runs until it or its
/// host is stopped. After [`start`](Self::start), dropping the last clone stops it too.
///
/// # Invariants
///
/// - Once its command has started, a request ends with the answer of its [`Caller`] or as
///   `Unknown`, even if the node stops.
/// - A core gets only the records of its own node, and only messages of its protocol and cluster.
///
#[doc = include_str!("running.md")]
pub struct Running<P, A> {
    shared: Arc<Shared<P, A>>,
    /// Stops the node when the last clone is dropped. `None` in the node's own tasks, which must
    /// not keep it alive.
    owner: Option<Arc<Owner>>,
    /// Keeps the host of a part running. Set only in the handles that the user holds.
    host: Option<Host>,
}

struct Shared<P, A> {
    node: Started<P, A>,
    budget: Budget,
}

impl<P: 'static, A: 'static> Running<P, A> {
    /// Runs `command` on the thread of the node once a second, until the node stops.
    #[doc(hidden)]
    pub fn each_second(&self, command: fn(&mut P, &mut A, Instant)) {
        self.spawn(|running| async move {
            loop {
                running.runtime().sleep(Duration::from_secs(1)).await;
                // If the queue is full, skip this tick.
                _ = running.post(command);
            }
        });
    }
}

impl<P, A> Running<P, A> {
    fn new(launched: (Started<P, A>, Owner)) -> Self {
        let (node, owner) = launched;
        let budget = Budget::new(node.max_requests, node.request_timeout);
        Self { shared: Arc::new(Shared { node, budget }), owner: Some(Arc::new(owner)), host: None }
    }

    /// Runs `command` on the node's thread, and waits until its [`Caller`] is answered. The command
    /// can answer immediately, or store the caller for a later delivery. It must not block. If it
    /// panics, the node stops.
    ///
    /// If the future is dropped, the command may still run.
    ///
    /// # Errors
    ///
    /// The error passed to [`Caller::answer`]. [`RequestError::Full`] if
    /// [`max_requests`](CoreConfig::max_requests) stay open for too long. If the node stops, it is
    /// [`RequestError::Stopped`] if the command had not run, and [`RequestError::Unknown`]
    /// otherwise.
    pub async fn request<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant, Caller<T>) + Send + 'static,
    ) -> Result<T, RequestError> {
        self.request_of(0, command).await
    }

    /// Like [`request`](Self::request), for a command that holds `bytes` until it is answered. All
    /// open requests together have at most 256 MiB.
    ///
    /// # Errors
    ///
    /// As for `request`.
    pub async fn request_of<T: Send + 'static>(
        &self,
        bytes: usize,
        command: impl FnOnce(&mut P, &mut A, Instant, Caller<T>) + Send + 'static,
    ) -> Result<T, RequestError> {
        self.released().await?;

        let permit = self.shared.budget.take(bytes, self.runtime()).await?;
        let (sender, answer) = oneshot::channel();
        self.post(move |core, application, now| {
            command(core, application, now, Caller::new(sender, permit));
        })?;

        // A `Caller` always answers, so a closed channel means that the command never ran.
        answer.await.unwrap_or(Err(RequestError::Stopped))
    }

    /// Like [`request`](Self::request), for a command that returns its answer at once.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped.
    pub async fn with<T: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant) -> T + Send + 'static,
    ) -> Result<T, RequestError> {
        self.request(|core, application, now, caller| {
            caller.answer(Ok(command(core, application, now)));
        })
        .await
    }

    /// Queues `command` without waiting. It runs before all later requests, unless the node stops.
    ///
    /// # Errors
    ///
    /// [`RequestError`] if the node has stopped, or about a million commands are waiting.
    pub fn post(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant) + Send + 'static,
    ) -> Result<(), RequestError> {
        let commands = &self.shared.node.commands;
        let queued =
            commands.with(|core, observed, now| command(core, &mut observed.application, now));
        queued.map(drop).map_err(CommandError::for_caller)
    }

    /// Returns a clone that does not keep the node running, for the node's own tasks.
    #[doc(hidden)]
    #[must_use]
    pub fn non_owning_clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), owner: None, host: None }
    }

    /// Spawns `task` on the runtime of the node or its host, and cancels it when the node stops.
    /// The handle that `task` receives does not keep the node running.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(Self) -> F) {
        let ending = self.shared.node.ending.clone();
        self.runtime().spawn(select(ending, task(self.non_owning_clone()).boxed()).map(drop));
    }

    #[doc(hidden)]
    #[must_use]
    pub fn runtime(&self) -> &AnyRuntime {
        self.shared.node.environment.runtime()
    }

    #[doc(hidden)]
    #[must_use]
    pub fn environment(&self) -> &Environment {
        &self.shared.node.environment
    }

    /// Stops the node for all clones, and waits until its directory is free. After `start`, this
    /// also frees the port.
    pub async fn stop(&self) {
        // Refuse new requests first. The driver gives commands priority, so under load it might
        // never notice the closed transport.
        self.shared.budget.close();
        self.shared.node.environment.tcp.close();
        _ = self.stopped().await;
    }

    /// Waits until the node has ended.
    ///
    /// # Errors
    ///
    /// [`StopError`] if it has failed.
    pub async fn stopped(&self) -> Result<(), StopError> {
        let outcome = self.shared.node.ending.clone().await;
        if let Some(host) = &self.host {
            host.stopped_if_private().await;
        }
        outcome
    }

    /// See [`Environment::impairment`].
    #[doc(hidden)]
    #[must_use]
    pub fn impairment(&self) -> Option<String> {
        self.shared.node.environment.impairment()
    }

    /// Returns the state of the network and the disk.
    #[must_use]
    pub fn status(&self) -> Status {
        self.shared.node.environment.status()
    }
}

impl<P, A> Clone for Running<P, A> {
    fn clone(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            owner: self.owner.clone(),
            host: self.host.clone(),
        }
    }
}

impl<P, A> fmt::Debug for Running<P, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Running").field("status", &self.status()).finish_non_exhaustive()
    }
}
