//! An executor at n1, whose steps are requests to services at n2 and n3. The services keep a
//! `Barrier` for each step on their disks.

mod function;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use quorate_core::{FetchId, Instant, Output, OutputOf, Outputs, Protocol, Storage as _, WriteId};
use quorate_sim::{Boot, Done, Draw, Invoked, Law, Node, NodeId, Nodes, OpId, Records, Refused};
use quorate_sim::{System, World};
use quorate_transactions::saga::{
    self, Config, Definition, Delivery, Executor, Outcome, Resolution, SagaId, StepError, Task,
};
use quorate_transactions::{Barrier, Gate, Operation};

use self::function::Function;

pub(crate) struct Trips {
    /// Whether the steps come from a function, and not from a graph.
    pub(crate) is_function: bool,
    /// The time after which the effect of a request counts as unknown.
    pub(crate) attempt_timeout: Duration,
}

/// Starts the saga with this id, and then cancels it or not. Several clients may use one id.
#[derive(Clone, Debug)]
pub(crate) struct Request(SagaId, bool);

/// A task for a service, or its answer: whether the task has succeeded.
#[derive(Clone, Debug)]
pub(crate) struct Call(Task, Option<bool>);

#[derive(Clone, Debug)]
pub(crate) enum Stored {
    Saga(saga::Record),
    Step(SagaId, String, Barrier),
}

#[derive(Default)]
pub(crate) struct Member {
    pub(crate) executor: Option<Executor>,
    function: Option<Function>,
    /// The running tasks, with the time at which their effect counts as unknown.
    calls: Vec<(Instant, Task)>,
    barriers: BTreeMap<(SagaId, String), Barrier>,
    has_late_step: bool,
    outputs: Outputs<OutputOf<Self>>,
}

const STEPS: [&str; 6] = ["seat", "flight", "hotel", "card", "mail", "miles"];

impl Request {
    pub(crate) fn draw(draw: &mut Draw) -> Self {
        Self(SagaId((4 * draw.id().number() + draw.below(6)).into()), draw.below(6) == 0)
    }
}

impl Member {
    /// One of the first four steps is refused in half of the sagas.
    fn serve(&mut self, task: &Task) -> bool {
        let refused = STEPS[..4].get(usize::from(task.saga().0.to_le_bytes()[0]) % 8);
        let operation = if task.is_undo() { Operation::Cancel } else { Operation::Try };
        if operation == Operation::Try && refused == Some(&task.step()) {
            return false;
        }
        let barrier = self.barriers.entry((task.saga(), task.barrier_key())).or_default();
        self.has_late_step |= barrier.enter(operation) == Gate::Suspended;
        self.outputs.persist(Stored::Step(task.saga(), task.barrier_key(), *barrier));
        true
    }

    fn complete(&mut self, now: Instant, task: &Task, result: Result<(), StepError>) {
        // An answer from before a restart carries the code and the state of the dead process.
        let own = self.calls.iter().map(|(_, running)| running).find(|running| *running == task);
        let task = &own.unwrap_or(task).clone();
        self.calls.retain(|(_, running)| running != task);

        let Some(executor) = &mut self.executor else { return };
        // The answer may be late or repeated.
        _ = match &self.function {
            Some(function) => executor.reply(now, task, function.perform(task, result)),
            None => executor.complete(now, task, result.map(|()| "".into())),
        };
    }
}

impl Protocol for Member {
    type Message = Call;
    type Record = Stored;
    type Query = Infallible;
    type Answer = Infallible;
    type Delivery = Delivery;
    type Event = saga::Event;

    fn handle_message(&mut self, now: Instant, from: NodeId, Call(task, answer): Call) {
        match answer {
            Some(true) => self.complete(now, &task, Ok(())),
            Some(false) => self.complete(now, &task, Err(StepError::Refused("no".into()))),
            None => {
                let answer = self.serve(&task);
                self.outputs.send_when_durable(from, Call(task, Some(answer)));
            }
        }
    }

    fn handle_persisted(&mut self, now: Instant, write: WriteId) {
        match &mut self.executor {
            Some(executor) => executor.handle_persisted(now, write),
            None => self.outputs.handle_persisted(write),
        }
    }

    fn handle_fetched(&mut self, _: Instant, _: FetchId, _: Infallible) {}

    fn first_needed(&self) -> WriteId {
        self.executor.as_ref().map(Executor::first_needed).unwrap_or_default()
    }

    fn handle_timeout(&mut self, now: Instant) {
        while let Some((_, task)) = self.calls.first().filter(|(at, _)| *at <= now).cloned() {
            self.complete(now, &task, Err(StepError::Unknown));
        }
        self.executor.iter_mut().for_each(|executor| executor.handle_timeout(now));
    }

    fn poll_output(&mut self) -> Option<OutputOf<Self>> {
        self.outputs.poll().or_else(|| match self.executor.as_mut()?.poll_output()? {
            Output::Persist { write, record } => {
                Some(Output::Persist { write, record: Stored::Saga(record) })
            }
            Output::Deliver(delivery) => Some(Output::Deliver(delivery)),
            Output::Event(event) => Some(Output::Event(event)),
        })
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let own = self.calls.first().map(|(at, _)| *at);
        own.into_iter().chain(self.executor.as_ref()?.poll_timeout()).min()
    }
}

impl System for Trips {
    type Core = Member;
    type Storage = Records<Member>;
    type Application = Vec<(SagaId, OpId)>;
    type Operation = Request;
    type Return = bool;

    fn boot(&self, boot: &Boot<'_, Member>) -> Result<(Member, Records<Member>), Refused> {
        let storage = boot.records_without_fetch();
        let (mut member, mut records) = (Member::default(), Vec::new());
        for stored in storage.replay() {
            match stored.map_err(Refused::new)? {
                Stored::Saga(record) => records.push(record),
                Stored::Step(id, step, barrier) => _ = member.barriers.insert((id, step), barrier),
            }
        }
        let trip =
            Definition::new("trip").step("seat", &[]).step("flight", &["seat"]).step("hotel", &[]);
        let trip = trip.pivot("card", &["flight", "hotel"]).retryable("mail", &["card"]);
        let mut config = Config::new([trip.retryable("miles", &["card"])]);
        (config.step_attempts, config.undo_attempts, config.rewrite_after) = (2, 2, 10);
        config.owner = boot.incarnation();
        config.max_open = if boot.tuning().is_some() { 2 } else { config.max_open };
        if boot.id() == NodeId(1) && self.is_function {
            let function = member.function.insert(Function::new(boot.incarnation()));
            member.executor = Some(function.restore(config, records, boot)?);
        } else if boot.id() == NodeId(1) {
            member.executor =
                Some(Executor::new(config, records, boot.now()).map_err(Refused::new)?);
        }
        Ok((member, storage))
    }

    fn invoke(
        &self,
        node: &mut Node<Self>,
        id: OpId,
        request: &Request,
        done: &mut Done<bool>,
    ) -> Invoked {
        let (now, &Request(saga, cancels)) = (node.now(), request);
        let Some(executor) = &mut node.core.executor else {
            return Invoked::redirect(Some(NodeId(1)));
        };
        let input = if self.is_function { function::input(saga) } else { "".into() };
        match executor.start(now, saga, "trip", input) {
            Ok(None | Some(Outcome::Parked)) => node.application.push((saga, id)),
            Ok(Some(outcome)) => done.ok(id, matches!(outcome, Outcome::Done(_))),
            Err(_) => return Invoked::BUSY,
        }
        // The cancellation hits an older saga, which may be at any step.
        if cancels {
            _ = executor.cancel(now, SagaId(saga.0 ^ 1));
        }
        if self.is_function {
            // These signals come early, late, twice or never.
            function::approve(executor, now, SagaId(saga.0 - saga.0 % 3));
            function::approve(executor, now, SagaId(saga.0 | 1));
        }
        Invoked::Started
    }

    fn bytes(&self, Call(task, answer): &Call) -> u64 {
        if answer.is_some() { 64 } else { 64 + task.input().len() as u64 }
    }

    fn deliver(&self, node: &mut Node<Self>, delivery: Delivery, done: &mut Done<bool>) {
        let now = node.now();
        match delivery {
            // A turn takes a while, so results, signals and commands overtake it.
            Delivery::Run(task) if task.is_turn() => {
                let delay = Duration::from_millis(now.as_nanos() % 7 * 3);
                node.core.calls.push((now + delay, task));
                node.core.calls.sort_by_key(|(at, _)| *at);
            }
            Delivery::Run(task) => {
                let service = NodeId(2 + task.step().len() as u64 % 2);
                node.core.calls.push((now + self.attempt_timeout, task.clone()));
                node.core.outputs.send(service, Call(task, None));
            }
            Delivery::Finished { id, outcome } => {
                let callers = node.application.extract_if(.., |(saga, _)| *saga == id);
                callers
                    .for_each(|(_, caller)| done.ok(caller, matches!(outcome, Outcome::Done(_))));
            }
            Delivery::Parked { id, .. } => {
                node.core
                    .executor
                    .iter_mut()
                    .for_each(|it| _ = it.resume(now, id, Resolution::Retry));
            }
        }
    }
}

/// The outcome of a saga never changes, and no task follows it.
#[derive(Clone, Debug, Default)]
pub(crate) struct AllOrNothing {
    outcomes: BTreeMap<SagaId, Outcome>,
    seen: BTreeSet<&'static str>,
}

impl Law<Trips> for AllOrNothing {
    fn name(&self) -> &'static str {
        "one outcome"
    }

    fn delivered(&mut self, node: &Node<Trips>, delivery: &Delivery) -> Result<(), String> {
        match delivery {
            Delivery::Run(task) if self.outcomes.contains_key(&task.saga()) => {
                return Err(format!("{task:?} runs after the end of its saga"));
            }
            Delivery::Run(_) => {}
            Delivery::Parked { id, .. } => {
                function::check_cause(node.core.executor.as_ref(), *id)?;
                self.seen.insert("parked");
            }
            Delivery::Finished { id, outcome } => {
                self.seen.extend(matches!(outcome, Outcome::Done(_)).then_some("done"));
                if let Outcome::Undone(reason) = outcome {
                    let failures = ["expired", "timed out", "exhausted"].into_iter();
                    self.seen.extend(failures.filter(|word| reason.starts_with(word.as_bytes())));
                    self.seen.extend((reason == "cancelled").then_some("cancelled"));
                    self.seen
                        .extend(reason.starts_with(b"no attempt").then_some("no attempt left"));
                }
                if self.outcomes.insert(*id, outcome.clone()).is_some() {
                    return Err(format!("{id:?} ends twice"));
                }
            }
        }
        Ok(())
    }

    fn check(&mut self, _: &Nodes<Trips>, changed: &Node<Trips>) -> Result<(), String> {
        self.seen.extend(changed.core.has_late_step.then_some("late step"));
        Ok(())
    }

    fn seen(&self) -> Vec<&'static str> {
        self.seen.iter().copied().collect()
    }
}

/// Each saga that a service or a caller knows has ended, with the effects of all steps or of none.
pub(crate) fn have_ended(world: &World<Trips>) -> Result<(), String> {
    let executor =
        world.nodes().iter().find_map(|node| node.core.executor.as_ref()).ok_or("down")?;
    let law = world.law::<AllOrNothing>().ok_or("there is no law")?;
    let mut effects: BTreeMap<_, _> = law.outcomes.keys().map(|id| (*id, 0)).collect();
    for ((id, _), barrier) in world.nodes().iter().flat_map(|node| &node.core.barriers) {
        let has_effect = barrier.clone().enter(Operation::Cancel) == Gate::Run;
        *effects.entry(*id).or_default() += usize::from(has_effect);
    }
    for (id, count) in effects {
        let outcome = executor.progress(id).and_then(|progress| progress.outcome().cloned());
        let is_unchanged = law.outcomes.get(&id).is_none_or(|told| Some(told) == outcome.as_ref());
        match (&outcome, count) {
            (Some(Outcome::Done(_)), 6) | (Some(Outcome::Undone(_)), 0) if is_unchanged => {}
            _ => return Err(format!("{id:?} is {outcome:?}, with the effects of {count} steps")),
        }
    }
    Ok(())
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}
