//! Our client and server, those of tarpc, and bare sockets of tokio.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::channel::oneshot;
use quorate_transport::Tokio;
use quorate_transport::rpc::{Client, Request, Server};
use tarpc::server::{BaseChannel, Channel as _};
use tarpc::tokio_serde::formats::Bincode;
use tarpc::{context, serde_transport};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Mutex;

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

/// Writes and reads a body without frames or deadlines. This side shows the cost of tokio itself.
#[derive(Clone)]
pub struct BareTokio(Arc<Mutex<(TcpStream, Vec<u8>)>>);

impl Side for BareTokio {
    async fn serve(address: oneshot::Sender<SocketAddr>) {
        let listener = TcpListener::bind(ANY_PORT).await.expect("a port is free");
        _ = address.send(listener.local_addr().expect("it is bound"));
        while let Ok((mut socket, _)) = listener.accept().await {
            socket.set_nodelay(true).expect("the socket is open");
            tokio::spawn(async move {
                let mut bytes = [0; 128];
                while let Ok(count @ 1..) = socket.read(&mut bytes).await {
                    socket.write_all(&bytes[..count]).await.expect("the client waits");
                }
            });
        }
    }

    async fn connect(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).await.expect("the server listens");
        socket.set_nodelay(true).expect("the socket is open");
        Self(Arc::new(Mutex::new((socket, Vec::new()))))
    }

    async fn echo(&mut self, body: Bytes) -> Bytes {
        let (socket, answer) = &mut *self.0.lock().await;
        socket.write_all(&body).await.expect("the server runs");
        // After a read that fills its buffer, tokio needs another system call before it waits.
        answer.resize(body.len() + 1, 0);
        let mut missing = body.len();
        while 0 < missing {
            let count = socket.read(answer).await.ok().filter(|count| 0 < *count);
            missing -= count.expect("the server runs");
        }
        body
    }
}

/// More than the number of concurrent calls on a connection.
const LIMIT: usize = 1024;
