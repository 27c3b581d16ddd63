//! The parts of HTTP that all servers and clients of the shop share.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::{Body as _, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::client::legacy::{self, connect::HttpConnector};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use quorate_systems::{Failure, accept};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio::time::timeout;

/// A response with its whole body.
pub(crate) type Response = hyper::Response<Bytes>;

/// An error response of one line.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    pub(crate) text: String,
}

#[derive(Debug, Error)]
pub(crate) enum BodyError {
    #[error("the body is longer than {0} bytes")]
    TooLarge(usize),
    #[error("the body is incomplete")]
    Incomplete,
}

/// A plain client that keeps its connections. It has no retries and no timeouts.
#[derive(Clone, Debug)]
pub(crate) struct Client(legacy::Client<HttpConnector, Full<Bytes>>);

impl Client {
    pub(crate) fn new() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let mut builder = legacy::Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(CLIENT_IDLE_MAX);
        Self(builder.pool_max_idle_per_host(IDLE_CONNECTIONS_MAX).build(connector))
    }

    pub(crate) async fn send(&self, request: Request<Bytes>) -> Result<Response, Failure> {
        let (head, body) = self.0.request(request.map(Full::new)).await?.into_parts();
        Ok(Response::from_parts(head, read_body(body, RESPONSE_BYTES_MAX).await?))
    }
}

impl Problem {
    pub(crate) fn new(status: StatusCode, text: impl ToString) -> Self {
        Self { status, text: text.to_string() }
    }

    pub(crate) fn bad_request(text: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, text)
    }

    pub(crate) fn not_found(text: impl ToString) -> Self {
        Self::new(StatusCode::NOT_FOUND, text)
    }

    pub(crate) fn unavailable(text: impl ToString) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, text)
    }
}

impl From<BodyError> for Problem {
    fn from(error: BodyError) -> Self {
        match error {
            BodyError::TooLarge(_) => Self::new(StatusCode::PAYLOAD_TOO_LARGE, error),
            BodyError::Incomplete => Self::bad_request(error),
        }
    }
}

impl From<Problem> for Response {
    fn from(problem: Problem) -> Self {
        text(problem.status, &problem.text)
    }
}

/// Answers the requests of all connections. Never ends.
pub(crate) async fn serve<F: Future<Output = Response> + Send + 'static>(
    listener: TcpListener,
    respond: impl Fn(Request<Incoming>) -> F + Clone + Send + Sync + 'static,
) {
    accept(listener, |stream| serve_connection(stream, respond.clone())).await;
}

/// Answers the requests of one connection. A request runs to its end even if its caller leaves.
pub(crate) async fn serve_connection<F: Future<Output = Response> + Send>(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    respond: impl Fn(Request<Incoming>) -> F,
) {
    let respond = &respond;
    let service =
        service_fn(
            |request| async move { Ok::<_, Infallible>(respond(request).await.map(Full::new)) },
        );
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(SERVER_IDLE_MAX)
        .max_buf_size(HEAD_BYTES_MAX)
        .half_close(true)
        .writev(false)
        .serve_connection(TokioIo::new(stream), service);
    // An error concerns only this caller.
    _ = connection.await;
}

pub(crate) async fn read_body(body: Incoming, max_bytes: usize) -> Result<Bytes, BodyError> {
    if body.is_end_stream() {
        return Ok(Bytes::new());
    }
    if body.size_hint().lower() > max_bytes as u64 {
        return Err(BodyError::TooLarge(max_bytes));
    }
    match Limited::new(body, max_bytes).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(BodyError::TooLarge(max_bytes)),
        Err(_) => Err(BodyError::Incomplete),
    }
}

/// A server that answers before it has the body must close the connection. Its caller may then see
/// only the close, and not the answer.
pub(crate) async fn buffer(request: Request<Incoming>) -> Result<Request<Bytes>, Problem> {
    let (head, body) = request.into_parts();
    let body = timeout(BODY_WITHIN, read_body(body, REQUEST_BYTES_MAX)).await;
    Ok(Request::from_parts(head, body.unwrap_or(Err(BodyError::Incomplete))?))
}

pub(crate) fn parse_json<T: DeserializeOwned>(body: &[u8]) -> Result<T, Problem> {
    // Some editors begin a file with a byte order mark.
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    serde_json::from_slice(body)
        .map_err(|error| Problem::bad_request(format_args!("the JSON is invalid: {error}")))
}

pub(crate) fn text(status: StatusCode, line: &str) -> Response {
    typed(status, "text/plain; charset=utf-8", format!("{line}\n"))
}

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Response {
    let mut body = serde_json::to_vec(value).expect("all keys of the shop's maps are texts");
    body.push(b'\n');
    typed(status, "application/json", body)
}

pub(crate) fn typed(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// A request with this header may be repeated.
pub(crate) static IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
pub(crate) const REQUEST_BYTES_MAX: usize = 64 << 10;
pub(crate) const RESPONSE_BYTES_MAX: usize = 1 << 20;
/// For each server.
pub(crate) const IDLE_CONNECTIONS_MAX: usize = 512;
/// Clients close idle connections before their servers do, so that no request meets a close.
pub(crate) const CLIENT_IDLE_MAX: Duration = Duration::from_secs(30);
const SERVER_IDLE_MAX: Duration = Duration::from_secs(60);
const HEAD_BYTES_MAX: usize = 32 << 10;
const BODY_WITHIN: Duration = Duration::from_secs(10);
