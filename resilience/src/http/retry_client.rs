//! Retries and a breaker for clients with their own request and response types, such as reqwest.

use std::convert::identity;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode};
use http_body::Body;
use tower_service::Service;

use super::response::{admit, is_failure, report};
use super::rules::Rules;
use super::{BoxError, BoxFuture, ReplayBody, RetryLayer};
use crate::{Breaker, Error};

/// Adds the retries of a [`RetryLayer`], and optionally a [`Breaker`], to a client of reqwest.
///
/// It takes and returns the types of the client: `RetryClient<reqwest::Request, reqwest::Response,
/// reqwest::Error>`. This crate does not depend on reqwest, so the constructor needs two functions
/// of it. Clones share the client and the breaker.
///
/// # Examples
///
/// ```text
/// let client = reqwest::Client::new();
/// let guarded = RetryClient::new(client.clone(), Body::wrap, |it| (it.status(), it.headers()))
///     .with_breaker(Breaker::new(5, Duration::from_secs(30)));
/// let page = guarded.execute(client.get(url).build()?).await?.text().await?;
/// ```
#[doc(alias = "reqwest")]
pub struct RetryClient<Q, R, E> {
    rules: Arc<Rules>,
    /// Converts a request, and reads ahead up to the given number of bytes.
    convert: fn(Q, usize) -> Result<Request<ReplayBody>, E>,
    sender: Sender<R, E>,
}

impl<Q, R: Send + 'static, E: Send + 'static> RetryClient<Q, R, E> {
    /// Wraps `client`, with the default retries and no breaker. `wrap_body` makes a streaming body
    /// of the client, and `head_of` returns the status and the headers of its response.
    pub fn new<S, B>(
        client: S,
        wrap_body: fn(ReplayBody) -> B,
        head_of: fn(&R) -> (StatusCode, &HeaderMap),
    ) -> Self
    where
        S: Service<Q, Response = R, Error = E, Future: Send> + Clone + Send + Sync + 'static,
        Q: TryFrom<Request<B>, Error = E> + TryInto<Request<B>, Error = E> + Send + 'static,
        B: Body<Error: Into<BoxError>> + From<Bytes> + Send + 'static,
    {
        let send = move |request: Request<ReplayBody>| -> BoxFuture<_> {
            let mut client = client.clone();
            // reqwest follows the redirects 307 and 308 only if the body is no stream.
            let request = request.map(|body| match body.to_bytes() {
                Some(bytes) => B::from(bytes),
                None => wrap_body(body),
            });

            Box::pin(async move {
                poll_fn(|cx| client.poll_ready(cx)).await?;
                let original = client.call(Q::try_from(request)?).await?;

                let (status, headers) = head_of(&original);
                let mut response = Response::new(());
                *response.status_mut() = status;
                *response.headers_mut() = headers.clone();
                Ok(response.map(|()| original))
            })
        };

        let convert = |request: Q, max_bytes| {
            let request: Request<B> = request.try_into()?;
            Ok(request.map(|body| ReplayBody::read_ahead(body, max_bytes)))
        };
        let sender = Sender { send: Arc::new(send), breaker: None, is_permanent: |_| false };
        Self { rules: RetryLayer::default().rules, convert, sender }
    }

    /// Uses the settings of `retries`.
    #[must_use]
    pub fn with_retries(self, retries: RetryLayer) -> Self {
        Self { rules: retries.rules, ..self }
    }

    /// Sends each attempt through `breaker`. Errors and the statuses 5xx count as failures.
    #[must_use]
    pub fn with_breaker(mut self, breaker: Breaker) -> Self {
        self.sender.breaker = Some(breaker);
        self
    }

    /// Names the errors that a request causes itself, such as a wrong URL. They are not retried,
    /// and do not count against the breaker. For reqwest, pass
    /// `|error| error.is_builder() || error.is_redirect()`.
    #[must_use]
    pub fn permanent_if(mut self, is_permanent: fn(&E) -> bool) -> Self {
        self.sender.is_permanent = is_permanent;
        self
    }

    /// Sends `request`, and returns the last response, whatever its status.
    ///
    /// # Errors
    ///
    /// [`Error::Inner`] with the last error of the client, or [`Error::Rejected`] if the breaker
    /// has rejected the first attempt.
    #[must_use = "nothing is sent until the future is awaited"]
    pub fn execute(&self, request: Q) -> BoxFuture<Result<R, Error<E>>> {
        let request = (self.convert)(request, self.rules.max_body_bytes);
        let rules = Arc::clone(&self.rules);
        let sender = self.sender.clone();

        Box::pin(async move {
            let request = request.map_err(Error::Inner)?;
            let response = rules.send(sender, request, identity).await.map_err(Error::Inner)?;
            response.into_body()
        })
    }
}

impl<Q, R: Send + 'static, E: Send + 'static> Service<Q> for RetryClient<Q, R, E> {
    type Response = R;
    type Error = Error<E>;
    type Future = BoxFuture<Result<R, Error<E>>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error<E>>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Q) -> Self::Future {
        self.execute(request)
    }
}

impl<Q, R, E> Clone for RetryClient<Q, R, E> {
    fn clone(&self) -> Self {
        Self { rules: Arc::clone(&self.rules), convert: self.convert, sender: self.sender.clone() }
    }
}

impl<Q, R, E> fmt::Debug for RetryClient<Q, R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RetryClient").field("rules", &self.rules).finish_non_exhaustive()
    }
}

/// Makes single attempts. The response of the client travels as the body of an `http::Response`,
/// because a conversion would lose its URL. An error that ends all attempts travels there too.
struct Sender<R, E> {
    send: Arc<SendOnce<R, E>>,
    breaker: Option<Breaker>,
    is_permanent: fn(&E) -> bool,
}

type SendOnce<R, E> =
    dyn Fn(Request<ReplayBody>) -> BoxFuture<Result<Response<R>, E>> + Send + Sync;

impl<R: Send + 'static, E: Send + 'static> Service<Request<ReplayBody>> for Sender<R, E> {
    type Response = Response<Result<R, Error<E>>>;
    type Error = E;
    type Future = BoxFuture<Result<Self::Response, E>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), E>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<ReplayBody>) -> Self::Future {
        let call = (self.send)(request);
        let permit = self.breaker.as_ref().map(admit);
        let is_permanent = self.is_permanent;

        Box::pin(async move {
            let mut permit = match permit.transpose() {
                Ok(permit) => permit,
                Err(rejected) => {
                    let mut response = Response::new(Err(Error::Rejected(rejected)));
                    response.extensions_mut().insert(rejected);
                    return Ok(response);
                }
            };

            match call.await {
                // This says nothing about the server.
                Err(error) if is_permanent(&error) => {
                    report(&mut permit, None);
                    Ok(Response::new(Err(Error::Inner(error))))
                }
                result => {
                    report(&mut permit, Some(result.as_ref().map_or(true, is_failure)));
                    Ok(result?.map(Ok))
                }
            }
        })
    }
}

impl<R, E> Clone for Sender<R, E> {
    fn clone(&self) -> Self {
        Self { send: Arc::clone(&self.send), breaker: self.breaker.clone(), ..*self }
    }
}
