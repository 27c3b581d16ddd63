//! Decodes requests. No count reserves memory before its elements have been read.

use std::collections::BTreeSet;

use bytes::{Buf as _, Bytes};

use super::notation::Take as _;
use super::{Header, Topic, opcode};
use crate::cql::BatchKind;
use crate::error::{Error, Result, check_limit, unsupported};
use crate::level::Level;
use crate::value::Value;

pub(crate) enum Request {
    Options,
    Startup,
    Register(BTreeSet<Topic>),
    Prepare(String),
    /// `QUERY` or `EXECUTE`.
    Run(Invocation, Parameters),
    Batch(Batch, Parameters),
}

/// A statement with its values.
pub(crate) struct Invocation {
    pub(crate) source: Source,
    pub(crate) values: Vec<Value>,
    /// The name of each value. Empty if the values are bound by position.
    pub(crate) names: Vec<String>,
}

pub(crate) enum Source {
    Text(String),
    Prepared(Bytes),
}

pub(crate) struct Batch {
    pub(crate) kind: BatchKind,
    pub(crate) statements: Vec<Invocation>,
}

pub(crate) struct Parameters {
    pub(crate) level: Level,
    /// For the Paxos of a conditional write.
    pub(crate) serial_level: Level,
    pub(crate) page_size: Option<usize>,
    pub(crate) paging_state: Option<Bytes>,
    pub(crate) timestamp: Option<i64>,
}

impl Request {
    pub(crate) fn decode(header: Header, mut body: Bytes) -> Result<Self> {
        let input = &mut body;
        if header.flags & COMPRESSED != 0 {
            return Err(no_compression());
        }
        if header.flags & TRACED != 0 {
            return Err(unsupported("tracing"));
        }
        if header.flags & HAS_PAYLOAD != 0 {
            // A custom payload is for plug-ins of the server.
            for _ in 0..input.try_get_u16()? {
                input.take_string()?;
                input.take_value()?;
            }
        }
        match header.opcode {
            opcode::OPTIONS => Ok(Self::Options),
            opcode::STARTUP => startup(input),
            opcode::REGISTER => {
                let topics = (0..input.try_get_u16()?).map(|_| Topic::named(&input.take_string()?));
                topics.collect::<Result<_>>().map(Self::Register)
            }
            opcode::PREPARE => input.take_long_string().map(Self::Prepare),
            opcode::QUERY => run(Source::Text(input.take_long_string()?), input),
            opcode::EXECUTE => run(Source::Prepared(input.take_short_bytes()?), input),
            opcode::BATCH => batch(input),
            other => Err(Error::Protocol(format!("unexpected opcode {other}"))),
        }
    }
}

fn startup(input: &mut Bytes) -> Result<Request> {
    let mut has_version = false;
    for _ in 0..input.try_get_u16()? {
        let name = input.take_string()?;
        let value = input.take_string()?;
        match name.as_str() {
            "CQL_VERSION" => has_version = true,
            "COMPRESSION" if !value.is_empty() => return Err(no_compression()),
            _ => {}
        }
    }
    if !has_version {
        return Err(Error::Protocol("STARTUP needs the option CQL_VERSION".into()));
    }
    Ok(Request::Startup)
}

fn run(source: Source, input: &mut Bytes) -> Result<Request> {
    let level = Level(input.try_get_u16()?);
    let flags = input.try_get_u8()?;
    Ok(Request::Run(invocation(source, flags, input)?, parameters(level, flags, input)?))
}

fn batch(input: &mut Bytes) -> Result<Request> {
    let kind = match input.try_get_u8()? {
        0 => BatchKind::Logged,
        1 => BatchKind::Unlogged,
        2 => BatchKind::Counter,
        other => return Err(Error::Protocol(format!("unknown kind of batch {other}"))),
    };
    let mut statements = Vec::new();
    let mut values = 0;
    for _ in 0..input.try_get_u16()? {
        let source = match input.try_get_u8()? {
            0 => Source::Text(input.take_long_string()?),
            1 => Source::Prepared(input.take_short_bytes()?),
            other => return Err(Error::Protocol(format!("unknown kind of statement {other}"))),
        };
        let statement = invocation(source, flag::VALUES, input)?;
        values += statement.values.len();
        check_limit("values in a batch", values, u16::MAX.into())?;
        statements.push(statement);
    }
    let level = Level(input.try_get_u16()?);
    let flags = input.try_get_u8()?;
    Ok(Request::Batch(Batch { kind, statements }, parameters(level, flags, input)?))
}

fn invocation(source: Source, flags: u8, input: &mut Bytes) -> Result<Invocation> {
    let mut invocation = Invocation { source, values: Vec::new(), names: Vec::new() };
    let count = if flags & flag::VALUES == 0 { 0 } else { input.try_get_u16()? };
    for _ in 0..count {
        if flags & flag::NAMES != 0 {
            invocation.names.push(input.take_string()?);
        }
        invocation.values.push(input.take_value()?);
    }
    Ok(invocation)
}

fn parameters(level: Level, flags: u8, input: &mut Bytes) -> Result<Parameters> {
    let mut parameters = Parameters {
        level,
        serial_level: Level::SERIAL,
        page_size: None,
        paging_state: None,
        timestamp: None,
    };
    if flags & flag::PAGE_SIZE != 0 {
        parameters.page_size = input.try_get_i32()?.try_into().ok().filter(|size| *size > 0);
    }
    if flags & flag::PAGING_STATE != 0 {
        parameters.paging_state = input.take_nullable()?.filter(|state| !state.is_empty());
    }
    if flags & flag::SERIAL_LEVEL != 0 {
        parameters.serial_level = Level(input.try_get_u16()?);
    }
    if flags & flag::TIMESTAMP != 0 {
        parameters.timestamp = Some(input.try_get_i64()?);
    }
    Ok(parameters)
}

fn no_compression() -> Error {
    Error::Protocol("not supported: compression".into())
}

/// The flags of a query.
///
/// Rows always have their metadata, although flag 2 permits to skip it. Version 4 has no other way
/// to tell a driver that a table was created again with other columns.
pub(crate) mod flag {
    pub(crate) const VALUES: u8 = 0x01;
    pub(crate) const PAGE_SIZE: u8 = 0x04;
    pub(crate) const PAGING_STATE: u8 = 0x08;
    pub(crate) const SERIAL_LEVEL: u8 = 0x10;
    pub(crate) const TIMESTAMP: u8 = 0x20;
    pub(crate) const NAMES: u8 = 0x40;
}

// The flags of a frame.
const COMPRESSED: u8 = 0x01;
const TRACED: u8 = 0x02;
const HAS_PAYLOAD: u8 = 0x04;
