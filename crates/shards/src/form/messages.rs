//! The frames between nodes.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::DecodeError;

use super::Form;
use crate::message::{Body, Hello, Message, Note, Order};

/// ```text
/// body: Body | cluster: u64 | number: u32 | time: u64 | leads: u32 | program: u64
/// ```
impl Form for Message {
    fn write(&self, out: &mut BytesMut) {
        self.body.write(out);
        self.cluster.write(out);
        self.number.write(out);
        self.time.write(out);
        self.leads.write(out);
        self.program.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            body: Body::read(input)?,
            cluster: u64::read(input)?,
            number: u32::read(input)?,
            time: u64::read(input)?,
            leads: u32::read(input)?,
            program: u64::read(input)?,
        })
    }
}

/// ```text
/// 1 Groups   message: groups::Message
/// 2 Notes    notes: Vec<Note>
/// 30 Recovery   message: RecoveryMessage
/// ```
impl Form for Body {
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Groups { message } => {
                out.put_u8(1);
                message.write(out);
            }
            Self::Recovery { message } => {
                out.put_u8(30);
                message.write(out);
            }
            Self::Notes { notes } => {
                out.put_u8(2);
                notes.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Groups { message: Form::read(input)? },
            2 => Self::Notes { notes: Form::read(input)? },
            30 => Self::Recovery { message: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "Body", found }),
        })
    }
}

/// ```text
///  1 Hello        hello: Hello
///  2 Invite       number: u32 | layout: Layout
///  3 Welcome      identity: Identity
///  4 Dismiss      number: u32 | is_removed: bool
///  5 Request      id: u64 | key: Bytes | request: Request
///  6 Response     id: u64 | outcome: Outcome
///  7 FindRoute    key: Bytes
///  8 Route        descriptor: Descriptor | is_leader: bool
///  9 Propose      edit: Edit
/// 10 Order        start: Bytes | order: Order
/// 11 Copy         from: u32 | to: u32 | message: CopyMessage
/// 12 Vitals       vitals: Box<Vitals>
/// 13 Forward      from: u32 | to: u32 | notes: Bytes
/// 14 Trial        id: u64 | key: Bytes | command: Bytes
/// 15 TrialReply   id: u64 | program: u64 | result: TrialResult
/// 16 Progress     from: u32 | to: u32 | wants_reply: bool | progress: ReplicaProgress
/// 17 Skip         to: u32 | at: Position
/// ```
impl Form for Note {
    #[expect(clippy::too_many_lines, reason = "one arm for each kind, as in the table above")]
    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Hello { hello } => {
                out.put_u8(1);
                hello.write(out);
            }
            Self::Invite { number, layout } => {
                out.put_u8(2);
                number.write(out);
                layout.write(out);
            }
            Self::Welcome { identity } => {
                out.put_u8(3);
                identity.write(out);
            }
            Self::Dismiss { number, is_removed } => {
                out.put_u8(4);
                number.write(out);
                is_removed.write(out);
            }
            Self::Request { id, key, request } => {
                out.put_u8(5);
                id.write(out);
                key.write(out);
                request.write(out);
            }
            Self::Response { id, outcome } => {
                out.put_u8(6);
                id.write(out);
                outcome.write(out);
            }
            Self::FindRoute { key } => {
                out.put_u8(7);
                key.write(out);
            }
            Self::Route { descriptor, is_leader } => {
                out.put_u8(8);
                descriptor.write(out);
                is_leader.write(out);
            }
            Self::Propose { edit } => {
                out.put_u8(9);
                edit.write(out);
            }
            Self::Order { start, order } => {
                out.put_u8(10);
                start.write(out);
                order.write(out);
            }
            Self::Copy { from, to, message } => {
                out.put_u8(11);
                from.write(out);
                to.write(out);
                message.write(out);
            }
            Self::Vitals { vitals } => {
                out.put_u8(12);
                vitals.write(out);
            }
            Self::Forward { from, to, notes } => {
                out.put_u8(13);
                from.write(out);
                to.write(out);
                notes.write(out);
            }
            Self::Trial { id, key, command } => {
                out.put_u8(14);
                id.write(out);
                key.write(out);
                command.write(out);
            }
            Self::TrialReply { id, program, result } => {
                out.put_u8(15);
                id.write(out);
                program.write(out);
                result.write(out);
            }
            Self::Progress { from, to, wants_reply, progress } => {
                out.put_u8(16);
                from.write(out);
                to.write(out);
                wants_reply.write(out);
                progress.write(out);
            }
            Self::Skip { to, at } => {
                out.put_u8(17);
                to.write(out);
                at.write(out);
            }
        }
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Hello { hello: Form::read(input)? },
            2 => Self::Invite { number: Form::read(input)?, layout: Form::read(input)? },
            3 => Self::Welcome { identity: Form::read(input)? },
            4 => Self::Dismiss { number: Form::read(input)?, is_removed: Form::read(input)? },
            5 => Self::Request {
                id: Form::read(input)?,
                key: Form::read(input)?,
                request: Form::read(input)?,
            },
            6 => Self::Response { id: Form::read(input)?, outcome: Form::read(input)? },
            7 => Self::FindRoute { key: Form::read(input)? },
            8 => Self::Route { descriptor: Form::read(input)?, is_leader: Form::read(input)? },
            9 => Self::Propose { edit: Form::read(input)? },
            10 => Self::Order { start: Form::read(input)?, order: Form::read(input)? },
            11 => Self::Copy {
                from: Form::read(input)?,
                to: Form::read(input)?,
                message: Form::read(input)?,
            },
            12 => Self::Vitals { vitals: Box::new(Form::read(input)?) },
            13 => Self::Forward {
                from: Form::read(input)?,
                to: Form::read(input)?,
                notes: Form::read(input)?,
            },
            14 => Self::Trial {
                id: Form::read(input)?,
                key: Form::read(input)?,
                command: Form::read(input)?,
            },
            15 => Self::TrialReply {
                id: Form::read(input)?,
                program: Form::read(input)?,
                result: Form::read(input)?,
            },
            16 => Self::Progress {
                from: Form::read(input)?,
                to: Form::read(input)?,
                wants_reply: Form::read(input)?,
                progress: Form::read(input)?,
            },
            17 => Self::Skip { to: Form::read(input)?, at: Form::read(input)? },
            found => return Err(DecodeError::UnknownKind { field: "Note", found }),
        })
    }
}

/// ```text
/// directory_id: u64 | layout: Layout | zone: Option<String> | founders: Vec<u32>
/// | lowest_directory_id: Option<u64> | invited: Option<u32>
/// ```
impl Form for Hello {
    fn write(&self, out: &mut BytesMut) {
        self.directory_id.write(out);
        self.layout.write(out);
        self.zone.write(out);
        self.founders.write(out);
        self.lowest_directory_id.write(out);
        self.invited.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            directory_id: Form::read(input)?,
            layout: Form::read(input)?,
            zone: Form::read(input)?,
            founders: Form::read(input)?,
            lowest_directory_id: Form::read(input)?,
            invited: Form::read(input)?,
        })
    }
}

/// ```text
/// epoch: u64 | operation: Operation
/// ```
impl Form for Order {
    fn write(&self, out: &mut BytesMut) {
        self.epoch.write(out);
        self.operation.write(out);
    }

    fn read(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { epoch: Form::read(input)?, operation: Form::read(input)? })
    }
}
