//! Encodes and decodes messages, in the layout that `Message` documents.
//!
//! The decoder bounds all sizes and counters, and rejects entries that could not continue a log, so
//! the protocol code can rely on both.

use bytes::{Buf as _, BufMut as _};
use quorate_clocks::Generation;
use quorate_core::{Bytes, BytesMut, DecodeError, Wire, varint};

use super::{Body, LogStatus, Message, Part, Payload, Push, Report};
use crate::primary::config::{ENTRY_BYTES_MAX, PUSH_BYTES_MAX};
use crate::primary::entries::OVERHEAD_BYTES;
use crate::primary::horizon::Horizon;
use crate::primary::outline::Completeness;
use crate::primary::position::{COUNTER_MAX, take_counter};
use crate::primary::{Entries, Entry, Index, Position, Roles};

impl Wire for Message {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(FORMAT);
        varint::put(self.version, out);
        varint::put(self.generation.0, out);

        match &self.body {
            Body::Roles(roles) => {
                out.put_u8(1);
                roles.encode(out);
            }
            Body::Open { number } => {
                out.put_u8(2);
                varint::put(*number, out);
            }
            Body::Opened { number, session, last, is_compacted } => {
                out.put_u8(if *is_compacted { 14 } else { 3 });
                varint::put(*number, out);
                varint::put(*session, out);
                varint::put(last.0, out);
            }
            Body::Pull { session, sequence, report } => {
                out.put_u8(4);
                varint::put(*session, out);
                varint::put(*sequence, out);
                report.encode(out);
            }
            Body::Push(push) => {
                out.put_u8(5);
                put_push(push, out);
            }
            Body::Back { received, to } => {
                out.put_u8(6);
                received.encode(out);
                to.encode(out);
            }
            Body::First { received, boundary } => {
                out.put_u8(7);
                received.encode(out);
                boundary.encode(out);
            }
            Body::Ask { number } => {
                out.put_u8(8);
                varint::put(*number, out);
            }
            Body::Last { number, last } => {
                out.put_u8(9);
                varint::put(*number, out);
                last.encode(out);
            }
            Body::Yield { last } => {
                out.put_u8(10);
                last.encode(out);
            }
            Body::Relay(roles) => {
                out.put_u8(11);
                roles.encode(out);
            }
            Body::Need { position, offset } => {
                out.put_u8(12);
                position.encode(out);
                varint::put(*offset as u64, out);
            }
            Body::Copy { index, part } => {
                out.put_u8(13);
                Position { generation: part.generation, index: *index }.encode(out);
                put_part(part, out);
            }
        }
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let found = input.try_get_u8()?;
        if found != FORMAT {
            return Err(DecodeError::UnknownKind { field: "format", found });
        }

        let version = take_counter("version", input)?;
        let generation = Generation(take_counter("generation", input)?);

        let body = match input.try_get_u8()? {
            1 => Body::Roles(Box::new(Roles::decode(input)?)),
            2 => Body::Open { number: varint::take("number", input)? },
            kind @ (3 | 14) => Body::Opened {
                number: varint::take("number", input)?,
                session: take_counter("session", input)?,
                last: Index(take_counter("last", input)?),
                is_compacted: kind == 14,
            },
            4 => Body::Pull {
                session: take_counter("session", input)?,
                sequence: take_counter("sequence", input)?,
                report: Report::decode(input)?,
            },
            5 => Body::Push(take_push(generation, input)?),
            6 => Body::Back { received: Position::decode(input)?, to: Position::decode(input)? },
            7 => Body::First {
                received: Position::decode(input)?,
                boundary: Position::decode(input)?,
            },
            8 => Body::Ask { number: varint::take("number", input)? },
            9 => Body::Last {
                number: varint::take("number", input)?,
                last: LogStatus::decode(input)?,
            },
            10 => Body::Yield { last: Position::decode(input)? },
            11 => Body::Relay(Box::new(Roles::decode(input)?)),
            12 => Body::Need {
                position: Position::decode(input)?,
                offset: take_up_to(ENTRY_BYTES_MAX, "offset", input)?,
            },
            13 => {
                let Position { generation, index } = Position::decode(input)?;
                Body::Copy { index, part: take_part(generation, input)? }
            }
            found => return Err(DecodeError::UnknownKind { field: "kind", found }),
        };
        Ok(Self { version, generation, body })
    }
}

impl Wire for Report {
    fn encode(&self, out: &mut BytesMut) {
        varint::put(self.last_push, out);
        self.received.encode(out);
        varint::put(self.partial_bytes as u64, out);
        varint::put(self.durable.0, out);
        let flags = u8::from(self.has_room)
            | u8::from(self.is_complete) << 1
            | u8::from(self.is_disk_full) << 2;
        out.put_u8(flags);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let last_push = take_counter("last push", input)?;
        let received = Position::decode(input)?;
        let partial_bytes = take_up_to(ENTRY_BYTES_MAX, "partial bytes", input)?;
        let durable = Index(take_up_to(received.index.0, "durable index", input)?);
        let flags: u8 = take_up_to(0b111, "flags", input)?;

        Ok(Self {
            last_push,
            received,
            partial_bytes,
            durable,
            has_room: flags & 1 != 0,
            is_complete: flags & 2 != 0,
            is_disk_full: flags & 4 != 0,
        })
    }
}

impl Wire for LogStatus {
    fn encode(&self, out: &mut BytesMut) {
        self.position.encode(out);
        out.put_u8(match self.completeness {
            Completeness::Incomplete => 0,
            Completeness::InDoubt => 1,
            Completeness::Complete => 2,
        });
        out.put_u8(self.hears_primary.into());
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        let position = Position::decode(input)?;
        let completeness = match input.try_get_u8()? {
            0 => Completeness::Incomplete,
            1 => Completeness::InDoubt,
            2 => Completeness::Complete,
            found => return Err(DecodeError::UnknownKind { field: "completeness", found }),
        };
        let hears_primary = take_up_to(1_u8, "hears the primary", input)? == 1;
        Ok(Self { position, completeness, hears_primary })
    }
}

fn put_push(push: &Push, out: &mut BytesMut) {
    varint::put(push.session, out);
    varint::put(push.number, out);
    push.previous.encode(out);
    varint::put(push.commit_index.0, out);

    match &push.payload {
        Payload::Empty => out.put_u8(0),
        Payload::Entries(entries) => {
            out.reserve(entries.weight());
            put_kind(ENTRIES, entries.horizon, out);
            varint::put(entries.len() as u64, out);

            // Indexes are implicit except for gaps, and each generation is a delta.
            let mut previous = push.previous;
            for entry in entries {
                varint::put(entry.generation.0 - previous.generation.0, out);
                entry.data.encode(out);
                if entries.is_gap(entry) {
                    varint::put(entry.index.0 - previous.index.next().0, out);
                }
                previous = entry.position();
            }
        }
        Payload::Part { part, horizon } => {
            put_kind(PART, *horizon, out);
            varint::put(part.generation.0 - push.previous.generation.0, out);
            put_part(part, out);
        }
    }
}

fn put_kind(kind: u8, horizon: Horizon, out: &mut BytesMut) {
    if horizon.is_compacted() {
        out.put_u8(kind + COMPACTED);
        horizon.encode(out);
    } else {
        out.put_u8(kind);
    }
}

fn put_part(part: &Part, out: &mut BytesMut) {
    varint::put(part.entry_bytes as u64, out);
    varint::put(part.offset as u64, out);
    part.data.encode(out);
}

/// Decodes a push. `newest` is the sender's generation, which no entry may exceed.
fn take_push(newest: Generation, input: &mut Bytes) -> Result<Push, DecodeError> {
    let session = take_counter("session", input)?;
    let number = take_counter("number", input)?;
    let previous = Position::decode(input)?;
    let commit_index = Index(take_counter("commit index", input)?);

    let mut kind = input.try_get_u8()?;
    let mut horizon = Horizon::default();
    if kind == ENTRIES + COMPACTED || kind == PART + COMPACTED {
        kind -= COMPACTED;
        horizon = Horizon::decode(input)?;
    }

    let payload = match kind {
        0 => Payload::Empty,
        ENTRIES => Payload::Entries(take_entries(previous, newest, horizon, input)?),
        PART => {
            let generation = take_generation(previous.generation, newest, input)?;
            Payload::Part { part: take_part(generation, input)?, horizon }
        }
        found => return Err(DecodeError::UnknownKind { field: "payload", found }),
    };
    Ok(Push { session, number, previous, commit_index, payload })
}

fn take_part(generation: Generation, input: &mut Bytes) -> Result<Box<Part>, DecodeError> {
    let entry_bytes = take_up_to(ENTRY_BYTES_MAX, "length of the entry", input)?;
    let offset = take_up_to(entry_bytes, "offset", input)?;
    let data = take_data(entry_bytes - offset, input)?;
    Ok(Box::new(Part { generation, entry_bytes, offset, data }))
}

fn take_entries(
    previous: Position,
    newest: Generation,
    horizon: Horizon,
    input: &mut Bytes,
) -> Result<Entries, DecodeError> {
    // Each entry takes at least two bytes: its generation delta and its length.
    let count = varint::take_count("entries", 2, input)?;
    if !(1..=PUSH_BYTES_MAX / OVERHEAD_BYTES).contains(&count) {
        return Err(DecodeError::OutOfRange { field: "entries", found: count as u64 });
    }

    let Position { mut generation, mut index } = previous;
    let mut entries = Vec::with_capacity(count);
    let mut room = PUSH_BYTES_MAX;
    for _ in 0..count {
        index = index.next();
        generation = take_generation(generation, newest, input)?;
        let data = take_data(room, input)?;
        room -= data.len();
        if horizon.is_compacted() && data.is_empty() {
            index.0 += take_up_to(GAP_END_MAX.saturating_sub(index.0), "gap", input)?;
        }
        entries.push(Entry { index, generation, data });
    }
    Ok(Entries::from(entries).with_horizon(horizon))
}

/// Decodes a generation, which is stored as a delta from `previous` and may not exceed `newest`.
fn take_generation(
    previous: Generation,
    newest: Generation,
    input: &mut Bytes,
) -> Result<Generation, DecodeError> {
    let rise = take_up_to(newest.0.saturating_sub(previous.0), "rise of the generation", input)?;
    Ok(Generation(previous.0 + rise))
}

fn take_data(max_bytes: usize, input: &mut Bytes) -> Result<Bytes, DecodeError> {
    let length = take_up_to(max_bytes, "length", input)?;
    quorate_core::take_bytes(input, length)
}

/// Decodes a varint, and rejects it if it exceeds `max`.
fn take_up_to<N>(max: N, field: &'static str, input: &mut Bytes) -> Result<N, DecodeError>
where
    N: TryFrom<u64> + Ord,
{
    let found = varint::take(field, input)?;
    match N::try_from(found) {
        Ok(number) if number <= max => Ok(number),
        _ => Err(DecodeError::OutOfRange { field, found }),
    }
}

const FORMAT: u8 = 1;

/// The kinds of payloads. `COMPACTED` is added if a horizon follows.
const ENTRIES: u8 = 1;
const PART: u8 = 2;
const COMPACTED: u8 = 2;

/// Leaves room for all entries that can ever follow a gap.
const GAP_END_MAX: u64 = COUNTER_MAX / 4;
