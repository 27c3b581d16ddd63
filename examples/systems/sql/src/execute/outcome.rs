//! The answer to a statement.

use std::sync::Arc;

use crate::error::{Code, Error, Result};
use crate::memory::{Memory, Reservation};
use crate::plan::Field;
use crate::protocol::{Formats, Severity, data_row};
use crate::value::Value;

pub(crate) struct Outcome {
    pub(crate) verb: &'static str,
    /// The number of rows, for the statements that report one.
    pub(crate) count: Option<usize>,
    pub(crate) rows: Option<ResultSet>,
    pub(crate) notices: Vec<(Severity, Error)>,
    /// Whether the statement has ended a transaction that may have written.
    pub(crate) has_committed_writes: bool,
}

/// All rows of a result, as messages.
///
/// No row is sent before the statement has ended. The server can therefore repeat a statement
/// after a conflict, and a slow client does not keep a transaction open.
pub(crate) struct ResultSet {
    pub(crate) fields: Arc<[Field]>,
    pub(crate) formats: Formats,
    messages: Vec<u8>,
    count: usize,
    memory: Reservation,
}

impl Outcome {
    pub(crate) const fn new(verb: &'static str) -> Self {
        Self { verb, count: None, rows: None, notices: Vec::new(), has_committed_writes: false }
    }

    pub(crate) fn with_rows(verb: &'static str, rows: ResultSet) -> Self {
        Self { rows: Some(rows), ..Self::new(verb) }
    }

    /// Reports the error that `IF EXISTS` or `IF NOT EXISTS` has avoided.
    pub(super) fn skip(&mut self, mut cause: Error) {
        cause.message += ", skipping";
        self.notices.push((Severity::Notice, cause));
    }

    pub(crate) fn is_copy(&self) -> bool {
        self.rows.as_ref().is_some_and(|rows| rows.formats.copy.is_some())
    }

    pub(crate) fn tag(&self) -> String {
        match self.count {
            // The 0 was once the id of the new row.
            Some(count) if self.verb == "INSERT" => format!("INSERT 0 {count}"),
            Some(count) => format!("{} {count}", self.verb),
            None => self.verb.to_owned(),
        }
    }
}

impl ResultSet {
    pub(crate) fn new(fields: Arc<[Field]>, formats: &Formats, memory: &Memory) -> Self {
        let memory = memory.empty_reservation();
        Self { fields, formats: formats.clone(), messages: Vec::new(), count: 0, memory }
    }

    /// Adds the first values of `row`, one for each field.
    pub(crate) fn push(&mut self, row: &[Value]) -> Result<()> {
        data_row(&mut self.messages, row, &self.fields, &self.formats);
        self.count += 1;
        if self.messages.len() > BYTES_MAX {
            let remedy = "read it in parts, with conditions on the primary key";
            let message = format!("a result has more than {} MiB: {remedy}", BYTES_MAX >> 20);
            return Err(Code::LimitExceeded.error(message));
        }
        self.memory.resize(self.messages.len())
    }

    /// Removes the messages for sending, during which they count as buffers of the connection.
    pub(crate) fn take_messages(&mut self) -> Vec<u8> {
        self.memory.shrink(0);
        std::mem::take(&mut self.messages)
    }

    pub(crate) const fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn messages(&self) -> &[u8] {
        &self.messages
    }
}

pub(super) const BYTES_MAX: usize = 64 << 20;
