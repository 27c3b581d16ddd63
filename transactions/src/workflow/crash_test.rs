//! Runs the saga of a user under crashes, in virtual time.

mod world;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use self::world::{Crash, Scheduled, Stimulus, World};
use super::internal::{Outgoing, Registry, check_not_parked, result_of};
use super::{Entry, Error, Failed, Functions, Saga, Value, value};

/// Tests a function with the state `S` and the output `O`.
///
/// [`run`](Self::run) runs the saga once without a fault, and then twice for each attempt of a step
/// or a compensation: with a crash before the attempt, and with one that loses its result. It also
/// crashes in each wait. That finds steps that are not idempotent, and functions that are not
/// deterministic.
///
/// Timers and the pauses between attempts take no time. Steps run on the tokio runtime of the test,
/// so `#[tokio::test(start_paused = true)]` also skips their own sleeps and timeouts.
///
/// # Examples
///
/// ```
/// use std::collections::BTreeSet;
/// use std::sync::Mutex;
///
/// use quorate_transactions::workflow::{CrashTest, Failed, Saga, Step, StepError, days};
///
/// type Charges = Mutex<BTreeSet<String>>;
///
/// async fn pay(saga: Saga<Charges>, cents: u64) -> Result<u64, Failed> {
///     saga.signal::<()>("approved").within(days(3)).await?;
///     saga.step("card", charge, &cents).await
/// }
///
/// async fn charge(step: Step<Charges>, cents: u64) -> Result<u64, StepError> {
///     step.state().lock().unwrap().insert(step.key());
///     Ok(cents)
/// }
///
/// #[tokio::main]
/// async fn main() {
///     let test = CrashTest::new(pay, 500).signal_after(days(2), "approved", ());
///     for run in test.run(Charges::default).await {
///         assert!(matches!(run.result, Ok(500)), "{run}");
///         assert_eq!(run.state.lock().unwrap().len(), 1, "{run}");
///     }
/// }
/// ```
#[must_use = "a test does nothing before `run`"]
pub struct CrashTest<S, O> {
    function: Register<S>,
    upgrade: Option<Register<S>>,
    input: Bytes,
    schedule: Vec<Scheduled>,
    output: PhantomData<fn() -> O>,
}

type Register<S> = Box<dyn Fn(&Arc<S>) -> Arc<Registry> + Send + Sync>;

/// One run of a [`CrashTest`]. Its `Display` has the crash and the history, for assertions.
#[derive(Debug)]
#[non_exhaustive]
pub struct Run<S, O> {
    /// The state of the steps. It stands for the services, so it has survived the crash.
    pub state: Arc<S>,
    /// The output, or [`Error::Failed`], or [`Error::Parked`].
    pub result: Result<O, Error>,
    /// The events of the saga.
    pub history: Vec<Entry>,
    /// The virtual time from the start to the result.
    pub elapsed: Duration,
    crash: Option<String>,
}

impl<S: Send + Sync + 'static, O: Value> CrashTest<S, O> {
    /// Prepares a test of `function`, with the default settings and the id `test`.
    ///
    /// # Panics
    ///
    /// If `input` cannot be stored.
    pub fn new<I: Value, F: Future<Output = Result<O, Failed>> + Send + 'static>(
        function: impl Fn(Saga<S>, I) -> F + Clone + Send + Sync + 'static,
        input: I,
    ) -> Self {
        Self {
            function: register(function),
            upgrade: None,
            input: value::encode(&input).expect("the input must be storable"),
            schedule: Vec::new(),
            output: PhantomData,
        }
    }

    /// Sends a signal at `delay` after the start, unless the function has ended by then.
    ///
    /// # Panics
    ///
    /// If `name` is invalid, or `value` cannot be stored.
    pub fn signal_after(mut self, delay: Duration, name: &str, value: impl Value) -> Self {
        let key = self.schedule.len().to_string();
        let outgoing =
            Outgoing::new(name, &key, value, usize::MAX).expect("the signal must be valid");
        self.schedule.push(Scheduled { delay, stimulus: Stimulus::Signal(outgoing.signal) });
        self
    }

    /// Cancels the saga at `delay` after the start, unless it is too late by then.
    pub fn cancel_after(mut self, delay: Duration) -> Self {
        self.schedule.push(Scheduled { delay, stimulus: Stimulus::Cancel });
        self
    }

    /// Continues with a new version of the function after each crash. A run is parked if open sagas
    /// would not survive that upgrade.
    pub fn upgrade_to<I: Value, F: Future<Output = Result<O, Failed>> + Send + 'static>(
        self,
        function: impl Fn(Saga<S>, I) -> F + Clone + Send + Sync + 'static,
    ) -> Self {
        Self { upgrade: Some(register(function)), ..self }
    }

    /// Makes all runs, each with a new state. The first one has no crash.
    ///
    /// # Panics
    ///
    /// If the saga waits for a signal that never comes, or has no end after 10,000 attempts.
    pub async fn run(&self, new_state: impl Fn() -> S) -> Vec<Run<S, O>> {
        let mut runs = vec![self.run_once(new_state(), None).await];
        for crash in Crash::all() {
            let run = self.run_once(new_state(), Some(crash)).await;
            if run.crash.is_none() {
                // The saga has ended before that point.
                break;
            }
            runs.push(run);
        }
        runs
    }

    async fn run_once(&self, state: S, crash: Option<Crash>) -> Run<S, O> {
        let state = Arc::new(state);
        let mut world = World::new((self.function)(&state), self.input.clone(), &self.schedule);
        let crash = world.run_until(crash).await;
        if crash.is_some() {
            world.restart(self.upgrade.as_ref().unwrap_or(&self.function)(&state));
            world.run_until(None).await;
        }

        let result = world.outcome().as_ref().and_then(result_of).unwrap_or_else(|| {
            Err(check_not_parked(world.status()).expect_err("a saga without a result is parked"))
        });
        Run { state, result, history: world.history(), elapsed: world.elapsed(), crash }
    }
}

impl<S, O> fmt::Debug for CrashTest<S, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CrashTest").finish_non_exhaustive()
    }
}

impl<S, O> fmt::Display for Run<S, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.crash {
            Some(crash) => write!(f, "run with a crash {crash}")?,
            None => write!(f, "run without a crash")?,
        }
        if let Err(error) = &self.result {
            write!(f, ": {error}")?;
        }
        for entry in &self.history {
            write!(f, "\n  {entry}")?;
        }
        Ok(())
    }
}

fn register<S: Send + Sync + 'static, I: Value, O: Value, F>(
    function: impl Fn(Saga<S>, I) -> F + Clone + Send + Sync + 'static,
) -> Register<S>
where
    F: Future<Output = Result<O, Failed>> + Send + 'static,
{
    Box::new(move |state| {
        let functions = Functions::with_shared_state(Arc::clone(state));
        functions.with(NAME, function.clone()).into_registry().expect("the name is valid")
    })
}

/// The name of the function, and the id of its saga.
const NAME: &str = "test";
