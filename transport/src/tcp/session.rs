//! One connection: an exchange of hellos, then frames in both directions until it ends.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::channel::oneshot;
use quorate_core::{Instant, NodeId, Runtime};

use super::peers::Peer;
use super::stats::SIDE;
use super::{Config, Shared, is_too_long};
use crate::alarm::{Alarm, poll_turns, within};
use crate::backoff::Backoff;
use crate::frame::{Frame, Greeting, Hello, HelloError};
use crate::socket::{self, End, Settings, Socket, report_begin};

/// Dials `node`, and again whenever the connection ends, until the peer is removed.
pub(super) async fn keep_dialing<R: Runtime>(
    runtime: &R,
    shared: &Shared,
    node: NodeId,
    peer: Arc<Peer>,
) {
    let config = &shared.config;
    // Nodes that were started together must not dial a peer in step.
    let seed = config.seed ^ config.node.0.rotate_left(32) ^ node.0;
    let mut backoff = Backoff::new(config.min_backoff, config.max_backoff, seed);
    loop {
        if let Some(session) = dial(runtime, shared, node, &peer).await {
            let began = runtime.now();
            session.run().await;
            if began + STABLE_AFTER <= runtime.now() {
                backoff.reset();
            }
        }
        match within(runtime, backoff.next_wait(), peer.moved.pop()).await {
            Some(Some(())) => backoff.reset(),
            Some(None) => return,
            None => {}
        }
    }
}

/// Runs an incoming connection until it ends.
pub(super) async fn accept<R: Runtime>(
    runtime: &R,
    shared: &Shared,
    stream: R::Stream,
    from: SocketAddr,
) {
    let opened = async {
        let (socket, greeting) =
            socket::open(runtime, stream, None, &shared.config.settings(0)).await?;
        let hello = greeting.hello;
        // Peers with a greater id do not dial this node: it dials them.
        let peer = shared.peers.get(hello.node).filter(|_| hello.node < shared.config.node);
        let peer = peer.ok_or(HelloError::Node { found: hello.node })?;
        socket.check_host(&peer.address())?;
        Session::new(runtime, shared, peer, socket, hello)
    };
    match opened.await {
        Ok(session) => session.run().await,
        Err(end) => shared.count_end(&end, &from),
    }
}

/// Tries the addresses of a peer, until it answers at one of them.
async fn dial<'a, R: Runtime>(
    runtime: &'a R,
    shared: &'a Shared,
    node: NodeId,
    peer: &Arc<Peer>,
) -> Option<Session<'a, R>> {
    shared.stats.lock().dials += 1;
    for address in peer.address().split(',') {
        let epoch = shared.epoch.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        let opened = socket::dial(runtime, address, &shared.config.settings(epoch)).await;
        let session = opened.and_then(|(socket, Greeting { hello, .. })| {
            hello.expect(node)?;
            Session::new(runtime, shared, Arc::clone(peer), socket, Hello { epoch, ..hello })
        });
        match session {
            Ok(session) => return Some(session),
            Err(end) => shared.count_end(&end, &node),
        }
    }
    None
}

/// An established connection.
struct Session<'a, R: Runtime> {
    runtime: &'a R,
    shared: &'a Shared,
    peer: Arc<Peer>,
    socket: Socket<R::Stream>,
    /// The hello of the peer, with the epoch that the dialer has sent.
    hello: Hello,
    replaced: oneshot::Receiver<()>,
    /// A message for which the inbox has no room.
    held: Option<Bytes>,
    alarm: Alarm,
}

impl<'a, R: Runtime> Session<'a, R> {
    fn new(
        runtime: &'a R,
        shared: &'a Shared,
        peer: Arc<Peer>,
        socket: Socket<R::Stream>,
        hello: Hello,
    ) -> Result<Self, End> {
        let replaced = peer.take_over(hello.epoch).ok_or(HelloError::Epoch { node: hello.node })?;
        shared.stats.lock().sessions += 1;
        report_begin(SIDE, &hello.node);
        let alarm = Alarm::default();
        Ok(Self { runtime, shared, peer, socket, hello, replaced, held: None, alarm })
    }

    async fn run(mut self) {
        let end = poll_fn(|cx| poll_turns(cx, |cx| self.turn(cx))).await;
        self.peer.release(self.hello.epoch);
        self.shared.count_end(&end, &self.hello.node);
    }

    /// Returns whether another turn may make progress.
    fn turn(&mut self, cx: &mut Context<'_>) -> Result<bool, End> {
        if self.replaced.poll_unpin(cx).is_ready() {
            return Err(End::Replaced);
        }
        let now = self.runtime.now();
        let has_more = self.send(cx, now)?;
        let has_read = self.receive(cx, now)?;
        Ok(has_more || has_read || self.alarm.has_rung(cx, self.runtime, self.socket.deadline()))
    }

    /// Returns whether further frames can be written at once.
    fn send(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<bool, End> {
        while self.socket.has_room()
            && let Poll::Ready(body) = self.peer.outbox.poll_pop(cx)
        {
            let body = body.ok_or(End::Stopped)?;
            if is_too_long(&body, self.hello.max_frame_bytes) {
                self.shared.stats.lock().dropped += 1;
            } else {
                Frame::Message(body).encode(&mut self.socket.out);
                self.shared.stats.lock().sent += 1;
            }
        }
        let was_full = !self.socket.has_room();
        self.socket.write(cx, now)?;
        Ok(was_full && self.socket.has_room())
    }

    /// Returns whether bytes have arrived.
    fn receive(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<bool, End> {
        loop {
            if let Some(body) = self.held.take() {
                let bytes = body.len();
                let refused = self.shared.inbox.push_or_wait(cx, (self.hello.node, body), bytes);
                self.held = refused.map(|(_, body)| body);
            }
            if self.held.is_some() {
                // While there is no room, the socket is not read, which slows the peer down.
                self.socket.reset_silence(now);
                return Ok(false);
            }
            match self.socket.take_frame()? {
                Some((Frame::Message(body), _)) => {
                    self.shared.stats.lock().received += 1;
                    self.held = Some(body);
                }
                Some(_) => {}
                None => return self.socket.read(cx, now),
            }
        }
    }
}

impl Config {
    fn settings(&self, epoch: u64) -> Settings {
        let Self { node, cluster, max_frame_bytes, .. } = *self;
        Settings {
            greeting: Hello { node, cluster, epoch, max_frame_bytes }.into(),
            handshake_timeout: self.handshake_timeout,
            ping_interval: self.ping_interval,
            #[cfg(feature = "tls")]
            tls: self.tls.clone(),
        }
    }
}

/// A connection that lasts this long resets the time between dials.
const STABLE_AFTER: Duration = Duration::from_secs(1);
