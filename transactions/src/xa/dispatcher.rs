//! Turns the deliveries of the core into calls of resources, and into answers for callers.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::channel::mpsc::UnboundedSender;
use futures::channel::oneshot;
use quorate_core::Instant;
use quorate_transport::Application;
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::directory::{Health, Runner};

use super::branch::AnyResource;
use super::error::refused;
use super::protocol::{Call, Core, Delivery, Outcome, Refusal, Verb};
use super::{BoxError, Branch, BranchState, CommitError, Config, RequestError, Xid};
use crate::Decision;
use crate::saga::message::describe_panic;

/// The application of the core.
pub(super) struct Dispatcher {
    resources: BTreeMap<String, Arc<dyn AnyResource>>,
    /// The core bounds it: each branch has one call at a time, and each resource one scan.
    jobs: UnboundedSender<Job>,
    commits: BTreeMap<Xid, Commit>,
    operators: VecDeque<Caller<()>>,
    health: Health,
}

/// A caller that waits for a `T`. If it is dropped, the outcome is unknown.
pub(super) struct Caller<T>(pub(super) oneshot::Sender<Result<T, RequestError>>);

/// Code of the user, which must not run on the thread of the log.
pub(super) enum Job {
    Prepare { call: Call, branch: Branch },
    Call { call: Call, resource: Arc<dyn AnyResource> },
    Scan { name: String, resource: Arc<dyn AnyResource> },
    Discard(Vec<Branch>),
}

struct Commit {
    caller: Caller<Result<(), CommitError>>,
    unprepared: BTreeMap<Xid, Branch>,
    first_failure: Option<CommitError>,
}

impl Dispatcher {
    pub(super) fn new(config: Config, jobs: UnboundedSender<Job>, health: Health) -> Self {
        Self {
            resources: config.resources.into_iter().map(|it| (it.name().to_owned(), it)).collect(),
            jobs,
            commits: BTreeMap::new(),
            operators: VecDeque::new(),
            health,
        }
    }

    pub(super) fn await_commit(
        &mut self,
        begun: Result<Xid, Refusal>,
        branches: Vec<Branch>,
        caller: Caller<Result<(), CommitError>>,
    ) {
        match begun {
            Ok(id) => {
                let unprepared = id.branches().zip(branches).collect();
                self.commits.insert(id, Commit { caller, unprepared, first_failure: None });
            }
            Err(refusal) => {
                self.start(Job::Discard(branches));
                caller.answer(Err(refused(refusal)));
            }
        }
    }

    pub(super) fn await_command(&mut self, accepted: Result<(), Refusal>, caller: Caller<()>) {
        match accepted {
            Ok(()) => self.operators.push_back(caller),
            Err(refusal) => caller.answer(Err(refused(refusal))),
        }
    }

    /// Makes the first problem a warning, which the feature `tracing` logs.
    pub(super) fn warn(&self, core: &Core) {
        self.health.set_warning("xa", core.problems().first().map(ToString::to_string));
    }

    fn handle_answer(
        &mut self,
        core: &mut Core,
        now: Instant,
        call: Call,
        answer: Result<BranchState, BoxError>,
    ) {
        core.handle_answer(now, &call, answer.as_ref().copied().map_err(ToString::to_string));
        if let Err(cause) = answer
            && call.verb == Verb::Prepare
            && let Some(commit) = self.commits.get_mut(&call.xid.transaction())
        {
            let resource = call.resource;
            commit.first_failure.get_or_insert(CommitError::Aborted { resource, cause });
        }
    }

    fn answer(&mut self, id: Xid, outcome: Outcome) {
        let commit = self.commits.remove(&id).expect("a transaction has one answer");
        let result = match outcome {
            Outcome::Decided(Decision::Commit) => Ok(()),
            Outcome::Decided(Decision::Abort) => {
                Err(commit.first_failure.expect("only a failed prepare aborts"))
            }
            Outcome::NotLogged => {
                self.start(Job::Discard(commit.unprepared.into_values().collect()));
                Err(RequestError::DiskFull.into())
            }
            Outcome::Unknown => {
                let reason = format!("the decision of {id} is not durable yet: check the disk");
                Err(RequestError::unknown(reason).into())
            }
            Outcome::Mixed { xid, resource } => Err(CommitError::Mixed { xid, resource }),
        };
        commit.caller.answer(Ok(result));
    }

    fn start(&self, job: Job) {
        // The receiver ends only with the coordinator.
        _ = self.jobs.unbounded_send(job);
    }
}

impl Application<Core> for Dispatcher {
    fn deliver(&mut self, delivery: Delivery) {
        match delivery {
            Delivery::Call(call) if call.verb == Verb::Prepare => {
                let commit = self.commits.get_mut(&call.xid.transaction());
                let branch = commit.and_then(|commit| commit.unprepared.remove(&call.xid));
                let branch = branch.expect("a branch is prepared once, before the answer");
                self.start(Job::Prepare { call, branch });
            }
            Delivery::Call(call) => {
                self.start(Job::Call { resource: self.resources[&call.resource].clone(), call });
            }
            Delivery::Scan { resource: name } => {
                self.start(Job::Scan { resource: self.resources[&name].clone(), name });
            }
            Delivery::Answer { id, outcome } => self.answer(id, outcome),
            Delivery::Confirmed => {
                self.operators.pop_front().expect("each command has a caller").answer(Ok(()));
            }
        }
    }
}

impl<T> Caller<T> {
    fn answer(self, outcome: Result<T, RequestError>) {
        // The caller may have dropped its future.
        _ = self.0.send(outcome);
    }
}

impl Job {
    /// Runs the job, and hands its result to the core unless that has stopped.
    pub(super) async fn run(self, runner: &Runner<Core, Dispatcher>, timeout: Duration) {
        let report = |call, answer| {
            _ = runner.post(|core, this, now| this.handle_answer(core, now, call, answer));
        };
        match self {
            Self::Prepare { call, branch } => {
                let answer =
                    attempt(runner.runtime(), timeout, branch.work.prepare(call.xid)).await;
                report(call, answer.map(|()| BranchState::Pending));
            }
            Self::Call { call, resource } => {
                let answer = attempt(runner.runtime(), timeout, resource.call(&call)).await;
                report(call, answer);
            }
            Self::Scan { name, resource } => {
                let listed = attempt(runner.runtime(), timeout, resource.scan())
                    .await
                    .map_err(|it| it.to_string());
                _ = runner.post(move |core, _, now| core.handle_scan(now, &name, listed));
            }
            Self::Discard(branches) => {
                // A panic in a destructor must not end the other jobs.
                _ = std::panic::catch_unwind(AssertUnwindSafe(|| drop(branches)));
            }
        }
    }
}

/// Awaits a call of a resource. A timeout and a panic become errors.
pub(super) async fn attempt<T>(
    timer: &AnyRuntime,
    timeout: Duration,
    call: impl Future<Output = Result<T, BoxError>>,
) -> Result<T, BoxError> {
    match AssertUnwindSafe(timer.within(timeout, call)).catch_unwind().await {
        Ok(Some(answer)) => answer,
        Ok(None) => {
            let message = format!("no answer within {} ms", timeout.as_millis());
            Err(io::Error::new(io::ErrorKind::TimedOut, message).into())
        }
        Err(panic) => Err(format!("the resource has {}", describe_panic(&*panic)).into()),
    }
}
