//! Requests to a core, and the callers that wait for their outcomes.

use std::collections::BTreeMap;
use std::fmt;

use futures::channel::oneshot;
use quorate_core::{Certainty, Instant, Protocol, Reply, RequestId};
use thiserror::Error;

use crate::{Application, CommandError, Handle};

/// An [`Application`] for cores that deliver a reply to each request. It passes each reply to the
/// caller that waits for it: see [`Handle::call`].
///
/// # Examples
///
/// ```
/// # use std::convert::Infallible;
/// # use quorate_transport::quorate_core::{FetchId, WriteId};
/// # use quorate_transport::{Instant, Protocol};
/// use quorate_transport::quorate_core::{NoStorage, OutputOf, Outputs, Reply, RequestId};
/// use quorate_transport::{CallError, Callers, Driver, Network, NodeId, Tokio, drive};
///
/// /// A core that delivers `Reply<u64>`. Its implementation of `Protocol` is left out here.
/// #[derive(Default)]
/// struct Halver {
///     last_request: RequestId,
///     outputs: Outputs<OutputOf<Self>>,
/// }
///
/// impl Halver {
///     fn halve(&mut self, number: u64) -> Result<RequestId, &'static str> {
///         if number % 2 == 1 {
///             return Err("odd");
///         }
///         self.last_request.0 += 1;
///         self.outputs.deliver(Reply { request: self.last_request, outcome: number / 2 });
///         Ok(self.last_request)
///     }
/// }
/// # impl Protocol for Halver {
/// #     type Message = Infallible;
/// #     type Record = Infallible;
/// #     type Query = Infallible;
/// #     type Answer = Infallible;
/// #     type Delivery = Reply<u64>;
/// #     type Event = Infallible;
/// #     fn handle_message(&mut self, _: Instant, _: NodeId, _: Infallible) {}
/// #     fn handle_persisted(&mut self, _: Instant, _: WriteId) {}
/// #     fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}
/// #     fn handle_timeout(&mut self, _: Instant) {}
/// #     fn poll_output(&mut self) -> Option<OutputOf<Self>> {
/// #         self.outputs.poll()
/// #     }
/// #     fn poll_timeout(&self) -> Option<Instant> {
/// #         None
/// #     }
/// # }
///
/// #[tokio::main]
/// async fn main() {
///     let (driver, handle) = Driver::new(Halver::default(), Callers::<u64>::default(), 16);
///     tokio::spawn(drive(driver, Network::new().join(NodeId(1)), NoStorage, Tokio));
///
///     assert_eq!(handle.call(|core, _now| core.halve(8)).await, Ok(4));
///     assert_eq!(handle.call(|core, _now| core.halve(7)).await, Err(CallError::Refused("odd")));
/// }
/// ```
pub struct Callers<T> {
    waiting: BTreeMap<RequestId, oneshot::Sender<T>>,
}

/// Why a request has no outcome.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CallError<E> {
    /// The core rejected the request. Nothing has changed.
    #[error("rejected: {0}")]
    Refused(E),
    /// The request did not reach the core.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The driver ended before the core delivered the outcome. The request may have been carried
    /// out.
    #[error("the driver has ended, the outcome is unknown")]
    Ended,
}

impl<E> Certainty for CallError<E> {
    fn is_definite(&self) -> bool {
        !matches!(self, Self::Ended)
    }
}

impl<P: Protocol<Delivery = Reply<T>>, T: Send> Application<P> for Callers<T> {
    fn deliver(&mut self, reply: Reply<T>) {
        if let Some(caller) = self.waiting.remove(&reply.request) {
            // The caller may have dropped its future.
            _ = caller.send(reply.outcome);
        }
    }
}

impl<P: Protocol<Delivery = Reply<T>>, T: Send + 'static> Handle<P, Callers<T>> {
    /// Passes a request to the core, and waits for its outcome. If the future is dropped, the
    /// request is still carried out.
    ///
    /// # Errors
    ///
    /// [`CallError`] if the request was rejected, too many commands are waiting, or the driver has
    /// ended.
    pub async fn call<E: Send + 'static>(
        &self,
        command: impl FnOnce(&mut P, Instant) -> Result<RequestId, E> + Send + 'static,
    ) -> Result<T, CallError<E>> {
        let (caller, outcome) = oneshot::channel();
        let begun = self.with(move |core, callers, now| {
            let request = command(core, now)?;
            callers.waiting.insert(request, caller);
            Ok(())
        });
        begun?.await?.map_err(CallError::Refused)?;
        outcome.await.map_err(|_| CallError::Ended)
    }
}

impl<T> Default for Callers<T> {
    fn default() -> Self {
        Self { waiting: BTreeMap::new() }
    }
}

impl<T> fmt::Debug for Callers<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callers").field("waiting", &self.waiting.len()).finish()
    }
}
