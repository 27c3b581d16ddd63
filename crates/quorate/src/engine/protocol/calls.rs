//! The calls of a remote client, and the replies of a node. `rpc` carries them.
//!
//! ```text
//! call     u8 kind | u64 cluster, or 0 | duration: the patience for a leader | body
//!
//! kind               body                                         answer
//! 128 ping                                                        done
//! 129 stamp                                                       stamp
//! 130 write          option of the newest stamp | batch           written, or stale
//! 131 query          mode | name | query as `Bytes`               value, or done if not ready
//! 132 status                                                      value
//! 133 health                                                      value
//! 134 change         member as in an entry | u8 whether forced    done
//! 135 transfer       option of the node                           done
//! 136 begin backup                                                backup
//! 137 backup piece   u64 backup | u64 piece                       value, or done after the last
//!
//! mode       u8 0 linearizable; u8 1 stale | duration; u8 2 when ready | duration
//! option     u8 0, or u8 1 and u64
//! duration   u64 microseconds; the greatest number stands for no limit
//! ```
//!
//! Integers are little-endian. `reply.rs` has the format of the replies.

pub(crate) mod refusal;
mod reply;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_consensus::Index;
use quorate_core::{DecodeError, NodeId, Wire};

use crate::engine::client::Right;
use crate::engine::protocol::batch::Batch;
use crate::engine::protocol::entry::Member;
use crate::engine::protocol::wire::{decode_flag, decode_option, encode_option};

pub(crate) use reply::{Answer, REPLY_STATUS, Reply, WriteOutcome};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Call {
    /// The identity that the client first saw, or 0.
    pub(crate) cluster: u64,
    /// How long the node may wait for a leader before it refuses.
    pub(crate) patience: Duration,
    pub(crate) operation: Operation,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Operation {
    /// Asks only for the head of the reply, which names the node.
    Ping,
    /// A linearizable read of the applied index.
    Stamp,
    Write {
        batch: Batch,
        /// The stamp of the writes that cannot be in a log yet, if there are some.
        new_stamp: Option<Index>,
    },
    Query {
        mode: Mode,
        name: String,
        query: Bytes,
    },
    Status,
    Health,
    Change {
        member: Member,
        is_forced: bool,
    },
    Transfer {
        to: Option<NodeId>,
    },
    BeginBackup,
    BackupPiece {
        backup: u64,
        piece: u64,
    },
}

/// When a query runs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Mode {
    Linearizable,
    Stale { max_age: Duration },
    WhenReady { within: Duration },
}

impl Operation {
    pub(crate) fn needed_right(&self) -> Right {
        match self {
            Self::Query { name, .. } if name == ADMIN_QUERY => Right::Admin,
            Self::Ping | Self::Stamp | Self::Query { .. } | Self::Status | Self::Health => {
                Right::Reader
            }
            Self::Write { .. } => Right::Writer,
            Self::Change { .. }
            | Self::Transfer { .. }
            | Self::BeginBackup
            | Self::BackupPiece { .. } => Right::Admin,
        }
    }

    #[cfg(feature = "tracing")]
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Ping => "ping",
            Self::Stamp => "stamp",
            Self::Write { .. } => "write",
            Self::Query { .. } => "query",
            Self::Status => "status",
            Self::Health => "health",
            Self::Change { .. } => "change",
            Self::Transfer { .. } => "transfer",
            Self::BeginBackup | Self::BackupPiece { .. } => "backup",
        }
    }

    const fn kind(&self) -> u8 {
        match self {
            Self::Ping => PING,
            Self::Stamp => STAMP,
            Self::Write { .. } => WRITE,
            Self::Query { .. } => QUERY,
            Self::Status => STATUS,
            Self::Health => HEALTH,
            Self::Change { .. } => CHANGE,
            Self::Transfer { .. } => TRANSFER,
            Self::BeginBackup => BEGIN_BACKUP,
            Self::BackupPiece { .. } => BACKUP_PIECE,
        }
    }
}

impl Wire for Call {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.operation.kind());
        out.put_u64_le(self.cluster);
        encode_duration(self.patience, out);
        match &self.operation {
            Operation::Ping
            | Operation::Stamp
            | Operation::Status
            | Operation::Health
            | Operation::BeginBackup => {}
            Operation::Write { batch, new_stamp } => {
                encode_option(new_stamp.map(|stamp| stamp.0), out);
                batch.encode(out);
            }
            Operation::Query { mode, name, query } => {
                mode.encode(out);
                name.encode(out);
                query.encode(out);
            }
            Operation::Change { member, is_forced } => {
                member.encode(out);
                out.put_u8((*is_forced).into());
            }
            Operation::Transfer { to } => encode_option(to.map(|node| node.0), out),
            Operation::BackupPiece { backup, piece } => {
                out.put_u64_le(*backup);
                out.put_u64_le(*piece);
            }
        }
    }

    /// Decodes all of `input`.
    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let kind = input.try_get_u8()?;
        let cluster = input.try_get_u64_le()?;
        let patience = decode_duration(input)?;
        let operation = match kind {
            PING => Operation::Ping,
            STAMP => Operation::Stamp,
            WRITE => Operation::Write {
                new_stamp: decode_option("stamp", input)?.map(Index),
                batch: Batch::decode(input)?,
            },
            QUERY => Operation::Query {
                mode: Mode::decode(input)?,
                name: String::decode(input)?,
                query: Bytes::decode(input)?,
            },
            STATUS => Operation::Status,
            HEALTH => Operation::Health,
            CHANGE => Operation::Change {
                member: Member::decode(input)?,
                is_forced: decode_flag("forced", input)?,
            },
            TRANSFER => Operation::Transfer { to: decode_option("target", input)?.map(NodeId) },
            BEGIN_BACKUP => Operation::BeginBackup,
            BACKUP_PIECE => Operation::BackupPiece {
                backup: input.try_get_u64_le()?,
                piece: input.try_get_u64_le()?,
            },
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        if !input.is_empty() {
            return Err(DecodeError::Mismatch { field: "end of the call" });
        }
        Ok(Self { cluster, patience, operation })
    }
}

impl Wire for Mode {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Linearizable => out.put_u8(0),
            Self::Stale { max_age } => {
                out.put_u8(1);
                encode_duration(*max_age, out);
            }
            Self::WhenReady { within } => {
                out.put_u8(2);
                encode_duration(*within, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Linearizable),
            1 => Ok(Self::Stale { max_age: decode_duration(input)? }),
            2 => Ok(Self::WhenReady { within: decode_duration(input)? }),
            found => Err(DecodeError::UnknownKind { field: "mode", found }),
        }
    }
}

fn encode_duration(duration: Duration, out: &mut BytesMut) {
    out.put_u64_le(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX));
}

fn decode_duration(input: &mut Bytes) -> Result<Duration, DecodeError> {
    match input.try_get_u64_le()? {
        u64::MAX => Ok(Duration::MAX),
        micros => Ok(Duration::from_micros(micros)),
    }
}

/// Kinds begin at 128, so that a program can answer calls of its own at the same port.
const PING: u8 = 128;
const STAMP: u8 = 129;
const WRITE: u8 = 130;
const QUERY: u8 = 131;
const STATUS: u8 = 132;
const HEALTH: u8 = 133;
const CHANGE: u8 = 134;
const TRANSFER: u8 = 135;
const BEGIN_BACKUP: u8 = 136;
const BACKUP_PIECE: u8 = 137;

/// The size of the longest call or reply.
pub(crate) const BODY_BYTES_MAX: usize = 8 << 20;

/// The size of the answers in one reply, which leaves room for its other fields.
pub(crate) const ANSWER_BYTES_MAX: usize = BODY_BYTES_MAX - (64 << 10);

/// The name of the query that carries the requests of operators to a sharded node.
pub const ADMIN_QUERY: &str = "quorate-shards-admin";
