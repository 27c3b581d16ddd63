//! One call of the function of the user.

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

pub(crate) type Act =
    Box<dyn Fn(Task) -> BoxFuture<'static, Result<Reply, BoxError>> + Send + Sync>;

/// An attempt or a turn that has ended.
pub(super) struct Attempt {
    pub(super) task: Task,
    /// The token of the claim under which it has begun.
    pub(super) token: i64,
    pub(super) reply: Reply,
    /// The text of an error.
    pub(super) detail: Option<String>,
    /// Whether this is an undo whose service may have forgotten the step, and done nothing.
    pub(super) is_doubtful: bool,
}

/// Runs `task`, and sends the result to the background task. `age` is that of the step of a
/// function, and otherwise that of the saga.
pub(super) async fn run(context: Arc<Context>, task: Task, token: i64, age: Duration) {
    let attempt = if task.is_turn() {
        let failed =
            |error: BoxError| Reply::Turn(Err(Halt::new(Cause::Function, error.to_string())));
        let reply = (context.act)(task.clone()).await.unwrap_or_else(failed);
        Attempt { task, token, reply, detail: None, is_doubtful: false }
    } else {
        attempt(&context, task, token, age).await
    };
    // The background task aborts its attempts when it ends.
    _ = context.messages.send(Message::Ended(attempt));
}

pub(super) fn reply_of(answer: Answer) -> Reply {
    Reply::Attempt(match answer {
        Answer::Done(output) => Ok(output),
        Answer::Refused(reason) => Err(Failure::Refused(reason)),
    })
}

async fn attempt(context: &Context, task: Task, token: i64, age: Duration) -> Attempt {
    let began = Instant::now();
    let saga = task.saga().0;
    let key = task.start().map(|start| &start.id);
    let timeout = task.timeout().unwrap_or(context.config.attempt_timeout);
    let acting = supervise(timeout, async { (context.act)(task.clone()).await });
    let acting = in_span!(
        acting,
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

    let (mut result, mut detail) = match acting.await {
        Ok(Reply::Attempt(result)) => (result, None),
        Ok(Reply::Turn(_)) => unreachable!("the task is no turn"),
        Err(failed) => (Err(failed.failure), Some(failed.text)),
    };
    let count = match &result {
        Ok(output) => {
            let max_bytes = context.database.config().max_payload_bytes;
            detail = check_length("output", output, max_bytes).err().map(|it| it.to_string());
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
    meter.add(count, 1);
    meter.time(Timed::Attempt, began.elapsed());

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

/// Returns whether the barrier of `task` is in the own schema, which keeps it for an open saga.
async fn has_lasting_barrier(database: &Database, task: &Task) -> Result<bool, Error> {
    let transaction = async {
        let mut tx = Session::pooled(database).await?;
        let find = tx.query_scalar(HAS_BARRIER).bind(task.barrier_key().into_bytes());
        let has_barrier = find.fetch_one(tx.connection()).await?;
        tx.commit().await?;
        Ok(has_barrier)
    };
    database.in_time(transaction).await
}

const HAS_BARRIER: &str = "
    select exists (select from {schema}.keys where key = $1 and is_barrier and saga is not null)";
