//! A saga that moves between processes, under any schedule of results, crashes and commands.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use quorate_transactions::saga::detached::{Rules, Saga, Stored};
use quorate_transactions::saga::{Config, Definition, Failure, Outcome, Resolution, SagaId, Task};
use quorate_transactions::{Barrier, Bytes, Gate, Instant, Operation};

/// A process, the stored saga, and the services.
struct Run {
    rules: Arc<Rules>,
    stored: Stored,
    saga: Saga,
    now: Instant,
    running: Vec<Task>,
    /// Each request that was ever sent. A copy may arrive at any later time.
    sent: Vec<Task>,
    barriers: BTreeMap<String, Barrier>,
}

impl Run {
    fn new() -> Self {
        let trip = Definition::new("trip").step("a", &[]).step("b", &[]).step("c", &["a"]);
        let mut config = Config::new([trip.pivot("p", &["b", "c"]).retryable("r", &["p"])]);
        config.step_attempts = 3;
        config.undo_attempts = 2;
        config.max_pause = config.min_pause;
        let rules = Rules::new(config, 2).unwrap();
        let stored = Stored {
            id: SagaId(1),
            definition: rules.newest("trip").unwrap(),
            input: Bytes::new(),
            changes: Vec::new(),
            attempts: Bytes::new(),
        };
        let now = Instant::default();
        let saga = Saga::decode(&rules, stored.clone(), now).unwrap();
        Self {
            rules,
            stored,
            saga,
            now,
            running: Vec::new(),
            sent: Vec::new(),
            barriers: BTreeMap::new(),
        }
    }

    fn advance(&mut self) {
        self.now = self.now + Duration::from_millis(60);
        let tasks = self.saga.advance(self.now);
        self.write();
        self.sent.extend(tasks.clone());
        self.running.extend(tasks);
    }

    fn write(&mut self) {
        self.stored.changes.extend(self.saga.changes_from(self.stored.changes.len()));
        self.stored.attempts = self.saga.encode_attempts(self.now);
    }

    fn crash(&mut self) {
        self.saga = Saga::decode(&self.rules, self.stored.clone(), self.now).unwrap();
        assert_eq!(self.saga.encode_attempts(self.now), self.stored.attempts);
        self.running.clear();
    }

    fn command(&mut self, number: usize) {
        self.crash();
        _ = match number % 4 {
            0 => self.saga.cancel(),
            1 => self.saga.park(),
            _ => self.saga.resume(Resolution::Retry),
        };
        self.write();
    }

    /// Lets the service of `task` handle it. A refusal is stored, as by a guard.
    fn serve(&mut self, task: &Task, refuses: bool) -> Result<Bytes, Failure> {
        let barrier = self.barriers.entry(task.step().to_owned()).or_default();
        if refuses && task.step() != "r" && *barrier == Barrier::default() {
            _ = barrier.enter(Operation::Cancel);
        }
        match barrier.enter(if task.is_undo() { Operation::Cancel } else { Operation::Try }) {
            Gate::Suspended => Err(Failure::Refused("no".into())),
            _ => Ok("yes".into()),
        }
    }

    fn act(&mut self, action: u8, number: usize) {
        match action {
            0..=7 if !self.running.is_empty() => {
                let task = self.running.remove(number % self.running.len());
                let result =
                    if action < 2 { Err(Failure::Unknown) } else { self.serve(&task, action == 2) };
                self.saga.complete(self.now, &task, result, None);
            }
            8 | 9 => self.crash(),
            10 => self.command(number),
            11 => drop(self.serve(&self.sent[number % self.sent.len()].clone(), false)),
            _ => self.advance(),
        }
    }
}

proptest! {
    #[test]
    fn any_schedule_leaves_all_effects_or_none(
        actions in prop::collection::vec((0..15_u8, 0..60_usize), 0..60),
    ) {
        let mut run = Run::new();
        run.advance();
        for (action, number) in actions {
            run.act(action, number);
        }
        for _ in 0..100 {
            run.advance();
            if run.saga.is_parked() && run.running.is_empty() {
                run.command(RETRY);
            }
            run.act(SUCCEED, 0);
        }
        for task in run.sent.clone() {
            _ = run.serve(&task, false);
        }
        let gates = run.barriers.values_mut().map(|barrier| barrier.enter(Operation::Cancel));
        let effects = gates.filter(|gate| *gate == Gate::Run).count();
        let end = (run.saga.outcome(), effects);
        prop_assert!(matches!(end, (Some(Outcome::Done(_)), 5) | (Some(Outcome::Undone(_)), 0)));
    }
}

#[test]
fn the_stored_bytes_are_those_of_version_1() {
    let mut run = Run::new();
    run.advance();
    run.act(SUCCEED, 0);
    run.saga.complete(run.now, &run.running[0], Err(Failure::Unknown), Some("down".into()));
    run.advance();
    assert_eq!(run.stored.changes, [&b"\x01\x01\x00\x00\x03yes"[..]]);
    assert_eq!(
        run.stored.attempts,
        b"\x01\x01\x01\x00\x00\x28\x04down\x02\x01\x01\x00\x00\x00"[..]
    );
}

const SUCCEED: u8 = 7;
const RETRY: usize = 2;
