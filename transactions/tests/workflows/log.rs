//! The executor of functions, one task at a time: races, crashes and the stored bytes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use futures::FutureExt as _;
use quorate_core::{Instant, Output, Protocol as _, Wire as _};
use quorate_transactions::saga::flow::{Clock, Start};
use quorate_transactions::saga::{
    Config, Delivery, Executor, Outcome, Record, Resolution, SagaId, Task,
};
use quorate_transactions::workflow::internal::{Outgoing, Registry, result_of, saga_id};
use quorate_transactions::workflow::{Cause, Error, Failed, Functions, State, days};

use super::services::{Saga, Services, plain, undoable};
use super::stories::{FOREVER, functions, trip};
use crate::conformance::from_hex;

struct Process {
    config: Config,
    registry: Arc<Registry>,
    executor: Executor,
    log: Vec<Record>,
    tasks: VecDeque<Task>,
    now: Instant,
}

const ID: SagaId = SagaId(1);

impl Process {
    fn new(functions: Functions<Services>) -> Self {
        let registry = functions.into_registry().unwrap();
        let config = Config::new(registry.definitions());
        let now = Instant::default();
        let executor = Executor::new(config.clone(), [], now).unwrap();
        Self { config, registry, executor, log: Vec::new(), tasks: VecDeque::new(), now }
    }

    fn restart(&mut self) {
        let clock = Clock { now: self.now, wall: self.now };
        let writer = Some(self.log.len() as u64 + 2);
        self.executor =
            Executor::with_writer(self.config.clone(), writer, self.log.clone(), clock).unwrap();
        self.tasks.clear();
        self.drain();
    }

    /// Compacts the log. `restored` is the number of its records from before the last restart.
    fn drop_obsolete(&mut self, restored: usize) {
        let first_needed = usize::try_from(self.executor.first_needed().0).unwrap();
        if first_needed > 1 {
            self.log.drain(..restored + first_needed - 1);
        }
    }

    fn submit(&mut self, id: SagaId, input: u64) {
        let input = self.registry.encode_input("trip", input, 100).unwrap();
        let start = Start::new(&id.to_string(), 9, input, None);
        self.executor.submit(self.now, id, "trip", start.encode()).unwrap();
        self.drain();
    }

    fn signal(&mut self) {
        let signal = Outgoing::new("ok", "key", 14, 100).unwrap().signal;
        self.executor.signal(self.now, ID, signal).unwrap();
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(output) = self.executor.poll_output() {
            match output {
                Output::Persist { write, record } => {
                    self.log.push(record);
                    self.executor.handle_persisted(self.now, write);
                }
                Output::Deliver(Delivery::Run(task)) => self.tasks.push_back(task),
                _ => {}
            }
        }
    }

    /// Runs tasks until none is left, or `stops` says so for the next one.
    fn run_until(&mut self, mut stops: impl FnMut(&Task) -> bool) {
        self.executor.handle_timeout(self.now);
        self.drain();
        while self.tasks.front().is_some_and(|task| !stops(task)) {
            let task = self.tasks.pop_front().unwrap();
            let reply = self.registry.perform(task.clone()).now_or_never().unwrap();
            _ = self.executor.reply(self.now, &task, reply);
            self.drain();
        }
    }

    fn run(&mut self) -> State {
        self.run_until(|_| false);
        self.executor.status(ID).unwrap().state
    }
}

#[test]
fn the_time_of_its_arrival_decides_between_a_signal_and_a_timeout() {
    for (arrival_ms, state) in [(1000, State::Done), (1001, State::Undone)] {
        let mut process = Process::new(functions(&Services::default(), trip));
        process.submit(ID, 1000);
        process.run();
        process.now = process.now + Duration::from_millis(arrival_ms);
        process.signal();

        process.now = process.now + days(1);
        process.restart();
        assert_eq!(process.run(), state);
    }
}

#[test]
fn restarts_and_rewrites_do_not_extend_a_limit_of_attempts() {
    for rewrite_after in [0, 4096] {
        let limited = async |saga: Saga, _: u64| plain(&saga, "silent").attempts(20).await;
        let mut process = Process::new(functions(&Services::default(), limited));
        process.config.rewrite_after = rewrite_after;
        process.submit(ID, 0);

        let mut attempts = Vec::new();
        while process.executor.status(ID).unwrap().state != State::Undone && attempts.len() < 30 {
            let restored = process.log.len();
            process.restart();
            for _ in 0..2 {
                process.run_until(|task| {
                    attempts.extend((!task.is_turn()).then_some(task.attempt()));
                    false
                });
                process.now = process.now + Duration::from_secs(60);
            }
            process.drop_obsolete(restored);
        }
        assert_eq!(attempts, Vec::from_iter(1..=20));
    }
}

#[test]
fn a_loop_is_limited_only_by_the_bytes_of_its_history() {
    let long = async |saga: Saga, count: u64| {
        for _ in 0..count {
            plain(&saga, "a").await?;
        }
        Ok(count)
    };
    let mut process = Process::new(functions(&Services::default(), long));
    process.submit(ID, 5000);
    assert_eq!(process.run(), State::Done);
}

#[test]
fn a_turn_that_a_cancellation_overtakes_begins_no_pivot() {
    let services = Services::default();
    let mut process = Process::new(functions(&services, trip));
    process.submit(ID, FOREVER);
    process.run();
    process.signal();
    assert!(process.tasks[0].is_turn());

    process.executor.cancel(process.now, ID).unwrap();
    assert_eq!(process.run(), State::Undone);
    assert_eq!(services.effects(), "+flight -flight");
}

#[test]
fn a_cancellation_just_after_the_last_step_without_a_compensation_undoes_nothing() {
    let services = Services::default();
    let unmarked = async |saga: Saga, _: u64| {
        undoable(&saga, "flight").await?;
        plain(&saga, "card").await
    };
    let mut process = Process::new(functions(&services, unmarked));
    process.submit(ID, 0);
    process.run_until(|_| services.effects() == "+flight +card");

    process.executor.cancel(process.now, ID).unwrap();
    assert_eq!(process.run(), State::Done);
}

#[test]
fn only_the_saga_that_kills_its_process_is_parked() {
    for (fatal, culprit) in [("flight", 1), ("flight", 20), ("flight", 40), ("(function)", 20)] {
        let mut process = Process::new(functions(&Services::default(), trip));
        for id in 1..=40 {
            process.submit(SagaId(id), 0);
        }

        let is_fatal = |task: &Task| task.saga().0 == culprit && task.step() == fatal;
        let mut crashes = 0;
        for _ in 0..10 {
            // The crash comes before any other running attempt has a result.
            while !process.tasks.is_empty() && !process.tasks.iter().any(is_fatal) {
                let mut turns = 0..1;
                process.run_until(|_| turns.next().is_none());
            }
            crashes += usize::from(!process.tasks.is_empty());
            process.restart();
        }

        assert_eq!(crashes, 5);
        let open = Vec::from_iter(process.executor.statuses(None).map(|it| (it.id, it.state)));
        assert_eq!(open, [(culprit.to_string(), State::Parked(Cause::Crashes))]);
        process.executor.resume(process.now, SagaId(culprit), Resolution::Retry).unwrap();
        process.run();
        assert_eq!(process.executor.statuses(None).count(), 0);
    }
}

#[test]
fn restarts_park_no_saga_that_sleeps_or_gets_errors_or_is_slow() {
    let cases = async |saga: Saga, case: u64| match case {
        0 => saga.signal("ok").await,
        1 => plain(&saga, "silent").await,
        _ => plain(&saga, "slow").await,
    };
    for (case, uptime) in [(0, Duration::ZERO), (1, Duration::ZERO), (2, days(1))] {
        let mut process = Process::new(functions(&Services::default(), cases));
        process.submit(ID, case);
        for _ in 0..20 {
            process.run_until(|task| task.step() == "slow");
            process.now = process.now + uptime;
            process.run_until(|_| true);
            process.restart();
            assert_eq!(process.executor.parked().count(), 0, "case {case}");
        }
    }
}

#[test]
fn a_history_outlasts_rewrites_until_the_end_of_its_retention() {
    let mut process = Process::new(functions(&Services::default(), trip));
    process.config.rewrite_after = 0;
    process.submit(ID, FOREVER);
    process.signal();
    process.run();

    // Each restart adds an obsolete claim.
    let original = process.log.len();
    while process.executor.first_needed().0 == 0 {
        process.restart();
    }
    for _ in 0..original {
        process.log.remove(0);
        process.restart();
        // Only the history shows that this signal is a repeat.
        process.signal();
    }

    process.executor.handle_timeout(process.now + process.config.retention);
    assert_eq!(process.executor.status(ID), None);
}

#[test]
fn a_salvaged_saga_runs_nothing_until_an_operator_decides() {
    for (resolution, effects) in
        [(Resolution::Retry, "+flight +card"), (Resolution::Undo, "+flight -flight")]
    {
        let services = Services::default();
        let mut process = Process::new(functions(&services, trip));
        process.submit(ID, FOREVER);
        process.run();
        process.signal();

        process.log.remove(0);
        process.config.salvage = true;
        process.restart();
        assert_eq!(process.run(), State::Parked(Cause::Corrupt));
        process.executor.resume(process.now, ID, resolution).unwrap();
        process.run();
        assert_eq!(services.effects(), effects);
    }
}

#[test]
fn the_stored_bytes_ids_and_keys_of_functions_never_change() {
    let everything = async |saga: Saga, _: u64| {
        saga.set_deadline(days(2));
        saga.retire_patch("old");
        assert!(saga.is_patched("new"));
        undoable(&saga, "a").await?;
        plain(&saga, "silent").attempts(1).await.unwrap_err();
        saga.signal::<u64>("ok").within(days(1)).await?;
        plain(&saga, "b").await?;
        saga.sleep(Duration::ZERO).await;
        plain(&saga, "card").pivot().await?;
        plain(&saga, "c").await
    };
    let mut process = Process::new(functions(&Services::default(), everything));
    process.submit(ID, 5);
    process.run_until(|task| !task.is_turn());
    let key = process.tasks[0].key();
    for _ in 0..3 {
        process.restart();
    }
    process.signal();
    process.run();
    process.submit(SagaId(2), 5);
    process.run();
    process.now = process.now + days(2);
    process.run_until(|_| false);

    let mut written = format!("{key} {}\n", saga_id("trip", "order-17").unwrap());
    for record in &process.log {
        let mut bytes = BytesMut::new();
        record.encode(&mut bytes);
        written += &format!("{bytes:x} {record}\n");
    }
    let stored = include_str!("../vectors/functions.txt");
    assert_eq!(written, stored);

    let hex = stored.lines().skip(1).filter_map(|line| line.split(' ').next());
    assert!(hex.map(|hex| Record::decode(&mut from_hex(hex)).unwrap()).eq(process.log));
}

#[test]
fn the_changes_of_a_function_that_turns_back_keep_their_bytes() {
    let head = "03011d1c070202000000000000000000000000000000020106";
    // The turn drops the step 3, and returns the failure `x`.
    let turn = "05000100000103000001000178";
    for (change, text) in [("08", "turned back"), (turn, "turn after 1 inputs, fails")] {
        let stored = format!("{head}{change}");
        let record = Record::decode(&mut from_hex(&stored)).unwrap();
        assert_eq!(record.to_string(), format!("saga 2 change 6: {text} (owner=1 sequence=29)"));

        let mut bytes = BytesMut::new();
        record.encode(&mut bytes);
        assert_eq!(format!("{bytes:x}"), stored);
    }
}

#[test]
fn stored_failures_keep_their_meaning() {
    let cases = [
        ("refused\na\nb\nc", Failed::Refused { step: "a".into(), reason: "b\nc".into() }),
        ("exhausted\na\nb", Failed::Exhausted { step: "a".into(), last_error: "b".into() }),
        ("too large\na", Failed::TooLarge { step: "a".into() }),
        ("timed out\na", Failed::TimedOut { signal: "a".into() }),
        ("cancelled", Failed::Cancelled),
        ("expired", Failed::Expired),
        ("aborted\na\nb", Failed::aborted("a\nb")),
    ];
    for (stored, expected) in cases {
        let result = result_of::<()>(&Outcome::Undone(stored.into()));
        assert!(matches!(result, Some(Err(Error::Failed(it))) if it == expected), "{stored}");
    }
}

#[test]
fn a_parked_function_is_not_undone_while_its_pivot_runs() {
    let hasty = async |saga: Saga, _: u64| {
        tokio::select! {
            result = plain(&saga, "card").pivot() => result,
            result = saga.signal("ok") => result,
        }
    };
    let mut process = Process::new(functions(&Services::default(), hasty));
    process.submit(ID, 0);
    process.run_until(|task| task.step() == "card");
    process.tasks.clear();
    process.signal();

    assert_eq!(process.run(), State::Parked(Cause::Function));
    process.executor.resume(process.now, ID, Resolution::Undo).unwrap_err();
}

#[test]
fn a_function_that_still_blocks_after_a_command_is_parked_again() {
    let mut process = Process::new(functions(&Services::default(), trip));
    process.submit(ID, 0);
    process.tasks.clear();
    for _ in 0..2 {
        process.now = process.now + days(1);
        assert_eq!(process.run(), State::Parked(Cause::Function));
        process.executor.resume(process.now, ID, Resolution::Retry).unwrap();
    }
}

#[test]
fn a_signal_does_not_end_the_count_of_crashes() {
    let mut process = Process::new(functions(&Services::default(), trip));
    process.submit(ID, 0);
    for _ in 0..5 {
        process.restart();
    }
    process.signal();
    process.restart();
    assert_eq!(process.run(), State::Parked(Cause::Crashes));
}
