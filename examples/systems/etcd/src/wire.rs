//! The port for clients: TLS, HTTP/1.1 and HTTP/2, and the choice between gRPC and JSON.

mod authority;
pub(crate) mod connection;
mod framing;
mod gateway;
mod grpc;
pub(crate) mod method;
mod probes;
mod requests;
pub(crate) mod tls;

use std::convert::Infallible;
use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{BoxStream, Stream, StreamExt as _};
use http_body_util::{Either, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;

use self::authority::Repaired;
use self::connection::{Caller, Connection};
use self::tls::Tls;
use crate::member::Member;

type Frames = BoxStream<'static, Result<Frame<Bytes>, Infallible>>;
type Response = hyper::Response<Either<Full<Bytes>, StreamBody<Frames>>>;

/// An open port of a member.
pub(crate) struct Port {
    pub(crate) listener: TcpListener,
    pub(crate) tls: Option<Arc<Tls>>,
    pub(crate) service: Service,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Service {
    Clients,
    /// Only the metrics and the health, for callers that may not see the keys.
    Probes,
}

/// Answers the callers of `port`. Never ends.
pub(crate) async fn serve(member: Arc<Member>, port: Port) {
    let Port { listener, tls, service } = port;
    let serve = move |stream| {
        let caller = Connection::new(Arc::clone(&member));
        let tls = tls.clone();
        async move {
            let Some(tls) = tls else { return serve_http(caller, stream, service).await };
            if let Some(stream) = tls.accept(stream).await {
                Box::pin(serve_http(caller, stream, service)).await;
            }
        }
    };
    match service {
        Service::Clients => quorate_systems::accept(listener, serve).await,
        Service::Probes => quorate_systems::accept_probes(listener, serve).await,
    }
}

async fn serve_http(
    caller: Caller,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    service: Service,
) {
    let service =
        service_fn(move |request| Box::pin(respond(Arc::clone(&caller), request, service)));
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().max_buf_size(64 << 10);
    builder
        .http2()
        .auto_date_header(false)
        .max_concurrent_streams(STREAMS_MAX)
        // After a pause of this process, all calls of a client may have been canceled.
        .max_pending_accept_reset_streams(STREAMS_MAX as usize)
        // A stream whose requests wait must leave room for the others.
        .initial_stream_window_size(256 << 10)
        .initial_connection_window_size(16 << 20)
        .max_send_buf_size(32 << 10);
    // An error concerns only this client.
    _ = builder.serve_connection(TokioIo::new(Repaired::new(stream)), service).await;
}

async fn respond(
    caller: Caller,
    request: Request<Incoming>,
    service: Service,
) -> Result<Response, Infallible> {
    if service == Service::Probes {
        return Ok(Box::pin(probes::respond(&caller.member, request.uri())).await);
    }

    let content_type = request.headers().get(CONTENT_TYPE);
    Ok(if content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/grpc")) {
        grpc::respond(caller, request).await
    } else if request.uri().path().starts_with("/v3") {
        Box::pin(gateway::respond(caller, request)).await
    } else {
        Box::pin(probes::respond(&caller.member, request.uri())).await
    })
}

fn whole(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Either::Left(Full::new(body.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

fn streamed(
    content_type: &'static str,
    frames: impl Stream<Item = Frame<Bytes>> + Send + 'static,
) -> Response {
    let frames: Frames = frames.map(Ok).boxed();
    whole(StatusCode::OK, content_type, "").map(|_| Either::Right(StreamBody::new(frames)))
}

const JSON: &str = "application/json";

/// The concurrent calls of one connection. Further ones wait in the client.
const STREAMS_MAX: u32 = 4096;
