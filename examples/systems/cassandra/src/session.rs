//! Runs the statements of one connection.

mod describe;
mod paging;
mod prepared;
mod reading;
mod system_rows;
mod writing;

use std::sync::Arc;

use parking_lot::Mutex;

use self::reading::Reading;
use crate::catalog::is_system;
use crate::clock::{next_timestamp, wall_seconds};
use crate::cql::BatchKind;
use crate::error::{Result, check_limit, invalid};
use crate::node::Node;
use crate::packed::pack;
use crate::plan::{Action, Mutations, Plan, Timing, Writes};
use crate::protocol::{Batch, Invocation, Parameters, Response, Source};
use crate::uuid::Uuid;

pub(crate) use prepared::Prepared;

pub(crate) struct Session<'a> {
    node: &'a Node,
    keyspace: Mutex<Option<String>>,
}

impl<'a> Session<'a> {
    pub(crate) const fn new(node: &'a Node) -> Self {
        Self { node, keyspace: Mutex::new(None) }
    }

    pub(crate) fn prepare(&self, text: &str) -> Result<Response> {
        check_limit("bytes in a prepared statement", text.len(), PREPARED_BYTES_MAX)?;
        let catalog = self.node.catalog()?;
        let current = self.keyspace.lock().clone();
        // Drivers prepare again on any connection, and demand the same id. So the id has the
        // keyspace only if the statement needs it.
        let (plan, keyspace) = match Plan::new(text, &catalog, None) {
            Ok(plan) => (plan, None),
            Err(_) => (Plan::new(text, &catalog, current.as_deref())?, current),
        };
        let digest = Uuid::digest(&pack(&(keyspace, text)));
        let plan = Arc::new(plan);
        let id =
            self.node.prepared.lock().insert(digest, Arc::clone(&plan), text.len(), &catalog)?;
        Ok(Response::Prepared(id, plan))
    }

    pub(crate) async fn run(
        &self,
        statement: Invocation,
        options: &Parameters,
    ) -> Result<Response> {
        let plan = self.plan(&statement.source)?;
        let values = plan.bind(statement)?;
        match &plan.action {
            Action::Use(name) => {
                self.node.catalog()?.keyspace(name)?;
                *self.keyspace.lock() = Some(name.clone());
                Ok(Response::Keyspace(name.clone()))
            }
            Action::Describe(what) => {
                describe::run(self.node, what, self.keyspace.lock().as_deref()).map(Response::Rows)
            }
            Action::Change(change) => {
                let had_effect = Box::pin(self.node.change_schema(change)).await?;
                Ok(match change.notice() {
                    Some(notice) if had_effect => Response::SchemaChange(notice),
                    _ => Response::Void,
                })
            }
            Action::Select(select) => {
                let reading = Reading::new(self.node, select, &values, options)?;
                let rows = if is_system(&select.table.keyspace) {
                    reading.of_memory(&system_rows::collect(self.node, select, &values)?)?
                } else {
                    Box::pin(reading.of_stores()).await?
                };
                Ok(Response::Rows(rows))
            }
            Action::Write(write) => {
                let mut mutations = begin_writes(None, plan.is_conditional(), options.timestamp);
                mutations.add(write, &values)?;
                self.write(mutations, options).await
            }
            Action::Batch { kind, timestamp, writes } => {
                let timestamp = timestamp.number("timestamp", &values)?.or(options.timestamp);
                let mut mutations = begin_writes(Some(*kind), plan.is_conditional(), timestamp);
                for write in writes {
                    mutations.add(write, &values)?;
                }
                self.write(mutations, options).await
            }
        }
    }

    pub(crate) async fn run_batch(&self, batch: Batch, options: &Parameters) -> Result<Response> {
        // A condition in any statement decides about the timestamps of all. The plans are not
        // kept, since they are many times as large as their texts.
        let mut is_conditional = false;
        for statement in &batch.statements {
            is_conditional = is_conditional || self.plan(&statement.source)?.is_conditional();
            tokio::task::consume_budget().await;
        }

        let mut mutations = begin_writes(Some(batch.kind), is_conditional, options.timestamp);
        for statement in batch.statements {
            let plan = self.plan(&statement.source)?;
            let Action::Write(write) = &plan.action else {
                return Err(invalid("a batch takes only INSERT, UPDATE and DELETE"));
            };
            mutations.add(write, &plan.bind(statement)?)?;
            // A long batch must not delay other clients.
            tokio::task::consume_budget().await;
        }
        self.write(mutations, options).await
    }

    async fn write(&self, mutations: Mutations, options: &Parameters) -> Result<Response> {
        match mutations.finish()? {
            Writes::Plain { mutations, is_logged } => {
                writing::run(self.node, mutations, options.level, is_logged).await
            }
            Writes::Conditional { mutation, conditions, receipt } => {
                let transaction = writing::run_if(self.node, mutation, conditions, options);
                let verdict = Box::pin(transaction).await?;
                receipt.fill(verdict.is_applied, &verdict.rows).map(Response::Rows)
            }
        }
    }

    fn plan(&self, source: &Source) -> Result<Arc<Plan>> {
        let catalog = self.node.catalog()?;
        match source {
            Source::Text(text) => {
                Plan::new(text, &catalog, self.keyspace.lock().as_deref()).map(Arc::new)
            }
            Source::Prepared(id) => {
                let plan = self.node.prepared.lock().find(id, &catalog)?;
                plan.ok_or_else(|| prepared::missing(id, &catalog))
            }
        }
    }
}

fn begin_writes(
    batch: Option<BatchKind>,
    is_conditional: bool,
    timestamp: Option<i64>,
) -> Mutations {
    let timing = if is_conditional {
        Timing::Conditional
    } else {
        Timing::At(timestamp.unwrap_or_else(next_timestamp))
    };
    Mutations::new(batch, timing, wall_seconds())
}

const PREPARED_BYTES_MAX: usize = 64 << 10;
