//! One connection that carries frames. `Tcp`, `Client` and `Server` all use it.
//!
//! ```text
//! open      TLS, if it is configured and the stage asks for it; then each side sends a hello
//! read      stream --> buffer of the thread --> decoder --> take_frame
//! write     out --> stream; a ping if nothing was written for `ping_interval`
//! check     ends the connection if the peer sends no data, accepts none, or is no longer trusted
//! ```
//!
//! A connection frees its buffers when it sends a ping. Memory grows with the bytes that have
//! arrived, not with the length that a frame announces.
//!
//! A write that waits says little about the peer. The buffers of the system and of proxies hold
//! megabytes, and report room only when a large part has left, which takes minutes on a slow link.
//! The time limit of a write therefore starts when the earlier bytes can have left at 64 kbit/s.
//! A dead link shows much earlier by its silence, so a side keeps reading while its writes wait.

mod connects;
mod dial;
mod end;
#[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
mod secure;

use std::any::Any;
use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use futures::io::{AsyncRead, AsyncWrite};
use quorate_core::{Instant, NodeId, Runtime};

use crate::alarm::{NEVER, within};
use crate::any_runtime::AnyStream;
use crate::driver::yield_now;
use crate::frame::{Decoder, Frame, Greeting, Hello, HelloError};

#[cfg(any(feature = "smol", feature = "tokio"))]
pub(crate) use connects::Connects;
pub(crate) use connects::{Lookup, lookup_of};
pub(crate) use dial::Dial;
pub(crate) use end::{End, report_begin};

/// The settings of one side of a connection.
pub(crate) struct Settings {
    pub(crate) greeting: Greeting,
    /// The node that the peer must be, if it is known beforehand.
    pub(crate) peer: Option<NodeId>,
    pub(crate) handshake_timeout: Duration,
    pub(crate) ping_interval: Duration,
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    pub(crate) tls: Option<crate::Tls>,
    /// Whether this side is a `Tcp`, and not a client or a server.
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    pub(crate) is_node: bool,
}

/// A connection after its handshakes, and the greeting of its peer.
pub(crate) type Opened = Result<(Socket, Greeting), End>;

/// An open connection.
pub(crate) struct Socket {
    stream: Stream,
    /// With TLS, the verified certificate of the peer. A side that has dialed always gets one.
    pub(crate) certificate: Option<Bytes>,
    /// The exact DNS names in `certificate`.
    pub(crate) names: Arc<[String]>,
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    tls: Option<Box<TlsState>>,
    /// Whether the connection will end soon, and should get no new work.
    pub(crate) is_retiring: bool,
    /// Whether the connection is older than a renewal, and it is its turn to be made again.
    pub(crate) is_outdated: bool,
    /// When the certificate of the peer has to be checked again.
    check_peer_at: Instant,
    /// The frames that the stream has not taken yet.
    pub(crate) out: BytesMut,
    decoder: Decoder,
    /// The next frame probably has the size of the last one. It then needs one read and one copy.
    last_frame_bytes: usize,
    /// The bytes that were read since the owner has last taken this count.
    pub(crate) read_bytes: u64,
    /// The time of the last read.
    read_at: Instant,
    /// The time at which the next frame began to arrive.
    frame_began_at: Instant,
    /// When the connection ends, unless bytes arrive.
    silent_at: Instant,
    /// When the stream last took bytes, or began to refuse them.
    wrote_at: Instant,
    /// When the bytes that the stream has taken have left its buffers, on the slowest link.
    drained_at: Instant,
    /// Whether the peer stops reading while it is busy. Writes then wait for as long as its bytes
    /// arrive.
    pub(crate) peer_may_pause: bool,
    /// Whether the stream has refused bytes in the last write, or holds some back, as TLS does.
    pub(crate) is_blocked: bool,
    ping_interval: Duration,
    /// The time limit for an operation that needs a round trip: the allowed silence, plus
    /// `handshake_timeout` for the round trip.
    round_trip_timeout: Duration,
}

#[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
struct TlsState {
    trust: crate::tls::Trust,
    activity: crate::tls::Activity,
    /// Whether the certificate has yet to be checked against the address of the caller.
    awaits_address: bool,
}

/// The byte stream of a runtime, or TLS above it.
pub(crate) type Stream = Box<dyn ReadWrite>;

pub(crate) trait ReadWrite: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ReadWrite for S {}

/// Waits for the next connection. After an error, calls `count_error` and waits for `pause`: the
/// process may have no free file descriptor.
pub(crate) async fn accept<R: Runtime>(
    runtime: &R,
    listener: &R::Listener,
    pause: Duration,
    count_error: impl Fn(),
) -> (R::Stream, SocketAddr) {
    // A flood of connections must not keep the other work of this task waiting.
    yield_now().await;
    loop {
        match runtime.accept(listener).await {
            Ok(accepted) => return accepted,
            Err(error) => end::report_accept_error(&error),
        }
        count_error();
        runtime.sleep_until(runtime.now() + pause.max(INTERVAL_MIN)).await;
    }
}

/// Runs the handshakes on `stream`, and returns the greeting of the peer. `dialed` is the address
/// of the peer, if this side has dialed it. Each round trip has the same time limit.
pub(crate) async fn open<R: Runtime>(
    runtime: &R,
    stream: R::Stream,
    dialed: Option<&str>,
    mut settings: Settings,
) -> Opened {
    let any_stream: &(dyn Any + Send) = &stream;
    let routed = any_stream.downcast_ref::<AnyStream>();
    let route_hash = routed.map_or(0, |it| it.route_hash);
    settings.greeting.hello.cluster ^= route_hash;

    let own = &settings.greeting;
    let limit = settings.handshake_timeout;
    let mut socket = Socket::new(Box::new(stream), &settings, runtime.now());
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    if let Some(tls) = &settings.tls {
        // The state of the handshake is large, and plain connections need no room for it.
        socket = Box::pin(socket.secure(runtime, tls, dialed, &settings)).await?;
    }
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    let answers_last = dialed.is_none() && socket.domain().is_some();
    #[cfg(not(any(feature = "tls", feature = "rustls-0_23-no-provider")))]
    let answers_last = false;
    if !answers_last {
        Frame::Hello(own.encode()).encode(&mut socket.out);
    }
    let first = poll_fn(|cx| socket.poll_first_frame(cx, runtime.now()));
    let first = within(runtime, limit, first).await.ok_or(End::NoHello)?;
    let body = match first {
        Ok(Frame::Hello(body)) => body,
        // Only an authenticated peer may put text into the logs of this side.
        Ok(Frame::Goaway { text, .. }) if dialed.is_some() && socket.is_encrypted() => {
            return Err(End::Refused(text.escape_debug().to_string()));
        }
        Ok(_) => return Err(HelloError::NotHello.into()),
        Err(end) if dialed.is_none() => return Err(end),
        // In TLS 1.3, the handshake of the dialer ends before the peer checks its certificate.
        Err(end) if socket.is_encrypted() => {
            return Err(end.with_hint("the peer may require a certificate of another authority"));
        }
        Err(end) => {
            return Err(end.with_hint("a proxy may have no target, or the peer may expect TLS"));
        }
    };
    let greeting = Greeting::decode(body)?;
    let Hello { node, cluster, .. } = greeting.hello;
    #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
    if answers_last {
        socket.answer_hello(runtime, &settings, node).await?;
    }
    if cluster != own.hello.cluster {
        let expected = own.hello.cluster ^ route_hash;
        return Err(HelloError::Cluster { found: cluster ^ route_hash, expected }.into());
    }
    if settings.peer.is_some_and(|peer| peer != node) {
        return Err(HelloError::Node { found: node }.into());
    }
    socket.decoder.set_max_frame_bytes(own.hello.max_frame_bytes);
    // The peer may start to send pings a round trip after this side started to wait.
    socket.silent_at = runtime.now() + socket.round_trip_timeout;
    Ok((socket, greeting))
}

impl Socket {
    fn new(stream: Stream, settings: &Settings, now: Instant) -> Self {
        let ping_interval = settings.ping_interval.max(INTERVAL_MIN);
        let silence = ping_interval.saturating_mul(SILENT_INTERVALS_MAX);
        Self {
            stream,
            certificate: None,
            names: Arc::default(),
            #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
            tls: None,
            is_retiring: false,
            is_outdated: false,
            check_peer_at: NEVER,
            out: BytesMut::new(),
            decoder: Decoder::new(HELLO_FRAME_BYTES_MAX),
            last_frame_bytes: 0,
            read_bytes: 0,
            read_at: now,
            frame_began_at: now,
            silent_at: now,
            wrote_at: now,
            drained_at: now,
            peer_may_pause: true,
            is_blocked: false,
            ping_interval,
            round_trip_timeout: silence.saturating_add(settings.handshake_timeout),
        }
    }

    /// Sends `frame`, and returns the next frame of the peer. For a step of a handshake after the
    /// hellos, which may take as long as `limit`.
    pub(crate) async fn exchange(
        &mut self,
        runtime: &impl Runtime,
        limit: Duration,
        frame: Frame,
    ) -> Result<Frame, End> {
        frame.encode(&mut self.out);
        let reply = poll_fn(|cx| self.poll_first_frame(cx, runtime.now()));
        let reply = within(runtime, limit, reply).await.ok_or(End::NoHello)??;

        // As after the hellos, the first ping of the peer may take a round trip longer.
        self.silent_at = runtime.now() + self.round_trip_timeout;
        Ok(reply)
    }

    /// Fails if the certificate of the peer no longer counts. Each turn begins with this check.
    #[cfg_attr(
        not(any(feature = "tls", feature = "rustls-0_23-no-provider")),
        expect(clippy::needless_pass_by_ref_mut, reason = "only TLS has something to check")
    )]
    pub(crate) fn check_peer(&mut self, cx: &Context<'_>, now: Instant) -> Result<(), End> {
        #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
        if let Some(tls) = &mut self.tls {
            self.is_retiring = tls.trust.check(cx, now)?;
            self.is_outdated = tls.trust.is_outdated(now);
            self.check_peer_at = tls.trust.deadline(now);
        }
        _ = (cx, now);
        Ok(())
    }

    /// Reads once, unless a complete frame waits. Returns `false` if there are no new bytes; the
    /// stream then wakes the task when there are.
    pub(crate) fn read(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<bool, End> {
        let buffered = self.decoder.buffer().len();
        let missing = self.decoder.needed_bytes()?.saturating_sub(buffered);
        if missing == 0 {
            return Ok(true);
        }
        // Bodies share their buffer. Reads are long only for a large frame, so that a small body
        // which a service keeps holds little memory.
        let expected = if buffered == 0 { self.last_frame_bytes } else { missing };
        let length = expected.clamp(SHORT_READ_BYTES, LONG_READ_BYTES);
        let mut scratch = SCRATCH.take();
        scratch.resize(LONG_READ_BYTES, 0);
        let polled = Pin::new(&mut self.stream).poll_read(cx, &mut scratch[..length]);
        if let Poll::Ready(Ok(count @ 1..)) = polled {
            if buffered == 0 {
                self.frame_began_at = now;
            }
            self.decoder.buffer().extend_from_slice(&scratch[..count]);
            self.read_bytes += count as u64;
            self.read_at = now;
            self.reset_silence(now);
        }
        SCRATCH.set(scratch);
        #[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
        if self.tls.as_ref().is_some_and(|tls| tls.activity.take()) {
            self.read_at = now;
            self.reset_silence(now);
        }
        match polled? {
            Poll::Ready(0) => Err(self.decoder.finish().map_or_else(End::from, |()| End::Closed)),
            Poll::Pending if self.silent_at <= now => Err(End::Silence),
            polled => Ok(polled.is_ready()),
        }
    }

    /// Returns the next complete frame, and the time at which its first byte arrived.
    pub(crate) fn take_frame(&mut self) -> Result<Option<(Frame, Instant)>, End> {
        let frame_bytes = self.decoder.needed_bytes()?;
        let Some(frame) = self.decoder.take_frame()? else { return Ok(None) };
        self.last_frame_bytes = frame_bytes.min(SHARED_BYTES_MAX);
        if SHARED_BYTES_MAX < frame_bytes {
            self.decoder.renew_buffer();
        }
        Ok(Some((frame, std::mem::replace(&mut self.frame_began_at, self.read_at))))
    }

    /// Restarts the wait for bytes of the peer. A side that stops reading calls this in place of
    /// [`read`](Self::read).
    pub(crate) fn reset_silence(&mut self, now: Instant) {
        self.silent_at = now + self.ping_interval.saturating_mul(SILENT_INTERVALS_MAX);
    }

    /// Writes as much of `out` as the stream takes, or a ping if one is due. Returns whether `out`
    /// was full and has room again. Even after an error, no byte that is left in `out` has been
    /// sent.
    pub(crate) fn write(&mut self, cx: &mut Context<'_>, now: Instant) -> Result<bool, End> {
        if self.is_idle(now) {
            // The buffers keep their memory only while the connection is busy.
            self.out = BytesMut::new();
            self.decoder.renew_buffer();
            Frame::Ping { id: 0 }.encode(&mut self.out);
        } else if self.out.is_empty() && !self.is_blocked {
            return Ok(false);
        }
        let waiting = self.out.len();
        let was_blocked = self.is_blocked;
        self.is_blocked = self.poll_write(cx)?.is_pending();
        let taken = waiting - self.out.len();
        if taken > 0 || !was_blocked {
            self.wrote_at = now;
        }
        if taken > 0 {
            let backlog = Duration::from_nanos((taken as u64).saturating_mul(NANOS_PER_BYTE_MAX));
            self.drained_at = (self.drained_at.max(now) + backlog).min(now + BACKLOG_MAX);
        }
        if self.is_blocked && now >= self.stalled_at() {
            return Err(End::Silence);
        }
        Ok(WRITE_BYTES <= waiting && self.has_room())
    }

    /// Returns whether the connection uses TLS.
    pub(crate) const fn is_encrypted(&self) -> bool {
        cfg_select! {
            any(feature = "tls", feature = "rustls-0_23-no-provider") => self.tls.is_some(),
            _ => false,
        }
    }

    /// Returns whether the next write is a ping.
    pub(crate) fn is_idle(&self, now: Instant) -> bool {
        self.out.is_empty() && !self.is_blocked && self.wrote_at + self.ping_interval <= now
    }

    /// Returns whether `out` has room for further frames. With more bytes, copying them would delay
    /// the first one.
    pub(crate) fn has_room(&self) -> bool {
        self.out.len() < WRITE_BYTES
    }

    /// Returns when to read and write again, even if the stream has not woken the task.
    pub(crate) fn deadline(&self) -> Instant {
        let write_at =
            if self.is_blocked { self.stalled_at() } else { self.wrote_at + self.ping_interval };
        write_at.min(self.silent_at).min(self.check_peer_at)
    }

    /// Returns when a blocked write has made no progress for a ping interval. From then on, only
    /// bytes of the peer show that the link works.
    pub(crate) fn suspect_at(&self) -> Instant {
        if self.is_blocked { self.wrote_at + self.ping_interval } else { NEVER }
    }

    /// Returns when a blocked write has made no progress for a round trip and the allowed silence.
    /// The link may still work, if it is slow and has large buffers.
    pub(crate) fn stuck_at(&self) -> Instant {
        if self.is_blocked { self.wrote_at + self.round_trip_timeout } else { NEVER }
    }

    /// Returns when a blocked write ends the connection.
    fn stalled_at(&self) -> Instant {
        let mut since = self.wrote_at.max(self.drained_at);
        if self.peer_may_pause {
            since = since.max(self.read_at);
        }
        // The socket has room again only after the peer has confirmed earlier data.
        since + self.round_trip_timeout
    }

    fn poll_write(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.out.is_empty() {
            let written = futures::ready!(Pin::new(&mut self.stream).poll_write(cx, &self.out));
            if written.is_err() && self.certificate.is_some() {
                // TLS may have sent a part of `out` before the error, and does not report how much.
                self.out.clear();
            }
            match written? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.out.advance(count),
            }
        }
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Sends the frame in `out`, such as a hello, and then waits for that of the peer.
    fn poll_first_frame(&mut self, cx: &mut Context<'_>, now: Instant) -> Poll<Result<Frame, End>> {
        futures::ready!(self.poll_write(cx))?;
        loop {
            if let Some((frame, _)) = self.take_frame()? {
                return Poll::Ready(Ok(frame));
            }
            // The handshake has a time limit of its own.
            self.reset_silence(now);
            if !self.read(cx, now)? {
                return Poll::Pending;
            }
        }
    }
}

thread_local! {
    /// Streams read only into initialized memory. All connections of a thread share this buffer.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

const SHORT_READ_BYTES: usize = 32 << 10;
const LONG_READ_BYTES: usize = 256 << 10;
const WRITE_BYTES: usize = 256 << 10;

/// The frames after a longer one get another buffer.
const SHARED_BYTES_MAX: usize = 128 << 10;

/// The greatest length of a hello frame, with a reserve.
const HELLO_FRAME_BYTES_MAX: u32 = 256;

/// The number of ping intervals without any data after which a connection is closed.
const SILENT_INTERVALS_MAX: u32 = 3;

/// The time for a byte at 64 kbit/s.
const NANOS_PER_BYTE_MAX: u64 = 125_000;

/// The time for more than 4 MiB at that speed. By default, Linux buffers no more for a sender.
const BACKLOG_MAX: Duration = Duration::from_secs(600);

/// With an interval of 0 between pings or attempts to accept, a task would never wait.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
