//! A function gets any results, signals and commands, and is restored from its own bytes or from
//! changed ones. Nothing may panic, and its own bytes must always read back.

#![no_main]

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{select, try_join};
use libfuzzer_sys::fuzz_target;
use quorate_core::Instant;
use quorate_transactions::saga::Resolution::{Forward, Retry, Skip, Undo};
use quorate_transactions::saga::detached::{self, Rules, Stored};
use quorate_transactions::saga::flow::{Clock, Reply, Signal, Start};
use quorate_transactions::saga::{Config, Failure, SagaId, Task};
use quorate_transactions::workflow::internal::StoredHistory;
use quorate_transactions::workflow::{Failed, Functions, Saga};

fuzz_target!(|input: &[u8]| {
    let registry = Functions::new().with("s", trip).into_registry().expect("the name is valid");
    let mut config = Config::new(registry.definitions());
    config.step_attempts = 2;
    config.undo_attempts = 2;
    let rules = Rules::new(config, 3).expect("the settings are valid");
    let mut stored = Stored {
        id: SagaId(1),
        definition: rules.newest("s").expect("the function has this name"),
        input: Start::new("1", 0, Bytes::new(), None).encode(),
        changes: Vec::new(),
        attempts: Bytes::new(),
    };
    let mut now = Instant::default();
    let mut saga = detached::Saga::decode(&rules, stored.clone(), now).expect("the saga is new");
    let mut tasks = Vec::<Task>::new();

    for step in input.chunks_exact(3) {
        let [kind, first, second] = [step[0], step[1], step[2]].map(usize::from);
        match kind % 16 {
            0 => drop(if first % 4 == 0 { saga.cancel() } else { saga.park() }),
            1 => drop(saga.resume([Retry, Skip, Forward, Undo][first % 4])),
            2 => saga.receive(Signal {
                name: "ok".into(),
                key: "".into(),
                value: "".into(),
                at: now,
            }),

            // A task ends, perhaps with a failure.
            3..10 if !tasks.is_empty() => {
                let task = tasks.remove(first % tasks.len());
                let error =
                    [Failure::Unknown, Failure::Refused("no".into())].get(second % 8).cloned();
                match registry.perform(task.clone()).now_or_never().expect("no step waits") {
                    Reply::Turn(result) => saga.complete_turn(now, result),
                    Reply::Attempt(result) => {
                        saga.complete(now, &task, error.map_or(result, Err), None)
                    }
                }
            }

            // Another replica takes the saga over.
            10 => {
                stored.changes = saga.changes_from(0).collect();
                stored.attempts = saga.encode_attempts(now);
                let own =
                    detached::Saga::decode(&rules, stored.clone(), now).expect("it reads back");
                saga = detached::Saga::decode(&rules, damaged(stored.clone(), step), now)
                    .unwrap_or(own);
                tasks.clear();
            }

            // Time passes.
            _ => {
                now = now + Duration::from_millis(step[1].into());
                saga.set_clock(Clock { now, wall: now }, now);
                tasks.extend(saga.advance(now));
            }
        }
        _ = (saga.summary(), saga.outcome(), saga.next_attempt());
    }
});

async fn trip(saga: Saga, (): ()) -> Result<(), Failed> {
    let step = |name| saga.step(name, async |_, ()| Ok(()), &());
    let undoable = |name| step(name).undo(async |_, (), _| Ok(()));
    saga.set_deadline(Duration::from_secs(5));

    try_join(undoable("a"), step("b")).await?;
    select(undoable("c"), saga.signal::<()>("ok").within(Duration::from_secs(1))).await;
    step("pivot").pivot().await?;
    step("d").await
}

/// Changes one byte, and reads the result as a history.
fn damaged(mut stored: Stored, step: &[u8]) -> Stored {
    let part = match usize::from(step[0] / 16) {
        15 => &mut stored.input,
        index => stored.changes.get_mut(index).unwrap_or(&mut stored.attempts),
    };
    let mut bytes = part.to_vec();
    bytes[usize::from(step[1]) % part.len()] = step[2] % 10;
    *part = bytes.into();

    let history = StoredHistory::decode("s", stored.input.clone(), stored.changes.concat().into());
    _ = history.map(|history| history.entries());
    stored
}
