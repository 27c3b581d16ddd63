//! How the connections of a node begin: dials, incoming connections, and the checks of hellos.

use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::oneshot;
use futures::future::{Either, select};
use futures::stream::{FuturesUnordered, StreamExt as _};
use futures::{FutureExt as _, TryFutureExt as _, select_biased};
use quorate_core::{NodeId, Runtime};

use super::claims::Handshake;
use super::peer::{Origin, Peer};
use super::session::{Admitted, Renewal, SIDE, Session};
use super::{Config, Shared};
use crate::address::{self, AddressText};
use crate::alarm::within;
use crate::backoff::Backoff;
use crate::frame::{Extension, Greeting, Hello, HelloError};
use crate::socket::{self, Dial, End, Settings};

/// A dialed connection that this node may use.
struct Dialed {
    admitted: Admitted,
    origin: Origin,
    /// The value of `Shared::round` before the handshake.
    round: u64,
}

impl Shared {
    /// Dials `peer` whenever it has no connection, until the peer is removed.
    pub(super) async fn keep_dialing(self: Arc<Self>, runtime: impl Runtime, peer: Arc<Peer>) {
        // Nodes that were started together must not dial a peer in step.
        let seed = self.config.seed ^ self.config.node.0.rotate_left(32) ^ peer.node.0;
        let mut backoff = Backoff::new(self.config.min_backoff, self.config.max_backoff, seed);
        loop {
            if !peer.is_connected() && self.dial(&runtime, &peer).await >= STABLE_AFTER {
                backoff.reset();
            }
            self.drop_frames_if_gone(&peer);
            match within(&runtime, backoff.next_wait(), peer.redial.pop()).await {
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
            let count_error = || self.stats.lock().accept_errors += 1;
            let pause = self.config.min_backoff;
            let mut next = pin!(socket::accept(runtime, listener, pause, count_error).fuse());
            let (stream, from) = loop {
                // The listener comes first: on tokio, busy connections use up the budget.
                select_biased! {
                    accepted = next => break accepted,
                    () = sessions.select_next_some() => {}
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

    /// With a gate, all members have addresses. A peer without one is a caller or a former member,
    /// and may never return, so its frames would stay in memory for good.
    fn drop_frames_if_gone(&self, peer: &Peer) {
        if self.gate.is_some() && !peer.is_connected() && peer.address().0.is_empty() {
            let dropped = peer.outbox.clear();
            self.stats.lock().dropped += dropped;
        }
    }

    /// Connects to a peer, and runs that connection and its successors. Returns how long they have
    /// lasted, or 0 if there was none.
    async fn dial(&self, runtime: &impl Runtime, peer: &Peer) -> Duration {
        let Some(mut dialed) = self.attempt(runtime, peer).await else { return Duration::ZERO };
        let began = runtime.now();
        while let Some(successor) = self.run_dialed(runtime, peer, dialed).await {
            dialed = successor;
        }
        runtime.now().saturating_duration_since(began)
    }

    /// Runs a connection until it ends, or has a successor after a renewal of certificates.
    async fn run_dialed(
        &self,
        runtime: &impl Runtime,
        peer: &Peer,
        dialed: Dialed,
    ) -> Option<Dialed> {
        let Dialed { admitted, origin, round } = dialed;
        let (request, requested) = oneshot::channel();
        let session = Session::new(self, peer, admitted, Renewal::Dial(request));
        let count = |end| self.count_end(&end, &peer.node);
        let mut session = pin!(session.run(runtime, origin, round).unwrap_or_else(count));
        if let Either::Left(_) = select(&mut session, requested).await {
            return None;
        }
        loop {
            // An earlier change of the address must not end the attempt, which uses the new one.
            peer.redial.try_pop();
            match select(&mut session, Box::pin(self.attempt(runtime, peer))).await {
                // The peer closes the old connection as soon as it has accepted the new one.
                Either::Left(((), attempt)) => return attempt.await,
                Either::Right((Some(successor), _)) => return Some(successor),
                // A certificate may be wrong. The old connection is used until that is corrected.
                Either::Right((None, _)) => {}
            }
            let pause = self.config.max_backoff.max(STABLE_AFTER);
            if within(runtime, pause, &mut session).await.is_some() {
                return None;
            }
        }
    }

    /// Tries the addresses of a peer until it answers at one of them.
    async fn attempt(&self, runtime: &impl Runtime, peer: &Peer) -> Option<Dialed> {
        let addresses = peer.address();
        if addresses.0.is_empty() {
            return None;
        }
        self.stats.lock().dials += 1;
        let connecting = peer.note_dial(self.connect(runtime, peer.node, &addresses));
        match select(pin!(connecting), pin!(peer.redial.pop())).await {
            Either::Left((dialed, _)) => dialed,
            // The address or the credentials have changed, or the peer was removed.
            Either::Right(_) => {
                peer.dial_at_once();
                None
            }
        }
    }

    /// Returns the first connection to `node` that this node may use.
    async fn connect(
        &self,
        runtime: &impl Runtime,
        node: NodeId,
        addresses: &AddressText,
    ) -> Option<Dialed> {
        let mut dial = Dial::new(runtime, addresses.items(), self.config.handshake_timeout);
        loop {
            let round = self.round.load(Ordering::SeqCst);
            let epoch = self.epoch.fetch_add(1, Ordering::Relaxed).saturating_add(1);
            let (address, opened) = dial.next(self.settings(epoch, Some(node))).await?;
            let checked = async {
                let (mut socket, greeting) = opened?;
                let handshake = Handshake { greeting: &greeting, is_dialed: true, round };
                let witness = self.exchange_claims(runtime, &mut socket, handshake).await?;
                Ok((Admitted { socket, hello: greeting.hello, witness }, greeting.extension))
            };

            let end = match checked.await {
                Ok((admitted, extension)) => match self.admit(node, extension, true) {
                    Ok(start) => {
                        let origin = Origin { start, dialer: self.config.node, epoch };
                        return Some(Dialed { admitted, origin, round });
                    }
                    // The gate knows its own reason.
                    Err(end) => end,
                },
                Err(end) => {
                    self.report_failed_dial(node, address, addresses, &end);
                    end
                }
            };
            self.count_end(&end, &node);
        }
    }

    fn report_failed_dial(&self, peer: NodeId, address: &str, all: &AddressText, end: &End) {
        let Some(gate) = &self.gate else { return };
        if matches!(end, End::ForeignDirectory) {
            gate.peer_is_foreign(peer);
        }

        let mut cause = match end {
            // The node that is starting dials as soon as it is ready.
            End::Starting => return,
            End::PeerWentBack => return gate.peer_went_back(peer, &address::redact(address), end),
            End::Hello(HelloError::Node { found }) => format!("{found} listens at this address"),
            _ => end.to_string(),
        };
        // A gate keeps only the last report, which would hide a mistake in another address.
        if all.items().count() > 1 {
            cause = format!("{cause} (one of the addresses {})", address::redact(&all.0));
        }
        gate.dial_failed(peer, &address::redact(address), &cause);
    }

    /// Runs an incoming connection until it ends. Fails if it is never established.
    async fn accept<R: Runtime>(&self, runtime: &R, stream: R::Stream) -> Result<(), End> {
        let round = self.round.load(Ordering::SeqCst);
        let (mut socket, greeting) =
            socket::open(runtime, stream, None, self.settings(0, None)).await?;
        let hello = greeting.hello;
        #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
        if socket.needs_host_check() {
            let address = self.peers.read().get(&hello.node).map(|peer| peer.address());
            let address = address.ok_or(HelloError::Node { found: hello.node })?;
            crate::tls::check_host(socket.certificate.as_deref(), &address)?;
        }
        #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
        socket.check_address(|| {
            self.peers.read().get(&hello.node).map_or_default(|it| it.address())
        })?;
        // A dialer that has expected another node closes the connection without an exchange.
        self.check_addressee(hello.node, greeting.extension.as_ref())?;

        let handshake = Handshake { greeting: &greeting, is_dialed: false, round };
        let witness = self.exchange_claims(runtime, &mut socket, handshake).await?;
        let start = self.admit(hello.node, greeting.extension, false)?;

        let peer = match start {
            Some(_) => Some(self.peer_or_insert(hello.node)),
            None => self.peers.read().get(&hello.node).cloned(),
        };
        let peer = peer.ok_or(HelloError::Node { found: hello.node })?;
        let origin = Origin { start, dialer: hello.node, epoch: hello.epoch };
        let admitted = Admitted { socket, hello, witness };
        let session = Session::new(self, &peer, admitted, Renewal::SendGoaway);
        let ended = session.run(runtime, origin, round).await;
        self.forget_if_unused(&peer);
        ended
    }

    /// Fails if `caller` has the id of this node, or has dialed another node.
    fn check_addressee(&self, caller: NodeId, extension: Option<&Extension>) -> Result<(), End> {
        let own = self.config.node;
        let is_misdirected = self.gate.is_some() && extension.is_some_and(|it| it.acceptor != own);
        if caller == own || is_misdirected {
            return Err(HelloError::Node { found: caller }.into());
        }
        Ok(())
    }

    /// Checks whether this node may use a connection with `node`. Returns the start of the peer if
    /// both nodes have gates.
    fn admit(
        &self,
        node: NodeId,
        extension: Option<Extension>,
        is_dialed: bool,
    ) -> Result<Option<u64>, End> {
        let own = self.config.node;
        let extension = extension.filter(|_| self.gate.is_some());
        let start = extension.as_ref().map(|it| it.start);
        let credentials = extension.map(|it| it.credentials);
        let is_admitted =
            self.gate.as_ref().is_none_or(|gate| gate.admits(node, credentials, is_dialed));
        // Without gates on both sides, only the lower id dials.
        let is_right_dialer = start.is_some() || is_dialed == (own < node);
        if is_admitted && is_right_dialer {
            Ok(start)
        } else {
            Err(HelloError::Node { found: node }.into())
        }
    }

    /// Removes a peer that is only known from its connection, which has ended.
    fn forget_if_unused(&self, peer: &Arc<Peer>) {
        let mut peers = self.peers.write();
        let is_listed = peers.get(&peer.node).is_some_and(|it| Arc::ptr_eq(it, peer));
        if is_listed && peer.address().0.is_empty() && !peer.is_connected() {
            peers.remove(&peer.node);
            drop(peers);
            peer.close();
        }
    }

    /// Counts and reports the end of a connection.
    pub(super) fn count_end(&self, end: &End, peer: &dyn Display) {
        end.report(SIDE, peer);
        let mut stats = self.stats.lock();
        stats.bad_frames += u64::from(end.is_bad_frame());
        stats.refused += u64::from(end.is_refusal());
    }

    /// Returns the settings for a dial to `peer`, or for an incoming connection.
    fn settings(&self, epoch: u64, peer: Option<NodeId>) -> Settings {
        let Config { node, cluster, max_frame_bytes, epoch: start, .. } = self.config;
        let claims = self.claims.lock();
        let has_claims = claims.witness.is_some();
        let is_starting = claims.is_starting;
        drop(claims);

        let extension = self.gate.as_ref().map(|gate| {
            // The gate has not read its directory yet, and a peer must not take it for empty.
            let credentials = if is_starting { Bytes::new() } else { gate.credentials() };
            Extension { start, acceptor: peer.unwrap_or(node), credentials }
        });
        let hello = Hello { node, cluster, epoch, max_frame_bytes };
        Settings {
            greeting: Greeting { has_claims, extension, ..hello.with_limits(0, 0) },
            peer,
            handshake_timeout: self.config.handshake_timeout,
            ping_interval: self.config.ping_interval,
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            tls: self.config.tls.clone(),
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            is_node: true,
        }
    }
}

/// A connection that lasts this long resets the time between dials.
const STABLE_AFTER: Duration = Duration::from_secs(1);
