//! The port for `/metrics`, `/livez` and `/readyz`.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{ACCEPT, ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use prometheus_client::encoding::prometheus_text;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use crate::admin::health::Health;
use crate::config::Config;
use crate::error::{ReadError, StartError};
use crate::node::metrics::text_of;
use crate::server::service::{Backend, ClientService};

/// The server. It ends with its last clone.
#[derive(Clone)]
pub(crate) struct HttpPort {
    address: SocketAddr,
    /// Has the one task that accepts connections, until the port is closed.
    task: Arc<Mutex<JoinSet<()>>>,
}

/// Empty while the node reads its log.
type Slot<B> = Arc<OnceLock<Arc<B>>>;

impl HttpPort {
    /// Listens at the address in `config`, if it has one.
    pub(crate) async fn open<B: Backend>(
        config: &Config,
        node: Slot<B>,
    ) -> Result<Option<Self>, StartError> {
        let Some(address) = &config.http_address else { return Ok(None) };
        let failed = |source| StartError::Listen { address: address.clone(), source };
        let listener = TcpListener::bind(address.trim()).await.map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let mut task = JoinSet::new();
        task.spawn(accept(listener, node));
        Ok(Some(Self { address, task: Arc::new(Mutex::new(task)) }))
    }

    /// Frees the port.
    pub(crate) async fn close(self) {
        let mut task =
            std::mem::take(&mut *self.task.lock().unwrap_or_else(PoisonError::into_inner));
        task.shutdown().await;
    }

    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }
}

async fn accept<B: Backend>(listener: TcpListener, node: Slot<B>) {
    let mut tasks = JoinSet::new();
    // Oldest first.
    let mut connections: Vec<AbortHandle> = Vec::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process may have too many open files.
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        while tasks.try_join_next().is_some() {}
        connections.retain(|connection| !connection.is_finished());
        // Idle connections must not lock a probe out, because its supervisor would kill the node.
        if connections.len() >= CONNECTIONS_MAX {
            connections.remove(0).abort();
        }
        connections.push(tasks.spawn(serve(stream, Arc::clone(&node))));
    }
}

/// Answers one request.
async fn serve<B: Backend>(stream: TcpStream, node: Slot<B>) {
    let node = &node;
    let service = service_fn(|request| async move {
        Ok::<_, Infallible>(respond(node.get().map(Arc::as_ref), request).await)
    });
    let connection = http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        .max_buf_size(REQUEST_BYTES_MAX)
        .serve_connection(TokioIo::new(stream), service);
    // An error concerns only this caller.
    _ = timeout(CONNECTION_WITHIN, connection).await;
}

async fn respond<B: Backend>(node: Option<&B>, request: Request<Incoming>) -> Response<String> {
    if request.method() != Method::GET && request.method() != Method::HEAD {
        let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "use GET");
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
        return response;
    }
    let problem = match (request.uri().path(), node) {
        // A long log must not make a supervisor restart the node.
        ("/livez", None) => None,
        ("/livez", Some(node)) => {
            ClientService(node).check_liveness().await.err().map(str::to_owned)
        }
        ("/readyz", Some(node)) => match ClientService(node).health().await {
            Health { is_ready: true, reason: Some(remark), .. } => {
                return text(StatusCode::OK, &format!("ok, but {remark}"));
            }
            health => health.reason,
        },
        ("/metrics", Some(node)) => match metrics(node, accepts_open_metrics(&request)).await {
            Ok(response) => return response,
            Err(error) => Some(error.to_string()),
        },
        ("/readyz" | "/metrics", None) => Some("the node reads its log".to_owned()),
        _ => return text(StatusCode::NOT_FOUND, "the paths are /metrics, /livez and /readyz"),
    };
    match problem {
        None => text(StatusCode::OK, "ok"),
        Some(problem) => text(StatusCode::SERVICE_UNAVAILABLE, &problem),
    }
}

async fn metrics<B: Backend>(
    node: &B,
    is_open_metrics: bool,
) -> Result<Response<String>, ReadError> {
    if is_open_metrics {
        return Ok(response_of(OPEN_METRICS, text_of(&ClientService(node).registry().await?)));
    }
    // `promtool check metrics` and older collectors read only this format.
    let mut body = String::new();
    // Writing to a `String` cannot fail.
    _ = prometheus_text::encode(&mut body, &ClientService(node).registry().await?);
    Ok(response_of(PROMETHEUS_TEXT, body))
}

fn accepts_open_metrics(request: &Request<Incoming>) -> bool {
    let mut accepted = request.headers().get_all(ACCEPT).iter().filter_map(|it| it.to_str().ok());
    accepted.any(|types| types.contains("application/openmetrics-text"))
}

fn text(status: StatusCode, line: &str) -> Response<String> {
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

/// Few, because the log and the peers need files and sockets too.
const CONNECTIONS_MAX: usize = 64;

const REQUEST_BYTES_MAX: usize = 16 << 10;

/// A check of liveness takes up to 5 s.
const CONNECTION_WITHIN: Duration = Duration::from_secs(10);

const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
