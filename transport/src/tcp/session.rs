//! The connections of a node: an exchange of hellos, then frames in both directions.

use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt as _};
use futures::{FutureExt as _, TryFutureExt as _, select_biased};
use quorate_core::{Instant, NodeId, Runtime};

use super::peer::Peer;
use super::{Config, Shared, is_too_long};
use crate::alarm::{AT_ONCE, take_turns, within};
use crate::backoff::Backoff;
use crate::frame::{Frame, Greeting, Hello, HelloError};
use crate::socket::{self, End, Settings, Socket, report_begin};

impl Shared {
    /// Dials `peer`, and again whenever the connection ends, until the peer is removed.
    pub(super) async fn keep_dialing(self: Arc<Self>, runtime: impl Runtime, peer: Arc<Peer>) {
        // Nodes that were started together must not dial a peer in step.
        let seed = self.config.seed ^ self.config.node.0.rotate_left(32) ^ peer.node.0;
        let mut backoff = Backoff::new(self.config.min_backoff, self.config.max_backoff, seed);
        loop {
            if STABLE_AFTER <= self.dial(&runtime, &peer).await {
                backoff.reset();
            }
            match within(&runtime, backoff.next_wait(), peer.moved.pop()).await {
                Some(Some(())) => backoff.reset(),
                Some(None) => return,
                None => {}
            }
        }
    }

    /// Accepts connections and runs them. Never returns.
    pub(super) async fn keep_accepting<R: Runtime>(&self, runtime: &R, listener: &R::Listener) {
        let mut sessions = FuturesUnordered::new();
        loop {
            let mut next = pin!(socket::accept(runtime, listener, self.config.min_backoff).fuse());
            let (stream, from) = loop {
                select_biased! {
                    () = sessions.select_next_some() => {}
                    accepted = next => break accepted,
                }
            };
            let refuse = move |end| self.count_end(&end, &from);
            if sessions.len() < self.config.max_connections {
                sessions.push(self.accept(runtime, stream).unwrap_or_else(refuse));
            } else {
                refuse(End::TooMany(self.config.max_connections));
            }
        }
    }

    /// Tries the addresses of a peer until it answers at one of them, and runs that connection.
    /// Returns how long the connection has lasted, or 0 if there was none.
    async fn dial(&self, runtime: &impl Runtime, peer: &Peer) -> Duration {
        self.stats.lock().dials += 1;
        for address in peer.address().split(',') {
            let epoch = self.epoch.fetch_add(1, Ordering::Relaxed).saturating_add(1);
            let settings = self.settings(epoch, Some(peer.node));
            let attempt = async {
                let (socket, Greeting { hello, .. }) =
                    socket::dial(runtime, address, settings).await?;
                let began = runtime.now();
                let hello = Hello { epoch, ..hello };
                Session { shared: self, peer, socket, hello, held: None }.run(runtime).await?;
                Ok(runtime.now().saturating_duration_since(began))
            };
            match attempt.await {
                Ok(duration) => return duration,
                Err(end) => self.count_end(&end, &peer.node),
            }
        }
        Duration::ZERO
    }

    /// Runs an incoming connection until it ends. Fails if it is never established.
    async fn accept<R: Runtime>(&self, runtime: &R, stream: R::Stream) -> Result<(), End> {
        let settings = self.settings(0, None);
        let (socket, Greeting { hello, .. }) =
            socket::open(runtime, stream, None, settings).await?;
        let peer = self.peers.read().get(&hello.node).cloned();
        // Peers with a greater id do not dial this node: it dials them.
        let peer = peer.filter(|_| hello.node < self.config.node);
        let peer = peer.ok_or(HelloError::Node { found: hello.node })?;
        #[cfg(feature = "tls")]
        if self.config.tls.is_some() {
            crate::tls::check_host(socket.certificate.as_deref(), &peer.address())?;
        }
        Session { shared: self, peer: &peer, socket, hello, held: None }.run(runtime).await
    }

    /// Counts and reports the end of a connection.
    fn count_end(&self, end: &End, peer: &dyn Display) {
        end.report(SIDE, peer);
        let mut stats = self.stats.lock();
        stats.bad_frames += u64::from(end.is_bad_frame());
        stats.refused += u64::from(end.is_refusal());
    }

    fn settings(&self, epoch: u64, peer: Option<NodeId>) -> Settings {
        let Config { node, cluster, max_frame_bytes, .. } = self.config;
        Settings {
            greeting: Hello { node, cluster, epoch, max_frame_bytes }.with_limits(0, 0),
            peer,
            handshake_timeout: self.config.handshake_timeout,
            ping_interval: self.config.ping_interval,
            #[cfg(feature = "tls")]
            tls: self.config.tls.clone(),
        }
    }
}

/// An established connection.
struct Session<'a> {
    shared: &'a Shared,
    peer: &'a Peer,
    socket: Socket,
    /// The hello of the peer, with the epoch that the dialer has sent.
    hello: Hello,
    /// A message for which the inbox has no room.
    held: Option<Bytes>,
}

impl Session<'_> {
    /// Exchanges frames until the connection ends. Fails if the peer has a newer connection.
    async fn run(mut self, runtime: &impl Runtime) -> Result<(), End> {
        let Self { shared, hello: Hello { node, epoch, .. }, .. } = self;
        let mut replaced = self.peer.take_over(epoch).ok_or(HelloError::Epoch { node })?;
        shared.stats.lock().sessions += 1;
        report_begin(SIDE, &node);
        // The connection also ends if this future is dropped.
        let mut end = scopeguard::guard(End::Stopped, |end| shared.count_end(&end, &node));
        let turns = take_turns(runtime, |cx| {
            if replaced.poll_unpin(cx).is_ready() {
                return Err(End::Replaced);
            }
            let now = runtime.now();
            let has_more = self.send(cx, now)?;
            let has_read = self.receive(cx, now)?;
            Ok(if has_more || has_read { AT_ONCE } else { self.socket.deadline() })
        });
        *end = turns.await;
        Ok(())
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
        self.socket.write(cx, now)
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

const SIDE: &str = "node";

/// A connection that lasts this long resets the time between dials.
const STABLE_AFTER: Duration = Duration::from_secs(1);
