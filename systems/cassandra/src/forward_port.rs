//! Shares `--forward-port` between forwarded requests and the messages of the store.
//!
//! The first byte of each connection names its service.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{AsyncReadExt as _, AsyncWriteExt as _, StreamExt as _, stream};
use quorate_core::{Instant, Runtime, Timer};
use quorate_transport::Tokio;
use tokio::sync::{Mutex, mpsc};
use tokio::time::{sleep, timeout};

pub(crate) struct ForwardPort {
    pub(crate) address: SocketAddr,
    pub(crate) calls: Service,
    pub(crate) store: Service,
}

/// A runtime that dials and accepts the connections of one service.
#[derive(Clone)]
pub(crate) struct Service {
    tag: u8,
    accepted: Arc<Mutex<mpsc::Receiver<(Stream, SocketAddr)>>>,
}

type Stream = <Tokio as Runtime>::Stream;

impl ForwardPort {
    /// Also returns the future that accepts the connections.
    pub(crate) fn open(address: SocketAddr) -> io::Result<(Self, impl Future<Output = ()>)> {
        let (listener, address) = Tokio.listen(address)?;
        let mut queues = Vec::new();
        let [calls, store] = [0, 1].map(|tag| {
            let (queue, accepted) = mpsc::channel(BACKLOG_MAX);
            queues.push(queue);
            Service { tag, accepted: Arc::new(Mutex::new(accepted)) }
        });

        let routing = async move {
            let connections = stream::repeat(()).then(|()| accept(&listener));
            let route = |(stream, from)| route(stream, from, &queues);
            connections.for_each_concurrent(BACKLOG_MAX, route).await;
        };
        Ok((Self { address, calls, store }, routing))
    }
}

impl Timer for Service {
    fn now(&self) -> Instant {
        Tokio.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        Tokio.sleep_until(at)
    }
}

impl Runtime for Service {
    type Stream = Stream;
    type Listener = ();

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        Tokio.spawn(task);
    }

    async fn connect(&self, address: &str) -> io::Result<Stream> {
        let mut stream = Tokio.connect(address).await?;
        stream.write_all(&[self.tag]).await?;
        Ok(stream)
    }

    fn listen(&self, address: SocketAddr) -> io::Result<((), SocketAddr)> {
        Ok(((), address))
    }

    async fn accept(&self, (): &()) -> io::Result<(Stream, SocketAddr)> {
        Ok(self.accepted.lock().await.recv().await.ok_or(io::ErrorKind::NotConnected)?)
    }
}

async fn accept(listener: &<Tokio as Runtime>::Listener) -> (Stream, SocketAddr) {
    loop {
        match Tokio.accept(listener).await {
            Ok(connection) => return connection,
            // The process may be out of file descriptors.
            Err(_) => sleep(ACCEPT_PAUSE).await,
        }
    }
}

async fn route(
    mut stream: Stream,
    from: SocketAddr,
    queues: &[mpsc::Sender<(Stream, SocketAddr)>],
) {
    let mut tag = [0];
    if let Ok(Ok(())) = timeout(TAG_WAIT_MAX, stream.read_exact(&mut tag)).await
        && let Some(queue) = queues.get(usize::from(tag[0]))
    {
        // The peer dials again.
        _ = queue.try_send((stream, from));
    }
}

const BACKLOG_MAX: usize = 1024;
const TAG_WAIT_MAX: Duration = Duration::from_secs(10);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
