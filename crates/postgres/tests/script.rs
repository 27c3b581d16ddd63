//! Steps and deliveries that wait until the test answers them.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use quorate_postgres::outbox::{self, Event, Relay};
use quorate_postgres::saga::{self, Definition, Sagas, Task};
use quorate_postgres::{Answer, BoxError, Database};
use tokio::sync::{mpsc, oneshot};

use crate::lab::{POSITION_ZERO, done, pause, soon};

/// The calls of a function with the argument `A` and the result `R`.
pub(crate) struct Calls<A, R>(mpsc::UnboundedReceiver<Pending<A, R>>);

pub(crate) struct Pending<A, R> {
    pub(crate) argument: A,
    result: oneshot::Sender<Result<R, BoxError>>,
}

pub(crate) type Steps = Calls<Task, Answer>;
pub(crate) type Batches = Calls<Vec<Event>, ()>;
type Reply<R> = BoxFuture<'static, Result<R, BoxError>>;

impl<A: Send + std::fmt::Debug, R: Send + 'static> Calls<A, R> {
    pub(crate) fn new() -> (Self, impl Fn(A) -> Reply<R> + Clone) {
        let (sender, calls) = mpsc::unbounded_channel();
        let function = move |argument| {
            let (result, answered) = oneshot::channel();
            _ = sender.send(Pending { argument, result });
            async { answered.await? }.boxed()
        };
        (Self(calls), function)
    }

    pub(crate) async fn next(&mut self) -> Pending<A, R> {
        soon(self.0.recv()).await.expect("the function is still in use")
    }

    /// Gives a wrong call the time to arrive.
    pub(crate) async fn expect_none(&mut self) {
        pause(700).await;
        if let Ok(call) = self.0.try_recv() {
            panic!("unexpected call: {:?}", call.argument);
        }
    }
}

impl Steps {
    /// Expects a task such as `1 undo flight attempt=2`.
    pub(crate) async fn expect(&mut self, task: &str) -> Pending<Task, Answer> {
        let call = self.next().await;
        assert_eq!(format!("{:?}", call.argument), format!("saga {task}"));
        call
    }

    pub(crate) async fn succeed(&mut self, task: &str) {
        self.expect(task).await.answer(done("ok"));
    }
}

impl Batches {
    /// Expects positions and payloads such as `1=a 2=b`.
    pub(crate) async fn expect(&mut self, batch: &str) -> Pending<Vec<Event>, ()> {
        let call = self.next().await;
        let show = |event: &Event| {
            format!("{}={}", event.position - POSITION_ZERO, event.payload.escape_ascii())
        };
        assert_eq!(Vec::from_iter(call.argument.iter().map(show)).join(" "), batch);
        call
    }

    pub(crate) async fn accept(&mut self, batch: &str) {
        self.expect(batch).await.answer(());
    }

    /// Accepts one event with `payload`, at any position.
    pub(crate) async fn accept_any(&mut self, payload: &str) {
        let call = self.next().await;
        assert_eq!(Vec::from_iter(call.argument.iter().map(|event| &event.payload)), [payload]);
        call.answer(());
    }
}

impl<A, R> Pending<A, R> {
    pub(crate) fn answer(self, result: R) {
        _ = self.result.send(Ok(result));
    }

    pub(crate) fn fail(self, error: &str) {
        _ = self.result.send(Err(error.into()));
    }

    pub(crate) async fn until_dropped(mut self) {
        soon(self.result.closed()).await;
    }
}

impl Pending<Vec<Event>, ()> {
    pub(crate) fn set_aside(self, index: usize, reason: &str) {
        _ = self.result.send(Err(self.argument[index].set_aside(reason)));
    }
}

/// Returns the settings of the saga `trip`, with short pauses.
pub(crate) fn trip() -> saga::Config {
    let trip = Definition::new("trip").step("flight", &[]).pivot("card", &["flight"]);
    let mut config = saga::Config::new([trip]);
    config.min_pause = Duration::from_millis(5);
    config.max_pause = Duration::from_millis(20);
    config
}

pub(crate) const fn long_pauses(config: &mut saga::Config) {
    config.min_pause = Duration::from_secs(3600);
    config.max_pause = config.min_pause;
}

pub(crate) async fn sagas(
    database: &Database,
    adjust: impl FnOnce(&mut saga::Config),
) -> (Sagas, Steps) {
    let mut config = trip();
    adjust(&mut config);
    let (steps, act) = Calls::new();
    (Sagas::start(database, config, act).await.unwrap(), steps)
}

pub(crate) async fn relay(
    database: &Database,
    adjust: impl FnOnce(&mut outbox::Config),
) -> (Relay, Batches) {
    let mut config = outbox::Config::new("broker");
    adjust(&mut config);
    let (batches, send) = Calls::new();
    (Relay::start(database, config, send).await.unwrap(), batches)
}
