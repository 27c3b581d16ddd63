//! `COPY .. FROM STDIN`, and the beginning of the answer to `COPY .. TO STDOUT`.

use std::sync::Arc;

use super::Session;
use super::interruption::Interruption;
use crate::error::{Code, Error, Result};
use crate::execute::{Outcome, References, Writer};
use crate::expr::Folder;
use crate::plan::{Field, default_of};
use crate::protocol::{CopyText, Request, Response, copy_line};
use crate::sql::{CopyFormat, CopyFrom};
use crate::table::Table;
use crate::transaction::{FETCH_KEYS_MAX, Transaction};
use crate::value::{BYTES_MAX, Cast, Coercion, DataType, Value, check_size, row_bytes};

/// The rows on their way from the client into a table.
struct Load {
    table: Arc<Table>,
    /// A whole row with the defaults, into which each line puts its `columns`.
    template: Vec<Value>,
    columns: Vec<usize>,
    /// The serial columns that the lines lack.
    drawn: Vec<usize>,
    text: CopyText,
    /// The rows whose keys will be checked together.
    batch: Vec<Vec<Value>>,
    batch_bytes: usize,
    count: usize,
    has_header: bool,
    /// A row may refer to one of a later batch, so these wait for the end.
    references: References,
}

impl Session {
    pub(super) async fn copy(
        &mut self,
        copy: &CopyFrom,
        interruption: &mut Interruption,
    ) -> Result<Outcome> {
        let mut load = interruption.guard(self.begin_copy(copy)).await?;
        let mut memory = self.node.memory.empty_reservation();
        self.wire.send(Response::CopyIn { columns: load.columns.len() });
        self.wire.flush().await?;
        loop {
            let closed = || Code::ConnectionFailure.error("the connection has ended during COPY");
            let message = self.read().await?.ok_or_else(closed)?;
            let is_last = match Request::decode(message.tag, &message.body?)? {
                Request::CopyData(data) => {
                    memory.resize(load.text.bytes() + load.batch_bytes + data.len())?;
                    load.text.push(data);
                    false
                }
                Request::CopyDone => true,
                Request::CopyFail(reason) => {
                    return Err(Code::Canceled.error(format!("COPY from stdin failed: {reason}")));
                }
                // Clients send these before they know that the statement is a COPY.
                Request::Flush | Request::Sync => continue,
                _ => return Err(Code::ProtocolViolation.error("unexpected message during COPY")),
            };
            interruption.guard(load.insert_lines(self.transaction().await?, is_last)).await?;
            if is_last {
                return Ok(Outcome { count: Some(load.count), ..Outcome::new("COPY") });
            }
        }
    }

    pub(super) fn begin_copy_to(&mut self, fields: &[Field], format: &CopyFormat) {
        self.wire.send(Response::CopyOut { columns: fields.len() });
        if format.has_header {
            let names: Vec<Value> = fields.iter().map(|field| Value::text(&field.name)).collect();
            self.wire.send(Response::CopyData(&copy_line(&names, fields, format)));
        }
    }

    async fn begin_copy(&mut self, copy: &CopyFrom) -> Result<Load> {
        let CopyFrom { table, columns, format, freezes } = copy;
        let transaction = self.transaction().await?;
        let table = transaction.table(table).await?;
        let is_new = transaction.is_new(table.id);
        let columns = match columns {
            Some(names) => table.positions(names)?,
            None => (0..table.columns.len()).collect(),
        };
        self.block().check_writable("COPY FROM")?;
        if *freezes && !is_new {
            let message = "COPY FREEZE needs a table that the transaction has created or truncated";
            return Err(Code::WrongState.error(message));
        }
        let mut folder = Folder::new(&[], self.block().began_at);
        let mut template = vec![Value::Null; table.columns.len()];
        let mut drawn = Vec::new();
        for position in (0..template.len()).filter(|position| !columns.contains(position)) {
            template[position] = folder.value(&default_of(&table.columns[position])?)?;
            if table.columns[position].sequence.is_some() {
                // A placeholder, so that each line passes the check for nulls.
                template[position] = Value::Integer(0);
                drawn.push(position);
            }
        }
        let text = CopyText::new(format.clone(), columns.len());
        let references = References::new(&table, &self.node.memory);
        Ok(Load {
            references,
            table,
            template,
            columns,
            drawn,
            text,
            batch: Vec::new(),
            batch_bytes: 0,
            count: 0,
            has_header: format.has_header,
        })
    }
}

impl Load {
    async fn insert_lines(&mut self, transaction: &mut Transaction, is_last: bool) -> Result<()> {
        while let Some(row) = self.next_row(is_last)? {
            self.batch_bytes += row_bytes(&row);
            self.batch.push(row);
            if self.batch.len() == FETCH_KEYS_MAX || self.batch_bytes > BYTES_MAX {
                self.insert_batch(transaction, false).await?;
            }
        }
        if is_last { self.insert_batch(transaction, true).await } else { Ok(()) }
    }

    async fn insert_batch(&mut self, transaction: &mut Transaction, is_last: bool) -> Result<()> {
        self.count += self.batch.len();
        self.batch_bytes = 0;
        let mut writer = Writer::new(transaction, &self.table)?;
        for column in &self.drawn {
            writer.number(self.batch.iter_mut().collect(), *column).await?;
        }

        std::mem::swap(&mut writer.references, &mut self.references);
        writer.insert_batch(std::mem::take(&mut self.batch)).await?;
        if is_last {
            return writer.finish().await;
        }
        self.references = writer.references;
        Ok(())
    }

    /// Errors name their line. Those for a duplicate come later, and name the key.
    fn next_row(&mut self, is_last: bool) -> Result<Option<Vec<Value>>> {
        let line = self.count + self.batch.len() + usize::from(self.has_header) + 1;
        let locate = |error| within(&format!("COPY {}, line {line}", self.table.name), error);
        let Some(fields) = self.text.next_row(is_last).map_err(locate)? else { return Ok(None) };
        self.row(&fields).map(Some).map_err(locate)
    }

    fn row(&self, fields: &[Option<String>]) -> Result<Vec<Value>> {
        let mut row = self.template.clone();
        let mut text_bytes = 0;
        for (index, position) in self.columns.iter().enumerate() {
            let column = &self.table.columns[*position];
            let Some(text) = fields.get(index).ok_or_else(|| missing(&column.name))? else {
                continue;
            };
            let cast =
                Cast { from: DataType::Text, to: column.data_type, coercion: Coercion::Assignment };
            row[*position] = cast.apply(Value::text(text)).map_err(|error| {
                // PostgreSQL does not skip the mark either, and a terminal does not show it.
                let note = if text.starts_with('\u{feff}') { " has a byte order mark" } else { "" };
                within(&format!("column {}{note}", column.name), error)
            })?;
            text_bytes += row[*position].content_bytes().unwrap_or(0);
            check_size("row", text_bytes)?;
        }
        self.table.check_not_null(&row)?;
        Ok(row)
    }
}

fn within(place: &str, error: Error) -> Error {
    Error { message: format!("{place}: {}", error.message), ..error }
}

fn missing(column: &str) -> Error {
    Code::BadCopyFormat.error(format!("missing data for column \"{column}\""))
}
