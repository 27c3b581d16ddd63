//! A tower layer for the HTTP header `Idempotency-Key`.
//!
//! Source: Jena and Dalal, "The Idempotency-Key HTTP Header Field" (IETF draft), which specifies
//! the status codes.

mod body;
mod exchange;
mod key;
mod problem;
mod stored;

use std::fmt;
use std::ops::DerefMut;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{Request, Response};
use http_body::Body;
use sqlx::PgTransaction;
use tokio::sync::{Mutex, MutexGuard};
use tower_layer::Layer;
use tower_service::Service;

use self::exchange::{Begun, Exchange};
use self::key::Key;
use self::problem::Problem;
use crate::{Database, Error};

/// Runs each request in a transaction, and stores its response in that transaction under its
/// `Idempotency-Key`. The handler gets the transaction as the extension [`RequestTransaction`].
///
/// | request | response |
/// |---|---|
/// | a retry | the stored status, headers and body, and `Idempotent-Replayed: true` |
/// | no caller | 401 |
/// | a retry while the first request runs, on any replica | 409 |
/// | the same key with another method, path, query or body | 422 |
/// | no key; an empty one, a long one, or two | 400 |
/// | a body above `max_payload_bytes` | 413; 500 if it is that of the response |
/// | the database fails, or the commit has a conflict | 503: retry with the same key |
/// | a deferred constraint fails, the handler ignores an error, a right is missing | 500 |
/// | `GET`, `HEAD`, `OPTIONS`, `TRACE` | passes through, without a transaction |
///
/// | the handler answers | its changes | a retry |
/// |---|---|---|
/// | below 400 | commit | gets the response |
/// | 401, 403, 408, 409, 425, 429, 5xx; it panics or is dropped | roll back | runs again |
/// | another 4xx | roll back | gets the response |
///
/// `Set-Cookie` and header values that are marked as sensitive are neither stored nor replayed.
///
/// Do not put this layer on routes that call [`Database::guard`] for a saga. A 4xx response would
/// roll back the refusal that the guard has to store.
///
/// Put authentication and compression outside of this layer, because a replayed request never
/// reaches the inner service. In axum, add the layer after `Router::nest`, which hides the start of
/// the path. Bodies are buffered, and their trailers are dropped. When the layer itself responds
/// with 500 or 503, the cause is in the response extension `Arc<Error>`.
///
/// # Examples
///
/// ```no_run
/// use axum::http::StatusCode;
/// use axum::routing::post;
/// use axum::{Extension, Router};
/// use quorate_postgres::Database;
/// use quorate_postgres::http::{IdempotencyLayer, RequestTransaction};
///
/// fn routes(database: &Database) -> Router {
///     let layer = IdempotencyLayer::new(database, |request| {
///         request.headers.get("x-api-key").map(|key| key.as_bytes().to_vec())
///     });
///     Router::new().route("/notes", post(add_note)).layer(layer)
/// }
///
/// async fn add_note(tx: Extension<RequestTransaction>, text: String) -> Result<(), StatusCode> {
///     let mut tx = tx.lock().map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)?;
///     let insert = sqlx::query("insert into notes values ($1)").bind(text);
///     insert.execute(&mut **tx).await.map_err(|_| StatusCode::SERVICE_UNAVAILABLE)?;
///     Ok(())
/// }
/// ```
#[derive(Clone)]
#[must_use]
pub struct IdempotencyLayer {
    database: Database,
    caller: Arc<Identify>,
    summarize: Option<Arc<Summarize>>,
    /// A percent-encoded URL, which is safe to embed in JSON and in a header.
    documentation: Arc<str>,
    requires_key: bool,
    requires_caller: bool,
    /// The statement that begins each transaction.
    begin: &'static str,
    idle_timeout: Duration,
}

/// Returns the user or tenant of a request.
type Identify = dyn Fn(&Parts) -> Option<Vec<u8>> + Send + Sync;
/// Reduces a request body to the bytes that must be equal in every retry.
type Summarize = dyn Fn(&Parts, &[u8]) -> Vec<u8> + Send + Sync;

/// The service of an [`IdempotencyLayer`]. Both of its body types must implement `From<Bytes>`, as
/// the body of axum does.
#[derive(Clone, Debug)]
pub struct Idempotency<S> {
    layer: IdempotencyLayer,
    inner: S,
}

/// The transaction of a request. The layer ends it after the handler has answered.
///
/// Make all changes through this transaction. Changes on a second connection do not commit with the
/// response, and taking one can deadlock when requests hold the whole pool. If you use
/// `set local role`, reset the role before the handler returns.
#[derive(Clone, Debug)]
pub struct RequestTransaction(Arc<Mutex<Option<PgTransaction<'static>>>>);

impl IdempotencyLayer {
    /// Makes a layer that requires a key and a caller.
    ///
    /// `caller` returns the user or tenant of a request. Keys are scoped to their caller, so
    /// callers cannot read each other's responses. Use a value that stays the same across retries,
    /// unlike an access token that may be refreshed. An empty value counts as `None`. Only hashes
    /// of the caller and the key are stored.
    pub fn new(
        database: &Database,
        caller: impl Fn(&Parts) -> Option<Vec<u8>> + Send + Sync + 'static,
    ) -> Self {
        let idle_timeout = Duration::from_secs(60);
        Self {
            database: database.clone(),
            caller: Arc::new(caller),
            summarize: None,
            documentation: problem::DRAFT.into(),
            requires_key: true,
            requires_caller: true,
            begin: "begin",
            idle_timeout,
        }
    }

    /// Accepts keys without a caller, as on a sign-up form. These keys share one scope, so any
    /// client that sends the same key and request gets the same response.
    pub fn anonymous(self) -> Self {
        Self { requires_caller: false, ..self }
    }

    /// Accepts requests without a key. They need no caller and get a transaction, but each retry
    /// runs again.
    pub fn with_optional_key(self) -> Self {
        Self { requires_key: false, ..self }
    }

    /// Compares requests by the result of `summarize` instead of their body. Use it if a retry may
    /// differ in its bytes, as in the order of JSON fields or in a multipart boundary. The method,
    /// the path and the query are still compared.
    ///
    /// Enable this on all replicas at once. A replica without it responds with 422 to the retry of
    /// a request that another replica has summarized.
    pub fn with_fingerprint(
        self,
        summarize: impl Fn(&Parts, &[u8]) -> Vec<u8> + Send + Sync + 'static,
    ) -> Self {
        Self { summarize: Some(Arc::new(summarize)), ..self }
    }

    /// Sets the page that explains your keys. Errors about a key link to it, in `type` and in the
    /// header `Link`. Default: the IETF draft.
    pub fn with_documentation(self, url: &str) -> Self {
        Self { documentation: problem::percent_encode(url).into(), ..self }
    }

    /// Sets the statement that begins a transaction, such as `begin isolation level serializable`.
    pub fn with_begin(self, begin: &'static str) -> Self {
        Self { begin, ..self }
    }

    /// Sets how long a handler may be idle between two statements, up to 1 day. After that, the
    /// database rolls back the transaction, so a hung replica cannot hold a key. Default: 60 s.
    pub fn with_idle_timeout(self, idle_timeout: Duration) -> Self {
        Self { idle_timeout, ..self }
    }
}

impl RequestTransaction {
    /// Borrows the transaction. Pass `&mut **tx` to sqlx, and `&mut tx` to this crate.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if it is borrowed already, or if the handler has answered.
    pub fn lock(&self) -> Result<impl DerefMut<Target = PgTransaction<'static>>, Error> {
        let slot = self
            .0
            .try_lock()
            .map_err(|_| Error::Invalid("the transaction is borrowed: drop its first guard"))?;
        MutexGuard::try_map(slot, Option::as_mut)
            .map_err(|_| Error::Invalid("the transaction has ended with the response"))
    }
}

impl<S> Layer<S> for IdempotencyLayer {
    type Service = Idempotency<S>;

    fn layer(&self, inner: S) -> Idempotency<S> {
        Idempotency { layer: self.clone(), inner }
    }
}

impl<S, B, R> Service<Request<B>> for Idempotency<S>
where
    S: Service<Request<B>, Response = Response<R>, Future: Send, Error: Send>
        + Clone
        + Send
        + 'static,
    B: Body + From<Bytes> + Send + 'static,
    R: Body + From<Bytes> + Send + 'static,
{
    type Response = Response<R>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<R>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        if request.method().is_safe() {
            return self.inner.call(request).boxed();
        }

        // `poll_ready` applied to `self` and not to its clones, so move the original into the
        // future and leave a clone behind.
        let clone = self.clone();
        let Self { layer, mut inner } = std::mem::replace(self, clone);
        let serve = async move {
            let respond = |problem: Problem| problem.into_response(&layer.documentation);
            let (key, mut request) = match Key::read(&layer, request).await {
                Ok(read) => read,
                Err(problem) => return Ok(respond(problem)),
            };
            let exchange = match Exchange::begin(&layer, key).await {
                Ok(Begun::Run(exchange)) => exchange,
                Ok(Begun::Replay(response)) => return Ok(response.map(R::from)),
                Err(problem) => return Ok(respond(problem)),
            };

            request.extensions_mut().insert(exchange.transaction());
            let response = inner.call(request).await?;
            Ok(exchange.end(response).await.unwrap_or_else(respond))
        };
        serve.boxed()
    }
}

impl fmt::Debug for IdempotencyLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdempotencyLayer")
            .field("requires_key", &self.requires_key)
            .field("idle_timeout", &self.idle_timeout)
            .finish_non_exhaustive()
    }
}
