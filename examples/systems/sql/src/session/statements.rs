//! Runs one statement, and repeats it after a conflict where that is safe.

use std::pin::pin;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate::{ClientError, NodeId};
use quorate_shards::transactions::Attempts;
use tokio::time::Instant;

use super::Session;
use super::block::{Block, Phase};
use super::interruption::Interruption;
use super::prepared::Prepared;
use crate::clock::Past;
use crate::error::{Code, Error, Result};
use crate::execute::{self, Inquiry, Outcome};
use crate::expr::Folder;
use crate::plan::{Plan, Task};
use crate::protocol::Formats;
use crate::sql::{Query, Statement};
use crate::table::{Table, key, undefined_table};
use crate::transaction::Transaction;
use crate::value::Value;

/// One execution of a statement.
pub(super) struct Call<'a> {
    pub(super) prepared: &'a Prepared,
    pub(super) parameters: &'a [Value],
    pub(super) formats: &'a Formats,
    /// Whether an implicit block ends with this statement.
    pub(super) is_last: bool,
}

/// A plan that is folded for one call.
struct Job {
    plan: Arc<Plan>,
    task: Task,
    bytes: usize,
}

impl Session {
    /// The last statement of an implicit block commits before the client hears of its result.
    pub(super) async fn execute(&mut self, call: &Call<'_>) -> Result<Outcome> {
        let Some(statement) = &call.prepared.statement else { return Ok(Outcome::new("")) };
        if !statement.ends_transaction() {
            self.check_not_failed()?;
        }
        // The server does not keep the data of a COPY.
        let is_repeatable = matches!(statement, Statement::Query(_) | Statement::Define(_));
        let may_repeat = self.block().is_unused() && call.is_last && is_repeatable;
        let mut interruption = self.interruption();
        if !may_repeat {
            return self.attempt(statement, call, &mut interruption, None).await;
        }

        let mut attempts = self.node.transactions.attempts();
        let mut losses = 0;
        let deadline = Instant::now() + REPEAT_MAX;
        let result = loop {
            let result = self.attempt(statement, call, &mut interruption, Some(&attempts)).await;
            let is_conflict = result.as_ref().is_err_and(|error| error.code == Code::Conflict);
            let has_time = losses < REPEATS_MIN || Instant::now() < deadline;
            if !(is_conflict && has_time) {
                break result;
            }
            losses += 1;
            self.roll_back();

            // As in PostgreSQL, only a cancel request or a timeout ends the wait for locks.
            let waiting = async {
                attempts.wait().await;
                Ok(())
            };
            if let Err(error) = interruption.guard(Box::pin(waiting)).await {
                break Err(error);
            }
        };
        attempts.end().await;
        result
    }

    /// Fails unless the present statement is the only one of its transaction.
    pub(super) fn check_alone(&mut self, verb: &str, is_last: bool) -> Result<()> {
        if is_last && self.block().is_unused() {
            return Ok(());
        }
        Err(Code::ActiveTransaction.error(format!("{verb} cannot run inside a transaction block")))
    }

    /// Returns the transaction in which `query` reads, if that is not the one of the block.
    pub(super) async fn past_transaction(&self, query: &Query) -> Result<Option<Transaction>> {
        let Some(time) = query.as_of() else { return Ok(None) };
        if self.phase() != Phase::Implicit {
            let remedy = "use BEGIN or SET TRANSACTION with AS OF SYSTEM TIME";
            return Err(Error::unsupported(format!("a second snapshot in a block; {remedy}")));
        }
        let mut past = Box::pin(Transaction::begin_at(&self.node, Past::parse(time)?)).await?;
        Box::pin(past.enter(&self.database)).await?;
        Ok(Some(past))
    }

    async fn attempt(
        &mut self,
        statement: &Statement,
        call: &Call<'_>,
        interruption: &mut Interruption,
        attempts: Option<&Attempts>,
    ) -> Result<Outcome> {
        let mut outcome = match statement {
            // Neither a commit nor the reading of a message may be interrupted.
            Statement::Control(control) => self.control(control, call.is_last).await?,
            Statement::Copy(copy) => Box::pin(self.copy(copy, interruption)).await?,
            Statement::Query(query) => {
                interruption.guard(pin!(self.run_query(query, call))).await?
            }
            // The rare statements are boxed, because each query would copy their large futures.
            _ => interruption.guard(Box::pin(self.perform(statement, call))).await?,
        };
        if let Some(block) = &mut self.block {
            block.end_statement();
            if let Some(attempts) = attempts {
                block.enlist(attempts);
            }
        }
        if call.is_last && self.phase() == Phase::Implicit {
            outcome.has_committed_writes = self.block.as_ref().is_some_and(Block::has_writes);
            self.commit().await?;
        }
        Ok(outcome)
    }

    async fn perform(&mut self, statement: &Statement, call: &Call<'_>) -> Result<Outcome> {
        let formats = call.formats;
        match statement {
            Statement::Invalid(error) => Err(error.clone()),
            Statement::Explain(query) => {
                let mut past = self.past_transaction(query).await?;
                let job = self.plan(query, call, past.as_mut()).await?;
                execute::explain(&self.node, &job.task, formats).await
            }
            Statement::CopyTo { query, format } => {
                let call = Call { formats: &Formats::of_copy(format), ..*call };
                Ok(Outcome { verb: "COPY", ..self.run_query(query, &call).await? })
            }
            Statement::Define(definition) => {
                self.block().check_writable(definition.tag())?;
                if definition.is_of_database() {
                    self.check_alone(definition.tag(), call.is_last)?;
                }
                execute::define(self.transaction().await?, definition).await
            }
            Statement::Catalog(query) => {
                let user = Arc::clone(&self.user);
                let inquiry = Inquiry { query, parameters: call.parameters, user: &user };
                inquiry.answer(self.transaction().await?, formats).await
            }
            Statement::Show(name) => self.show(name, formats),
            Statement::ShowTables => execute::show_tables(self.transaction().await?, formats).await,
            Statement::ShowRanges => execute::show_ranges(self.transaction().await?, formats).await,
            Statement::Maintain { tag, tables } => {
                if *tag == "VACUUM" {
                    self.check_alone(tag, call.is_last)?;
                }
                for name in tables {
                    self.transaction().await?.table(name).await?;
                }
                Ok(Outcome::new(tag))
            }
            Statement::AlterCluster { node, address } => {
                self.check_alone("ALTER CLUSTER", call.is_last)?;
                self.block().check_writable("ALTER CLUSTER")?;
                self.alter_cluster(NodeId(*node), address.as_deref()).await
            }
            Statement::Control(_) | Statement::Copy(_) | Statement::Query(_) => {
                unreachable!("`attempt` runs these")
            }
        }
    }

    async fn run_query(&mut self, query: &Query, call: &Call<'_>) -> Result<Outcome> {
        let mut past = self.past_transaction(query).await?;
        let Job { plan, task, bytes } = self.plan(query, call, past.as_mut()).await?;
        let _memory = self.node.memory.reserve(bytes)?;
        match &task {
            // `SELECT 1` tests a connection, and works without a majority. In a block, it takes
            // the snapshot as in PostgreSQL.
            Task::Select(selection)
                if plan.tables.is_empty() && self.phase() == Phase::Implicit =>
            {
                let memory = &self.node.memory;
                return execute::run_without_table(memory, &plan, selection, call.formats);
            }
            Task::Select(_) => {}
            _ => self.block().check_writable(task.verb())?,
        }
        let transaction = match &mut past {
            Some(past) => past,
            None => self.transaction().await?,
        };
        execute::run(transaction, &plan, &task, call.formats).await
    }

    /// Plans with the definition that this node has seen last, and then reads the present one
    /// together with the first rows. A wrong guess costs a second round.
    async fn plan(
        &mut self,
        query: &Query,
        call: &Call<'_>,
        past: Option<&mut Transaction>,
    ) -> Result<Job> {
        let now = self.block().began_at;
        let plan_for = |tables: &[Arc<Table>]| {
            Job::new(call.prepared.plan(query, tables)?, call.parameters, now)
        };
        let Some(source) = query.sources().next() else { return plan_for(&[]) };
        let is_join = query.sources().count() > 1;

        // The rows of the first statement may even arrive with the snapshot.
        let mut early_guess = None;
        if past.is_none()
            && !is_join
            && !self.block().has_snapshot()
            && let Some(table) =
                self.node.tables.guess(&key::definition(&self.database, &source.table))
        {
            let job = plan_for(slice::from_ref(&table));
            self.block().likely_keys.extend(first_keys(&job));
            early_guess = Some((table, job));
        }

        let transaction = match past {
            Some(past) => past,
            None => self.transaction().await?,
        };
        if is_join {
            return plan_for(&Box::pin(tables_of(query, transaction)).await?);
        }

        let (guess, job) = match early_guess {
            Some(planned) => planned,
            None => {
                let table = transaction.guess_table(&source.table).await?;
                (Arc::clone(&table), plan_for(&[table]))
            }
        };

        match transaction.find_table(&source.table, &first_keys(&job)).await? {
            Some(table) if table == guess => job,
            Some(table) => plan_for(&[table]),
            None => Err(undefined_table(&source.table)),
        }
    }

    async fn alter_cluster(&self, node: NodeId, address: Option<&str>) -> Result<Outcome> {
        if self.node.requires_tls {
            let from = self.node.id;
            tracing::warn!("{from}: refused ALTER CLUSTER, because its client has no certificate");
            return Err(Code::InsufficientPrivilege.error(NEEDS_CERTIFICATE));
        }

        let result = match address {
            Some(address) => self.node.shards.add(node, address).await,
            None => self.node.shards.remove(node).await,
        };
        let Err(error) = result else { return Ok(Outcome::new("ALTER CLUSTER")) };
        let code = match error {
            ClientError::Unknown => Code::UnknownOutcome,
            ClientError::NoLeader | ClientError::Full => Code::Unavailable,
            _ => Code::WrongState,
        };
        Err(code.error(error.to_string()))
    }
}

impl Job {
    fn new(plan: Arc<Plan>, parameters: &[Value], now: i64) -> Result<Self> {
        let mut folder = Folder::new(parameters, now);
        let task = plan.task(&mut folder)?;
        Ok(Self { bytes: plan.bytes() + folder.text_bytes(), plan, task })
    }
}

pub(super) async fn tables_of(
    query: &Query,
    transaction: &mut Transaction,
) -> Result<Vec<Arc<Table>>> {
    let names: Vec<&str> = query.sources().map(|source| source.table.as_str()).collect();
    let mut tables = Vec::new();
    for name in names {
        tables.push(transaction.table(name).await?);
    }
    Ok(tables)
}

/// The error of a job counts only once its definition is confirmed.
fn first_keys(job: &Result<Job>) -> Vec<Bytes> {
    job.as_ref().map(|job| execute::first_keys(&job.task)).unwrap_or_default()
}

/// The time for which a single statement is repeated, before its client hears 40001.
const REPEAT_MAX: Duration = Duration::from_secs(10);
/// A slower statement is still repeated this often, so that it gets to run with locks.
const REPEATS_MIN: u32 = 2;

const NEEDS_CERTIFICATE: &str =
    "with TLS, a change of the nodes needs a certificate: use `quorate add` or `quorate remove`";
