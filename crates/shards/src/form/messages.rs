//! The frames between nodes.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire, list, varint};

use crate::form::{Varint, put_varints, take_list, take_optional_varint, take_varints};
use crate::message::{Body, Hello, Message, Note, Order};

/// ```text
/// body: Body | cluster: u64 | number: u32 | time: u64 | leads: u32 | program: u64
/// ```
impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        self.body.encode(out);
        varint::put(self.cluster, out);
        varint::put(u64::from(self.number), out);
        varint::put(self.time, out);
        varint::put(u64::from(self.leads), out);
        varint::put(self.program, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            body: Body::decode(input)?,
            cluster: varint::take("cluster", input)?,
            number: varint::take_as::<u32>("number", input)?,
            time: varint::take("time", input)?,
            leads: varint::take_as::<u32>("leads", input)?,
            program: varint::take("program", input)?,
        })
    }
}

/// ```text
/// 1 Groups   message: groups::Message
/// 2 Notes    notes: Vec<Note>
/// 30 Recovery   message: RecoveryMessage
/// ```
impl Wire for Body {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Groups { message } => {
                out.put_u8(1);
                message.encode(out);
            }
            Self::Recovery { message } => {
                out.put_u8(30);
                message.encode(out);
            }
            Self::Notes { notes } => {
                out.put_u8(2);
                list::put(notes, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Groups { message: Wire::decode(input)? },
            2 => Self::Notes { notes: take_list(input)? },
            30 => Self::Recovery { message: Wire::decode(input)? },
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
impl Wire for Note {
    #[expect(clippy::too_many_lines, reason = "one arm for each kind, as in the table above")]
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Hello { hello } => {
                out.put_u8(1);
                hello.encode(out);
            }
            Self::Invite { number, layout } => {
                out.put_u8(2);
                varint::put(u64::from(*number), out);
                layout.encode(out);
            }
            Self::Welcome { identity } => {
                out.put_u8(3);
                identity.encode(out);
            }
            Self::Dismiss { number, is_removed } => {
                out.put_u8(4);
                varint::put(u64::from(*number), out);
                is_removed.encode(out);
            }
            Self::Request { id, key, request } => {
                out.put_u8(5);
                varint::put(*id, out);
                key.encode(out);
                request.encode(out);
            }
            Self::Response { id, outcome } => {
                out.put_u8(6);
                varint::put(*id, out);
                outcome.encode(out);
            }
            Self::FindRoute { key } => {
                out.put_u8(7);
                key.encode(out);
            }
            Self::Route { descriptor, is_leader } => {
                out.put_u8(8);
                descriptor.encode(out);
                is_leader.encode(out);
            }
            Self::Propose { edit } => {
                out.put_u8(9);
                edit.encode(out);
            }
            Self::Order { start, order } => {
                out.put_u8(10);
                start.encode(out);
                order.encode(out);
            }
            Self::Copy { from, to, message } => {
                out.put_u8(11);
                varint::put(u64::from(*from), out);
                varint::put(u64::from(*to), out);
                message.encode(out);
            }
            Self::Vitals { vitals } => {
                out.put_u8(12);
                vitals.encode(out);
            }
            Self::Forward { from, to, notes } => {
                out.put_u8(13);
                varint::put(u64::from(*from), out);
                varint::put(u64::from(*to), out);
                notes.encode(out);
            }
            Self::Trial { id, key, command } => {
                out.put_u8(14);
                varint::put(*id, out);
                key.encode(out);
                command.encode(out);
            }
            Self::TrialReply { id, program, result } => {
                out.put_u8(15);
                varint::put(*id, out);
                varint::put(*program, out);
                result.encode(out);
            }
            Self::Progress { from, to, wants_reply, progress } => {
                out.put_u8(16);
                varint::put(u64::from(*from), out);
                varint::put(u64::from(*to), out);
                wants_reply.encode(out);
                progress.encode(out);
            }
            Self::Skip { to, at } => {
                out.put_u8(17);
                varint::put(u64::from(*to), out);
                at.encode(out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            1 => Self::Hello { hello: Wire::decode(input)? },
            2 => Self::Invite {
                number: varint::take_as("number", input)?,
                layout: Wire::decode(input)?,
            },
            3 => Self::Welcome { identity: Wire::decode(input)? },
            4 => Self::Dismiss {
                number: varint::take_as("number", input)?,
                is_removed: Wire::decode(input)?,
            },
            5 => Self::Request {
                id: varint::take("id", input)?,
                key: Wire::decode(input)?,
                request: Wire::decode(input)?,
            },
            6 => Self::Response { id: varint::take("id", input)?, outcome: Wire::decode(input)? },
            7 => Self::FindRoute { key: Wire::decode(input)? },
            8 => Self::Route { descriptor: Wire::decode(input)?, is_leader: Wire::decode(input)? },
            9 => Self::Propose { edit: Wire::decode(input)? },
            10 => Self::Order { start: Wire::decode(input)?, order: Wire::decode(input)? },
            11 => Self::Copy {
                from: varint::take_as("from", input)?,
                to: varint::take_as("to", input)?,
                message: Wire::decode(input)?,
            },
            12 => Self::Vitals { vitals: Box::new(Wire::decode(input)?) },
            13 => Self::Forward {
                from: varint::take_as("from", input)?,
                to: varint::take_as("to", input)?,
                notes: Wire::decode(input)?,
            },
            14 => Self::Trial {
                id: varint::take("id", input)?,
                key: Wire::decode(input)?,
                command: Wire::decode(input)?,
            },
            15 => Self::TrialReply {
                id: varint::take("id", input)?,
                program: varint::take("program", input)?,
                result: Wire::decode(input)?,
            },
            16 => Self::Progress {
                from: varint::take_as("from", input)?,
                to: varint::take_as("to", input)?,
                wants_reply: Wire::decode(input)?,
                progress: Wire::decode(input)?,
            },
            17 => Self::Skip { to: varint::take_as("to", input)?, at: Wire::decode(input)? },
            found => return Err(DecodeError::UnknownKind { field: "Note", found }),
        })
    }
}

/// ```text
/// directory_id: u64 | layout: Layout | zone: Option<String> | founders: Vec<u32>
/// | lowest_directory_id: Option<u64> | invited: Option<u32>
/// ```
impl Wire for Hello {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.directory_id, out);
        self.layout.encode(out);
        self.zone.encode(out);
        put_varints(&self.founders, out);
        self.lowest_directory_id.map(Varint).encode(out);
        self.invited.map(Varint).encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self {
            directory_id: varint::take("directory_id", input)?,
            layout: Wire::decode(input)?,
            zone: Wire::decode(input)?,
            founders: take_varints(input)?,
            lowest_directory_id: take_optional_varint("lowest_directory_id", input)?,
            invited: take_optional_varint("invited", input)?,
        })
    }
}

/// ```text
/// epoch: u64 | operation: Operation
/// ```
impl Wire for Order {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.epoch, out);
        self.operation.encode(out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { epoch: varint::take("epoch", input)?, operation: Wire::decode(input)? })
    }
}
