//! Runs one task of a saga on the user's runtime, and reports the result to the runner.
//!
//! A task is usually an attempt of a step or compensation. For a workflow it can also be a *turn*,
//! which replays the workflow function to find its next steps, and has no side effects.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use quorate_transactions::saga::flow::{Cause, Halt, Reply, Start};
use quorate_transactions::saga::{Failure, Task};
use tokio::time::Instant;

use super::Context;
use super::runner::Message;
use crate::error::check_length;
use crate::events::{event, in_span};
use crate::link::Session;
use crate::meter::{Count, Timed};
use crate::worker::supervise;
use crate::{Answer, BoxError, Database, Error};

/// The user's function that executes a task.
pub(crate) type Act =
    Box<dyn Fn(Task) -> BoxFuture<'static, Result<Reply, BoxError>> + Send + Sync>;

/// The result of an attempt or a turn.
pub(super) struct Attempt {
    pub(super) task: Task,
    /// The fencing token that the saga had when the task started.
    pub(super) token: i64,
    pub(super) reply: Reply,
    /// The error message, if any.
    pub(super) detail: Option<String>,
    /// Whether this compensation reported success but may have done nothing, because the service's
    /// record of the step (its barrier) may have expired.
    pub(super) is_doubtful: bool,
}

/// Runs `task`, and sends the result to the runner.
///
/// `age` bounds how old the step's barrier can be. It is the age of the step in a workflow, and the
/// age of the whole saga otherwise.
pub(super) async fn run(context: Arc<Context>, task: Task, token: i64, age: Duration) {
    let attempt = if task.is_turn() {
        let failed =
            |error: BoxError| Reply::Turn(Err(Halt::new(Cause::Function, error.to_string())));
        let reply = (context.act)(task.clone()).await.unwrap_or_else(failed);
        Attempt { task, token, reply, detail: None, is_doubtful: false }
    } else {
        attempt(&context, task, token, age).await
    };
    // Sending fails only if the runner has stopped, and then the result is not needed.
    _ = context.messages.send(Message::Ended(attempt));
}

pub(super) fn reply_of(answer: Answer) -> Reply {
    Reply::Attempt(match answer {
        Answer::Done(output) => Ok(output),
        Answer::Refused(reason) => Err(Failure::Refused(reason)),
    })
}

/// Runs a step or compensation with a timeout, and records its metrics.
async fn attempt(context: &Context, task: Task, token: i64, age: Duration) -> Attempt {
    let began = Instant::now();
    let saga = task.saga().0;
    let key = task.start().map(|start| &start.id);
    let call = supervise(task.timeout(), async { (context.act)(task.clone()).await });
    let call = in_span!(
        call,
        "attempt",
        saga = saga,
        key = key,
        definition = task.definition(),
        step = task.step(),
        is_undo = task.is_undo(),
        attempt = task.attempt(),
        trace_id = task.start().and_then(Start::trace_id),
        parent_span_id = task.start().and_then(Start::parent_span_id)
    );

    let (mut result, mut detail) = match call.await {
        Ok(Reply::Attempt(result)) => (result, None),
        Ok(Reply::Turn(_)) => unreachable!("the task is no turn"),
        Err(failed) => (Err(failed.failure), Some(failed.text)),
    };

    let counter = match &result {
        Ok(output) => {
            // The saga enforces this limit itself. Only the error message is produced here.
            let max_bytes = context.database.config().max_payload_bytes;
            detail = check_length("output", output, max_bytes).err().map(|error| error.to_string());
            Count::AttemptsOk
        }
        Err(Failure::Refused(_)) => Count::AttemptsRefused,
        Err(failure) => {
            let reason = detail.clone().unwrap_or_else(|| failure.to_string());
            event!(
                info,
                "attempt failed",
                saga = saga,
                key = key,
                step = task.step(),
                reason = reason
            );
            Count::AttemptsUnknown
        }
    };
    let meter = context.database.meter();
    meter.add(counter, 1);
    meter.time(Timed::Attempt, began.elapsed());

    // After `barrier_retention`, a service may have forgotten the step, and would acknowledge its
    // compensation without running it. Trust the answer only if the barrier is known to be kept.
    let is_late = age + began.elapsed() > context.database.config().barrier_retention;
    let mut is_doubtful = false;
    if is_late && task.is_undo() && result.is_ok() {
        match has_lasting_barrier(&context.database, &task).await {
            Ok(has_barrier) => is_doubtful = !has_barrier,
            Err(error) => {
                result = Err(Failure::Unknown);
                detail = Some(error.to_string());
            }
        }
    }

    Attempt { task, token, reply: Reply::Attempt(result), detail, is_doubtful }
}

/// Returns whether the barrier of `task` is in our own schema, where it cannot expire while the
/// saga is open.
async fn has_lasting_barrier(database: &Database, task: &Task) -> Result<bool, Error> {
    let transaction = async {
        let mut tx = Session::pooled(database).await?;
        let find = tx.query_scalar(HAS_BARRIER).bind(task.barrier_key().into_bytes());
        let has_barrier = find.fetch_one(tx.connection()).await?;
        tx.commit().await?;
        Ok(has_barrier)
    };
    database.with_timeout(transaction).await
}

const HAS_BARRIER: &str = "
    select exists (select from {schema}.keys where key = $1 and is_barrier and saga is not null)";
