//! One order, and the progress of its saga.

use quorate_transactions::{Barrier, Operation};
use serde::{Deserialize, Serialize};

use super::{NewOrder, Refusal, Step};
use crate::clock::WallTime;

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Order {
    pub(crate) number: u64,
    pub(crate) request: NewOrder,
    /// At the price of the moment at which the order was placed.
    pub(crate) total: u64,
    pub(crate) placed_at: WallTime,
    /// The parcels that have left. The audit checks that this is at most 1.
    pub(crate) shipments: u32,
    /// Why the saga has turned back.
    pub(crate) refusal: Option<Refusal>,
    /// The [`Barrier`] of each step.
    barriers: [u8; 4],
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum OrderState {
    Open,
    Shipped,
    Cancelled,
}

impl Order {
    pub(super) fn new(number: u64, request: NewOrder, total: u64, placed_at: WallTime) -> Self {
        let barriers = [Barrier::default().into(); 4];
        Self { number, request, total, placed_at, shipments: 0, refusal: None, barriers }
    }

    pub(super) fn set_barrier(&mut self, step: Step, barrier: Barrier) {
        self.barriers[step as usize] = barrier.into();
    }

    /// Makes a refusal final. A second worker then gets it too, and turns back at the same step.
    pub(super) fn refuse(&mut self, step: Step, refusal: Refusal) {
        self.refusal = Some(refusal);
        self.set_barrier(step, barrier_after(Operation::Cancel));
    }

    pub(crate) fn state(&self) -> OrderState {
        if self.is_in_effect(Step::Settle) {
            OrderState::Shipped
        } else if self.refusal.is_some() && !Step::ALL.iter().any(|step| self.is_in_effect(*step)) {
            OrderState::Cancelled
        } else {
            OrderState::Open
        }
    }

    pub(super) fn barrier(&self, step: Step) -> Barrier {
        Barrier::try_from(self.barriers[step as usize]).unwrap_or_default()
    }

    /// Returns whether a correct saga may send this request. Only a refusal turns a saga back.
    pub(super) fn allows(&self, step: Step, operation: Operation) -> bool {
        if operation != Operation::Try {
            return self.refusal.is_some();
        }
        let is_repeat = self.barrier(step) != Barrier::default();
        let mut earlier = Step::ALL.into_iter().take_while(|earlier| *earlier != step);
        is_repeat || earlier.all(|earlier| self.is_in_effect(earlier))
    }

    /// Returns whether the step has run, and is not undone.
    pub(super) fn is_in_effect(&self, step: Step) -> bool {
        self.barrier(step) == barrier_after(Operation::Try)
    }
}

fn barrier_after(operation: Operation) -> Barrier {
    let mut barrier = Barrier::default();
    _ = barrier.enter(operation);
    barrier
}
