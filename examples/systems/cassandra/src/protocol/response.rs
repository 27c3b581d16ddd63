//! Encodes responses and events.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes, BytesMut};

use super::notation::Put as _;
use super::{CQL_VERSION, Header, opcode};
use crate::error::{Error, Result, Shortfall, WriteKind, check_limit};
use crate::plan::Plan;
use crate::schema::{Effect, Notice, Table};
use crate::value::{Type, inet};

pub(crate) enum Response {
    Ready,
    Supported,
    Void,
    Rows(Rows),
    Keyspace(String),
    Prepared(Bytes, Arc<Plan>),
    SchemaChange(Notice),
    Event(Event),
    Error(Error),
}

/// One page of a result.
pub(crate) struct Rows {
    fields: Arc<[Field]>,
    count: usize,
    values: BytesMut,
    pub(crate) paging_state: Option<Bytes>,
}

/// A column of a result, or a bind marker.
pub(crate) struct Field {
    pub(crate) table: Option<Arc<Table>>,
    pub(crate) name: String,
    pub(crate) kind: Type,
}

#[derive(Clone)]
pub(crate) enum Event {
    Schema(Notice),
    Status { address: SocketAddr, is_up: bool },
    NewNode(SocketAddr),
    RemovedNode(SocketAddr),
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Topic {
    Schema,
    Status,
    Topology,
}

impl Response {
    pub(crate) fn into_frame(self, stream: i16) -> Bytes {
        let opcode = match self {
            Self::Ready => opcode::READY,
            Self::Supported => opcode::SUPPORTED,
            Self::Event(_) => opcode::EVENT,
            Self::Error(_) => opcode::ERROR,
            _ => opcode::RESULT,
        };
        let mut body = BytesMut::new();
        self.encode(&mut body);
        Header::frame(Header::RESPONSE, stream, opcode, &body)
    }

    fn encode(self, out: &mut BytesMut) {
        match self {
            Self::Ready => {}
            Self::Supported => {
                out.put_short(2);
                out.put_string("CQL_VERSION");
                out.put_short(1);
                out.put_string(CQL_VERSION);
                out.put_string("COMPRESSION");
                out.put_short(0);
            }
            Self::Void => out.put_i32(VOID),
            Self::Rows(rows) => {
                out.put_i32(ROWS);
                put_metadata(&rows.fields, rows.paging_state.as_deref(), out);
                out.put_count(rows.count);
                out.put_slice(&rows.values);
            }
            Self::Keyspace(name) => {
                out.put_i32(KEYSPACE);
                out.put_string(name);
            }
            Self::Prepared(id, plan) => {
                out.put_i32(PREPARED);
                out.put_string(id);
                put_markers(&plan, out);
                put_metadata(plan.result_fields(), None, out);
            }
            Self::SchemaChange(notice) => {
                out.put_i32(SCHEMA_CHANGE);
                put_notice(&notice, out);
            }
            Self::Event(event) => put_event(&event, out),
            Self::Error(error) => put_error(&error, out),
        }
    }
}

impl Rows {
    pub(crate) const BYTES_MAX: usize = 16 << 20;

    pub(crate) fn new(fields: Arc<[Field]>) -> Self {
        Self { fields, count: 0, values: BytesMut::new(), paging_state: None }
    }

    pub(crate) fn push(&mut self, row: impl IntoIterator<Item = Option<Bytes>>) -> Result<()> {
        for value in row {
            self.values.put_value(value.as_deref());
            check_limit("bytes in one page of a result", self.values.len(), Self::BYTES_MAX)?;
        }
        self.count += 1;
        Ok(())
    }

    pub(crate) const fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn bytes(&self) -> usize {
        self.values.len()
    }
}

impl Event {
    pub(crate) const fn topic(&self) -> Topic {
        match self {
            Self::Schema(_) => Topic::Schema,
            Self::Status { .. } => Topic::Status,
            Self::NewNode(_) | Self::RemovedNode(_) => Topic::Topology,
        }
    }
}

impl Topic {
    pub(super) fn named(name: &str) -> Result<Self> {
        let mut topics = [Self::Schema, Self::Status, Self::Topology].into_iter();
        let topic = topics.find(|topic| topic.name() == name);
        topic.ok_or_else(|| Error::Protocol(format!("unknown kind of event {name}")))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Schema => "SCHEMA_CHANGE",
            Self::Status => "STATUS_CHANGE",
            Self::Topology => "TOPOLOGY_CHANGE",
        }
    }
}

fn put_metadata(fields: &[Field], paging_state: Option<&[u8]>, out: &mut BytesMut) {
    let form = if fields.is_empty() { NO_METADATA } else { table_flag(fields) };
    out.put_i32(if paging_state.is_some() { form | HAS_MORE_PAGES } else { form });
    out.put_count(fields.len());
    if paging_state.is_some() {
        out.put_value(paging_state);
    }
    put_fields(fields, out);
}

fn put_markers(plan: &Plan, out: &mut BytesMut) {
    out.put_i32(table_flag(&plan.markers));
    out.put_count(plan.markers.len());
    let routing = plan.routing_markers().unwrap_or_default();
    out.put_count(routing.len());
    for index in routing {
        out.put_short(index);
    }
    put_fields(&plan.markers, out);
}

fn table_flag(fields: &[Field]) -> i32 {
    let id = |field: &Field| field.table.as_ref().map(|table| table.id);
    match fields {
        [first, rest @ ..] if rest.iter().all(|field| id(field) == id(first)) => ONE_TABLE,
        _ => 0,
    }
}

fn put_fields(fields: &[Field], out: &mut BytesMut) {
    let has_one_table = table_flag(fields) == ONE_TABLE;
    for (index, field) in fields.iter().enumerate() {
        if index == 0 || !has_one_table {
            out.put_string(field.table.as_ref().map_or("system", |table| &table.keyspace));
            out.put_string(field.table.as_ref().map_or("", |table| &table.name));
        }
        out.put_string(&field.name);
        put_type(&field.kind, out);
    }
}

fn put_type(kind: &Type, out: &mut BytesMut) {
    let id = match kind {
        Type::Ascii => type_id::ASCII,
        Type::Bigint => type_id::BIGINT,
        Type::Blob => type_id::BLOB,
        Type::Boolean => type_id::BOOLEAN,
        Type::Counter => type_id::COUNTER,
        Type::Decimal => type_id::DECIMAL,
        Type::Double => type_id::DOUBLE,
        Type::Float => type_id::FLOAT,
        Type::Int => type_id::INT,
        Type::Timestamp => type_id::TIMESTAMP,
        Type::Uuid => type_id::UUID,
        Type::Text => type_id::TEXT,
        Type::Varint => type_id::VARINT,
        Type::Timeuuid => type_id::TIMEUUID,
        Type::Inet => type_id::INET,
        Type::Date => type_id::DATE,
        Type::Time => type_id::TIME,
        Type::Smallint => type_id::SMALLINT,
        Type::Tinyint => type_id::TINYINT,
        Type::List(_) => type_id::LIST,
        Type::Map(..) => type_id::MAP,
        Type::Set(_) => type_id::SET,
        Type::Frozen(kind) => return put_type(kind, out),
    };
    out.put_u16(id);
    for item in kind.item_types() {
        put_type(item, out);
    }
}

fn put_notice(notice: &Notice, out: &mut BytesMut) {
    out.put_string(match notice.effect {
        Effect::Created => "CREATED",
        Effect::Updated => "UPDATED",
        Effect::Dropped => "DROPPED",
    });
    out.put_string(if notice.table.is_some() { "TABLE" } else { "KEYSPACE" });
    out.put_string(&notice.keyspace);
    if let Some(table) = &notice.table {
        out.put_string(table);
    }
}

fn put_event(event: &Event, out: &mut BytesMut) {
    out.put_string(event.topic().name());
    let (change, address) = match event {
        Event::Schema(notice) => return put_notice(notice, out),
        Event::Status { address, is_up: true } => ("UP", address),
        Event::Status { address, is_up: false } => ("DOWN", address),
        Event::NewNode(address) => ("NEW_NODE", address),
        Event::RemovedNode(address) => ("REMOVED_NODE", address),
    };
    out.put_string(change);
    out.put_u8(if address.is_ipv4() { 4 } else { 16 });
    out.put_slice(&inet(address.ip()));
    out.put_i32(address.port().into());
}

fn put_error(error: &Error, out: &mut BytesMut) {
    out.put_i32(error.code());
    out.put_string(error.to_string().chars().take(MESSAGE_CHARS_MAX).collect::<String>());
    match error {
        Error::Unavailable(shortfall) => {
            out.put_u16(shortfall.level.0);
            out.put_count(shortfall.needed);
            out.put_count(shortfall.found);
        }
        Error::WriteTimeout { shortfall, kind } => {
            put_timeout(shortfall, out);
            out.put_string(match kind {
                WriteKind::Simple => "SIMPLE",
                WriteKind::UnloggedBatch => "UNLOGGED_BATCH",
                WriteKind::Batch => "BATCH",
                WriteKind::BatchLog => "BATCH_LOG",
                WriteKind::Counter => "COUNTER",
                WriteKind::Cas => "CAS",
            });
        }
        Error::ReadTimeout(shortfall) => {
            put_timeout(shortfall, out);
            let has_data = shortfall.found > 0;
            out.put_u8(has_data.into());
        }
        Error::Exists { keyspace, table } => {
            out.put_string(keyspace);
            out.put_string(table);
        }
        Error::Unprepared(id) => out.put_string(id),
        _ => {}
    }
}

fn put_timeout(shortfall: &Shortfall, out: &mut BytesMut) {
    out.put_u16(shortfall.level.0);
    out.put_count(shortfall.found);
    out.put_count(shortfall.needed);
}

pub(crate) mod type_id {
    pub(crate) const ASCII: u16 = 0x01;
    pub(crate) const BIGINT: u16 = 0x02;
    pub(crate) const BLOB: u16 = 0x03;
    pub(crate) const BOOLEAN: u16 = 0x04;
    pub(crate) const COUNTER: u16 = 0x05;
    pub(crate) const DECIMAL: u16 = 0x06;
    pub(crate) const DOUBLE: u16 = 0x07;
    pub(crate) const FLOAT: u16 = 0x08;
    pub(crate) const INT: u16 = 0x09;
    pub(crate) const TIMESTAMP: u16 = 0x0B;
    pub(crate) const UUID: u16 = 0x0C;
    pub(crate) const TEXT: u16 = 0x0D;
    pub(crate) const VARINT: u16 = 0x0E;
    pub(crate) const TIMEUUID: u16 = 0x0F;
    pub(crate) const INET: u16 = 0x10;
    pub(crate) const DATE: u16 = 0x11;
    pub(crate) const TIME: u16 = 0x12;
    pub(crate) const SMALLINT: u16 = 0x13;
    pub(crate) const TINYINT: u16 = 0x14;
    pub(crate) const LIST: u16 = 0x20;
    pub(crate) const MAP: u16 = 0x21;
    pub(crate) const SET: u16 = 0x22;
}

// The kinds of results.
const VOID: i32 = 1;
pub(crate) const ROWS: i32 = 2;
const KEYSPACE: i32 = 3;
const PREPARED: i32 = 4;
const SCHEMA_CHANGE: i32 = 5;

// The flags of metadata.
const ONE_TABLE: i32 = 1;
pub(crate) const HAS_MORE_PAGES: i32 = 2;
const NO_METADATA: i32 = 4;

/// A message may quote its request.
const MESSAGE_CHARS_MAX: usize = 1000;
