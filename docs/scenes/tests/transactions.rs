//! The scenes of the chapter "Changing several services together", and their sagas and logs.

mod durable_workflow;
mod idempotent_receiver;
mod outbox;
pub(crate) mod percolator;
mod saga;
mod snapshot_isolation;
mod tcc;
mod two_phase_commit;
mod two_phase_locking;

use std::time::Duration;

use quorate_book::Stage;
use quorate_core::{Bytes, Instant};
use quorate_sim::Disk;
use quorate_transactions::saga::{Config, Delivery, Executor, SagaId, Task};
use quorate_wal::{Index, Visible, Wal};

/// Returns a coordinator that has started the saga `name`.
fn start_saga(config: &Config, name: &str, lanes: &[&str]) -> Stage<Executor> {
    let mut stage =
        Stage::new(1, |_| Executor::new(config.clone(), [], Instant::default()).unwrap());
    stage.run(1);
    stage.begin(lanes);
    stage.with(1, |executor, now| executor.start(now, SagaId(1), name, Bytes::new())).unwrap();
    stage
}

/// Removes and returns the tasks that are ready.
fn take_tasks(stage: &mut Stage<Executor>) -> Vec<Task> {
    let mut tasks = Vec::new();
    for (_, delivery) in stage.delivered.drain(..) {
        if let Delivery::Run(task) = delivery {
            tasks.push(task);
        }
    }
    tasks
}

/// Returns the cost of a saga whose steps succeed, one after the other.
fn saga_cost(config: &Config, name: &str) -> String {
    let mut stage = start_saga(config, name, &[]);
    let mut calls = 0;
    while !stage.delivered.is_empty() {
        for task in take_tasks(&mut stage) {
            // The decision of TCC is only a record.
            if task.step() != "decide" {
                calls += 1;
            }
            stage.with(1, |executor, now| executor.complete(now, &task, Ok(Bytes::new()))).unwrap();
        }
    }
    format!("{calls} calls, and up to {} syncs", stage.cost.syncs)
}

pub(crate) fn open_log(disk: &Disk) -> Wal<Disk> {
    let mut config = quorate_wal::Config::default();
    config.seed = Some(1);
    config.segment_bytes = 1 << 16;
    Wal::open_on(disk.clone(), config).unwrap().0
}

pub(crate) fn durable_records(log: &Wal<Disk>, first: Index) -> Vec<Bytes> {
    let mut tail = log.tail(first, Visible::Durable);
    let mut records = Vec::new();
    while let Some((_, record)) = tail.next_timeout(Duration::ZERO).unwrap() {
        records.push(record);
    }
    records
}
