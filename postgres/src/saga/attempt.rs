//! One call of the function of the user.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_transactions::saga::{Failure, Task};
use tokio::time::Instant;

use super::Context;
use super::runner::Message;
use crate::error::check_length;
use crate::events::{event, in_span};
use crate::meter::{Count, Timed};
use crate::worker::supervise;
use crate::{Answer, BoxError};

pub(super) type Act =
    Box<dyn Fn(Task) -> BoxFuture<'static, Result<Answer, BoxError>> + Send + Sync>;

/// An attempt that has ended.
pub(super) struct Attempt {
    pub(super) task: Task,
    /// The token of the claim under which it has begun.
    pub(super) token: i64,
    pub(super) result: Result<Bytes, Failure>,
    /// The text of an error.
    pub(super) detail: Option<String>,
}

/// Runs `task`, and sends the result to the background task.
pub(super) async fn run(context: Arc<Context>, task: Task, token: i64) {
    let began = Instant::now();
    let saga = task.saga().0;
    let acting =
        supervise(context.config.attempt_timeout, async { (context.act)(task.clone()).await });
    let acting = in_span!(
        acting,
        "attempt",
        saga = saga,
        definition = task.definition(),
        step = task.step(),
        is_undo = task.is_undo(),
        attempt = task.attempt()
    );
    let mut detail = None;
    let (count, result) = match acting.await {
        Ok(Answer::Done(output)) => {
            let max_bytes = context.database.config().max_payload_bytes;
            detail = check_length("output", &output, max_bytes).err().map(|it| it.to_string());
            (Count::AttemptsOk, Ok(output))
        }
        Ok(Answer::Refused(reason)) => (Count::AttemptsRefused, Err(Failure::Refused(reason))),
        Err(failed) => {
            event!(info, "attempt failed", saga = saga, step = task.step(), reason = failed.text);
            detail = Some(failed.text);
            (Count::AttemptsUnknown, Err(failed.failure))
        }
    };
    let meter = context.database.meter();
    meter.add(count, 1);
    meter.time(Timed::Attempt, began.elapsed());
    // The background task aborts its attempts when it ends.
    _ = context.messages.send(Message::Ended(Attempt { task, token, result, detail }));
}
