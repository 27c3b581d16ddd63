//! A function with the rules of `quorate-postgres`, under any results, commands and crashes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{select, try_join};
use proptest::prelude::*;
use quorate_core::Instant;
use quorate_transactions::saga::detached::{self, Digest, Rules, Stored};
use quorate_transactions::saga::flow::{Clock, Reply, Signal, Start};
use quorate_transactions::saga::{Config, Failure, Outcome, Resolution, SagaId, Task};
use quorate_transactions::workflow::internal::{Outgoing, Registry};
use quorate_transactions::workflow::{Cause, Failed};

use super::services::{Saga, Services, plain, undoable};
use super::stories::functions;

struct Replica {
    registry: Arc<Registry>,
    rules: Arc<Rules>,
    stored: Stored,
    saga: detached::Saga,
    tasks: Vec<Task>,
    now: Instant,
}

/// Returns whether the step `c` has won its race.
async fn trip(saga: Saga, (): ()) -> Result<bool, Failed> {
    saga.set_deadline(Duration::from_secs(40));
    try_join(undoable(&saga, "a"), plain(&saga, "b")).await?;
    let race = select(undoable(&saga, "c"), saga.signal::<()>("ok").within(Duration::from_secs(3)));
    let has_won = matches!(race.await, futures::future::Either::Left((Ok(_), _)));
    plain(&saga, "pivot").pivot().await?;
    Ok(has_won)
}

impl Replica {
    fn new(services: &Services) -> Self {
        let registry = functions(services, trip).into_registry().unwrap();
        let mut config = Config::new(registry.definitions());
        config.step_attempts = 2;
        config.undo_attempts = 2;
        config.max_pause = Duration::from_secs(1);

        let rules = Rules::new(config, 2).unwrap();
        let stored = Stored {
            id: SagaId(1),
            definition: rules.newest("trip").unwrap(),
            input: Start::new("1", 0, Bytes::new(), None).encode(),
            changes: Vec::new(),
            attempts: Bytes::new(),
        };
        let now = Instant::default();
        let saga = detached::Saga::decode(&rules, stored.clone(), now).unwrap();
        Self { registry, rules, stored, saga, tasks: Vec::new(), now }
    }

    fn advance_and_write(&mut self) {
        self.now = self.now + Duration::from_secs(1);
        self.saga.set_clock(Clock { now: self.now, wall: self.now }, self.now);
        self.tasks.extend(self.saga.advance(self.now));
        assert!(self.saga.next_attempt().is_none_or(|at| at > self.now), "the driver would spin");

        self.stored.changes = self.saga.changes_from(0).collect();
        self.stored.attempts = self.saga.encode_attempts(self.now);
        let cause = Digest::of(self.stored.attempts.clone()).cause;
        assert!(matches!(cause, None | Some(Cause::Step | Cause::Crashes)), "{cause:?}");
    }

    /// The running attempts take effect, but their results are lost.
    fn crash(&mut self) {
        for task in self.tasks.drain(..) {
            self.registry.perform(task).now_or_never();
        }
        self.saga = detached::Saga::decode(&self.rules, self.stored.clone(), self.now).unwrap();
    }

    fn complete(&mut self, choice: usize, loses_answer: bool) {
        if self.tasks.is_empty() {
            return;
        }
        let task = self.tasks.remove(choice % self.tasks.len());
        match self.registry.perform(task.clone()).now_or_never().unwrap() {
            Reply::Turn(result) => self.saga.complete_turn(self.now, Ok(result.unwrap())),
            Reply::Attempt(result) => {
                let result = if loses_answer { Err(Failure::Unknown) } else { result };
                self.saga.complete(self.now, &task, result, None);
            }
        }
    }
}

#[test]
fn the_attempts_of_a_parked_function_keep_their_bytes() {
    let causes = [
        Cause::Step,
        Cause::Changed,
        Cause::Function,
        Cause::TooLarge,
        Cause::HistoryFull,
        Cause::Crashes,
        Cause::Corrupt,
    ];
    let mut replica = Replica::new(&Services::default());
    for (number, cause) in (0_u8..).zip(causes) {
        // The next turn has 3 failures, 4 unanswered attempts, and the last error `e`.
        let stored = Bytes::from(vec![2, 0, 1, number, 1, 3, 4, 0, 0, 1, b'e']);
        assert_eq!(Digest::of(stored.clone()), Digest { taken_signals: 0, cause: Some(cause) });

        replica.stored.attempts = stored.clone();
        replica.crash();
        assert!(replica.saga.is_parked_as_whole());
        assert_eq!(replica.saga.encode_attempts(replica.now), stored);
    }
}

#[test]
fn a_start_with_a_trace_keeps_its_bytes() {
    let start = Start {
        id: "1".into(),
        salt: 9,
        traceparent: "p".into(),
        tracestate: "s".into(),
        input: "i".into(),
    };
    let stored = Bytes::from_static(b"\x01\x011\x09\x01p\x01si");
    assert_eq!(start.encode(), stored);
    assert_eq!(Start::decode(stored), Ok(start));
}

proptest! {
    #[test]
    fn any_schedule_leaves_the_effects_that_the_result_names(
        schedule in prop::collection::vec((0..30_u8, 0..3_usize), 0..120),
    ) {
        let services = Services::default();
        let mut replica = Replica::new(&services);
        let signal = Outgoing::new("ok", "", (), 1).unwrap().signal;
        for (action, choice) in schedule {
            match action {
                0 if choice == 0 => _ = replica.saga.cancel(),
                1 => _ = replica.saga.park(),
                2 | 3 => _ = replica.saga.resume(Resolution::Retry),
                4 => replica.saga.receive(Signal { at: replica.now, ..signal.clone() }),
                5 | 6 => replica.crash(),
                7..20 => replica.complete(choice, action < 11),
                _ => replica.advance_and_write(),
            }
        }
        for _ in 0..40 {
            _ = replica.saga.resume(Resolution::Retry);
            replica.advance_and_write();
            replica.complete(0, false);
        }

        let effects = services.effects();
        let has = |sign, name| effects.contains(&format!("{sign}{name}"));
        let stays = |name| has('+', name) && !has('-', name);
        let expected = match replica.saga.outcome() {
            // The byte of `true`.
            Some(Outcome::Done(output)) => [true, output[..] == [0xc3], true],
            Some(Outcome::Undone(_)) => [false; 3],
            other => panic!("{other:?} after {effects}: {:?}", replica.saga.summary()),
        };
        prop_assert_eq!(["a", "c", "pivot"].map(stays), expected, "{}", effects);
    }
}
