//! Measures calls that return their body. The server and the clients have a thread each, on
//! different processors.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{FutureExt as _, join_all};
use quorate_transport::Smol;
use quorate_transport::rpc::{Client, Request, Server};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use tokio::runtime::{Builder, Runtime};

#[derive(Clone, Copy)]
pub struct Load {
    /// The number of connections.
    pub clients: usize,
    /// The number of concurrent calls on each connection.
    pub callers: usize,
    pub body_bytes: usize,
    pub calls: usize,
}

/// A library for calls, on tokio.
pub trait Side: Clone + Send + 'static {
    /// Reports its address, and serves until the runtime ends.
    async fn serve(address: oneshot::Sender<SocketAddr>);

    async fn connect(address: SocketAddr) -> Self;

    fn echo(&mut self, body: Bytes) -> impl Future<Output = Bytes> + Send;
}

pub const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// The deadline of each call.
pub const WITHIN: Duration = Duration::from_secs(10);

/// Returns the nanoseconds for each call.
pub fn on_tokio<S: Side>(load: Load) -> f64 {
    let (sender, address) = oneshot::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let server = move || {
        runtime().block_on(async {
            futures::future::select(stopped, S::serve(sender).boxed_local()).await;
        });
    };
    let clients = move || {
        let _stop = stop;
        runtime().block_on(async {
            let address = address.await.expect("the server has started");
            let mut clients = Vec::new();
            for _ in 0..load.clients {
                let mut client = S::connect(address).await;
                client.echo(load.body()).await;
                clients.push(client);
            }
            let began = Instant::now();
            let callers = clients.iter().flat_map(|client| vec![client.clone(); load.callers]);
            let tasks = callers.map(|mut client| {
                tokio::spawn(async move {
                    let body = load.body();
                    for _ in 0..load.calls_of_each() {
                        assert_eq!(client.echo(body.clone()).await.len(), body.len());
                    }
                })
            });
            assert!(join_all(tasks).await.iter().all(Result::is_ok));
            load.each(began)
        })
    };
    on_two_processors(server, clients)
}

/// The server and the clients share the executor of smol, which has one thread.
pub fn on_smol(load: Load) -> f64 {
    let service = async |request: Request| request.body;
    let server = Server::start(Smol, ANY_PORT, service).expect("a port is free");
    let call = async |client: &Client, body: Bytes| {
        client.call(body, WITHIN).await.expect("the server runs");
    };
    let clients: Vec<_> = (0..load.clients).map(|_| Client::new(Smol, server.address())).collect();
    clients.iter().for_each(|client| smol::block_on(call(client, load.body())));
    let began = Instant::now();
    let callers = clients.iter().flat_map(|client| vec![client.clone(); load.callers]);
    let tasks = callers.map(|client| {
        smol::spawn(async move {
            let body = load.body();
            for _ in 0..load.calls_of_each() {
                call(&client, body.clone()).await;
            }
        })
    });
    smol::block_on(join_all(tasks));
    load.each(began)
}

/// Writes and reads the body on blocking sockets, without frames.
pub fn bare(load: Load) -> f64 {
    let listener = TcpListener::bind(ANY_PORT).expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    let server = move || {
        let (mut socket, _) = listener.accept().expect("the client connects");
        socket.set_nodelay(true).expect("the socket is open");
        let mut body = vec![0; load.body_bytes];
        while socket.read_exact(&mut body).and_then(|()| socket.write_all(&body)).is_ok() {}
    };
    let client = move || {
        let mut socket = TcpStream::connect(address).expect("the server listens");
        socket.set_nodelay(true).expect("the socket is open");
        let mut body = vec![7; load.body_bytes];
        let began = Instant::now();
        for _ in 0..load.calls {
            socket.write_all(&body).and_then(|()| socket.read_exact(&mut body)).expect("it runs");
        }
        load.each(began)
    };
    on_two_processors(server, client)
}

impl Load {
    fn body(self) -> Bytes {
        vec![7; self.body_bytes].into()
    }

    const fn calls_of_each(self) -> usize {
        self.calls / self.clients / self.callers
    }

    fn each(self, began: Instant) -> f64 {
        let calls = self.calls_of_each() * self.clients * self.callers;
        began.elapsed().as_secs_f64() * 1e9 / calls as f64
    }
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("there is room for a runtime")
}

fn on_two_processors(server: impl FnOnce() + Send, client: impl FnOnce() -> f64 + Send) -> f64 {
    let allowed = sched_getaffinity(None).expect("the thread exists");
    let processors: Vec<usize> = (0..CpuSet::MAX_CPU).filter(|it| allowed.is_set(*it)).collect();
    let pin = |index: usize| {
        let mut set = CpuSet::new();
        set.set(processors[index % processors.len()]);
        sched_setaffinity(None, &set).expect("the processor is allowed");
    };
    thread::scope(|scope| {
        scope.spawn(|| {
            pin(0);
            server();
        });
        let client = scope.spawn(|| {
            pin(1);
            client()
        });
        client.join().expect("all calls succeed")
    })
}
