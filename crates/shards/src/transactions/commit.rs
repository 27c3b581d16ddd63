//! Drives a commit, in one phase if one range has all written keys.
//!
//! The client of `percolator` takes the same steps in both cases. Only their transport differs:
//!
//! ```text
//! step of the client    two phases              one phase
//! prewrite              a write for each key    a reservation in the memory of the leader
//! timestamp, validate   reads                   the same
//! commit the primary    a write                 one write with all keys, under the same fence
//! commit the others     a write for each key    nothing
//! ```

use bytes::Bytes;
use quorate::ClientError;
use quorate_core::{Certainty as _, Runtime as _, Timer as _};
use quorate_transactions::percolator::{
    Answer, Call, Caller as _, Client, Lock, Read, Reply, Request, Response, Write,
};

use super::driver::{Driver, Outcome, Prefetched};
use super::protocol::{
    Decision, Fence, LeaderRequest, LeaderResponse, OnePhaseCommit, RangeCommand, Writer,
};
use super::time::Stamp;
use super::{Conflict, Error, Timestamp};
use crate::page::read_answer;

pub(super) struct Commit {
    driver: Driver,
    client: Box<Client>,
    writer: Writer,
    one_phase: Option<OnePhase>,
    /// The cause of an abort that the client knows only as a refusal.
    conflict: Option<Conflict>,
}

struct OnePhase {
    /// The client from before its commit, with which a fallback begins again.
    open_client: Box<Client>,
    /// Set once the keys are reserved.
    fence: Option<Fence>,
    /// Whether a commit may be in the log. Then only the log can permit a fallback.
    may_be_applied: bool,
}

/// The treatment of one batch of requests.
enum Treatment {
    Send,
    /// Each request gets this result.
    Reply(Result<Reply, ClientError>),
    FallBack,
}

impl Commit {
    pub(super) fn begin(
        driver: Driver,
        mut client: Box<Client>,
        writer: Writer,
    ) -> Result<Self, Error> {
        let fits = client.bytes() <= ONE_PHASE_BYTES_MAX
            && driver.leaders.may_share_range(client.writes().keys());
        let one_phase = fits.then(|| OnePhase {
            open_client: client.clone(),
            fence: None,
            may_be_applied: false,
        });

        client.commit(driver.runtime().now())?;
        Ok(Self { driver, client, writer, one_phase, conflict: None })
    }

    /// Returns the outcome once the client has it.
    pub(super) fn poll_outcome(&mut self) -> Option<Result<Timestamp, Error>> {
        Some(match self.client.poll_answer()? {
            Ok(Answer::Committed(at)) => Ok(at),
            Ok(other) => unreachable!("a commit has the answer {other}"),
            Err(error) => Err(self.conflict.take().map_or(error, Error::Conflict)),
        })
    }

    pub(super) async fn decide(&mut self) -> Result<Timestamp, Error> {
        let mut last_failure = None;
        loop {
            if let Some(outcome) = self.poll_outcome() {
                return outcome.map_err(|error| self.driver.explain(error, last_failure.as_ref()));
            }
            last_failure = self.step().await.or(last_failure);
        }
    }

    /// Removes the remaining locks.
    pub(super) fn finish_in_background(mut self) {
        self.driver.runtime().clone().spawn(async move {
            while self.client.poll_timeout().is_some() {
                self.step().await;
            }
        });
    }

    /// Returns a failure that the client will try again.
    async fn step(&mut self) -> Option<ClientError> {
        let requests = self.driver.next_requests(&mut *self.client).await;
        let outcomes = match self.treat(requests.first()?).await {
            Treatment::Send => self.driver.perform(requests).await,
            Treatment::Reply(result) => {
                requests.iter().map(|it| Outcome { id: it.id, result: result.clone() }).collect()
            }
            Treatment::FallBack => {
                self.client = self.one_phase.take()?.open_client;
                self.client.commit(self.driver.runtime().now()).expect("its clone was open");
                return None;
            }
        };
        self.driver.deliver(&mut *self.client, outcomes)
    }

    /// The first request of a batch shows the step of the client.
    async fn treat(&mut self, first: &Request) -> Treatment {
        if let Call::Timestamp { .. } = first.call {
            return Treatment::Reply(self.take_timestamp().await);
        }
        let (Some(one_phase), Call::Write(write)) = (&self.one_phase, &first.call) else {
            return Treatment::Send;
        };
        let own = self.client.owner();
        let is_primary = one_phase.open_client.writes().keys().next() == Some(&first.key);

        match (write, one_phase.fence) {
            (Write::Prewrite { lock, .. }, None) => {
                let keys = one_phase.open_client.writes().keys().cloned().collect();
                self.reserve(&first.key, lock.clone(), keys).await
            }
            // The reservation also covers the later batches.
            (Write::Prewrite { .. }, Some(_)) => reply(Response::Held),
            // A reservation cannot be extended, so a slow commit needs stored locks.
            (Write::Extend { .. }, _) => Treatment::FallBack,
            (&Write::Commit { owner, at }, Some(fence)) if owner == own && is_primary => {
                let writes = one_phase.open_client.writes().clone().into_iter().collect();
                self.commit_all(&first.key, OnePhaseCommit { fence, owner, at, writes }).await
            }
            // The secondaries have no stored locks.
            (&Write::Commit { owner, at }, Some(_)) if owner == own => {
                reply(Response::Committed(at))
            }
            (&Write::Unlock { owner }, Some(_)) if owner == own => reply(Response::RolledBack),
            // The rollback of this transaction, or the resolution of another one.
            _ => Treatment::Send,
        }
    }

    async fn take_timestamp(&mut self) -> Result<Reply, ClientError> {
        match self.driver.time.commit_timestamp(&self.writer).await? {
            Stamp::At { at, rows } => {
                let read = Read::Validate { owner: self.client.owner(), commit: at };
                self.driver.prefetched = Some(Prefetched { read, rows });
                Ok(Reply::Timestamp(at))
            }
            // Waiting would keep the prewrites, for which the holder of the claim may wait.
            Stamp::Blocked { key } => {
                let conflict = self.conflict.insert(Conflict::Write { key });
                Ok(Reply::Refused { reason: conflict.to_string() })
            }
        }
    }

    async fn reserve(&mut self, primary: &Bytes, lock: Lock, keys: Vec<Bytes>) -> Treatment {
        let response =
            self.driver.leaders.ask(primary, &LeaderRequest::Reserve { lock, keys }).await;
        match (response, &mut self.one_phase) {
            (Ok(LeaderResponse::Reserved(fence)), Some(one_phase)) => {
                one_phase.fence = Some(fence);
                reply(Response::Held)
            }
            (Ok(_), _) => {
                self.one_phase = None;
                Treatment::Send
            }
            (Err(error), _) => Treatment::Reply(Err(error)),
        }
    }

    async fn commit_all(&mut self, primary: &Bytes, commit: OnePhaseCommit) -> Treatment {
        let one_phase = self.one_phase.as_mut().expect("the commit has a fence");
        let is_first_copy = !std::mem::replace(&mut one_phase.may_be_applied, true);

        let answer = self.driver.access.write_range(primary, &RangeCommand::Commit(commit)).await;
        match answer.and_then(read_answer) {
            Ok(Decision::Status(status)) => reply(status),
            Ok(Decision::Conflict { key }) => {
                self.conflict = Some(Conflict::Write { key });
                reply(Response::RolledBack)
            }
            // Terms and epochs only rise, so every repeat of the command is fenced too.
            Ok(Decision::Fenced) => Treatment::FallBack,
            // For example, the command is too large for the node.
            Err(error) if is_first_copy && error.is_definite() => Treatment::FallBack,
            Err(error) => Treatment::Reply(Err(error)),
        }
    }
}

const fn reply(response: Response) -> Treatment {
    Treatment::Reply(Ok(Reply::Row(response)))
}

/// One entry has all writes, and must cross a slow link in time. Larger commits go in batches.
const ONE_PHASE_BYTES_MAX: usize = 64 << 10;
