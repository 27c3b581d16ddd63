//! A core with its application, and commands to them from other tasks and threads.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::channel::oneshot;
use quorate_core::{Certainty, Instant, Protocol, RequestError};
use thiserror::Error;

use crate::queue::{PushError, Queue};

/// A core, its application, and the commands that wait for both. [`drive`](crate::drive) runs it,
/// and has an example.
#[derive(Debug)]
pub struct Driver<P, A> {
    pub(crate) core: P,
    pub(crate) application: A,
    pub(crate) commands: Arc<Queue<Command<P, A>>>,
    pub(crate) compacts_at_once: bool,
}

/// Sends commands to a core that a driver runs. Cheap to clone.
///
/// Commands run in order, one at a time, in the task of the driver. They must not block.
///
/// # Examples
///
/// ```
/// # use std::convert::Infallible;
/// # use quorate_transport::quorate_core::{FetchId, OutputOf, WriteId};
/// # use quorate_transport::{Instant, Protocol};
/// use quorate_transport::quorate_core::NoStorage;
/// use quorate_transport::{CommandError, Driver, Network, NodeId, Tokio, drive};
///
/// /// A core, whose implementation of `Protocol` is left out here.
/// struct Counter {
///     count: u64,
/// }
/// # impl Protocol for Counter {
/// #     type Message = Infallible;
/// #     type Record = Infallible;
/// #     type Query = Infallible;
/// #     type Answer = Infallible;
/// #     type Delivery = Infallible;
/// #     type Event = Infallible;
/// #     fn handle_message(&mut self, _: Instant, _: NodeId, _: Infallible) {}
/// #     fn handle_persisted(&mut self, _: Instant, _: WriteId) {}
/// #     fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}
/// #     fn handle_timeout(&mut self, _: Instant) {}
/// #     fn poll_output(&mut self) -> Option<OutputOf<Self>> {
/// #         None
/// #     }
/// #     fn poll_timeout(&self) -> Option<Instant> {
/// #         None
/// #     }
/// # }
///
/// #[tokio::main]
/// async fn main() -> Result<(), CommandError> {
///     let (driver, handle) = Driver::new(Counter { count: 0 }, (), 16);
///     let driver = tokio::spawn(drive(driver, Network::new().join(NodeId(1)), NoStorage, Tokio));
///
///     // Commands run in order, even if their results are dropped.
///     drop(handle.with(|counter, _application, _now| counter.count += 1)?);
///     let count = handle.with(|counter, _application, _now| counter.count)?.await?;
///     assert_eq!(count, 1);
///
///     // Once the driver has ended, commands are refused.
///     driver.abort();
///     assert!(driver.await.is_err());
///     assert_eq!(handle.with(|_, _, _| ()).err(), Some(CommandError::Closed));
///     Ok(())
/// }
/// ```
#[doc(alias = "singular update queue")]
pub struct Handle<P, A> {
    commands: Arc<Queue<Command<P, A>>>,
}

/// A command to a core and its application.
pub(crate) type Command<P, A> = Box<dyn FnOnce(&mut Driver<P, A>, Instant) + Send>;

/// A future with the result of a command.
#[derive(Debug)]
#[must_use = "it reports whether the command ran"]
pub struct Call<R> {
    answer: oneshot::Receiver<R>,
}

/// Why a command did not run. It never will, so it is safe to send it again.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CommandError {
    /// Too many commands are waiting. Try again later.
    #[error("{limit} commands are already waiting")]
    Full {
        /// The limit.
        limit: usize,
    },
    /// The driver has ended.
    #[error("the driver has ended: the result of its future has the cause")]
    Closed,
    /// The core is a part with an empty directory, and its host has not let it start within 10 s.
    /// Or its directory is an old copy.
    #[error("the part is held, because its directory is empty or old: its status has the remedy")]
    Held,
}

impl Certainty for CommandError {
    fn is_definite(&self) -> bool {
        true
    }
}

impl CommandError {
    /// Returns the error for the caller of a request whose command was not queued.
    #[must_use]
    pub fn for_caller(self) -> RequestError {
        match self {
            Self::Full { .. } => RequestError::Full,
            Self::Closed => RequestError::Stopped,
            Self::Held => RequestError::NotReady { reason: self.to_string() },
        }
    }
}

impl<P: Protocol, A> Driver<P, A> {
    /// Combines `core` and `application`. At most `max_commands` commands wait for the driver; with
    /// 0, one does.
    #[must_use]
    pub fn new(core: P, application: A, max_commands: usize) -> (Self, Handle<P, A>) {
        let commands = Arc::new(Queue::new(max_commands, usize::MAX));
        let handle = Handle { commands: Arc::clone(&commands) };
        (Self { core, application, commands, compacts_at_once: false }, handle)
    }

    /// Lets the storage drop obsolete records without a delay. For a core whose records become
    /// obsolete rarely, and then many at once.
    #[doc(hidden)]
    pub const fn compact_at_once(&mut self) {
        self.compacts_at_once = true;
    }
}

impl<P, A> Handle<P, A> {
    /// Runs `command` in the driver, before it handles further outputs of the core.
    ///
    /// Await the [`Call`] for the result, or drop it. The command runs in both cases.
    ///
    /// # Errors
    ///
    /// [`CommandError`] if too many commands are waiting or the driver has ended. The command then
    /// never runs.
    pub fn with<R: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, &mut A, Instant) -> R + Send + 'static,
    ) -> Result<Call<R>, CommandError> {
        let (sender, answer) = oneshot::channel();
        let command: Command<P, A> = Box::new(move |driver, now| {
            // The caller may have dropped the `Call`.
            _ = sender.send(command(&mut driver.core, &mut driver.application, now));
        });
        match self.commands.try_push(command, 0) {
            Ok(()) => Ok(Call { answer }),
            Err(PushError::Full(_)) => Err(CommandError::Full { limit: self.commands.max_items }),
            Err(PushError::Closed(_)) => Err(CommandError::Closed),
        }
    }
}

impl<R> Future for Call<R> {
    type Output = Result<R, CommandError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.answer).poll(cx).map_err(|_| CommandError::Closed)
    }
}

impl<P, A> Drop for Driver<P, A> {
    /// Drops the waiting commands, whose callers get [`CommandError::Closed`].
    fn drop(&mut self) {
        self.commands.close();
    }
}

impl<P, A> Clone for Handle<P, A> {
    fn clone(&self) -> Self {
        Self { commands: Arc::clone(&self.commands) }
    }
}

impl<P, A> fmt::Debug for Handle<P, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let max_commands = &self.commands.max_items;
        f.debug_struct("Handle").field("max_commands", max_commands).finish_non_exhaustive()
    }
}
