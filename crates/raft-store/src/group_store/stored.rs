//! The records in the log of a `GroupStore`, which documents their format.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_consensus::groups::{Record, ReplicaId};
use quorate_consensus::{NodeId, raft};
use quorate_core::{DecodeError, Wire};

#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub(super) record: Record,
    pub(super) kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Plain = 1,
    /// The end of a snapshot that replaces all entries. A replay cannot derive this, because the
    /// log may have lost the last entry of the snapshot with its front.
    Restart = 2,
    CopyBegin = 3,
    CopyPart = 4,
    CopyEnd = 5,
}

impl Wire for Stored {
    fn encode(&self, out: &mut BytesMut) {
        out.reserve(self.record.cost_bytes());
        out.put_u8(VERSION);
        match &self.record {
            Record::Raft { replica, record } => {
                out.put_u8(self.kind as u8);
                out.put_u64_le(replica.member().0);
                record.encode(out);
            }
            Record::Removed(replica) => {
                out.put_u8(0);
                out.put_u64_le(replica.member().0);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != VERSION {
            return Err(DecodeError::UnknownKind { field: "version", found });
        }
        let kind = input.try_get_u8()?;
        let replica = ReplicaId::of(NodeId(input.try_get_u64_le()?));
        let kind = match kind {
            0 => return Ok(Self { record: Record::Removed(replica), kind: Kind::Plain }),
            1 => Kind::Plain,
            2 => Kind::Restart,
            3 => Kind::CopyBegin,
            4 => Kind::CopyPart,
            5 => Kind::CopyEnd,
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        Ok(Self { record: Record::Raft { replica, record: raft::Record::decode(input)? }, kind })
    }
}

/// Far from the versions of `raft::Record`, so that neither store opens the log of the other.
const VERSION: u8 = 129;
