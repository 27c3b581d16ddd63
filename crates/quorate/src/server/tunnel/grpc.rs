//! Tunnels a byte stream through the bidirectional gRPC call `/quorate.v1.Host/Connect`.
//!
//! Each message is a raw chunk of the stream, not a protobuf.

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use futures::channel::{mpsc, oneshot};
use futures::future::{BoxFuture, FutureExt as _, Ready, Shared, ready, select};
use futures::stream::BoxStream;
use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _};
use hyper::body::Incoming;
use hyper::client::conn::http2::{self, SendRequest};
use hyper::http::uri::PathAndQuery;
use hyper::rt::Executor;
use hyper::{Request, Response};
use quorate_core::Runtime as _;
use quorate_transport::any_runtime::{AnyRuntime, AnyStream};
use quorate_transport::directory::StartError;
use tonic::body::Body;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::server::{NamedService, StreamingService};
use tonic::{Code, Status, Streaming};
use tower_service::Service;

use super::entrance::Entrance;
use super::stream::{MESSAGE_BYTES_MAX, MessageStream};
use crate::server::Host;
use crate::server::http::Compat;

/// A service of tonic 0.14 through which peers and clients reach a host. See
/// [`Host::grpc_service`].
#[derive(Clone, Debug)]
pub struct GrpcService {
    entrance: Entrance,
}

impl Host {
    /// Returns a service through which peers, clients and the `quorate` tool reach this host on
    /// your gRPC port. The host's address then has the form `grpc://shop-2:50051`.
    ///
    /// Each connection is one endless call, with TLS inside it. Proxies must not limit its duration
    /// or size. The traffic passes through the server's runtime, so handlers that block it delay
    /// heartbeats.
    ///
    /// A graceful shutdown of the server waits for these calls, so stop the host first. It also
    /// waits for each client to answer, so turn on keepalive, or a frozen peer delays it forever.
    ///
    /// # Errors
    ///
    /// [`StartError::Invalid`] unless the host requires TLS or
    /// [trusts the network](crate::Config::trusts_network).
    ///
    /// # Examples
    ///
    /// ```
    /// async fn serve(
    ///     host: &quorate::Host,
    ///     terminated: impl Future<Output = ()>,
    /// ) -> Result<(), Box<dyn std::error::Error>> {
    ///     let server = tonic::transport::Server::builder()
    ///         .http2_keepalive_interval(Some(std::time::Duration::from_secs(5)))
    ///         .add_service(host.grpc_service()?);
    ///     let shutdown = async {
    ///         terminated.await;
    ///         host.stop().await;
    ///     };
    ///     Ok(server.serve_with_shutdown("0.0.0.0:50051".parse()?, shutdown).await?)
    /// }
    /// ```
    pub fn grpc_service(&self) -> Result<GrpcService, StartError> {
        Ok(GrpcService { entrance: Entrance::new(self)? })
    }
}

impl NamedService for GrpcService {
    const NAME: &'static str = "quorate.v1.Host";
}

impl<B> Service<Request<B>> for GrpcService
where
    B: hyper::body::Body<Error: Into<quorate_transport::directory::BoxError> + Send>
        + Send
        + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let entrance = self.entrance.clone();
        // Refuse browsers, which a gRPC-Web layer would let through. Only they send `Origin`.
        let is_browser = request.headers().contains_key(hyper::header::ORIGIN);
        if request.uri().path() != METHOD || is_browser {
            entrance.host.shared.context.router.count_refusal();
            return ready(Ok(Status::unimplemented("").into_http())).boxed();
        }

        let mut server = tonic::server::Grpc::new(Raw).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Box::pin(async move { Ok(server.streaming(entrance, request).await) })
    }
}

impl StreamingService<Bytes> for Entrance {
    type Response = Bytes;
    type ResponseStream = BoxStream<'static, Result<Bytes, Status>>;
    type Future = Ready<Result<tonic::Response<Self::ResponseStream>, Status>>;

    fn call(&mut self, request: tonic::Request<Streaming<Bytes>>) -> Self::Future {
        let (outgoing, response) = mpsc::channel(QUEUED_MESSAGES);
        let incoming = request.into_inner().map_err(explain).boxed();
        self.admit(ready(Some(byte_stream(incoming, outgoing))));
        ready(Ok(tonic::Response::new(response.map(Ok).boxed())))
    }
}

/// Opens the client side of a tunnel over `stream`. `target` is the URL without its scheme.
pub(super) async fn open(
    runtime: &AnyRuntime,
    stream: AnyStream,
    target: &str,
) -> io::Result<AnyStream> {
    let (in_use, dropped) = oneshot::channel();
    let spawner = Spawner { runtime: runtime.clone(), dropped: dropped.shared() };
    let (sender, connection) =
        http2::handshake(spawner.clone(), Compat(stream)).await.map_err(io::Error::other)?;
    // Connection errors can be ignored here, because they also fail the call.
    spawner.execute(connection.map(drop));

    let origin = format!("http://{}", target.trim_end_matches('/'));
    let origin = origin.parse().map_err(io::Error::other)?;
    let client = tonic::client::Grpc::with_origin(Connection(sender), origin);
    let mut client = client.max_decoding_message_size(MESSAGE_BYTES_MAX);
    let (outgoing, request) = mpsc::channel(QUEUED_MESSAGES);

    // A proxy may delay the response headers until it sees the first message, so waiting for them
    // here could deadlock. Start the call on the first read, when the preamble is already queued.
    let call = async move {
        client.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let method = PathAndQuery::from_static(METHOD);
        let response = client.streaming(tonic::Request::new(request), method, Raw).await;
        response.map(tonic::Response::into_inner)
    };
    let incoming = call.boxed().into_stream().try_flatten().map_err(move |status| {
        // Moves `in_use` into the stream, so that dropping the stream ends the connection's tasks.
        let _in_use = &in_use;
        explain(status)
    });
    Ok(byte_stream(incoming.boxed(), outgoing))
}

fn byte_stream(
    incoming: BoxStream<'static, io::Result<Bytes>>,
    outgoing: mpsc::Sender<Bytes>,
) -> AnyStream {
    let outgoing = outgoing.sink_map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe));
    AnyStream::new(MessageStream::new(incoming, outgoing))
}

fn explain(status: Status) -> io::Error {
    io::Error::other(match status.code() {
        Code::Unimplemented => "the gRPC server lacks the `grpc_service` of the host".to_owned(),
        code => format!(
            "the gRPC call has ended as {code:?}: {:.200}",
            status.message().escape_debug().to_string()
        ),
    })
}

/// The codec for messages that are plain bytes.
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put(message);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, input: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(input.copy_to_bytes(input.remaining())))
    }
}

/// Adapts one hyper connection for a tonic client. Tonic's own `Channel` works only on tokio.
struct Connection(SendRequest<Body>);

impl Service<Request<Body>> for Connection {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, hyper::Result<Response<Incoming>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<hyper::Result<()>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        self.0.send_request(request).boxed()
    }
}

/// Spawns the tasks of one connection. They are canceled `LINGER` after the stream is dropped, even
/// if the peer never reads the last bytes.
#[derive(Clone)]
struct Spawner {
    runtime: AnyRuntime,
    dropped: Shared<oneshot::Receiver<()>>,
}

impl<F: Future<Output = ()> + Send + 'static> Executor<F> for Spawner {
    fn execute(&self, task: F) {
        let Self { runtime, dropped } = self.clone();
        self.runtime.spawn(async move {
            select(pin!(task), pin!(dropped.then(|_| runtime.sleep(LINGER)))).await;
        });
    }
}

const METHOD: &str = "/quorate.v1.Host/Connect";

/// Enough messages for the largest single write of a connection.
const QUEUED_MESSAGES: usize = 8;

const LINGER: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_call_keeps_its_path() {
        assert_eq!(METHOD, "/quorate.v1.Host/Connect");
    }
}
