//! Steps that behave as their names say, at services with barriers.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_transactions::workflow::{self, StepCall, StepError};
use quorate_transactions::{Barrier, Gate, Operation};

pub(super) type Saga = workflow::Saga<Services>;
pub(super) type Step = workflow::Step<Services>;

#[derive(Clone, Debug, Default)]
pub(super) struct Services(pub(super) Arc<Mutex<Books>>);

#[derive(Debug, Default)]
pub(super) struct Books {
    barriers: BTreeMap<String, Barrier>,
    effects: Vec<String>,
    /// Ends the failures of the steps `silent` and `sticky`.
    pub(super) is_repaired: bool,
}

impl Services {
    /// Returns the steps and the compensations that have taken effect, such as `+a +b -b`.
    pub(super) fn effects(&self) -> String {
        self.0.lock().effects.join(" ")
    }

    fn enter(&self, step: &Step, operation: Operation, sign: char) {
        let mut books = self.0.lock();
        if books.barriers.entry(step.barrier_key()).or_default().enter(operation) == Gate::Run {
            books.effects.push(format!("{sign}{}", step.name()));
        }
    }
}

pub(super) fn plain<'a>(saga: &'a Saga, name: &str) -> StepCall<'a, Services, u64, u64> {
    saga.step(name, act, &1)
}

pub(super) fn undoable<'a>(saga: &'a Saga, name: &str) -> StepCall<'a, Services, u64, u64> {
    plain(saga, name).undo(undo)
}

/// Doubles its input.
pub(super) async fn act(step: Step, input: u64) -> Result<u64, StepError> {
    if step.name() == "refused" {
        return Err(StepError::refused("sold out"));
    }
    step.state().enter(&step, Operation::Try, '+');

    let is_repaired = step.state().0.lock().is_repaired;
    match step.name() {
        "silent" if !is_repaired => return Err("no answer".into()),
        "hanging" => pending().await,
        "slow" => tokio::time::sleep(Duration::from_secs(10)).await,
        _ => {}
    }
    Ok(2 * input)
}

pub(super) async fn undo(step: Step, input: u64, output: Option<u64>) -> Result<(), StepError> {
    assert!(output.is_none_or(|output| output == 2 * input));
    if step.name() == "sticky" && !step.state().0.lock().is_repaired {
        return Err("down".into());
    }
    step.state().enter(&step, Operation::Cancel, '-');
    Ok(())
}
