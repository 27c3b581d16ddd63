//! The messages of the session layer (see `link.rs`), and their wire format. Their segments carry
//! the *bodies* of `body.rs`, which are the requests and responses of the store.

use std::fmt;
use std::sync::Arc;

use bytes::{Buf as _, BufMut as _};
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, varint};

use super::Layout;
use super::body::{Body, HEADER_BYTES};
use super::item::take_flag;
use super::layout::LayoutId;

/// A message between the replicas of a [`Store`](super::Store), of at most 33 KiB. Only a
/// message with a [`Layout`] can be larger, up to 1 MiB.
///
/// ```text
/// format (1), session number of the sender (8) and of the receiver (8), segments read, kind:
/// 1 Open     hash of the replicas (8)      5 Probe    number, segments sent
/// 2 Opened                                 6 Report   number, list of missing segments (8)
/// 3 Unknown                                7 bodies   sequence, list of bodies
/// 4 Ack                                    8 part     sequence, is last (1), length, bytes
/// 9 Open     as 1, then the version of a layout above 0, and its XXH3 (8)
/// 10 Layout  hash of the replicas (8), layout
///
/// bodies:
/// 1 Known    epoch                         9 Want     range, list of digests (8)
/// 2 Epoch    epoch, is complete (1)       10 Item     item
/// 3 Get      number, key, digest (8)      11 Done     range, list of digests (8)
/// 4 Got      number, digest (8), 0|1 item 12 Check    number, list of tombstones
/// 5 Put      number, item                 13 Checked  number, list of tombstones
/// 6 Stored   number                       14 Flush    number
/// 7 Compare  range, sum (8)               15 Flushed  number
/// 8 Sums     range, bitmap (8), sums (8)  16 Forget   list of tombstones
/// 17 Copied
/// 18 Scan    number, start, 0|1 end, is reversed (1), limit, list of digests (8)
/// 19 Scanned number, 0|1 boundary, list of digests (8), list of items
/// ```
///
/// Numbers are varints, or little-endian where a size is given. Lists, keys and items begin with
/// their length. A range is a depth (1) and a prefix, and a tombstone is a position (8) and a
/// digest (8). The bitmap marks the sums that are not 0. [`Record`](super::Record) describes items.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Message {
    /// The sender's nonce for the session.
    pub(super) from: u64,
    /// The receiver's nonce for the session, or 0 in `Open`.
    pub(super) to: u64,
    /// The number of segments that the sender has read in this session.
    pub(super) read: u64,
    pub(super) kind: Kind,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    /// Asks for a session, which needs equal founders and equal layouts.
    Open {
        replicas_hash: u64,
        layout: LayoutId,
    },
    /// Answers an `Open` that has an older layout.
    Layout {
        replicas_hash: u64,
        layout: Arc<Layout>,
    },
    /// Answers `Open` with the sender's nonce.
    Opened,
    /// The sender does not have this session.
    Unknown,
    /// Carries only the acknowledgment in `Message::read`.
    Ack,
    /// Asks which of the first `sent` segments are missing.
    Probe {
        number: u64,
        sent: u64,
    },
    /// Answers the `Probe` with the same `number`.
    Report {
        number: u64,
        missing: Vec<u64>,
    },
    Segment {
        sequence: u64,
        segment: Segment,
    },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Segment {
    Bodies(Vec<Body>),
    /// A chunk of a body that does not fit into one segment.
    Part {
        is_last: bool,
        bytes: Bytes,
    },
}

impl Message {
    pub(super) const fn without_session(kind: Kind) -> Self {
        Self { from: 0, to: 0, read: 0, kind }
    }

    /// Returns the `Unknown` that ends the sender's session, if this message belongs to one.
    pub(super) const fn rejection(&self) -> Option<Self> {
        match self.kind {
            Kind::Open { .. } | Kind::Layout { .. } | Kind::Opened | Kind::Unknown => None,
            _ => Some(Self { from: self.to, to: self.from, read: 0, kind: Kind::Unknown }),
        }
    }
}

impl Segment {
    pub(super) fn size(&self) -> usize {
        match self {
            Self::Bodies(bodies) => bodies.iter().map(Body::size).sum(),
            Self::Part { bytes, .. } => bytes.len(),
        }
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        self.from.encode(out);
        self.to.encode(out);
        varint::put(self.read, out);

        match &self.kind {
            Kind::Open { replicas_hash, layout } if layout.version == 0 => {
                out.put_u8(1);
                replicas_hash.encode(out);
            }
            Kind::Open { replicas_hash, layout } => {
                out.put_u8(9);
                replicas_hash.encode(out);
                varint::put(layout.version, out);
                layout.digest.encode(out);
            }
            Kind::Layout { replicas_hash, layout } => {
                out.put_u8(10);
                replicas_hash.encode(out);
                layout.encode(out);
            }
            Kind::Opened => out.put_u8(2),
            Kind::Unknown => out.put_u8(3),
            Kind::Ack => out.put_u8(4),
            Kind::Probe { number, sent } => {
                out.put_u8(5);
                varint::put(*number, out);
                varint::put(*sent, out);
            }
            Kind::Report { number, missing } => {
                out.put_u8(6);
                varint::put(*number, out);
                put_list(missing, out);
            }
            Kind::Segment { sequence, segment: Segment::Bodies(bodies) } => {
                out.put_u8(7);
                varint::put(*sequence, out);
                put_list(bodies, out);
            }
            Kind::Segment { sequence, segment: Segment::Part { is_last, bytes } } => {
                out.put_u8(8);
                varint::put(*sequence, out);
                out.put_u8(u8::from(*is_last));
                bytes.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format", found });
        }

        let number = |input: &mut Bytes| varint::take("number", input);
        let from = u64::decode(input)?;
        let to = u64::decode(input)?;
        let read = number(input)?;

        let kind = match input.try_get_u8()? {
            1 => Kind::Open { replicas_hash: u64::decode(input)?, layout: LayoutId::default() },
            2 => Kind::Opened,
            3 => Kind::Unknown,
            4 => Kind::Ack,
            5 => Kind::Probe { number: number(input)?, sent: number(input)? },
            6 => Kind::Report { number: number(input)?, missing: take_list(SEGMENTS_MAX, input)? },
            7 => Kind::Segment {
                sequence: number(input)?,
                segment: Segment::Bodies(take_list(SEGMENT_BYTES / HEADER_BYTES, input)?),
            },
            8 => Kind::Segment {
                sequence: number(input)?,
                segment: Segment::Part { is_last: take_flag(input)?, bytes: Bytes::decode(input)? },
            },
            9 => Kind::Open { replicas_hash: u64::decode(input)?, layout: take_layout_id(input)? },
            10 => Kind::Layout {
                replicas_hash: u64::decode(input)?,
                layout: Arc::new(Layout::decode(input)?),
            },
            found => return Err(DecodeError::UnknownKind { field: "message", found }),
        };
        Ok(Self { from, to, read, kind })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            Kind::Open { layout, .. } if layout.version == 0 => f.write_str("Open"),
            Kind::Open { layout, .. } => write!(f, "Open layout={}", layout.version),
            Kind::Layout { layout, .. } => write!(f, "Layout {}", layout.version()),
            Kind::Opened => f.write_str("Opened"),
            Kind::Unknown => f.write_str("Unknown session"),
            Kind::Ack => f.write_str("Ack"),
            Kind::Probe { sent, .. } => write!(f, "Probe sent={sent}"),
            Kind::Report { missing, .. } => write!(f, "Report missing={}", missing.len()),
            Kind::Segment { segment: Segment::Bodies(bodies), .. } => {
                f.write_str(&bodies.iter().map(Body::to_string).collect::<Vec<_>>().join(", "))
            }
            Kind::Segment { segment, .. } => write!(f, "Part of {} bytes", segment.size()),
        }
    }
}

fn take_layout_id(input: &mut Bytes) -> Result<LayoutId, DecodeError> {
    match varint::take("version", input)? {
        // Layout 0 is written as kind 1.
        0 => Err(DecodeError::OutOfRange { field: "version", found: 0 }),
        version => Ok(LayoutId { version, digest: u64::decode(input)? }),
    }
}

pub(super) fn put_list<T: Wire>(list: &[T], out: &mut BytesMut) {
    varint::put(list.len() as u64, out);
    for element in list {
        element.encode(out);
    }
}

pub(super) fn take_list<T: Wire>(max: usize, input: &mut Bytes) -> Result<Vec<T>, DecodeError> {
    let count = varint::take_count("count", 1, input)?;
    if count > max {
        return Err(DecodeError::OutOfRange { field: "count", found: count as u64 });
    }
    (0..count).map(|_| T::decode(input)).collect()
}

/// The maximum `size` of a segment, which is the unit of retransmission.
pub(super) const SEGMENT_BYTES: usize = 32 << 10;

/// The maximum number of unacknowledged segments.
pub(super) const SEGMENTS_MAX: usize = 1024;

const FORMAT: u8 = 1;
