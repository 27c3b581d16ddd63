//! An established connection between two nodes, with frames in both directions.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::channel::oneshot;
use quorate_core::witness::{Claim, Witness};
use quorate_core::{Instant, NodeId, Runtime};

use super::claims::Message;
use super::peer::{Origin, Peer};
use super::{Shared, is_too_long};
use crate::alarm::{AT_ONCE, take_turns};
use crate::frame::{Frame, Hello, HelloError};
use crate::queue::Waiting;
use crate::socket::{End, Socket, report_begin};

/// An established connection.
pub(super) struct Session<'a> {
    shared: &'a Shared,
    peer: &'a Peer,
    socket: Socket,
    /// The hello of the peer.
    hello: Hello,
    /// A message for which the inbox has no room.
    held: Option<Waiting<(NodeId, Bytes)>>,
    renewal: Renewal,
    /// `None` unless both nodes exchange claims.
    witness: Option<Arc<dyn Witness>>,
    sent_claim: Option<Claim>,
}

/// A connection whose handshakes have passed.
pub(super) struct Admitted {
    pub(super) socket: Socket,
    /// The hello of the peer.
    pub(super) hello: Hello,
    /// `None` unless both nodes exchange claims.
    pub(super) witness: Option<Arc<dyn Witness>>,
}

/// The way in which a connection asks for its successor, which only its dialer can make.
pub(super) enum Renewal {
    /// This node has dialed, and dials again after a message on this channel.
    Dial(oneshot::Sender<()>),
    /// The peer has dialed, and dials again after a goaway.
    SendGoaway,
    /// The connection has asked already.
    Requested,
}

impl<'a> Session<'a> {
    pub(super) fn new(
        shared: &'a Shared,
        peer: &'a Peer,
        admitted: Admitted,
        renewal: Renewal,
    ) -> Self {
        let Admitted { socket, hello, witness } = admitted;
        Self { shared, peer, socket, hello, held: None, renewal, witness, sent_claim: None }
    }

    /// Exchanges frames until the connection ends. Fails if the peer has a better connection.
    /// `round` is the value of `Shared::round` before the handshake.
    pub(super) async fn run(
        mut self,
        runtime: &impl Runtime,
        origin: Origin,
        round: u64,
    ) -> Result<(), End> {
        let Self { shared, hello: Hello { node, .. }, .. } = self;
        let mut replaced = self.peer.take_over(origin).ok_or(HelloError::Epoch { node })?;
        if shared.round.load(Ordering::SeqCst) != round {
            // The peer has seen credentials that no longer apply.
            return Err(End::Replaced);
        }
        shared.stats.lock().sessions += 1;
        report_begin(SIDE, &node);

        // A session with a peer that has no witness counts too, although it carries no claims.
        let own_witness = shared.claims.lock().witness.clone();
        if let Some(witness) = own_witness {
            witness.note_session();
        }
        self.send_claim();

        // The connection also ends if this future is dropped.
        let mut end = scopeguard::guard(End::Stopped, |end| shared.count_end(&end, &node));
        let turns = take_turns(runtime, |cx| {
            if replaced.poll_unpin(cx).is_ready() {
                return Err(End::Replaced);
            }
            let now = runtime.now();
            self.socket.check_peer(cx, now)?;
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            self.socket.check_address(|| self.peer.address())?;
            if self.socket.is_retiring {
                // Frames have no answers to wait for.
                return Err(End::Replaced);
            }
            if self.socket.is_outdated {
                self.request_successor();
            }
            let has_more = self.send(cx, now)?;
            let has_read = self.receive(cx, now)?;
            Ok(if has_more || has_read { AT_ONCE } else { self.socket.deadline() })
        });
        *end = turns.await;
        Ok(())
    }

    /// Asks for a new connection, once. This one continues until the new one replaces it.
    fn request_successor(&mut self) {
        match std::mem::replace(&mut self.renewal, Renewal::Requested) {
            // The receiver lives for as long as this session.
            Renewal::Dial(dialer) => _ = dialer.send(()),
            Renewal::SendGoaway => {
                let goaway = Frame::Goaway { reason: CLOSING, epoch: 0, text: String::new() };
                goaway.encode(&mut self.socket.out);
            }
            Renewal::Requested => {}
        }
    }

    /// Returns whether further frames can be written at once.
    fn send(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<bool, End> {
        if self.socket.is_idle(now) {
            // Records may have been synced that no message has followed.
            self.send_claim();
        }
        while self.socket.has_room()
            && let Poll::Ready(body) = self.peer.outbox.poll_pop(cx)
        {
            let body = body.ok_or(End::Stopped)?;
            if is_too_long(&body, self.hello.max_frame_bytes) {
                self.shared.stats.lock().dropped += 1;
            } else {
                // The claim is made after the message, so it covers all that the message promises.
                self.send_claim();
                Frame::Message(body).encode(&mut self.socket.out);
                self.shared.stats.lock().sent += 1;
            }
        }
        self.socket.write(cx, now)
    }

    /// Tells the peer how far the directory is synced, unless it knows that.
    fn send_claim(&mut self) {
        let Some(claim) = self.witness.as_ref().and_then(|it| it.claim()) else { return };
        if self.sent_claim != Some(claim) {
            self.sent_claim = Some(claim);
            Message::Claim(claim).to_frame().encode(&mut self.socket.out);
        }
    }

    fn receive_claim(&self, frame: Frame) {
        match (&self.witness, Message::from_frame(frame)) {
            (Some(witness), Some(Message::Claim(claim))) => witness.remember(self.peer.node, claim),
            _ => self.shared.stats.lock().bad_frames += 1,
        }
    }

    /// Returns whether bytes have arrived.
    fn receive(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<bool, End> {
        loop {
            if let Some(message) = self.held.take() {
                self.held = self.shared.inbox.push_or_wait(cx, message);
            }
            if self.held.is_some() {
                // While there is no room, the socket is not read, which slows the peer down.
                self.socket.reset_silence(now);
                return Ok(false);
            }
            match self.socket.take_frame()? {
                Some((Frame::Message(body), _)) => {
                    self.shared.stats.lock().received += 1;
                    let bytes = body.len();
                    self.held = Some(Waiting::new((self.hello.node, body), bytes));
                }
                Some((frame @ Frame::Claims(_), _)) => self.receive_claim(frame),
                // The peer has renewed its certificates.
                Some((Frame::Goaway { .. }, _))
                    if self.socket.is_encrypted() && matches!(self.renewal, Renewal::Dial(_)) =>
                {
                    self.request_successor();
                }
                Some(_) => {}
                None => return self.socket.read(cx, now),
            }
        }
    }
}

pub(super) const SIDE: &str = "node";

/// The reason in a goaway, as `Frame::Failure` lists it.
const CLOSING: u8 = 2;
