//! A detached saga gets any results and commands, and is restored from its own bytes or from
//! changed ones. It must not panic, and its own bytes must always read back.

#![no_main]

use std::time::Duration;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate_core::Instant;
use quorate_transactions::saga::Resolution::{Forward, Retry, Skip, Undo};
use quorate_transactions::saga::detached::{Rules, Saga, Stored};
use quorate_transactions::saga::{Config, Definition, Failure, SagaId};

fuzz_target!(|input: &[u8]| {
    let definition = Definition::new("s").step("a", &[]).step("b", &[]).step("c", &["a"]);
    let mut config = Config::new([definition.pivot("p", &["b", "c"]).retryable("r", &["p"])]);
    config.step_attempts = 2;
    config.undo_attempts = 2;
    let rules = Rules::new(config, 2).expect("the settings are valid");
    let mut stored = Stored {
        id: SagaId(1),
        definition: rules.newest("s").expect("the definition has this name"),
        input: Bytes::new(),
        changes: Vec::new(),
        attempts: Bytes::new(),
    };
    let mut now = Instant::default();
    let mut saga = Saga::decode(&rules, stored.clone(), now).expect("a new saga is valid");
    let mut tasks = Vec::new();

    for step in input.chunks_exact(3) {
        let [kind, first, second] = [step[0], step[1], step[2]].map(usize::from);
        match kind % 8 {
            0 => drop(if first % 2 == 0 { saga.cancel() } else { saga.park() }),
            1 => drop(saga.resume([Retry, Skip, Forward, Undo][first % 4])),
            2 | 3 if !tasks.is_empty() => {
                let errors = [Failure::Unknown, Failure::Refused("no".into())];
                let result = errors.get(second % 5).cloned().map_or(Ok("out".into()), Err);
                saga.complete(now, &tasks.remove(first % tasks.len()), result, None);
            }
            4 | 5 => {
                stored.changes = saga.changes_from(0).collect();
                stored.attempts = saga.encode_attempts(now);
                saga = Saga::decode(&rules, stored.clone(), now).expect("own bytes read back");
                if kind % 8 == 5 {
                    let part = stored.changes.get_mut(kind / 8).unwrap_or(&mut stored.attempts);
                    let mut bytes = part.to_vec();
                    bytes[first % part.len()] = step[2];
                    *part = bytes.into();
                    saga = Saga::decode(&rules, stored.clone(), now).unwrap_or(saga);
                }
                tasks.clear();
            }
            _ => {
                now = now + Duration::from_millis(step[1].into());
                tasks.extend(saga.advance(now));
            }
        }
        _ = (saga.summary(), saga.outcome(), saga.next_attempt());
    }
});
