//! A connection to a server. It has no task: the request that uses it also drives it, which saves
//! two switches between tasks for each request.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::task::{Context, Waker};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body_util::Full;
use hyper::Request;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::coop::unconstrained;

use super::headers;
use crate::http::{self, BodyError, RESPONSE_BYTES_MAX, Response};

pub(super) struct Connection {
    sender: SendRequest<Full<Bytes>>,
    driver: Driver,
}

#[derive(Debug, Error)]
pub(super) enum CallError {
    #[error("no connection was made: {0}")]
    NotSent(#[from] io::Error),
    #[error("the connection has ended without a valid response")]
    NoResponse,
    #[error("the response has an upgrade or a transfer coding that the proxy lacks")]
    Unsupported,
    #[error(transparent)]
    Body(#[from] BodyError),
}

/// Reads and writes the socket. `None` once the connection has ended.
struct Driver(Option<BoxFuture<'static, ()>>);

impl Connection {
    pub(super) async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> io::Result<Self> {
        // Bodies are small, so one buffer is faster than a list of them.
        let handshake = http1::Builder::new().writev(false).handshake(TokioIo::new(stream));
        let (sender, driver) = handshake.await.map_err(io::Error::other)?;
        Ok(Self { sender, driver: Driver(Some(driver.map(drop).boxed())) })
    }

    /// Returns whether an idle connection is still open.
    pub(super) fn is_usable(&mut self) -> bool {
        self.driver.poll(&mut Context::from_waker(Waker::noop()));
        self.sender.is_ready()
    }

    pub(super) fn exchange(
        mut self,
        request: Request<Full<Bytes>>,
    ) -> impl Future<Output = Result<(Self, Response), CallError>> {
        let response = self.sender.send_request(request);
        async move {
            let response = self.driver.drive(response).await.map_err(|_| CallError::NoResponse)?;
            let (mut head, body) = response.into_parts();
            headers::prepare_response(&mut head)?;
            let body = self.driver.drive(http::read_body(body, RESPONSE_BYTES_MAX)).await?;
            Ok((self, Response::from_parts(head, body)))
        }
    }
}

impl Driver {
    /// Only the driver lets `work` advance, and `work` is polled after it. A waker for `work` would
    /// therefore only make the task wake itself.
    async fn drive<T>(&mut self, work: impl Future<Output = T>) -> T {
        // Without a waker, a pause for the fairness of tokio would never end.
        let mut work = pin!(unconstrained(work));
        poll_fn(|cx| {
            self.poll(cx);
            work.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        })
        .await
    }

    fn poll(&mut self, cx: &mut Context<'_>) {
        if let Some(driver) = &mut self.0
            && driver.as_mut().poll(cx).is_ready()
        {
            // Dropping it fails the request that waits for its response.
            self.0 = None;
        }
    }
}
