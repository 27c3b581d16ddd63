//! The frames of the native protocol.
//!
//! Source: Apache Cassandra, `native_protocol_v4.spec`.

mod header;
pub(crate) mod notation;
mod request;
mod response;

pub(crate) use header::{Header, opcode};
pub(crate) use request::{Batch, Invocation, Parameters, Request, Source, flag};
pub(crate) use response::{Event, Field, HAS_MORE_PAGES, ROWS, Response, Rows, Topic, type_id};

pub(crate) const CQL_VERSION: &str = "3.4.5";
