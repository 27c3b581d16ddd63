//! The client as a service of tower.

use std::task::{Context, Poll};

use futures::future::BoxFuture;
use tower_service::Service;

use super::{Client, Request, RequestError, Response};

/// Sends the body of a [`Request`] with its context, as [`Client::call_in`] does.
///
/// [`Request::new`] sets no deadline: set `context.until`, or add a layer with a timeout. Dropping
/// the future cancels the request. The service is always ready, because a client connects again by
/// itself, and reports [`Cause::Full`](super::Cause::Full) for each call.
///
/// Both this trait and `Client` have a method `call`. On a client without layers, write
/// `Service::call(&mut client, request)`.
impl Service<Request> for Client {
    type Response = Response;
    type Error = RequestError;
    type Future = BoxFuture<'static, Result<Response, RequestError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), RequestError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let client = self.clone();
        Box::pin(async move { client.call_in(&request.context, request.body).await })
    }
}
