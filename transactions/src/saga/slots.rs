//! Limits the attempts that run concurrently. Each step has a queue, and the queues take turns.

use std::collections::{BTreeMap, VecDeque};

use super::definition::hash;
use super::{Config, Task};

/// The tasks that wait for a slot. Their number is bounded, because a step of a saga has at most
/// one attempt at a time.
///
/// # Invariants
///
/// A lane is in `turns`, once, exactly if it has a waiting task and is below its limit.
#[derive(Debug)]
pub(super) struct Slots {
    free: usize,
    max_per_lane: usize,
    lanes: BTreeMap<LaneId, Lane>,
    turns: VecDeque<LaneId>,
}

impl Slots {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            free: config.max_running.max(1),
            max_per_lane: config.max_running_per_step.max(1),
            lanes: BTreeMap::new(),
            turns: VecDeque::new(),
        }
    }

    /// Queues a task behind the others of its step.
    pub(super) fn push(&mut self, task: Task) {
        let id = LaneId::of(&task);
        let lane = self.lanes.entry(id).or_default();
        if lane.waiting.is_empty() && lane.running < self.max_per_lane {
            self.turns.push_back(id);
        }
        lane.waiting.push_back(task);
    }

    /// Returns the next task that may run. It has a slot until [`release`](Self::release).
    pub(super) fn pop(&mut self) -> Option<Task> {
        if self.free == 0 {
            return None;
        }
        let id = self.turns.pop_front()?;
        let lane = self.lanes.get_mut(&id).expect("a lane stays while it has tasks");
        let task = lane.waiting.pop_front().expect("a lane with a turn has a task");
        self.free -= 1;
        debug_assert!(lane.running < self.max_per_lane, "a lane with a turn is below its limit");
        lane.running += 1;
        if !lane.waiting.is_empty() && lane.running < self.max_per_lane {
            self.turns.push_back(id);
        }
        Some(task)
    }

    /// Frees the slot of a task that [`pop`](Self::pop) has returned.
    pub(super) fn release(&mut self, task: &Task) {
        let id = LaneId::of(task);
        let lane = self.lanes.get_mut(&id).expect("a lane stays while it has tasks");
        if !lane.waiting.is_empty() && lane.running == self.max_per_lane {
            self.turns.push_back(id);
        }
        debug_assert!(lane.running > 0, "a task without a slot is released");
        lane.running -= 1;
        self.free += 1;

        // A function may name its steps after their data.
        if task.graph.is_function && lane.running == 0 && lane.waiting.is_empty() {
            self.lanes.remove(&id);
        }
    }
}

/// One step of one definition.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct LaneId {
    definition: u128,
    /// The index of the step in a graph, or the hash of its name in a function.
    step: u128,
}

impl LaneId {
    fn of(task: &Task) -> Self {
        let step = if task.graph.is_function {
            hash(&[task.step().as_bytes()])
        } else {
            task.index as u128
        };
        Self { definition: task.graph.hash, step }
    }
}

/// The tasks of one step of one definition, across all sagas.
#[derive(Debug, Default)]
struct Lane {
    running: usize,
    waiting: VecDeque<Task>,
}
