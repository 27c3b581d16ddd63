//! The entries in the logs of the ranges and of the catalog.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::catalog::{Edit, Move};
use crate::command::{Command, SpanCommand, Write};
use crate::form::{Varint, take_list};

/// ```text
/// 1 Writes      time: u64 | writes: Vec<Write>
/// 2 Split       epoch: u64 | key: Bytes | child: u32
/// 3 SplitDone   epoch: u64
/// 4 Edits       edits: Vec<Edit>
/// 5 Freeze      epoch: u64 | target: MergeTarget
/// 6 Absorb      requester: Requester | piece: Box<MergePiece>
/// ```
///
/// `Check` is written as a `Split` of the epoch 0, with `skip_count` as its key. No range has that
/// epoch.
impl Wire for Command {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Writes { time, writes } => {
                out.put_u8(1);
                varint::put(*time, out);
                list::put(writes, out);
            }
            Self::Split { epoch, key, child } => {
                out.put_u8(2);
                varint::put(*epoch, out);
                key.encode(out);
                varint::put(u64::from(*child), out);
            }
            Self::SplitDone { epoch } => {
                out.put_u8(3);
                varint::put(*epoch, out);
            }
            Self::Edits { edits } => {
                out.put_u8(4);
                list::put(edits, out);
            }
            Self::Check { skip_count } => {
                Self::Split { epoch: 0, key: Varint(*skip_count).to_bytes(), child: 0 }.encode(out);
            }
            Self::Freeze { epoch, target } => {
                out.put_u8(5);
                varint::put(*epoch, out);
                target.encode(out);
            }
            Self::Absorb { requester, piece } => {
                out.put_u8(6);
                requester.encode(out);
                piece.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Writes { time: varint::take("time", input)?, writes: take_list(input)? },
            2 => {
                let epoch = varint::take("epoch", input)?;
                let key = Bytes::decode(input)?;
                let child = varint::take_as::<u32>("child", input)?;
                match epoch {
                    0 => Self::Check { skip_count: Varint::from_bytes(key)?.0 },
                    _ => Self::Split { epoch, key, child },
                }
            }
            3 => Self::SplitDone { epoch: varint::take("epoch", input)? },
            4 => Self::Edits { edits: take_list(input)? },
            5 => {
                Self::Freeze { epoch: varint::take("epoch", input)?, target: Wire::decode(input)? }
            }
            6 => Self::Absorb {
                requester: Wire::decode(input)?,
                piece: Box::new(Wire::decode(input)?),
            },
            found => return Err(DecodeError::UnknownKind { field: "Command", found }),
        })
    }
}

/// ```text
/// requester: Requester | ticket: Ticket | key: Bytes | command: Bytes
/// ```
impl Wire for Write {
    fn encode(&self, out: &mut BytesMut) {
        self.requester.encode(out);
        self.ticket.encode(out);
        self.key.encode(out);
        self.command.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            requester: Wire::decode(input)?,
            ticket: Wire::decode(input)?,
            key: Wire::decode(input)?,
            command: Wire::decode(input)?,
        })
    }
}

/// ```text
/// 1 RaiseHorizon   horizon: u64
/// 2 Delete         end: Option<Bytes>
/// 30 Pin           backup: u64 | at: u64 | lease_millis: u64
/// ```
impl Wire for SpanCommand {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Pin { backup, at, lease_millis } => {
                out.put_u8(30);
                varint::put(*backup, out);
                varint::put(*at, out);
                varint::put(*lease_millis, out);
            }
            Self::RaiseHorizon { horizon } => {
                out.put_u8(1);
                varint::put(*horizon, out);
            }
            Self::Delete { end } => {
                out.put_u8(2);
                end.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::RaiseHorizon { horizon: varint::take("horizon", input)? },
            2 => Self::Delete { end: Wire::decode(input)? },
            30 => Self::Pin {
                backup: varint::take("backup", input)?,
                at: varint::take("at", input)?,
                lease_millis: varint::take("lease_millis", input)?,
            },
            found => return Err(DecodeError::UnknownKind { field: "SpanCommand", found }),
        })
    }
}

/// ```text
///  1 Add           node: u32 | address: String | former: String
///  2 Leave         node: u32
///  3 Remove        node: u32
///  4 Join          node: u32 | number: u32 | directory_id: u64 | zone: Option<String>
///  5 Move          step: Move
///  6 Abort         start: Bytes | epoch: u64
///  7 Split         epoch: u64 | key: Bytes
///  8 Report        descriptor: Descriptor
///  9 UseVersion2
/// 10 Merge         target: MergeTarget | source_epoch: u64
/// 11 Readmit       node: u32 | address: String | number: u32
/// ```
impl Wire for Edit {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Add { node, address, former } => {
                out.put_u8(1);
                varint::put(u64::from(*node), out);
                address.encode(out);
                former.encode(out);
            }
            Self::Leave { node } => {
                out.put_u8(2);
                varint::put(u64::from(*node), out);
            }
            Self::Remove { node } => {
                out.put_u8(3);
                varint::put(u64::from(*node), out);
            }
            Self::Join { node, number, directory_id, zone } => {
                out.put_u8(4);
                varint::put(u64::from(*node), out);
                varint::put(u64::from(*number), out);
                varint::put(*directory_id, out);
                zone.encode(out);
            }
            Self::Move { step } => {
                out.put_u8(5);
                step.encode(out);
            }
            Self::Abort { start, epoch } => {
                out.put_u8(6);
                start.encode(out);
                varint::put(*epoch, out);
            }
            Self::Split { epoch, key } => {
                out.put_u8(7);
                varint::put(*epoch, out);
                key.encode(out);
            }
            Self::Report { descriptor } => {
                out.put_u8(8);
                descriptor.encode(out);
            }
            Self::UseVersion2 => out.put_u8(9),
            Self::Readmit { node, address, number } => {
                out.put_u8(11);
                varint::put(u64::from(*node), out);
                address.encode(out);
                varint::put(u64::from(*number), out);
            }
            Self::Merge { target, source_epoch } => {
                out.put_u8(10);
                target.encode(out);
                varint::put(*source_epoch, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Add {
                node: varint::take_as("node", input)?,
                address: Wire::decode(input)?,
                former: Wire::decode(input)?,
            },
            2 => Self::Leave { node: varint::take_as("node", input)? },
            3 => Self::Remove { node: varint::take_as("node", input)? },
            4 => Self::Join {
                node: varint::take_as("node", input)?,
                number: varint::take_as("number", input)?,
                directory_id: varint::take("directory_id", input)?,
                zone: Wire::decode(input)?,
            },
            5 => Self::Move { step: Wire::decode(input)? },
            6 => Self::Abort { start: Wire::decode(input)?, epoch: varint::take("epoch", input)? },
            7 => Self::Split { epoch: varint::take("epoch", input)?, key: Wire::decode(input)? },
            8 => Self::Report { descriptor: Wire::decode(input)? },
            9 => Self::UseVersion2,
            10 => Self::Merge {
                target: Wire::decode(input)?,
                source_epoch: varint::take("source_epoch", input)?,
            },
            11 => Self::Readmit {
                node: varint::take_as("node", input)?,
                address: Wire::decode(input)?,
                number: varint::take_as("number", input)?,
            },
            found => return Err(DecodeError::UnknownKind { field: "Edit", found }),
        })
    }
}

/// ```text
/// start: Bytes | epoch: u64 | to: u32 | old: Option<ReplicaId>
/// ```
impl Wire for Move {
    fn encode(&self, out: &mut BytesMut) {
        self.start.encode(out);
        varint::put(self.epoch, out);
        varint::put(u64::from(self.to), out);
        self.old.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            start: Wire::decode(input)?,
            epoch: varint::take("epoch", input)?,
            to: varint::take_as("to", input)?,
            old: Wire::decode(input)?,
        })
    }
}
