//! A remote client and its calls, for a simulator that carries them itself.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot::Receiver;
use quorate_consensus::Index;
use quorate_consensus::raft::ReadPolicy;
use quorate_core::{Instant, NodeId};

use super::{Application, Relay};
use crate::engine::client::{ClientError, Ended, Session, Step, decode_answer, encode_request};
use crate::engine::error::{ReadError, WriteError};
use crate::engine::node::remote::admit;
use crate::engine::protocol::batch::BatchAnswers;
use crate::engine::protocol::calls::{Answer, Operation};
use crate::engine::state::machine::{Machine, erased};
use crate::engine::state::reply::Reply;
use crate::engine::state::{Caller, Task, View};

/// The writes of a `Client`. Each has a number of its caller.
#[derive(Debug)]
pub struct RemoteClient {
    session: Session<u64>,
    ended: Vec<Ended<u64>>,
}

/// A call of a [`RemoteClient`].
#[derive(Clone, Debug)]
pub struct RemoteCall(Operation);

/// The reply to a [`RemoteCall`].
#[derive(Debug)]
pub struct RemoteReply(Result<Answer, ClientError>);

/// A [`RemoteCall`] on which a node works.
pub struct RunningCall(Running);

enum Running {
    Ended(Result<Answer, ClientError>),
    Stamp(Receiver<Result<Index, ReadError>>),
    Write(Receiver<Result<BatchAnswers, WriteError>>),
}

impl RemoteClient {
    /// Makes the client with the random number `client`.
    #[must_use]
    pub const fn new(client: u128) -> Self {
        Self { session: Session::new(client), ended: Vec::new() }
    }

    /// Queues the write of `caller`. It gets no attempt after `last_chance`.
    ///
    /// # Panics
    ///
    /// If the command cannot be encoded.
    pub fn write<S: Machine>(&mut self, caller: u64, command: &S::Command, last_chance: Instant) {
        let command = encode_request(command).expect("the command can be encoded");
        self.session.push(command, caller, last_chance);
    }

    /// Returns the next call. Its reply must be passed to [`handle_reply`](Self::handle_reply).
    pub fn next_call(&mut self, now: Instant) -> Option<RemoteCall> {
        match self.session.next_step(now, &mut self.ended) {
            Step::Idle => None,
            Step::RenewStamp => Some(RemoteCall(Operation::Stamp)),
            Step::Send(attempt) => {
                let new_stamp = attempt.new_stamp;
                Some(RemoteCall(Operation::Write { batch: attempt.batch, new_stamp }))
            }
        }
    }

    /// Handles the reply to `call`. `None` stands for a call that may have run, and timed out.
    pub fn handle_reply(&mut self, now: Instant, call: &RemoteCall, reply: Option<RemoteReply>) {
        let result = reply.map_or(Err(ClientError::Unknown), |reply| reply.0);
        match (&call.0, result) {
            (Operation::Write { batch, .. }, result) => {
                let numbers: Vec<u64> = batch.writes.iter().map(|write| write.number).collect();
                self.session.handle_result(now, &numbers, result, &mut self.ended);
            }
            (_, Ok(Answer::Stamp { index, .. })) => self.session.note_stamp(now, index),
            (_, _) => self.session.note_error(ClientError::NoLeader, &mut self.ended),
        }
    }

    /// Returns the callers whose writes have ended, with their results.
    pub fn take_ended<S: Machine>(&mut self) -> Vec<(u64, Result<S::Answer, ClientError>)> {
        let decode = |Ended { caller, result }: Ended<u64>| {
            (caller, result.and_then(|answer| decode_answer(&answer)))
        };
        self.ended.drain(..).map(decode).collect()
    }
}

impl RemoteReply {
    /// Returns whether the node has refused a stamp below its floor.
    #[must_use]
    pub const fn is_stale(&self) -> bool {
        matches!(self.0, Ok(Answer::Stale { .. }))
    }
}

impl RunningCall {
    /// Returns the reply once it is ready. A call of a node that has ended never gets one.
    pub fn try_reply(&mut self) -> Option<RemoteReply> {
        let result = match &mut self.0 {
            Running::Ended(result) => result.clone(),
            Running::Stamp(read) => match read.try_recv().ok()?? {
                Ok(index) => Ok(Answer::Stamp { index, max_command_bytes: u64::MAX }),
                Err(error) => Err(error.into()),
            },
            Running::Write(write) => write.try_recv().ok()??.map(Answer::from).map_err(Into::into),
        };
        Some(RemoteReply(result))
    }
}

impl fmt::Debug for RunningCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunningCall").finish_non_exhaustive()
    }
}

impl<S: Machine> Application<S> {
    /// Begins to answer `call` at `node`, as `Node::answer` does.
    ///
    /// # Panics
    ///
    /// Never: simulated nodes have no limit of open requests.
    pub fn begin_call(
        &mut self,
        relay: &mut Relay,
        now: Instant,
        node: NodeId,
        call: RemoteCall,
    ) -> RunningCall {
        let Operation::Write { batch, new_stamp } = call.0 else {
            let (reply, result) = Reply::new(&self.open, usize::MAX).expect("there is no limit");
            let read = relay.read_within(now, ReadPolicy::Lease, PATIENCE);
            let call = Box::new(|view: Result<View<'_>, ReadError>| {
                reply.send(view.map(|view| view.current.applied.index));
            });
            self.dispatcher.give(relay, now, Task::Read(read, call));
            return RunningCall(Running::Stamp(result));
        };
        if let Err(error) = admit(erased::machine::<S>(), &batch, node, usize::MAX) {
            return RunningCall(Running::Ended(Err(error)));
        }
        if let Some(stale) = self.progress.check_stamp(new_stamp) {
            return RunningCall(Running::Ended(Ok(stale)));
        }
        let request = relay.write_batch(now, batch, PATIENCE);
        let caller = |reply| Caller::Batch(reply, Arc::default());
        RunningCall(Running::Write(self.call(relay, now, request, caller)))
    }
}

/// How long a simulated node waits for a leader.
const PATIENCE: Duration = Duration::from_millis(200);
