//! The parts of a handshake that only a side with a `Tls` has.
//!
//! ```text
//! dialer                                  acceptor with a domain
//! TLS; checks the name of the acceptor    TLS
//! hello --------------------------------> checks the name of the node in the hello
//!       <-------------------------------- hello, or a goaway with the reason for the refusal
//! ```
//!
//! The acceptor sends its hello last. A refused dialer therefore never takes the connection for
//! established, and does not see the credentials of the gate.

use std::future::poll_fn;

use quorate_core::{NodeId, Runtime};

use super::{End, HELLO_FRAME_BYTES_MAX, Settings, Socket, TlsState};
use crate::address::AddressText;
use crate::alarm::within;
use crate::frame::{FRAME_BYTES_MIN, Frame};
use crate::tls::{self, Domain, Secured, Tls, TlsStage};

impl Socket {
    /// Runs the handshake of TLS, unless the stage lets this connection use plain text.
    pub(super) async fn secure(
        mut self,
        runtime: &impl Runtime,
        tls: &Tls,
        dialed: Option<&str>,
        settings: &Settings,
    ) -> Result<Self, End> {
        let uses_tls = match (dialed, tls.stage()) {
            // Clients have no stages.
            (Some(_), TlsStage::Accept) => !settings.is_node,
            (Some(_), _) | (None, TlsStage::Require) => true,
            // Every dialer sends first, so this wait cannot be mutual.
            (None, _) => {
                let peeked = within(runtime, settings.handshake_timeout, tls::peek(self.stream));
                let (first, stream) = peeked.await.ok_or(End::NoHello)??;
                self.stream = stream;
                first == TLS_FIRST_BYTE
            }
        };
        if uses_tls {
            let handshake = tls.handshake(runtime, self.stream, dialed, settings);
            let Secured { stream, trust, activity, names, awaits_address } = handshake.await?;
            self.stream = stream;
            self.certificate = trust.certificate();
            self.names = names;
            self.tls = Some(Box::new(TlsState { trust, activity, awaits_address }));
        }
        Ok(self)
    }

    /// Answers the hello of `node` with the own one, or with the reason why `node` is refused.
    pub(super) async fn answer_hello(
        &mut self,
        runtime: &impl Runtime,
        settings: &Settings,
        node: NodeId,
    ) -> Result<(), End> {
        let verdict = self.check_caller(settings, node);
        let answer = match &verdict {
            Ok(()) => Frame::Hello(settings.greeting.encode()),
            Err(reason) => {
                let text = reason.chars().take(REASON_BYTES_MAX).collect();
                Frame::Goaway { reason: REFUSED, epoch: 0, text }
            }
        };
        answer.encode(&mut self.out);
        let writing = poll_fn(|cx| self.poll_write(cx));
        let written = within(runtime, settings.handshake_timeout, writing).await;
        // A refusal counts even if the caller has left.
        verdict.map_err(End::Identity)?;
        Ok(written.ok_or(End::Silence)??)
    }

    /// Checks the certificate of a calling member against its `address`, once that is not empty.
    ///
    /// A caller without an address is not refused. It may be a leader that has joined while this
    /// node was down, and only its entries have that address.
    pub(crate) fn check_address(&mut self, address: impl Fn() -> AddressText) -> Result<(), End> {
        let Some(state) = self.tls.as_mut().filter(|it| it.awaits_address) else { return Ok(()) };
        let address = address();
        if !address.0.is_empty() {
            tls::check_host(self.certificate.as_deref(), &address).map_err(tls::refusal)?;
            state.awaits_address = false;
        }
        Ok(())
    }

    /// Returns whether the connection uses TLS, with hosts as identities.
    pub(crate) fn needs_host_check(&self) -> bool {
        self.is_encrypted() && self.domain().is_none()
    }

    /// Returns the domain of the identities, if the connection uses TLS with one.
    pub(super) fn domain(&self) -> Option<&Domain> {
        self.tls.as_ref()?.trust.domain()
    }

    /// Checks the certificate of a caller whose hello has `node`. The error is the reason.
    fn check_caller(&self, settings: &Settings, node: NodeId) -> Result<(), String> {
        // A configuration of rustls may allow such callers. Services would take them for plain.
        if self.certificate.is_none() {
            return Err("the caller has shown no certificate".to_owned());
        }
        match self.domain() {
            Some(_) if settings.is_node && node == NodeId(u64::MAX) => {
                Err("a client has called the port for nodes".to_owned())
            }
            Some(domain) if settings.is_node => {
                tls::check_name(&self.names, &domain.node_name(node))
            }
            // The service decides what the names of a client allow.
            _ => Ok(()),
        }
    }
}

/// The type of a handshake record (RFC 8446, section 5.1).
const TLS_FIRST_BYTE: u8 = 22;

// A plain hello begins with the lowest byte of its length. That byte is 22 only if the frame is too
// short for a hello, or too long to be accepted.
const _: () = {
    assert!((TLS_FIRST_BYTE as usize) < FRAME_BYTES_MIN as usize + crate::frame::HELLO_BYTES);
    assert!(TLS_FIRST_BYTE as u32 + 256 > HELLO_FRAME_BYTES_MAX);
};

/// The reason in a goaway that takes the place of a hello.
const REFUSED: u8 = 5;

/// With a longer text, the goaway would exceed `HELLO_FRAME_BYTES_MAX`.
const REASON_BYTES_MAX: usize = 230;
