//! The requests of nodes and clients, and their answers.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::form::{Varint, take_list, take_optional_varint};
use crate::request::{Extent, Outcome, Read, Request, Requester};
use crate::{HaltedReplica, Page, RangeInfo, RangeStatus};

/// ```text
/// 1 Write    ticket: Ticket | command: Bytes
/// 2 Read     read: Read
/// 3 Absorb   piece: Box<MergePiece>
/// ```
impl Wire for Request {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Write { ticket, command } => {
                out.put_u8(1);
                ticket.encode(out);
                command.encode(out);
            }
            Self::Read { read } => {
                out.put_u8(2);
                read.encode(out);
            }
            Self::Absorb { piece } => {
                out.put_u8(3);
                piece.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Write { ticket: Wire::decode(input)?, command: Wire::decode(input)? },
            2 => Self::Read { read: Wire::decode(input)? },
            3 => Self::Absorb { piece: Box::new(Wire::decode(input)?) },
            found => return Err(DecodeError::UnknownKind { field: "Request", found }),
        })
    }
}

/// ```text
/// name: String | query: Bytes | extent: Extent
/// ```
impl Wire for Read {
    fn encode(&self, out: &mut BytesMut) {
        self.name.encode(out);
        self.query.encode(out);
        self.extent.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            name: Wire::decode(input)?,
            query: Wire::decode(input)?,
            extent: Wire::decode(input)?,
        })
    }
}

/// ```text
/// 1 Key
/// 2 StaleKey   max_age_micros: u64
/// 3 Scan       end: Option<Bytes> | max_keys: u64
/// 4 Ranges
/// 5 Catalog
/// 6 Statuses
/// ```
impl Wire for Extent {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Key => out.put_u8(1),
            Self::StaleKey { max_age_micros } => {
                out.put_u8(2);
                varint::put(*max_age_micros, out);
            }
            Self::Scan { end, max_keys } => {
                out.put_u8(3);
                end.encode(out);
                varint::put(*max_keys, out);
            }
            Self::Ranges => out.put_u8(4),
            Self::Catalog => out.put_u8(5),
            Self::Statuses => out.put_u8(6),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Key,
            2 => Self::StaleKey { max_age_micros: varint::take("max_age_micros", input)? },
            3 => {
                Self::Scan { end: Wire::decode(input)?, max_keys: varint::take("max_keys", input)? }
            }
            4 => Self::Ranges,
            5 => Self::Catalog,
            6 => Self::Statuses,
            found => return Err(DecodeError::UnknownKind { field: "Extent", found }),
        })
    }
}

/// ```text
/// node: u32 | id: u64
/// ```
impl Wire for Requester {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(u64::from(self.node), out);
        varint::put(self.id, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { node: varint::take_as("node", input)?, id: varint::take("id", input)? })
    }
}

/// ```text
/// 1 Done      result: Bytes
/// 2 Unknown
/// 3 Again
/// ```
impl Wire for Outcome {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Done { result } => {
                out.put_u8(1);
                result.encode(out);
            }
            Self::Unknown => out.put_u8(2),
            Self::Again => out.put_u8(3),
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Done { result: Wire::decode(input)? },
            2 => Self::Unknown,
            3 => Self::Again,
            found => return Err(DecodeError::UnknownKind { field: "Outcome", found }),
        })
    }
}

/// ```text
/// items: Vec<(Bytes, A)> | next: Option<Bytes>
/// ```
impl Wire for Page<Bytes> {
    fn encode(&self, out: &mut BytesMut) {
        list::put(&self.items, out);
        self.next.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { items: take_list(input)?, next: Wire::decode(input)? })
    }
}

/// ```text
/// id: RangeId | keys: KeyRange | nodes: Vec<NodeId> | is_changing: bool
/// ```
impl Wire for RangeInfo {
    fn encode(&self, out: &mut BytesMut) {
        self.id.encode(out);
        self.keys.encode(out);
        list::put(&self.nodes, out);
        self.is_changing.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Wire::decode(input)?,
            keys: Wire::decode(input)?,
            nodes: take_list(input)?,
            is_changing: Wire::decode(input)?,
        })
    }
}

/// ```text
/// range: RangeInfo | leader: Option<NodeId> | bytes: Option<u64> | load: u64 | lag: u64
/// | degraded: Vec<NodeId> | halted: Vec<HaltedReplica>
/// ```
impl Wire for RangeStatus {
    fn encode(&self, out: &mut BytesMut) {
        self.range.encode(out);
        self.leader.encode(out);
        self.bytes.map(Varint).encode(out);
        varint::put(self.load, out);
        varint::put(self.lag, out);
        list::put(&self.degraded, out);
        list::put(&self.halted, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            range: Wire::decode(input)?,
            leader: Wire::decode(input)?,
            bytes: take_optional_varint("bytes", input)?,
            load: varint::take("load", input)?,
            lag: varint::take("lag", input)?,
            degraded: take_list(input)?,
            halted: take_list(input)?,
        })
    }
}

/// ```text
/// node: NodeId | index: Index | key: Option<Bytes> | reason: String
/// ```
impl Wire for HaltedReplica {
    fn encode(&self, out: &mut BytesMut) {
        self.node.encode(out);
        self.index.encode(out);
        self.key.encode(out);
        self.reason.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: Wire::decode(input)?,
            index: Wire::decode(input)?,
            key: Wire::decode(input)?,
            reason: Wire::decode(input)?,
        })
    }
}
