//! Reliable byte streams inside the frames of any [`Transport`].
//!
//! `endpoint.rs` is the protocol, and `packet.rs` its format. This file does the I/O.

mod congestion;
mod connection;
mod endpoint;
mod packet;
mod stream;

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::{Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

use futures::future::select;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use quorate_core::{Instant, NodeId, Runtime, Timer, Transport};

use crate::alarm::{NEVER, take_turns};
use endpoint::{Endpoint, Key};
use stream::{Half, Stream};

/// A runtime with the clock and the tasks of `R`, whose connections run over a [`Transport`].
///
/// The address of node 3 is `n3`, with any port or none. Its connections seem to come from
/// `[100::3]:1`. There is one listener. As with TCP, only a write notices a restart of the peer.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct Streams<R> {
    runtime: R,
    shared: Arc<Shared>,
}

/// The listener of [`Streams`].
#[derive(Debug)]
#[expect(unnameable_types, reason = "it is named as `Runtime::Listener`")]
pub struct Listener(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    sender: AtomicWaker,
}

#[derive(Debug)]
struct State {
    endpoint: Endpoint,
    /// The task of each `Half`.
    waiting: BTreeMap<Key, [Option<Waker>; 2]>,
    acceptors: Vec<Waker>,
}

impl<R: Runtime> Streams<R> {
    /// Returns the runtime, and the future that moves its frames until `transport` is closed. All
    /// streams fail when that future ends or is dropped.
    ///
    /// **Each run of a node needs another `seed`**, or delayed frames can replay a stream.
    pub fn over(
        runtime: R,
        transport: impl Transport + 'static,
        seed: u64,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let state = State {
            endpoint: Endpoint::new(seed),
            waiting: BTreeMap::new(),
            acceptors: Vec::new(),
        };
        let shared = Arc::new(Shared { state: Mutex::new(state), sender: AtomicWaker::new() });
        let streams = Self { runtime, shared };

        let pumped = scopeguard::guard(streams.clone(), |it| it.shared.change(Endpoint::close));
        let pump = async move {
            select(pin!(pumped.receive(&transport)), pin!(pumped.send(&transport))).await;
        };
        (streams, pump)
    }

    /// Returns the number of invalid frames, which were ignored.
    pub fn bad_frames(&self) -> u64 {
        self.shared.state.lock().endpoint.bad_frames
    }

    async fn receive(&self, transport: &impl Transport) {
        loop {
            for _ in 0..FRAMES_PER_TURN {
                let Ok((peer, frame)) = transport.recv().await else { return };
                let now = self.now();
                self.shared.change(|endpoint| endpoint.handle_frame(now, peer, frame));
                self.shared.sender.wake();
            }
            // Yields once.
            poll_fn(|cx| {
                cx.waker().wake_by_ref();
                Poll::Ready(())
            })
            .await;
            futures::pending!();
        }
    }

    async fn send(&self, transport: &impl Transport) {
        loop {
            let frames = take_turns(&self.runtime, |cx| {
                self.shared.sender.register(cx.waker());
                let now = self.now();
                self.shared.change(|endpoint| match endpoint.take_frames(now) {
                    frames if frames.is_empty() => Ok(endpoint.deadline().unwrap_or(NEVER)),
                    frames => Err(frames),
                })
            });
            for (peer, frame) in frames.await {
                transport.send(peer, frame).await;
            }
        }
    }
}

impl Shared {
    /// Runs `change`, and wakes the tasks that can continue.
    fn change<T>(&self, change: impl FnOnce(&mut Endpoint) -> T) -> T {
        let mut state = self.state.lock();
        let State { endpoint, waiting, acceptors } = &mut *state;
        let output = change(endpoint);

        let mut wakers = Vec::new();
        while let Some(key) = endpoint.changed.pop_first() {
            wakers.extend(waiting.remove(&key).into_iter().flatten().flatten());
        }
        if endpoint.is_closed || endpoint.backlog.as_ref().is_some_and(|it| !it.is_empty()) {
            wakers.append(acceptors);
        }

        // A waker may run any code, so wake after the lock is released.
        drop(state);
        for waker in wakers {
            waker.wake();
        }
        output
    }
}

impl<R: Runtime> Timer for Streams<R> {
    fn now(&self) -> Instant {
        self.runtime.now()
    }

    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send {
        self.runtime.sleep_until(at)
    }
}

impl<R: Runtime> Runtime for Streams<R> {
    type Stream = Stream;
    type Listener = Listener;

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    fn simulated_random(&self) -> Option<u64> {
        self.runtime.simulated_random()
    }

    async fn connect(&self, address: &str) -> io::Result<Stream> {
        let host = address.split_once(':').map_or(address, |(host, _)| host);
        let Some(peer) = host.strip_prefix('n').and_then(|id| id.parse().ok()) else {
            let reason = "over a transport, an address names a node: write it like `n3`";
            return Err(io::Error::new(ErrorKind::InvalidInput, reason));
        };
        let key = self.shared.change(|endpoint| {
            if endpoint.is_closed {
                return Err(closed());
            }
            let key = endpoint.open(NodeId(peer), 0);
            key.ok_or_else(|| io::Error::other("too many streams are open; close some"))
        })?;
        self.shared.sender.wake();

        let stream = Stream { shared: Arc::clone(&self.shared), key };
        let established = poll_fn(|cx| {
            stream.poll(cx, Half::Write, |connection| match connection.error {
                _ if connection.is_established => Poll::Ready(Ok(())),
                Some(kind) => Poll::Ready(Err(kind)),
                None => Poll::Pending,
            })
        });
        established.await?;
        Ok(stream)
    }

    fn listen(&self, address: SocketAddr) -> io::Result<(Listener, SocketAddr)> {
        let backlog = &mut self.shared.state.lock().endpoint.backlog;
        if backlog.is_some() {
            return Err(io::Error::new(ErrorKind::AddrInUse, "a transport has only one listener"));
        }
        *backlog = Some(VecDeque::new());
        let address = SocketAddr::new(address.ip(), address.port().max(1));
        Ok((Listener(Arc::clone(&self.shared)), address))
    }

    async fn accept(&self, listener: &Listener) -> io::Result<(Stream, SocketAddr)> {
        let next = poll_fn(|cx| {
            let mut state = listener.0.state.lock();
            if let Some(key) = state.endpoint.backlog.as_mut().and_then(VecDeque::pop_front) {
                return Poll::Ready(Ok(key));
            }
            if state.endpoint.is_closed {
                return Poll::Ready(Err(closed()));
            }
            if !state.acceptors.iter().any(|waker| waker.will_wake(cx.waker())) {
                state.acceptors.push(cx.waker().clone());
            }
            Poll::Pending
        });
        let key = next.await?;
        let ip = Ipv6Addr::from(DISCARD_PREFIX | u128::from(key.peer.0));
        Ok((Stream { shared: Arc::clone(&listener.0), key }, (ip, 1).into()))
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.0.change(|endpoint| {
            for key in endpoint.backlog.take().unwrap_or_default() {
                endpoint.connection(key).release();
            }
        });
        self.0.sender.wake();
    }
}

fn closed() -> io::Error {
    io::Error::new(ErrorKind::NotConnected, "the transport is closed")
}

/// After so many frames, acknowledgments and other tasks get their turn.
const FRAMES_PER_TURN: usize = 64;

/// No machine has an address in `100::/64` (RFC 6666).
const DISCARD_PREFIX: u128 = 0x100 << 112;
