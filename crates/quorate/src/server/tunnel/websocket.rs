//! Tunnels a byte stream through the binary messages of a WebSocket (RFC 6455).

use std::convert::Infallible;
use std::io;
use std::task::{Context, Poll};

use async_tungstenite::tungstenite::handshake::server::create_response_with_body;
use async_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use async_tungstenite::tungstenite::{Error, Message};
use async_tungstenite::{WebSocketStream, client_async_with_config};
use bytes::Bytes;
use futures::future::{Ready, ready};
use futures::{AsyncRead, AsyncWrite, SinkExt as _, StreamExt as _};
use hyper::header::ORIGIN;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, Response, StatusCode};
use quorate_transport::any_runtime::AnyStream;
use quorate_transport::directory::StartError;
use tower_service::Service;

use super::entrance::Entrance;
use super::stream::{MESSAGE_BYTES_MAX, MessageStream};
use crate::server::Host;
use crate::server::http::{Compat, text};

/// A tower `Service` through which peers and clients reach a host, for axum and hyper. See
/// [`Host::http_service`].
#[derive(Clone, Debug)]
pub struct HttpService {
    entrance: Entrance,
}

impl Host {
    /// Returns a service through which peers, clients and the `quorate` tool reach this host on
    /// your HTTP port. The host's address then has the form `http://shop-2:8080/quorate`.
    ///
    /// Each connection is a WebSocket over HTTP/1.1, with TLS inside it. A proxy must pass
    /// upgrades, and allow 10 s of silence. Incoming bytes depend on the runtime of the service, so
    /// handlers that block all its threads delay heartbeats.
    ///
    /// Turn on `TCP_NODELAY` for the sockets of the server, or writes are slower. In axum, serve
    /// `listener.tap_io(|socket| _ = socket.set_nodelay(true))`.
    ///
    /// # Errors
    ///
    /// [`StartError::Invalid`] unless the host requires TLS or
    /// [trusts the network](crate::Config::trusts_network).
    ///
    /// # Examples
    ///
    /// ```
    /// fn routes(host: &quorate::Host) -> Result<axum::Router, quorate::host::StartError> {
    ///     Ok(axum::Router::new().nest_service("/quorate", host.http_service()?))
    /// }
    /// ```
    pub fn http_service(&self) -> Result<HttpService, StartError> {
        Ok(HttpService { entrance: Entrance::new(self)? })
    }
}

impl HttpService {
    fn upgrade(&self, mut request: Request<()>) -> Result<Response<String>, &'static str> {
        // Refuse browsers, or any web page could reach into a trusted network. Only they send
        // `Origin`.
        if request.headers().contains_key(ORIGIN) {
            return Err(ONLY_FOR_HOSTS);
        }
        let response = create_response_with_body(&request, String::new).or(Err(ONLY_FOR_HOSTS))?;
        let upgrade: OnUpgrade = request.extensions_mut().remove().ok_or(NO_UPGRADES)?;

        self.entrance.admit(async {
            let stream = Compat(upgrade.await.ok()?);
            let socket = WebSocketStream::from_raw_socket(stream, Role::Server, Some(limits()));
            Some(byte_stream(socket.await))
        });
        Ok(response)
    }
}

impl<B> Service<Request<B>> for HttpService {
    type Response = Response<String>;
    type Error = Infallible;
    type Future = Ready<Result<Response<String>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        ready(Ok(self.upgrade(request.map(drop)).unwrap_or_else(|reason| {
            self.entrance.host.shared.context.router.count_refusal();
            text(StatusCode::BAD_REQUEST, reason)
        })))
    }
}

/// Opens the client side of a tunnel over `stream`. `target` is the URL without its scheme.
pub(super) async fn open(stream: AnyStream, target: &str) -> io::Result<AnyStream> {
    let handshake = client_async_with_config(format!("ws://{target}"), stream, Some(limits()));
    let status = match handshake.await {
        Ok((socket, _)) => return Ok(byte_stream(socket)),
        Err(Error::Http(response)) => response.status(),
        Err(error) => return Err(io::Error::other(format!("no WebSocket was opened: {error}"))),
    };

    let remedy = match status.as_u16() {
        400 | 426 => "a proxy must use HTTP/1.1, and pass the headers Upgrade and Connection",
        401 | 403 => "exempt this route from the authentication of the service",
        500.. => "the service behind the proxy may be down",
        _ => "mount `http_service` at exactly this path",
    };
    Err(io::Error::other(format!("the answer is {status}: {remedy}")))
}

fn byte_stream(
    socket: WebSocketStream<impl AsyncRead + AsyncWrite + Send + Unpin + 'static>,
) -> AnyStream {
    let (outgoing, incoming) = socket.split();
    let incoming = incoming.map(|message| match message.map_err(io::Error::other)? {
        Message::Binary(bytes) => Ok(bytes),
        Message::Text(_) => Err(io::Error::other("the peer has sent text")),
        // Control frames carry no data, and tungstenite answers them itself.
        Message::Ping(_) | Message::Pong(_) | Message::Close(_) | Message::Frame(_) => {
            Ok(Bytes::new())
        }
    });
    let outgoing = outgoing.sink_map_err(io::Error::other);
    let outgoing = outgoing.with(|bytes| ready(Ok(Message::Binary(bytes))));
    AnyStream::new(MessageStream::new(incoming, outgoing))
}

/// Returns tight buffer limits. The defaults would let an unauthenticated caller occupy 64 MiB.
fn limits() -> WebSocketConfig {
    WebSocketConfig::default()
        .read_buffer_size(MESSAGE_BYTES_MAX)
        .write_buffer_size(2 * MESSAGE_BYTES_MAX)
        .max_write_buffer_size(8 * MESSAGE_BYTES_MAX)
        .max_frame_size(Some(MESSAGE_BYTES_MAX))
        .max_message_size(Some(MESSAGE_BYTES_MAX))
}

const ONLY_FOR_HOSTS: &str = "this route takes only the WebSockets of a cluster";
const NO_UPGRADES: &str = "this server passes no upgrades: use hyper's `with_upgrades`";
