//! The requests of nodes and clients, and their answers.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::DecodeError;

use super::Form;
use crate::request::{Extent, Outcome, Read, Request, Requester};
use crate::{HaltedReplica, NodeId, Page, RangeId, RangeInfo, RangeStatus};

/// ```text
/// 1 Write    ticket: Ticket | command: Bytes
/// 2 Read     read: Read
/// 3 Absorb   piece: Box<MergePiece>
/// ```
impl Form for Request {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Write { ticket, command } => {
                out.put_u8(1);
                ticket.write(out);
                command.write(out);
            }
            Self::Read { read } => {
                out.put_u8(2);
                read.write(out);
            }
            Self::Absorb { piece } => {
                out.put_u8(3);
                piece.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Write { ticket: Form::read(input)?, command: Form::read(input)? },
            2 => Self::Read { read: Form::read(input)? },
            3 => Self::Absorb { piece: Box::new(Form::read(input)?) },
            found => return Err(DecodeError::UnknownKind { field: "Request", found }),
        })
    }
}

/// ```text
/// name: String | query: Bytes | extent: Extent
/// ```
impl Form for Read {
    fn write(&self, out: &mut BytesMut) {
        self.name.write(out);
        self.query.write(out);
        self.extent.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { name: Form::read(input)?, query: Form::read(input)?, extent: Form::read(input)? })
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
impl Form for Extent {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Key => out.put_u8(1),
            Self::StaleKey { max_age_micros } => {
                out.put_u8(2);
                max_age_micros.write(out);
            }
            Self::Scan { end, max_keys } => {
                out.put_u8(3);
                end.write(out);
                max_keys.write(out);
            }
            Self::Ranges => out.put_u8(4),
            Self::Catalog => out.put_u8(5),
            Self::Statuses => out.put_u8(6),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Key,
            2 => Self::StaleKey { max_age_micros: Form::read(input)? },
            3 => Self::Scan { end: Form::read(input)?, max_keys: Form::read(input)? },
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
impl Form for Requester {
    fn write(&self, out: &mut BytesMut) {
        self.node.write(out);
        self.id.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { node: Form::read(input)?, id: Form::read(input)? })
    }
}

/// ```text
/// 1 Done      result: Bytes
/// 2 Unknown
/// 3 Again
/// ```
impl Form for Outcome {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Done { result } => {
                out.put_u8(1);
                result.write(out);
            }
            Self::Unknown => out.put_u8(2),
            Self::Again => out.put_u8(3),
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Done { result: Form::read(input)? },
            2 => Self::Unknown,
            3 => Self::Again,
            found => return Err(DecodeError::UnknownKind { field: "Outcome", found }),
        })
    }
}

/// ```text
/// items: Vec<(Bytes, A)> | next: Option<Bytes>
/// ```
impl Form for Page<Bytes> {
    fn write(&self, out: &mut BytesMut) {
        self.items.write(out);
        self.next.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { items: Form::read(input)?, next: Form::read(input)? })
    }
}

impl Form for NodeId {
    fn write(&self, out: &mut BytesMut) {
        self.0.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::read(input).map(Self)
    }
}

impl Form for RangeId {
    fn write(&self, out: &mut BytesMut) {
        self.0.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        u64::read(input).map(Self)
    }
}

/// ```text
/// id: RangeId | keys: KeyRange | nodes: Vec<NodeId> | is_changing: bool
/// ```
impl Form for RangeInfo {
    fn write(&self, out: &mut BytesMut) {
        self.id.write(out);
        self.keys.write(out);
        self.nodes.write(out);
        self.is_changing.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            id: Form::read(input)?,
            keys: Form::read(input)?,
            nodes: Form::read(input)?,
            is_changing: Form::read(input)?,
        })
    }
}

/// ```text
/// range: RangeInfo | leader: Option<NodeId> | bytes: Option<u64> | load: u64 | lag: u64
/// | degraded: Vec<NodeId> | halted: Vec<HaltedReplica>
/// ```
impl Form for RangeStatus {
    fn write(&self, out: &mut BytesMut) {
        self.range.write(out);
        self.leader.write(out);
        self.bytes.write(out);
        self.load.write(out);
        self.lag.write(out);
        self.degraded.write(out);
        self.halted.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            range: Form::read(input)?,
            leader: Form::read(input)?,
            bytes: Form::read(input)?,
            load: Form::read(input)?,
            lag: Form::read(input)?,
            degraded: Form::read(input)?,
            halted: Form::read(input)?,
        })
    }
}

/// ```text
/// node: NodeId | index: Index | key: Option<Bytes> | reason: String
/// ```
impl Form for HaltedReplica {
    fn write(&self, out: &mut BytesMut) {
        self.node.write(out);
        self.index.write(out);
        self.key.write(out);
        self.reason.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            node: Form::read(input)?,
            index: Form::read(input)?,
            key: Form::read(input)?,
            reason: Form::read(input)?,
        })
    }
}
