//! The buffers and the progress of one connection.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Instant;
use tokio::sync::Notify;

use super::renewals::Lease;
use super::{Arrival, Input};
use crate::acl::Identities;
use crate::state::{Claim, ConnectionId, Holder};
use crate::wire::{Connected, EventType, next_frame, put_event};

pub(super) struct Connection {
    pub(super) holder: Holder,
    pub(super) address: SocketAddr,
    pub(super) identities: Identities,
    pub(super) phase: Phase,
    pub(super) lease: Lease,
    /// Whether a job of the connection waits for its command, or is in one.
    pub(super) has_job: bool,
    /// The requests that are not handled yet, as they came from the socket.
    pub(super) inbox: Vec<u8>,
    pub(super) outbox: Vec<u8>,
    /// Whether the client waits for something in the outbox, other than a pong.
    pub(super) has_response: bool,
    pub(super) must_yield: bool,
    pub(super) signal: Arc<Notify>,
    /// Its share of the memory of the server.
    pub(super) counted_bytes: usize,
    /// The size of the events in the outbox.
    event_bytes: usize,
    /// The output that the socket is writing.
    writing_bytes: usize,
    pub(super) has_input_ended: bool,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Phase {
    /// The state decides about `claim`. If it agrees, the client gets `answer`.
    Connecting {
        claim: Claim,
        answer: Connected,
    },
    Open,
    /// The connection handles no further request, and ends after its output.
    Closing,
    /// The same without a session, so that the output needs no renewal.
    Ended,
}

impl Connection {
    pub(super) fn new(
        now: Instant,
        id: ConnectionId,
        arrival: &Arrival,
        signal: Arc<Notify>,
    ) -> Self {
        let Arrival { address, connect, timeout, .. } = *arrival;
        let is_new = connect.session == 0;
        let session = if is_new { arrival.new_session } else { connect.session };
        let password = if is_new { Some(arrival.new_password) } else { connect.password };
        let claim = Claim {
            is_new,
            password: password.map(Bytes::from_owner).unwrap_or_default(),
            timeout,
            last_zxid: connect.last_zxid,
            replaces: None,
        };
        let answer = Connected {
            timeout_ms: i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX),
            session,
            password: password.unwrap_or_default(),
            is_short: connect.is_short,
        };
        Self {
            holder: Holder { session, connection: id },
            address,
            identities: Identities::new(address.ip()),
            phase: Phase::Connecting { claim, answer },
            lease: Lease::new(now, timeout),
            has_job: true,
            inbox: Vec::new(),
            outbox: Vec::new(),
            has_response: false,
            must_yield: false,
            signal,
            counted_bytes: 0,
            event_bytes: 0,
            writing_bytes: 0,
            has_input_ended: false,
        }
    }

    pub(super) fn receive(&mut self, input: Input<'_>) {
        self.inbox.extend_from_slice(input.bytes);
        self.lease.is_active |= !input.bytes.is_empty();
        self.has_input_ended |= input.has_ended;
        if !input.is_writing {
            self.writing_bytes = 0;
        }
    }

    /// Removes requests that were handled from the inbox.
    pub(super) fn consume(&mut self, bytes: usize) {
        self.inbox.drain(..bytes);
        // A client whose requests have waited here could send nothing meanwhile.
        self.lease.is_active |= bytes > 0;
        if self.inbox.capacity() > IDLE_BYTES_MAX.max(4 * self.inbox.len()) {
            self.inbox.shrink_to_fit();
        }
    }

    pub(super) fn push_event(&mut self, event: EventType, path: &[u8]) {
        let before = self.outbox.len();
        put_event(event, path, &mut self.outbox);
        self.event_bytes += self.outbox.len() - before;
        self.signal.notify_one();
    }

    pub(super) fn take_output(&mut self) -> Bytes {
        self.has_response = false;
        self.event_bytes = 0;
        self.writing_bytes = self.outbox.capacity();
        std::mem::take(&mut self.outbox).into()
    }

    /// Returns whether the next request may be handled. A client that does not read is not served.
    pub(super) fn is_ready(&self) -> bool {
        self.phase == Phase::Open
            && !self.has_job
            && !self.must_yield
            && self.outbox.len() < BUFFER_BYTES
    }

    pub(super) fn wants_input(&self) -> bool {
        let has_room = self.inbox.len() < BUFFER_BYTES || next_frame(&self.inbox) == Ok(None);
        has_room && !self.has_input_ended
    }

    /// Returns whether the connection has said everything that it will ever say.
    pub(super) fn is_finished(&self) -> bool {
        let has_ended = match self.phase {
            Phase::Closing | Phase::Ended => true,
            Phase::Connecting { .. } | Phase::Open => {
                self.has_input_ended && !self.has_job && next_frame(&self.inbox) == Ok(None)
            }
        };
        has_ended && self.outbox.is_empty() && self.writing_bytes == 0
    }

    pub(super) const fn has_too_many_events(&self) -> bool {
        self.event_bytes > EVENT_BYTES_MAX
    }

    pub(super) const fn buffer_bytes(&self) -> usize {
        self.inbox.capacity() + self.outbox.capacity() + self.writing_bytes
    }
}

/// Above this size, an inbox gets no further request, and an outbox no further response.
const BUFFER_BYTES: usize = 256 << 10;

/// The inbox that an idle connection keeps.
const IDLE_BYTES_MAX: usize = 256;

/// Events cannot wait for a reader. This allows the end of a session with 200,000 nodes.
const EVENT_BYTES_MAX: usize = 16 << 20;
