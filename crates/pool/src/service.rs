//! A pool as a service of tower.

use std::task::{Context, Poll};

use futures_core::future::BoxFuture;
use quorate_core::Runtime;
use quorate_transport::rpc::Response;
use tower_service::Service;

use crate::{Call, CallError, Pool};

/// Makes calls as [`Pool::call`] does. The pool is always ready, because its limits belong to the
/// member that a call chooses. It retries by itself, so add no layer that retries.
impl<R: Runtime> Service<Call> for Pool<R> {
    type Response = Response;
    type Error = CallError;
    type Future = BoxFuture<'static, Result<Response, CallError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), CallError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, call: Call) -> Self::Future {
        let pool = self.clone();
        Box::pin(async move { Self::call(&pool, call).await })
    }
}
