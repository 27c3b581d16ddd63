//! The port of `--http`.

use std::convert::Infallible;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::accept_probes;

/// The answers of a node to its monitoring. An error is sent with the status 503.
pub trait Probes: Clone + Send + Sync + 'static {
    /// Answers `/livez`.
    fn liveness(&self) -> impl Future<Output = Result<(), String>> + Send;

    /// Answers `/readyz`, with one line.
    fn readiness(&self) -> impl Future<Output = Result<String, String>> + Send;

    /// Answers `/metrics`.
    fn metrics(&self) -> impl Future<Output = Result<String, String>> + Send;
}

/// Answers one request on each connection. Never ends.
pub async fn serve_probes(port: TcpListener, probes: impl Probes) {
    accept_probes(port, move |stream| serve(probes.clone(), stream)).await;
}

async fn serve(probes: impl Probes, stream: TcpStream) {
    let probes = &probes;
    let service = service_fn(|it| async move { Ok::<_, Infallible>(respond(probes, it).await) });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .max_buf_size(REQUEST_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    // An error concerns only this caller.
    _ = timeout(CONNECTION_MAX, connection).await;
}

async fn respond(probes: &impl Probes, request: Request<Incoming>) -> Response<String> {
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        let mut response = line(StatusCode::METHOD_NOT_ALLOWED, "use GET");
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    let outcome = match request.uri().path() {
        "/livez" => match timeout(LIVE_WITHIN, probes.liveness()).await {
            Ok(outcome) => outcome.map(|()| line(StatusCode::OK, "ok")),
            Err(_) => Err("the node does not answer".to_owned()),
        },
        "/readyz" => probes.readiness().await.map(|text| line(StatusCode::OK, &text)),
        "/metrics" => probes.metrics().await.map(|text| response(OPEN_METRICS, text)),
        _ => Ok(line(StatusCode::NOT_FOUND, "the paths are /metrics, /livez and /readyz")),
    };
    outcome.unwrap_or_else(|problem| line(StatusCode::SERVICE_UNAVAILABLE, &problem))
}

fn line(status: StatusCode, text: &str) -> Response<String> {
    let mut response = response("text/plain; charset=utf-8", format!("{text}\n"));
    *response.status_mut() = status;
    response
}

fn response(content_type: &'static str, body: String) -> Response<String> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// The time in which a live node answers.
pub const LIVE_WITHIN: Duration = Duration::from_secs(5);

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const REQUEST_BYTES_MAX: usize = 16 << 10;
const CONNECTION_MAX: Duration = Duration::from_secs(10);
