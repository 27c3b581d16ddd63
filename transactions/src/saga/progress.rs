//! The state of each step of a saga, as a line or as a tree.

use std::fmt;
use std::sync::Arc;

use super::definition::Graph;
use super::{Executor, Outcome, SagaId};

/// The state of a saga. It has no steps if the executor lacks its definition.
///
/// `{}` prints one line, such as `flight=done card=started outcome=running`. `{:#}` draws a tree,
/// in which each step is below the last one that it comes after:
///
/// ```text
/// saga 17: undone
/// |-- flight: undone
/// `-- hotel: undone
///     `-- card: failed, also after flight
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Progress {
    id: SagaId,
    graph: Arc<Graph>,
    states: Vec<StepState>,
    outcome: Option<Outcome>,
}

/// The state of a step. It does not change while the undo of the step runs.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum StepState {
    /// The step has not started.
    #[default]
    Waiting,
    /// The step runs, or waits for its next attempt.
    Started,
    /// The step has succeeded.
    Done,
    /// The step was refused, or has used up its attempts.
    Failed,
    /// The undo has succeeded.
    Undone,
    /// The undo has used up its attempts.
    UndoFailed,
    /// An operator has skipped the undo.
    Skipped,
}

impl Executor {
    /// Returns the state of the saga `id`, or `None` if it is unknown. The last changes of its
    /// steps may not be durable yet.
    #[must_use]
    pub fn progress(&self, id: SagaId) -> Option<Progress> {
        let (graph, states) = if let Some(saga) = self.open.get(&id) {
            (Arc::clone(&saga.graph), saga.steps.iter().map(|step| step.state).collect())
        } else {
            let (saga, ..) = self.known.get(&id)?;
            let graph = self.graphs.iter().find(|it| it.hash == saga.hash);
            let graph = graph.filter(|it| it.steps.len() == saga.states.len());
            (graph.cloned().unwrap_or_default(), saga.states.clone())
        };
        Some(Progress { id, graph, states, outcome: self.outcome(id) })
    }
}

impl Progress {
    /// Returns the name and the state of each step, in the order of the definition.
    pub fn steps(&self) -> impl Iterator<Item = (&str, StepState)> {
        self.graph.steps.iter().map(|step| step.name.as_str()).zip(self.states.iter().copied())
    }

    /// Returns the outcome, or `None` while the saga is running.
    #[must_use]
    pub const fn outcome(&self) -> Option<&Outcome> {
        self.outcome.as_ref()
    }

    /// Draws the steps. A stack replaces recursion, because a saga may be thousands of steps deep.
    fn draw(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = &self.graph.steps;
        let mut stack = Vec::new();
        let push_children = |stack: &mut Vec<_>, parent: Option<&usize>, indent: &str| {
            let children = (0..steps.len()).rev().filter(|it| steps[*it].after.last() == parent);
            stack.extend(children.enumerate().map(|(n, step)| (step, n == 0, indent.to_owned())));
        };
        push_children(&mut stack, None, "");
        while let Some((index, is_last, indent)) = stack.pop() {
            let (branch, below) = if is_last { ("`-- ", "    ") } else { ("|-- ", "|   ") };
            write!(f, "\n{indent}{branch}{}: {}", steps[index].name, self.states[index])?;
            let mut others = steps[index].after.iter().rev().skip(1).rev();
            others.try_for_each(|other| write!(f, ", also after {}", steps[*other].name))?;
            push_children(&mut stack, Some(&index), &(indent + below));
        }
        Ok(())
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let outcome = self.outcome.as_ref().map_or("running", |outcome| match outcome {
            Outcome::Done(_) => "done",
            Outcome::Undone(_) => "undone",
            Outcome::Parked => "parked",
        });
        if f.alternate() {
            write!(f, "saga {}: {outcome}", self.id.0)?;
            return self.draw(f);
        }
        self.steps().try_for_each(|(name, state)| write!(f, "{name}={state} "))?;
        write!(f, "outcome={outcome}")
    }
}

impl fmt::Display for StepState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = ["waiting", "started", "done", "failed", "undone", "undo-failed", "skipped"];
        f.write_str(names[*self as usize])
    }
}
