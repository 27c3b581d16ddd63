//! Our client and server, and those of tarpc.

use std::net::SocketAddr;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::oneshot;
use quorate_transport::Tokio;
use quorate_transport::rpc::{Client, Request, Server};
use tarpc::server::{BaseChannel, Channel as _};
use tarpc::tokio_serde::formats::Bincode;
use tarpc::{context, serde_transport};
use tokio::net::{TcpListener, TcpStream};

use super::calls::{ANY_PORT, Side, WITHIN};

#[derive(Clone)]
pub struct Ours(Client);

impl Side for Ours {
    async fn serve(address: oneshot::Sender<SocketAddr>) {
        let service = async |request: Request| request.body;
        let server = Server::start(Tokio, ANY_PORT, service).expect("a port is free");
        _ = address.send(server.address());
        std::future::pending::<()>().await;
    }

    async fn connect(address: SocketAddr) -> Self {
        Self(Client::new(Tokio, address))
    }

    async fn echo(&mut self, body: Bytes) -> Bytes {
        self.0.call(body, WITHIN).await.expect("the server runs").body
    }
}

#[tarpc::service]
trait Echo {
    async fn echo(body: Bytes) -> Bytes;
}

#[derive(Clone)]
struct Service;

impl Echo for Service {
    async fn echo(self, _: context::Context, body: Bytes) -> Bytes {
        body
    }
}

#[derive(Clone)]
pub struct Tarpc(EchoClient);

/// The sockets are made here, because `serde_transport::tcp` does not set `TCP_NODELAY`.
impl Side for Tarpc {
    async fn serve(address: oneshot::Sender<SocketAddr>) {
        let listener = TcpListener::bind(ANY_PORT).await.expect("a port is free");
        _ = address.send(listener.local_addr().expect("it is bound"));
        while let Ok((socket, _)) = listener.accept().await {
            socket.set_nodelay(true).expect("the socket is open");
            let transport = serde_transport::Transport::from((socket, Bincode::default()));
            let config = tarpc::server::Config { pending_response_buffer: LIMIT };
            let requests = BaseChannel::new(config, transport).execute(Service.serve());
            // As in our server, the requests of a connection share its task.
            tokio::spawn(requests.for_each_concurrent(None, |request| request));
        }
    }

    async fn connect(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).await.expect("the server listens");
        socket.set_nodelay(true).expect("the socket is open");
        let transport = serde_transport::Transport::from((socket, Bincode::default()));
        let mut config = tarpc::client::Config::default();
        config.max_in_flight_requests = LIMIT;
        config.pending_request_buffer = LIMIT;
        Self(EchoClient::new(config, transport).spawn())
    }

    /// The default deadline of tarpc is that of our calls.
    async fn echo(&mut self, body: Bytes) -> Bytes {
        self.0.echo(context::current(), body).await.expect("the server runs")
    }
}

/// More than the number of concurrent calls on a connection.
const LIMIT: usize = 1024;
