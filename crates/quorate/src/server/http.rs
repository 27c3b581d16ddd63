//! A small HTTP server for `/metrics`, `/livez` and `/readyz`, used by hosts and standalone nodes.

mod io;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, RemoteHandle};
use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::{AnyListener, AnyRuntime, AnyStream};

pub(crate) use self::io::Compat;

/// The source of the monitoring pages. Implemented by hosts and standalone nodes.
pub(crate) trait Pages: Send + Sync + 'static {
    fn page<'a>(&'a self, path: &'a str, accepts_open_metrics: bool) -> BoxFuture<'a, Page>;
}

#[derive(Debug)]
pub(crate) enum Page {
    /// Status 200, with a line of text.
    Passed(String),
    /// Status 503, with the reason.
    Failed(String),
    PrometheusText(String),
    OpenMetrics(String),
    NotFound,
}

/// A bound port. It answers requests once `serve` is called.
pub(crate) struct HttpPort {
    runtime: AnyRuntime,
    listener: Box<dyn AnyListener>,
    pub(crate) address: SocketAddr,
}

impl HttpPort {
    pub(crate) async fn open(runtime: &AnyRuntime, address: &str) -> std::io::Result<Self> {
        let (listener, address) = runtime.listen(runtime.resolve(address).await?)?;
        Ok(Self { runtime: runtime.clone(), listener, address })
    }

    /// Answers requests. Dropping the future frees the port.
    pub(crate) fn serve(self, pages: Arc<dyn Pages>) -> BoxFuture<'static, ()> {
        self.keep_accepting(pages).boxed()
    }

    async fn keep_accepting(self, pages: Arc<dyn Pages>) {
        // Oldest first. Dropping a handle closes its connection.
        let mut connections: VecDeque<RemoteHandle<()>> = VecDeque::new();
        loop {
            let Ok((stream, _)) = self.runtime.accept(&self.listener).await else {
                // The process may have too many open files.
                self.runtime.sleep(ACCEPT_PAUSE).await;
                continue;
            };

            // At the limit, close the oldest connection. If idle connections could lock out a
            // liveness probe, the supervisor would kill the process.
            connections.retain_mut(|connection| connection.now_or_never().is_none());
            if connections.len() >= CONNECTIONS_MAX {
                connections.pop_front();
            }

            let answering = answer_once(stream, Arc::clone(&pages), self.runtime.clone());
            let (task, handle) = answering.remote_handle();
            self.runtime.spawn(task);
            connections.push_back(handle);
        }
    }
}

impl fmt::Debug for HttpPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HttpPort").field(&self.address).finish()
    }
}

async fn answer_once(stream: AnyStream, pages: Arc<dyn Pages>, runtime: AnyRuntime) {
    let service = service_fn(move |request| respond(Arc::clone(&pages), &request));
    let connection = http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .max_buf_size(REQUEST_BYTES_MAX)
        .serve_connection(Compat(stream), service);
    // An error concerns only this caller.
    _ = runtime.within(CONNECTION_WITHIN, connection).await;
}

pub(crate) fn respond<B>(
    pages: Arc<dyn Pages>,
    request: &Request<B>,
) -> BoxFuture<'static, Result<Response<String>, Infallible>> {
    let is_read = request.method() == Method::GET || request.method() == Method::HEAD;
    let path = request.uri().path().to_owned();
    let mut accepted =
        request.headers().get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let accepts_open_metrics = accepted.any(|types| types.contains("application/openmetrics-text"));

    Box::pin(async move {
        if !is_read {
            let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use GET");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return Ok(response);
        }
        Ok(match pages.page(&path, accepts_open_metrics).await {
            Page::Passed(line) => text(StatusCode::OK, &line),
            Page::Failed(reason) => text(StatusCode::SERVICE_UNAVAILABLE, &reason),
            Page::PrometheusText(body) => response_of(PROMETHEUS_TEXT, body),
            Page::OpenMetrics(body) => response_of(OPEN_METRICS, body),
            Page::NotFound => {
                text(StatusCode::NOT_FOUND, "the paths are /metrics, /livez and /readyz")
            }
        })
    })
}

pub(crate) fn text(status: StatusCode, line: &str) -> Response<String> {
    let mut response = response_of("text/plain; charset=utf-8", format!("{line}\n"));
    *response.status_mut() = status;
    response
}

fn response_of(content_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PROMETHEUS_TEXT: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Kept low, to leave file descriptors for the log and the peers.
const CONNECTIONS_MAX: usize = 64;

const REQUEST_BYTES_MAX: usize = 16 << 10;

/// The lifetime of a connection. It must exceed the 5 s that a liveness check can take.
const CONNECTION_WITHIN: Duration = Duration::from_secs(10);

const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
