//! Carries the requests of a client or a collector to the ranges.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::{join, join_all};
use quorate::ClientError;
use quorate_clocks::Timestamp;
use quorate_core::{Certainty as _, Timer as _};
use quorate_transactions::percolator::{
    Call, Caller, Error, Page, Read, Reply, Request, RequestId, Response,
};
use quorate_transport::any_runtime::AnyRuntime;

use super::Clock;
use super::access::{Access, unexpected_answer};
use super::leaders::Leaders;
use super::rows::{AnswerKind, CommandKind, Encoded};
use super::time::Time;
use crate::command::SpanCommand;
use crate::request::Extent;

#[derive(Clone, Debug)]
pub(super) struct Driver {
    pub(super) access: Access,
    pub(super) time: Arc<Time>,
    pub(super) leaders: Arc<Leaders>,
    /// Belongs to the one transaction that has this clone.
    pub(super) prefetched: Option<Prefetched>,
}

/// The answers to `read` that have arrived together with its timestamp.
#[derive(Clone, Debug)]
pub(super) struct Prefetched {
    pub(super) read: Read,
    pub(super) rows: Vec<(Bytes, Response)>,
}

pub(super) struct Outcome {
    pub(super) id: RequestId,
    pub(super) result: Result<Reply, ClientError>,
}

impl Driver {
    pub(super) fn new(access: Access, clock: Clock) -> Self {
        let leaders = Arc::new(Leaders::new(access.clone()));
        let time = Arc::new(Time::new(access.clone(), Arc::clone(&leaders), clock));
        Self { access, time, leaders, prefetched: None }
    }

    pub(super) fn runtime(&self) -> &AnyRuntime {
        self.access.runtime()
    }

    /// Drives `caller` until `poll_answer` has a result.
    pub(super) async fn run<C: Caller, T>(
        &self,
        caller: &mut C,
        poll_answer: fn(&mut C) -> Option<Result<T, Error>>,
    ) -> Result<T, Error> {
        let mut last_failure = None;
        loop {
            if let Some(result) = poll_answer(caller) {
                return result.map_err(|error| self.explain(error, last_failure.as_ref()));
            }

            let requests = self.next_requests(caller).await;
            let outcomes = self.perform(requests).await;
            last_failure = self.deliver(caller, outcomes).or(last_failure);
        }
    }

    /// Adds the cause to a timeout, which the caller knows only as silence.
    pub(super) fn explain(&self, error: Error, last_failure: Option<&ClientError>) -> Error {
        let (Error::Unavailable { .. }, Some(failure)) = (&error, last_failure) else {
            return error;
        };
        Error::Unavailable { cause: self.access.stop_cause().unwrap_or_else(|| cause_of(failure)) }
    }

    /// Returns the waiting requests. If there are none, sleeps until the timeout of `caller`.
    pub(super) async fn next_requests(&self, caller: &mut impl Caller) -> Vec<Request> {
        let requests = Vec::from_iter(std::iter::from_fn(|| caller.poll_request()));
        if requests.is_empty() {
            let at = caller.poll_timeout().expect("a caller without an answer has a deadline");
            // A stopped node never answers, so its callers need not wait for their deadlines.
            if self.access.stop_cause().is_none() {
                self.runtime().sleep_until(at).await;
            }
            caller.handle_timeout(at.max(self.runtime().now()));
        }
        requests
    }

    /// Passes the replies to `caller`. Returns a failure that it will try again.
    pub(super) fn deliver(
        &self,
        caller: &mut impl Caller,
        outcomes: Vec<Outcome>,
    ) -> Option<ClientError> {
        let mut failure = None;
        for Outcome { id, result } in outcomes {
            match result {
                Ok(reply) => caller.handle_reply(self.runtime().now(), id, reply),
                Err(error) if is_permanent(&error) => {
                    let reason = error.to_string();
                    caller.handle_reply(self.runtime().now(), id, Reply::Refused { reason });
                }
                // The caller repeats a request without a reply.
                Err(error) => failure = Some(error),
            }
        }
        failure
    }

    pub(super) async fn perform(&self, requests: Vec<Request>) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        let mut write_ids = Vec::new();
        let mut writes = Vec::new();
        let mut others = Vec::new();
        for Request { id, key, call } in requests {
            if let Some(response) = self.prefetched_answer(&key, &call) {
                outcomes.push(Outcome { id, result: Ok(Reply::Row(response)) });
            } else if let Call::Write(write) = call {
                write_ids.push(id);
                writes.push((key, CommandKind::Row(Encoded(write))));
            } else {
                others.push(async move { Outcome { id, result: self.call(key, call).await } });
            }
        }

        let (written, others) = join(self.write(write_ids, writes), join_all(others)).await;
        outcomes.extend(written);
        outcomes.extend(others);
        outcomes
    }

    fn prefetched_answer(&self, key: &Bytes, call: &Call) -> Option<Response> {
        let prefetched = self.prefetched.as_ref().filter(|it| *call == Call::Read(it.read))?;
        prefetched.rows.iter().find(|(known, _)| known == key).map(|(_, response)| response.clone())
    }

    /// Writes that begin together share their entries.
    async fn write(&self, ids: Vec<RequestId>, writes: Vec<(Bytes, CommandKind)>) -> Vec<Outcome> {
        if writes.is_empty() {
            return Vec::new();
        }
        let answers =
            self.access.write(writes).await.unwrap_or_else(|error| vec![Err(error); ids.len()]);

        let reply = |answer: Result<_, ClientError>| match answer? {
            AnswerKind::Row(Encoded(response)) => Ok(Reply::Row(response)),
            AnswerKind::Oracle(_) => Err(unexpected_answer()),
        };
        ids.into_iter()
            .zip(answers)
            .map(|(id, answer)| Outcome { id, result: reply(answer) })
            .collect()
    }

    async fn call(&self, key: Bytes, call: Call) -> Result<Reply, ClientError> {
        match call {
            Call::Timestamp { may_repeat } => {
                Box::pin(self.time.timestamp(may_repeat)).await.map(Reply::Timestamp)
            }
            Call::Read(read) => self.access.read(&key, read).await.map(Reply::Row),
            Call::Scan { end, max_rows, read } => {
                let extent = Extent::Scan { end, max_keys: max_rows as u64 };
                self.access.scan(&key, extent, read).await.map(Reply::Page)
            }
            Call::RaiseHorizon(horizon) => self.raise_horizon(key, horizon).await,
            Call::Write(_) => unreachable!("`perform` takes the writes out"),
        }
    }

    async fn raise_horizon(&self, key: Bytes, horizon: Timestamp) -> Result<Reply, ClientError> {
        let command = SpanCommand::RaiseHorizon { horizon: horizon.as_u64() };
        let next = self.access.write_span(key, &command).await?;
        Ok(Reply::Page(Page { rows: Vec::new(), next, horizon }))
    }
}

/// Converts the failure of a request that is harmless to repeat.
pub(super) fn to_error(error: &ClientError) -> Error {
    if is_permanent(error) {
        Error::Refused { reason: error.to_string() }
    } else {
        Error::Unavailable { cause: cause_of(error) }
    }
}

/// A node that has just started serves the queries a moment later.
fn is_permanent(error: &ClientError) -> bool {
    error.is_permanent() && !matches!(error, ClientError::UnknownQuery { .. })
}

fn cause_of(error: &ClientError) -> String {
    match error {
        // The write may have been applied, but it has decided nothing.
        ClientError::Unknown => "a range has not answered in time".to_owned(),
        ClientError::UnknownQuery { .. } => {
            "a node does not serve transactions: call `Transactions::new` at each node".to_owned()
        }
        other => other.to_string(),
    }
}
