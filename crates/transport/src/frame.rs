//! The format of frames in a byte stream, with a length and a checksum.

mod body;
mod decoder;
mod hello;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use thiserror::Error;

use crate::TraceContext;

pub use decoder::Decoder;
#[cfg(any(feature = "tls", feature = "rustls-0_23-no-provider"))]
pub(crate) use hello::HELLO_BYTES;
pub(crate) use hello::{Extension, Greeting};
pub use hello::{Hello, HelloError};

/// A frame in a byte stream.
///
/// [`Decoder`] reads frames, and has an example.
///
/// The length has no checksum of its own. If it is corrupted, the receiver notices only after that
/// many bytes have arrived, and calls time out meanwhile. TLS detects such corruption earlier.
///
/// # Format
///
/// ```text
/// offset  bytes  field    meaning
///      0      4  length   bytes from offset 8 to the end, at least 16
///      4      4  crc      CRC-32 (ISO-HDLC) of the 4 length bytes, then of every byte from 8 on
///      8      1  version  1
///      9      1  kind     see below
///     10      2  flags    0, or 1 in a request: a trace stands before its body
///     12      4  budget   of a request: ms left to answer it, 0 = no limit
///     16      8  id       of a request, and of its response, failure or cancel; else 0
///     24      .  body
///
/// kind          body
///  1 hello      see `Hello`
///  2 message    any bytes
///  3 request    any bytes
///  4 response   u16 status | any bytes
///  5 failure    u8 reason | u32 ms after which to try again, 0 = unknown
///  6 cancel     empty
///  7 credit     u32 bytes | u32 requests
///  8 ping       empty
/// 10 goaway     u8 reason | u64 epoch or 0 | UTF-8 text of at most 256 bytes
/// 11 batch      for each request: u32 length of its body | u64 id | u32 budget | body;
///               at most 64 KiB together
/// 12 claims     how far the directory of a node is synced; see `docs/FORMAT.md`
///
/// trace         u8 version, 0 | 16 bytes trace id | 8 bytes span id | u8 flags
///               | u16 length of the tracestate | tracestate
/// ```
///
/// Integers are little-endian. The length is checked before memory is reserved. `Tcp` sends the
/// kinds 1, 2 and 8, which every version knows, 10 only over TLS with a domain, and 12 only if both
/// hellos announce it. A body is never split into several frames.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Frame {
    /// The first frame in each direction: a [`Hello`]. It is decoded separately, because an unknown
    /// sender may send any bytes.
    Hello(Bytes),
    /// A message without a response.
    Message(Bytes),
    /// A request, which expects a response.
    Request {
        /// The number of the request, which its sender uses once on a connection. The response has
        /// the same number.
        id: u64,
        /// The time that was left to answer when the request was sent, in milliseconds. 0 means no
        /// limit.
        budget_ms: u32,
        /// The content of the request.
        body: Bytes,
    },
    /// The response to a request.
    Response {
        /// The number of the request.
        id: u64,
        /// The status, whose meaning the application defines.
        status: u16,
        /// The content of the response.
        body: Bytes,
    },
    /// Shows that the sender is alive. It has no response.
    Ping {
        /// Any number.
        id: u64,
    },
    /// A request that belongs to a trace.
    TracedRequest {
        /// The number of the request.
        id: u64,
        /// The time that was left to answer, in milliseconds. 0 means no limit.
        budget_ms: u32,
        /// The trace.
        trace: TraceContext,
        /// The content of the request.
        body: Bytes,
    },
    /// Several requests with one checksum. Each has its id, its budget in milliseconds, and its
    /// body. The bodies, with 16 further bytes each, have at most 64 KiB together.
    Batch(Vec<(u64, u32, Bytes)>),
    /// Says that a request will get no response.
    Failure {
        /// The number of the request.
        id: u64,
        /// 1: the server is overloaded; 2: it is closing; 3: the request was late. Any other number
        /// means that the request has started.
        reason: u8,
        /// The time after which to try again, in milliseconds. 0 if it is unknown.
        retry_after_ms: u32,
    },
    /// Says that the sender no longer waits for a response.
    Cancel {
        /// The number of the request.
        id: u64,
    },
    /// Raises the limits in the hello of the sender. This version reads it, and never sends it.
    Credit {
        /// The additional size of the open requests.
        bytes: u32,
        /// The additional number of open requests.
        requests: u32,
    },
    /// Asks the receiver to send new requests on another connection.
    Goaway {
        /// A reason, as in [`Failure`](Self::Failure), or 5 in place of a hello: the sender has
        /// refused the certificate of the receiver.
        reason: u8,
        /// The epoch of a newer connection, or 0.
        epoch: u64,
        /// An explanation for people. Only its first 256 bytes are encoded.
        text: String,
    },
    /// A step in the exchange of claims about data directories.
    #[doc(hidden)]
    Claims(Bytes),
}

/// Why bytes are not a valid frame. The next frame cannot be found after this error: close the
/// connection, and count it.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum FrameError {
    /// The length is above the limit of the receiver, or below that of a frame without a body.
    #[error("a frame has {found} bytes, {min} to {max} are allowed")]
    Length {
        /// The length in the frame.
        found: u32,
        /// The smallest allowed length.
        min: u32,
        /// The greatest allowed length.
        max: u32,
    },
    /// The frame is corrupt.
    #[error("the checksum of a frame is {found:#010x}, its bytes give {computed:#010x}")]
    Checksum {
        /// The stored checksum.
        found: u32,
        /// The checksum of the bytes.
        computed: u32,
    },
    /// The sender has a newer version, or uses another protocol.
    #[error("unknown frame {field}: {found}")]
    Unknown {
        /// The name of the field in the documented format.
        field: &'static str,
        /// Its value.
        found: u16,
    },
    /// The stream ended within a frame.
    #[error("the stream ended after {found} bytes of a frame{}", tls_hint(*found))]
    Torn {
        /// The number of bytes that were received.
        found: usize,
    },
    /// A response is too short for its status.
    #[error("a response has {found} bytes, its status needs 2")]
    NoStatus {
        /// The size of the body.
        found: usize,
    },
    /// The body does not have the form that its kind needs.
    #[error("a frame of kind {kind} has an invalid body")]
    Body {
        /// The kind in the documented format.
        kind: u8,
    },
}

impl Frame {
    /// Appends the frame to `out`. Copies the body.
    ///
    /// # Panics
    ///
    /// If the body is longer than 4 GiB. Check the limit of the receiver before you encode a frame.
    pub fn encode(&self, out: &mut BytesMut) {
        let (kind, budget_ms, id) = self.head();
        let flags = if matches!(self, Self::TracedRequest { .. }) { FLAG_TRACE } else { 0 };
        let start = out.len();
        out.put_u64_le(0);
        out.put_u8(VERSION);
        out.put_u8(kind);
        out.put_u16_le(flags);
        out.put_u32_le(budget_ms);
        out.put_u64_le(id);
        self.encode_body(out);
        let frame = &mut out[start..];
        let length = u32::try_from(frame.len() - LENGTH_AND_CRC_BYTES);
        frame[..4].copy_from_slice(&length.expect("a frame is below 4 GiB").to_le_bytes());
        let crc = checksum(frame);
        frame[4..8].copy_from_slice(&crc.to_le_bytes());
    }

    /// Returns the kind, the budget and the id.
    const fn head(&self) -> (u8, u32, u64) {
        match *self {
            Self::Hello(_) => (KIND_HELLO, 0, 0),
            Self::Message(_) => (KIND_MESSAGE, 0, 0),
            Self::Request { id, budget_ms, .. } | Self::TracedRequest { id, budget_ms, .. } => {
                (KIND_REQUEST, budget_ms, id)
            }
            Self::Response { id, .. } => (KIND_RESPONSE, 0, id),
            Self::Failure { id, .. } => (KIND_FAILURE, 0, id),
            Self::Cancel { id } => (KIND_CANCEL, 0, id),
            Self::Credit { .. } => (KIND_CREDIT, 0, 0),
            Self::Ping { id } => (KIND_PING, 0, id),
            Self::Goaway { .. } => (KIND_GOAWAY, 0, 0),
            Self::Batch(_) => (KIND_BATCH, 0, 0),
            Self::Claims(_) => (KIND_CLAIMS, 0, 0),
        }
    }

    /// Decodes a frame from `bytes`, whose length and checksum are valid.
    fn from_checked(mut bytes: Bytes) -> Result<Self, FrameError> {
        let unknown = |field, found| Err(FrameError::Unknown { field, found });
        bytes.advance(LENGTH_AND_CRC_BYTES);
        let version = bytes.get_u8();
        let kind = bytes.get_u8();
        let flags = bytes.get_u16_le();
        let budget_ms = bytes.get_u32_le();
        let id = bytes.get_u64_le();
        if version != VERSION {
            return unknown("version", version.into());
        }
        let is_traced = flags == FLAG_TRACE && kind == KIND_REQUEST;
        if flags != 0 && !is_traced {
            return unknown("flags", flags);
        }
        let frame = match kind {
            KIND_HELLO => Some(Self::Hello(bytes)),
            KIND_MESSAGE => Some(Self::Message(bytes)),
            KIND_REQUEST if is_traced => body::take_trace(&mut bytes)
                .map(|trace| Self::TracedRequest { id, budget_ms, trace, body: bytes }),
            KIND_REQUEST => Some(Self::Request { id, budget_ms, body: bytes }),
            KIND_RESPONSE if bytes.len() < STATUS_BYTES => {
                return Err(FrameError::NoStatus { found: bytes.len() });
            }
            KIND_RESPONSE => Some(Self::Response { id, status: bytes.get_u16_le(), body: bytes }),
            KIND_FAILURE => (bytes.len() == FAILURE_BYTES).then(|| Self::Failure {
                id,
                reason: bytes.get_u8(),
                retry_after_ms: bytes.get_u32_le(),
            }),
            KIND_CANCEL => bytes.is_empty().then_some(Self::Cancel { id }),
            KIND_CREDIT => (bytes.len() == CREDIT_BYTES)
                .then(|| Self::Credit { bytes: bytes.get_u32_le(), requests: bytes.get_u32_le() }),
            KIND_PING => Some(Self::Ping { id }),
            KIND_GOAWAY => body::goaway(&bytes),
            KIND_BATCH => body::batch(bytes),
            KIND_CLAIMS => Some(Self::Claims(bytes)),
            found => return unknown("kind", found.into()),
        };
        frame.ok_or(FrameError::Body { kind })
    }
}

/// Returns the checksum of a complete frame, which begins with its length.
fn checksum(frame: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&frame[..4]);
    hasher.update(&frame[LENGTH_AND_CRC_BYTES..]);
    hasher.finalize()
}

/// A server with TLS answers a frame with an alert of 7 bytes, and closes (RFC 8446, section 6).
const fn tls_hint(found: usize) -> &'static str {
    if found == 7 { "; the peer may expect TLS" } else { "" }
}

const VERSION: u8 = 1;
const KIND_HELLO: u8 = 1;
const KIND_MESSAGE: u8 = 2;
pub(crate) const KIND_REQUEST: u8 = 3;
pub(crate) const KIND_RESPONSE: u8 = 4;
const KIND_FAILURE: u8 = 5;
const KIND_CANCEL: u8 = 6;
const KIND_CREDIT: u8 = 7;
const KIND_PING: u8 = 8;
const KIND_GOAWAY: u8 = 10;
const KIND_BATCH: u8 = 11;
const KIND_CLAIMS: u8 = 12;
const FLAG_TRACE: u16 = 1;

const LENGTH_AND_CRC_BYTES: usize = 8;
const STATUS_BYTES: usize = 2;
const FAILURE_BYTES: usize = 5;
const CREDIT_BYTES: usize = 8;
/// The length field of a frame without a body.
pub(crate) const FRAME_BYTES_MIN: u32 = 16;
/// The size of the longest body of a batch.
pub(crate) const BATCH_BYTES_MAX: usize = 64 << 10;
/// The bytes that a batch needs for each request, besides its body.
pub(crate) const BATCH_ITEM_BYTES: usize = 16;
