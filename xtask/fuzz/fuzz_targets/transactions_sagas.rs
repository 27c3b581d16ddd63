//! An executor gets any commands, and restarts from any sequence of records: its own ones, removed,
//! repeated, exchanged or changed. It must not panic, and each open saga must still be able to end.

#![no_main]

use std::time::Duration;

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use quorate_core::{Instant, Output, Protocol as _, Wire as _};
use quorate_transactions::saga::Resolution::{Abandon, Forward, Retry, Skip, Undo};
use quorate_transactions::saga::{
    Config, Definition, Delivery, Executor, Record, SagaId, StepError, Task,
};

fuzz_target!(|input: &[u8]| {
    let definition = Definition::new("s").step("a", &[]).step("b", &[]).step("c", &["a"]);
    let mut config = Config::new([definition.pivot("p", &["b", "c"]).retryable("r", &["p"])]);
    (config.step_attempts, config.undo_attempts, config.rewrite_after) = (2, 1, 20);
    (config.retention, config.owner) = (Duration::from_secs(20), 1);
    let mut now = Instant::default();
    let mut executor = Executor::new(config.clone(), [], now).expect("the settings are valid");
    let (mut log, mut tasks) = (Vec::new(), Vec::new());

    for step in input.chunks_exact(3) {
        let [kind, first, second] = [step[0], step[1], step[2]].map(usize::from);
        let id = SagaId(first as u128 % 3);
        match kind % 16 {
            0 => drop(executor.start(now, id, "s", "")),
            1 if second % 2 == 0 => drop(executor.cancel(now, id)),
            1 => drop(executor.park(now, id)),
            2 => drop(executor.resume(now, id, [Retry, Skip, Forward, Abandon, Undo][second % 5])),
            3 => now = now + Duration::from_millis(100 * first as u64),
            4..10 if !tasks.is_empty() => {
                let errors = [StepError::Unknown, StepError::Refused("no".into())];
                let result = errors.get(second % 6).cloned().map_or(Ok("out".into()), Err);
                _ = executor.complete(now, &tasks.remove(first % tasks.len()), result);
            }
            10..15 if !log.is_empty() => damage(&mut log, step),
            _ => {
                config.salvage = second % 4 != 0;
                let Ok(restarted) = Executor::new(config.clone(), log.clone(), now) else { return };
                executor = restarted;
                tasks.clear();
            }
        }
        executor.handle_timeout(now);
        drain(&mut executor, now, &mut log, &mut tasks);
        _ = executor.progress(id).map(|progress| format!("{progress} {progress:#}"));
    }

    for _ in 0..20 {
        now = now + Duration::from_secs(1);
        executor.handle_timeout(now);
        tasks.drain(..).for_each(|task| _ = executor.complete(now, &task, Ok("".into())));
        drain(&mut executor, now, &mut log, &mut tasks);
    }
    assert!((0..3).filter_map(|id| executor.progress(SagaId(id))).all(|it| it.outcome().is_some()));
});

fn damage(log: &mut Vec<Record>, step: &[u8]) {
    let [first, second] = [step[1], step[2]].map(|it| usize::from(it) % log.len());
    match step[0] % 16 {
        10 => drop(log.remove(first)),
        11 => log.insert(second, log[first].clone()),
        12 => log.swap(first, second),
        _ => {
            let mut bytes = BytesMut::new();
            log[first].encode(&mut bytes);
            let at = usize::from(step[2]) % bytes.len();
            bytes[at] = step[0] >> 4;
            Record::decode(&mut bytes.freeze()).into_iter().for_each(|it| log[first] = it);
        }
    }
}

/// Handles all outputs of the executor. Its writes are durable at once.
fn drain(executor: &mut Executor, now: Instant, log: &mut Vec<Record>, tasks: &mut Vec<Task>) {
    let mut outputs = 0..100_000;
    while let Some(output) = executor.poll_output() {
        outputs.next().expect("the executor stops producing outputs");
        match output {
            Output::Persist { write, record } => {
                log.push(record);
                executor.handle_persisted(now, write);
            }
            Output::Deliver(Delivery::Run(task)) => tasks.push(task),
            _ => {}
        }
    }
}
