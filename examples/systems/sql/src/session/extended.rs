//! The extended protocol: `Parse`, `Bind`, `Describe`, `Execute` and `Close`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::Session;
use super::control::setting_fields;
use super::prepared::{BYTES_PER_TOKEN, Prepared};
use super::statements::{Call, tables_of};
use crate::error::{Code, Error, Result};
use crate::execute::{self, Outcome};
use crate::memory::{Memory, Reservation};
use crate::plan::{Field, Parameters, Plan, check_determined};
use crate::protocol::{Bind, Format, Formats, Response, Subject, split_message};
use crate::sql::{Query, Statement};
use crate::value::{DataType, Value, check_size, row_bytes, utf8};

/// The bound statements of a session. They end with their transaction.
pub(super) struct Portals {
    by_name: BTreeMap<String, Portal>,
    memory: Reservation,
}

struct Portal {
    prepared: Arc<Prepared>,
    parameters: Vec<Value>,
    formats: Formats,
    /// Present after the first `Execute`.
    outcome: Option<Outcome>,
    sent_bytes: usize,
    /// The memory of this portal, with its name. Its rows have a reservation of their own.
    bytes: usize,
}

impl Session {
    pub(super) async fn parse(&mut self, name: &str, text: &str, oids: &[u32]) -> Result<()> {
        if name.is_empty() {
            self.statements.remove(name);
        }
        let mut script = self.parse_script(text)?;
        if script.statements.len() > 1 {
            let message = "cannot insert multiple commands into a prepared statement";
            return Err(Code::Syntax.error(message));
        }
        let mut prepared = Prepared {
            statement: script.statements.pop(),
            parameters: oids.iter().map(|oid| parameter_type(*oid)).collect::<Result<_>>()?,
            fields: None,
            plan: Mutex::new(None),
            bytes: text.len() + (script.tokens + oids.len()) * BYTES_PER_TOKEN,
        };
        self.check_usable(&prepared)?;
        if let Some(Statement::Invalid(error)) = prepared.statement {
            return Err(error);
        }
        let _memory = self.node.memory.reserve(prepared.bytes)?;
        if let Some(Statement::Query(query) | Statement::Explain(query)) = &prepared.statement {
            let plan = self.interruption().guard(self.first_plan(query, &prepared)).await?;
            prepared.parameters.clone_from(&plan.parameters);
            prepared.fields.clone_from(&plan.fields);
            prepared.bytes += plan.bytes();
            prepared.plan = Mutex::new(Some(Arc::new(plan)));
        }
        if let Some(Statement::Catalog(query)) = &prepared.statement {
            let count = query.parameter_count().max(prepared.parameters.len());
            prepared.parameters.resize(count, DataType::Unknown);
            for unknown in prepared.parameters.iter_mut().filter(|it| **it == DataType::Unknown) {
                *unknown = DataType::Text;
            }
            prepared.bytes += count * size_of::<DataType>();
        }
        check_determined(&prepared.parameters)?;
        if let Some(fields) = fixed_fields(prepared.statement.as_ref())? {
            prepared.fields = Some(fields);
        }
        self.statements.insert(name, prepared)?;
        self.wire.send(Response::ParseComplete);
        Ok(())
    }

    pub(super) fn bind(&mut self, bind: Bind<'_>) -> Result<()> {
        let Bind { portal: name, statement, parameter_formats, parameters, result_formats } = bind;
        let prepared = Arc::clone(self.statements.get(statement)?);
        parameter_formats.check(parameters.len())?;
        if parameters.len() != prepared.parameters.len() {
            let (given, needed) = (parameters.len(), prepared.parameters.len());
            let message = format!("bind message supplies {given} parameters, {needed} are needed");
            return Err(Code::ProtocolViolation.error(message));
        }
        self.check_usable(&prepared)?;
        let mut values = Vec::with_capacity(parameters.len());
        for (index, (bytes, data_type)) in parameters.iter().zip(&prepared.parameters).enumerate() {
            values.push(parameter(*bytes, parameter_formats.of(index), *data_type)?);
        }
        if let Some(fields) = &prepared.fields {
            result_formats.check(fields.len())?;
        }
        // The portal keeps its statement, even if the client closes that.
        let bytes = name.len() + row_bytes(&values) + prepared.bytes;
        let formats = if prepared.fields.is_some() { result_formats } else { Formats::default() };
        let portal =
            Portal { prepared, parameters: values, formats, outcome: None, sent_bytes: 0, bytes };
        self.portals.insert(name, portal)?;
        self.wire.send(Response::BindComplete);
        Ok(())
    }

    pub(super) fn describe(&mut self, subject: Subject<'_>) -> Result<()> {
        let text = Formats::default();
        let (prepared, formats) = match subject {
            Subject::Statement(name) => (self.statements.get(name)?, &text),
            Subject::Portal(name) => {
                let portal = self.portals.by_name.get(name).ok_or_else(|| no_portal(name))?;
                (&portal.prepared, &portal.formats)
            }
        };
        if prepared.fields.is_some() {
            self.check_not_failed()?;
        }
        if matches!(subject, Subject::Statement(_)) {
            self.wire.send(Response::ParameterDescription(&prepared.parameters));
        }
        self.wire.send(match &prepared.fields {
            Some(fields) => Response::RowDescription(fields, formats),
            None => Response::NoData,
        });
        Ok(())
    }

    pub(super) async fn run_portal(&mut self, name: &str, max_rows: Option<usize>) -> Result<()> {
        let portal = self.portals.by_name.get(name).ok_or_else(|| no_portal(name))?;
        let Some(statement) = &portal.prepared.statement else {
            self.wire.send(Response::EmptyQuery);
            return Ok(());
        };
        let is_copy = matches!(statement, Statement::Copy(_));
        self.check_usable(&portal.prepared)?;
        // The memory of the portal stays reserved while it runs.
        let mut portal = self.portals.by_name.remove(name).ok_or_else(|| no_portal(name))?;
        let outcome = match portal.outcome.take() {
            Some(outcome) if outcome.rows.is_some() => outcome,
            Some(_) => return Err(Code::WrongState.error(format!("portal \"{name}\" has run"))),
            None => {
                // A client must send Sync or Flush before it waits for a result. Before Sync, the
                // statement can commit at once, and so can be repeated after a conflict.
                let is_last = !is_copy && self.wire.peek().await? == Some(b'S');
                let Portal { prepared, parameters, formats, .. } = &portal;
                self.execute(&Call { prepared, parameters, formats, is_last }).await?
            }
        };
        self.send_portal(&mut portal, outcome, max_rows).await?;
        if self.block.is_some() { self.portals.insert(name, portal) } else { Ok(()) }
    }

    pub(super) fn close(&mut self, subject: Subject<'_>) {
        match subject {
            Subject::Statement(name) => self.statements.remove(name),
            Subject::Portal(name) => self.portals.close(name),
        }
        self.wire.send(Response::CloseComplete);
    }

    /// Sends up to `max_rows` rows, and leaves the rest in the portal.
    async fn send_portal(
        &mut self,
        portal: &mut Portal,
        mut outcome: Outcome,
        max_rows: Option<usize>,
    ) -> Result<()> {
        let interruption = self.interruption_of_rows(&outcome);
        // The data of COPY is always sent whole.
        let Some(rows) = outcome.rows.as_mut().filter(|rows| rows.formats.copy.is_none()) else {
            portal.outcome = Some(Outcome::new(outcome.verb));
            return self.send_outcome(outcome).await;
        };
        let mut rest = &rows.messages()[portal.sent_bytes..];
        let mut count = 0;
        while Some(count) != max_rows
            && let Some(later) = split_message(rest)
        {
            rest = later;
            count += 1;
        }
        let part = portal.sent_bytes..rows.messages().len() - rest.len();
        if Some(count) == max_rows {
            portal.sent_bytes = part.end;
            self.wire.send_rows(&rows.messages()[part], interruption.as_ref()).await?;
            self.wire.send(Response::PortalSuspended);
        } else {
            portal.sent_bytes = 0;
            // Only the unsent rows count as buffers, so the others must be freed first.
            let mut messages = rows.take_messages();
            messages.drain(..part.start);
            messages.shrink_to_fit();
            self.wire.send_rows(&messages, interruption.as_ref()).await?;
            outcome.count = outcome.count.map(|_| count);
            self.wire.send(Response::CommandComplete(&outcome.tag()));
        }
        portal.outcome = Some(outcome);
        Ok(())
    }

    /// Plans in the open transaction, because the client relies on the types that result.
    async fn first_plan(&mut self, query: &Query, prepared: &Prepared) -> Result<Plan> {
        let tables = match (query.sources().count(), self.past_transaction(query).await?) {
            (0, _) => Vec::new(),
            (_, Some(mut past)) => tables_of(query, &mut past).await?,
            (_, None) => tables_of(query, self.transaction().await?).await?,
        };
        Plan::new(query, &tables, Parameters::Open(&prepared.parameters))
    }

    fn check_usable(&self, prepared: &Prepared) -> Result<()> {
        if prepared.statement.as_ref().is_none_or(Statement::ends_transaction) {
            return Ok(());
        }
        self.check_not_failed()
    }
}

impl Portals {
    pub(super) fn new(memory: &Memory) -> Self {
        Self { by_name: BTreeMap::new(), memory: memory.empty_reservation() }
    }

    pub(super) fn clear(&mut self) {
        self.by_name.clear();
        self.memory.shrink(0);
    }

    pub(super) fn close(&mut self, name: &str) {
        self.by_name.remove(name);
        self.memory.shrink(self.bytes());
    }

    fn insert(&mut self, name: &str, portal: Portal) -> Result<()> {
        if !name.is_empty() && self.by_name.contains_key(name) {
            return Err(Code::DuplicatePortal.error(format!("portal \"{name}\" already exists")));
        }
        if !name.is_empty() && self.by_name.len() >= PORTALS_MAX {
            let message = format!("a transaction has {PORTALS_MAX} portals: close some");
            return Err(Code::LimitExceeded.error(message));
        }
        self.by_name.remove(name);
        self.memory.resize(self.bytes() + portal.bytes)?;
        self.by_name.insert(name.to_owned(), portal);
        Ok(())
    }

    fn bytes(&self) -> usize {
        self.by_name.values().map(|portal| portal.bytes).sum()
    }
}

/// Returns the columns of a statement whose result does not depend on a table.
fn fixed_fields(statement: Option<&Statement>) -> Result<Option<Arc<[Field]>>> {
    Ok(match statement {
        Some(Statement::Explain(_)) => Some(execute::explain_fields()),
        Some(Statement::Catalog(query)) => Some(execute::catalog_fields(query)),
        Some(Statement::ShowTables) => Some(execute::table_fields()),
        Some(Statement::ShowRanges) => Some(execute::range_fields()),
        Some(Statement::Show(name)) => Some(setting_fields(name)?),
        _ => None,
    })
}

fn parameter_type(oid: u32) -> Result<DataType> {
    let data_type = if oid == 0 { Some(DataType::Unknown) } else { DataType::from_oid(oid) };
    data_type.ok_or_else(|| Error::unsupported(format!("parameters of the type with OID {oid}")))
}

fn parameter(bytes: Option<&[u8]>, format: Format, data_type: DataType) -> Result<Value> {
    let Some(bytes) = bytes else { return Ok(Value::Null) };
    check_size("parameter", bytes.len())?;
    match format {
        Format::Text => Value::parse(utf8(bytes)?, data_type),
        Format::Binary => Value::from_binary(bytes, data_type),
    }
}

fn no_portal(name: &str) -> Error {
    Code::UndefinedPortal.error(format!("portal \"{name}\" does not exist"))
}

const PORTALS_MAX: usize = 100;
