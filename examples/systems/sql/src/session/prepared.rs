//! Parsed statements, with the plan that they have used last.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::{Code, Result};
use crate::memory::{Memory, Reservation};
use crate::plan::{Field, Parameters, Plan};
use crate::sql::{Query, Statement};
use crate::table::Table;
use crate::value::DataType;

pub(super) struct Prepared {
    /// `None` for an empty query.
    pub(super) statement: Option<Statement>,
    pub(super) parameters: Vec<DataType>,
    /// The columns that the client expects, if the statement returns rows.
    pub(super) fields: Option<Arc<[Field]>>,
    pub(super) plan: Mutex<Option<Arc<Plan>>>,
    pub(super) bytes: usize,
}

impl Prepared {
    /// Returns a statement of a simple query, which runs once.
    pub(super) fn simple(statement: Statement) -> Self {
        let statement = Some(statement);
        Self { statement, parameters: Vec::new(), fields: None, plan: Mutex::new(None), bytes: 0 }
    }

    /// Returns the plan of `query`, which is this statement, and plans again for other `tables`.
    pub(super) fn plan(&self, query: &Query, tables: &[Arc<Table>]) -> Result<Arc<Plan>> {
        let mut last = self.plan.lock();
        if let Some(plan) = last.as_ref().filter(|plan| plan.tables == tables) {
            return Ok(Arc::clone(plan));
        }
        let plan = Plan::new(query, tables, Parameters::Fixed(&self.parameters))?;
        let is_explained = matches!(self.statement, Some(Statement::Explain(_)));
        if self.fields.is_some() && !is_explained && plan.fields != self.fields {
            return Err(Code::Unsupported.error("cached plan must not change result type"));
        }
        Ok(Arc::clone(last.insert(Arc::new(plan))))
    }
}

/// The prepared statements of a session. The empty name is that of the unnamed one.
pub(super) struct Statements {
    by_name: BTreeMap<String, Arc<Prepared>>,
    bytes: usize,
    memory: Reservation,
}

impl Statements {
    pub(super) fn new(memory: &Memory) -> Self {
        Self { by_name: BTreeMap::new(), bytes: 0, memory: memory.empty_reservation() }
    }

    pub(super) fn insert(&mut self, name: &str, prepared: Prepared) -> Result<()> {
        if self.by_name.contains_key(name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(Code::DuplicateStatement.error(message));
        }
        if self.by_name.len() >= STATEMENTS_MAX && !name.is_empty() {
            let message = format!("a session has {STATEMENTS_MAX} prepared statements: close some");
            return Err(Code::LimitExceeded.error(message));
        }
        let bytes = self.bytes + name.len() + prepared.bytes;
        self.memory.resize(bytes)?;
        self.bytes = bytes;
        self.by_name.insert(name.to_owned(), Arc::new(prepared));
        Ok(())
    }

    pub(super) fn remove(&mut self, name: &str) {
        if let Some(prepared) = self.by_name.remove(name) {
            self.bytes -= name.len() + prepared.bytes;
            self.memory.shrink(self.bytes);
        }
    }

    pub(super) fn clear(&mut self) {
        self.by_name.clear();
        self.bytes = 0;
        self.memory.shrink(0);
    }

    pub(super) fn get(&self, name: &str) -> Result<&Arc<Prepared>> {
        self.by_name.get(name).ok_or_else(|| {
            Code::UndefinedStatement.error(format!("prepared statement \"{name}\" does not exist"))
        })
    }
}

/// An estimate for the tree of a statement.
pub(super) const BYTES_PER_TOKEN: usize = 128;

const STATEMENTS_MAX: usize = 10_000;
