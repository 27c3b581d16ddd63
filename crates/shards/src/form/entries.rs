//! The entries in the logs of the ranges and of the catalog.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::DecodeError;

use super::Form;
use crate::catalog::{Edit, Move};
use crate::command::{Command, SpanCommand, Write};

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
impl Form for Command {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Writes { time, writes } => {
                out.put_u8(1);
                time.write(out);
                writes.write(out);
            }
            Self::Split { epoch, key, child } => {
                out.put_u8(2);
                epoch.write(out);
                key.write(out);
                child.write(out);
            }
            Self::SplitDone { epoch } => {
                out.put_u8(3);
                epoch.write(out);
            }
            Self::Edits { edits } => {
                out.put_u8(4);
                edits.write(out);
            }
            Self::Check { skip_count } => {
                Self::Split { epoch: 0, key: skip_count.to_bytes(), child: 0 }.write(out);
            }
            Self::Freeze { epoch, target } => {
                out.put_u8(5);
                epoch.write(out);
                target.write(out);
            }
            Self::Absorb { requester, piece } => {
                out.put_u8(6);
                requester.write(out);
                piece.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Writes { time: Form::read(input)?, writes: Form::read(input)? },
            2 => {
                let epoch = u64::read(input)?;
                let key = Bytes::read(input)?;
                let child = u32::read(input)?;
                match epoch {
                    0 => Self::Check { skip_count: Form::from_bytes(key)? },
                    _ => Self::Split { epoch, key, child },
                }
            }
            3 => Self::SplitDone { epoch: Form::read(input)? },
            4 => Self::Edits { edits: Form::read(input)? },
            5 => Self::Freeze { epoch: Form::read(input)?, target: Form::read(input)? },
            6 => {
                Self::Absorb { requester: Form::read(input)?, piece: Box::new(Form::read(input)?) }
            }
            found => return Err(DecodeError::UnknownKind { field: "Command", found }),
        })
    }
}

/// ```text
/// requester: Requester | ticket: Ticket | key: Bytes | command: Bytes
/// ```
impl Form for Write {
    fn write(&self, out: &mut BytesMut) {
        self.requester.write(out);
        self.ticket.write(out);
        self.key.write(out);
        self.command.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            requester: Form::read(input)?,
            ticket: Form::read(input)?,
            key: Form::read(input)?,
            command: Form::read(input)?,
        })
    }
}

/// ```text
/// 1 RaiseHorizon   horizon: u64
/// 2 Delete         end: Option<Bytes>
/// 30 Pin           backup: u64 | at: u64 | lease_millis: u64
/// ```
impl Form for SpanCommand {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Pin { backup, at, lease_millis } => {
                out.put_u8(30);
                backup.write(out);
                at.write(out);
                lease_millis.write(out);
            }
            Self::RaiseHorizon { horizon } => {
                out.put_u8(1);
                horizon.write(out);
            }
            Self::Delete { end } => {
                out.put_u8(2);
                end.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::RaiseHorizon { horizon: Form::read(input)? },
            2 => Self::Delete { end: Form::read(input)? },
            30 => Self::Pin {
                backup: Form::read(input)?,
                at: Form::read(input)?,
                lease_millis: Form::read(input)?,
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
/// ```
impl Form for Edit {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Add { node, address, former } => {
                out.put_u8(1);
                node.write(out);
                address.write(out);
                former.write(out);
            }
            Self::Leave { node } => {
                out.put_u8(2);
                node.write(out);
            }
            Self::Remove { node } => {
                out.put_u8(3);
                node.write(out);
            }
            Self::Join { node, number, directory_id, zone } => {
                out.put_u8(4);
                node.write(out);
                number.write(out);
                directory_id.write(out);
                zone.write(out);
            }
            Self::Move { step } => {
                out.put_u8(5);
                step.write(out);
            }
            Self::Abort { start, epoch } => {
                out.put_u8(6);
                start.write(out);
                epoch.write(out);
            }
            Self::Split { epoch, key } => {
                out.put_u8(7);
                epoch.write(out);
                key.write(out);
            }
            Self::Report { descriptor } => {
                out.put_u8(8);
                descriptor.write(out);
            }
            Self::UseVersion2 => out.put_u8(9),
            Self::Merge { target, source_epoch } => {
                out.put_u8(10);
                target.write(out);
                source_epoch.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Add {
                node: Form::read(input)?,
                address: Form::read(input)?,
                former: Form::read(input)?,
            },
            2 => Self::Leave { node: Form::read(input)? },
            3 => Self::Remove { node: Form::read(input)? },
            4 => Self::Join {
                node: Form::read(input)?,
                number: Form::read(input)?,
                directory_id: Form::read(input)?,
                zone: Form::read(input)?,
            },
            5 => Self::Move { step: Form::read(input)? },
            6 => Self::Abort { start: Form::read(input)?, epoch: Form::read(input)? },
            7 => Self::Split { epoch: Form::read(input)?, key: Form::read(input)? },
            8 => Self::Report { descriptor: Form::read(input)? },
            9 => Self::UseVersion2,
            10 => Self::Merge { target: Form::read(input)?, source_epoch: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "Edit", found }),
        })
    }
}

/// ```text
/// start: Bytes | epoch: u64 | to: u32 | old: Option<ReplicaId>
/// ```
impl Form for Move {
    fn write(&self, out: &mut BytesMut) {
        self.start.write(out);
        self.epoch.write(out);
        self.to.write(out);
        self.old.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            start: Form::read(input)?,
            epoch: Form::read(input)?,
            to: Form::read(input)?,
            old: Form::read(input)?,
        })
    }
}
