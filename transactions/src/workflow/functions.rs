//! The functions of a program, by their names.

use std::collections::BTreeMap;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt as _;

use super::internal::{check_length, check_name};
use super::replay::{Body, Replay};
use super::tape::SharedTape;
use super::value::{Comparison, decode, encode, is_same};
use super::{Cause, Error, Failed, Saga, StepError, TraceContext, Value};
use crate::saga::flow::{Assignment, Decision, Halt, Reply, Start, TurnRequest, Work};
use crate::saga::message::describe_panic;
use crate::saga::{Definition, Failure, Task};

/// The functions that a process runs, and the state `S` that their steps share.
///
/// # Examples
///
/// ```
/// use quorate_transactions::workflow::{Failed, Functions, Saga, Step};
///
/// struct Shop {
///     price: u64,
/// }
///
/// async fn quote(saga: Saga<Shop>, count: u64) -> Result<u64, Failed> {
///     let price = async |step: Step<Shop>, count: u64| Ok(count * step.state().price);
///     saga.step("price", price, &count).await
/// }
///
/// let functions = Functions::with_state(Shop { price: 5 }).with("quote", quote);
/// ```
#[must_use = "functions do nothing before `Workflows` runs them"]
pub struct Functions<S = ()> {
    state: Arc<S>,
    registry: Registry,
    has_repeated_name: bool,
}

/// The functions without their types.
#[derive(Default)]
pub struct Registry(BTreeMap<String, Registered>);

struct Registered {
    call: Box<dyn Fn(SharedTape, Arc<Start>) -> Body + Send + Sync>,
    check_input: fn(&[u8]) -> Result<(), Error>,
    is_same_input: Comparison,
}

impl Functions {
    /// Returns an empty list, for steps without a state.
    pub fn new() -> Self {
        Self::with_state(())
    }
}

impl<S: Send + Sync + 'static> Functions<S> {
    /// Returns an empty list, whose steps get `state`: pools, clients and settings.
    pub fn with_state(state: S) -> Self {
        Self::with_shared_state(Arc::new(state))
    }

    pub(super) fn with_shared_state(state: Arc<S>) -> Self {
        Self { state, registry: Registry::default(), has_repeated_name: false }
    }

    /// Adds `function`. Its sagas are stored under `name`, which therefore must not change. An
    /// invalid or a repeated name fails the start of `Workflows`.
    #[doc(alias("register", "add"))]
    pub fn with<I: Value, O: Value, F>(
        mut self,
        name: &str,
        function: impl Fn(Saga<S>, I) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<O, Failed>> + Send + 'static,
    {
        let state = Arc::clone(&self.state);
        let function = Arc::new(function);
        let call = move |tape, start| {
            let saga = Saga { tape, start, state: Arc::clone(&state) };
            call(Arc::clone(&function), saga).boxed()
        };

        let registered = Registered {
            call: Box::new(call),
            check_input: |input| decode::<I>(input).map(drop),
            is_same_input: is_same::<I>,
        };
        if self.registry.0.insert(name.to_owned(), registered).is_some() {
            self.has_repeated_name = true;
        }
        self
    }

    /// Returns the rule that a name breaks as the error.
    #[doc(hidden)]
    pub fn into_registry(self) -> Result<Arc<Registry>, &'static str> {
        if self.has_repeated_name {
            return Err("two functions have the same name: rename one");
        }
        for name in self.registry.0.keys() {
            check_name(name)?;
        }
        Ok(Arc::new(self.registry))
    }
}

#[doc(hidden)]
impl Registry {
    #[must_use]
    pub fn definitions(&self) -> Vec<Definition> {
        self.0.keys().map(Definition::function).collect()
    }

    /// Encodes `input`, and checks that the function `name` can read it.
    pub fn encode_input<I: Value>(&self, name: &str, input: I, max: usize) -> Result<Bytes, Error> {
        let function = self.0.get(name).ok_or_else(|| Error::NoFunction(name.to_owned()))?;
        let input = check_length(encode(&input)?, max)?;
        (function.check_input)(&input)?;
        Ok(input)
    }

    /// Checks that a second start of a saga has the input of the `stored` one.
    pub fn check_repeat(&self, name: &str, stored: Bytes, input: &[u8]) -> Result<(), Error> {
        match (self.0.get(name), Start::decode(stored)) {
            (Some(function), Ok(first)) if (function.is_same_input)(&first.input, input) => Ok(()),
            _ => Err(Error::Mismatch),
        }
    }

    /// Runs a turn or an attempt, without a timeout. A turn ends within the first poll.
    pub async fn perform(&self, task: Task) -> Reply {
        let assignment = task.assignment.clone().expect("the executor has only functions");
        if let Work::Turn(request) = &assignment.work {
            let turn = || self.turn(task.definition(), &assignment, request);
            return Reply::Turn(catch_unwind(AssertUnwindSafe(turn)).unwrap_or_else(|panic| {
                let reason = format!("the function has {}", describe_panic(&*panic));
                Err(Halt::new(Cause::Function, reason))
            }));
        }

        Reply::Attempt(match AssertUnwindSafe(attempt(&assignment, task)).catch_unwind().await {
            Ok(result) => result.map_err(|StepError(failure)| failure),
            Err(panic) => Err(Failure::Error(describe_panic(&*panic))),
        })
    }

    fn turn(&self, name: &str, task: &Assignment, request: &TurnRequest) -> Result<Decision, Halt> {
        let missing = || Halt::new(Cause::Changed, Error::NoFunction(name.to_owned()).to_string());
        let function = self.0.get(name).ok_or_else(missing)?;

        let call = |tape| (function.call)(tape, Arc::clone(&task.start));
        task.memory.0.get_or_init(|| Box::new(Replay::new(call)));
        replay_of(task).expect("the memory is set").turn(request)
    }
}

#[doc(hidden)]
impl Start {
    #[must_use]
    pub fn new(id: &str, salt: u64, input: Bytes, trace: Option<&TraceContext>) -> Self {
        let headers = trace.map(|trace| trace.to_headers().map(|(_, value)| value));
        let [traceparent, tracestate] = headers.unwrap_or_default();
        Self { id: id.to_owned(), salt, traceparent, tracestate, input }
    }
}

impl Default for Functions {
    fn default() -> Self {
        Self::new()
    }
}

impl<S> fmt::Debug for Functions<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.registry.fmt(f)
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

/// Calls `function` with the recorded input, and encodes its result.
async fn call<S, I: Value, O: Value, F: Future<Output = Result<O, Failed>>>(
    function: Arc<impl Fn(Saga<S>, I) -> F>,
    saga: Saga<S>,
) -> Result<Result<Bytes, Bytes>, Halt> {
    let input = decode(&saga.start.input).map_err(|error| {
        Halt::new(Cause::Changed, format!("the function cannot read its input: {error}"))
    })?;
    match function(saga, input).await {
        Ok(output) => encode(&output).map(Ok).map_err(|error| {
            Halt::new(Cause::Function, format!("the output cannot be stored: {error}"))
        }),
        Err(failure) => Ok(Err(failure.encode())),
    }
}

async fn attempt(assignment: &Assignment, task: Task) -> Result<Bytes, StepError> {
    let action = replay_of(assignment).and_then(|replay| replay.tape.lock().action(&task));
    let action = action.expect("a step begins only after the function has matched its history");
    action(task)?.await
}

fn replay_of(assignment: &Assignment) -> Option<&Replay> {
    assignment.memory.0.get()?.downcast_ref()
}
