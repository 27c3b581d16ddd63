//! A runtime whose sockets take and deliver bytes only when a script says so. Hellos pass at once.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::{AsyncRead, AsyncWrite, StreamExt as _};
use parking_lot::Mutex;
use quorate_core::{Instant, Runtime, Timer};
use quorate_sim::VirtualRuntime;
use quorate_transport::Decoder;

/// The time and the tasks are those of `tasks`.
#[derive(Clone)]
pub(super) struct Link {
    pub(super) tasks: VirtualRuntime,
    /// For each connection, the pipe from the client and the pipe from the server.
    pub(super) connections: Arc<Mutex<Vec<[SharedPipe; 2]>>>,
    listener: Arc<Mutex<Option<UnboundedSender<Stream>>>>,
}

pub(super) type SharedPipe = Arc<Mutex<Pipe>>;

/// One direction of a connection.
pub(super) struct Pipe {
    /// How many bytes the socket of the writer takes.
    pub(super) room: usize,
    pub(super) in_transit: VecDeque<u8>,
    unread: VecDeque<u8>,
    hello_bytes_left: usize,
    /// Decodes the delivered bytes for the script.
    pub(super) decoder: Decoder,
    is_writer_dropped: bool,
    has_ended: bool,
    pub(super) is_cut: bool,
    wakers: [Option<Waker>; 2],
}

pub(super) struct Stream {
    read: SharedPipe,
    write: SharedPipe,
}

impl Link {
    pub(super) fn new(tasks: VirtualRuntime) -> Self {
        Self { tasks, connections: Arc::default(), listener: Arc::default() }
    }
}

impl Pipe {
    fn new() -> SharedPipe {
        Arc::new(Mutex::new(Self {
            room: 0,
            in_transit: VecDeque::new(),
            unread: VecDeque::new(),
            hello_bytes_left: 76,
            decoder: Decoder::new(u32::MAX),
            is_writer_dropped: false,
            has_ended: false,
            is_cut: false,
            wakers: [None, None],
        }))
    }

    /// Delivers up to `max` bytes. Returns whether the end of the stream has arrived with them.
    pub(super) fn deliver(&mut self, max: usize) -> bool {
        let bytes: Vec<u8> = self.in_transit.drain(..max.min(self.in_transit.len())).collect();
        self.decoder.buffer().extend_from_slice(&bytes);
        self.unread.extend(bytes);
        self.wake();
        let ends = self.is_writer_dropped && self.in_transit.is_empty();
        ends && !std::mem::replace(&mut self.has_ended, true)
    }

    pub(super) fn wake(&mut self) {
        self.wakers.iter_mut().filter_map(Option::take).for_each(Waker::wake);
    }
}

impl Timer for Link {
    fn now(&self) -> Instant {
        self.tasks.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        self.tasks.sleep_until(at)
    }
}

impl Runtime for Link {
    type Stream = Stream;
    type Listener = futures::lock::Mutex<UnboundedReceiver<Stream>>;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(task);
    }

    async fn connect(&self, _: &str) -> io::Result<Stream> {
        let listener = self.listener.lock().clone().filter(|it| !it.is_closed());
        let listener = listener.ok_or(ErrorKind::ConnectionRefused)?;
        let [up, down] = [Pipe::new(), Pipe::new()];
        self.connections.lock().push([up.clone(), down.clone()]);
        _ = listener.unbounded_send(Stream { read: up.clone(), write: down.clone() });
        Ok(Stream { read: down, write: up })
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Self::Listener, SocketAddr)> {
        let (sender, incoming) = unbounded();
        *self.listener.lock() = Some(sender);
        Ok((incoming.into(), address))
    }

    async fn accept(&self, listener: &Self::Listener) -> io::Result<(Stream, SocketAddr)> {
        let stream = listener.lock().await.next().await.ok_or(ErrorKind::NotConnected)?;
        Ok((stream, ([10, 0, 0, 1], 1).into()))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut pipe = self.read.lock();
        if pipe.is_cut {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if pipe.unread.is_empty() && !pipe.has_ended {
            pipe.wakers[0] = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(io::Read::read(&mut pipe.unread, into))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut pipe = self.write.lock();
        if pipe.is_cut {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if 0 < pipe.hello_bytes_left {
            let count = from.len().min(pipe.hello_bytes_left);
            pipe.hello_bytes_left -= count;
            pipe.unread.extend(&from[..count]);
            pipe.wake();
            return Poll::Ready(Ok(count));
        }
        if pipe.room == 0 {
            pipe.wakers[1] = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let count = from.len().min(pipe.room);
        pipe.room -= count;
        pipe.in_transit.extend(&from[..count]);
        Poll::Ready(Ok(count))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.write.lock().is_writer_dropped = true;
    }
}
