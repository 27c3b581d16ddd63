//! Runs the statements of one connection.

mod describe;
mod paging;
mod prepared;
mod reading;
mod scan;
mod system_rows;
mod writing;

use std::sync::Arc;

use parking_lot::Mutex;

use self::reading::Reading;
use crate::catalog::is_system;
use crate::clock::{next_timestamp, wall_seconds};
use crate::error::{Error, Result, check_limit, invalid};
use crate::node::Node;
use crate::packed::pack;
use crate::plan::{Action, Mutations, Plan};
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
        let id = Uuid::digest(&pack(&(keyspace, text)));
        let plan = Arc::new(plan);
        self.node.prepared.lock().insert(id, Arc::clone(&plan), text.len());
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
                Ok(if had_effect {
                    Response::SchemaChange(change.notice())
                } else {
                    Response::Void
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
                let mut mutations = begin_writes(options.timestamp);
                mutations.add(write, &values)?;
                writing::run(self.node, mutations.finish(false)?, options.level).await
            }
            Action::Batch { is_logged, timestamp, writes } => {
                let timestamp = timestamp.number("timestamp", &values)?;
                let mut mutations = begin_writes(timestamp.or(options.timestamp));
                for write in writes {
                    mutations.add(write, &values)?;
                }
                writing::run(self.node, mutations.finish(*is_logged)?, options.level).await
            }
        }
    }

    pub(crate) async fn run_batch(&self, batch: Batch, options: &Parameters) -> Result<Response> {
        let mut mutations = begin_writes(options.timestamp);
        for statement in batch.statements {
            let plan = self.plan(&statement.source)?;
            let Action::Write(write) = &plan.action else {
                return Err(invalid("a batch takes only INSERT, UPDATE and DELETE"));
            };
            mutations.add(write, &plan.bind(statement)?)?;
            // A long batch must not delay other clients.
            tokio::task::consume_budget().await;
        }
        writing::run(self.node, mutations.finish(batch.is_logged)?, options.level).await
    }

    fn plan(&self, source: &Source) -> Result<Arc<Plan>> {
        let catalog = self.node.catalog()?;
        match source {
            Source::Text(text) => {
                Plan::new(text, &catalog, self.keyspace.lock().as_deref()).map(Arc::new)
            }
            Source::Prepared(id) => {
                let plan = self.node.prepared.lock().find(id);
                let plan = plan.filter(|plan| plan.is_valid_in(&catalog));
                plan.ok_or_else(|| Error::Unprepared(id.clone()))
            }
        }
    }
}

fn begin_writes(timestamp: Option<i64>) -> Mutations {
    Mutations::new(timestamp.unwrap_or_else(next_timestamp), wall_seconds())
}

const PREPARED_BYTES_MAX: usize = 64 << 10;
