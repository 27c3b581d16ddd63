//! Checks of complete histories.

use std::fmt;

use crate::check::{Linearizable, Model, Verdict};
use crate::history::History;

/// Checks the history of a run, without access to the nodes.
///
/// A pair of a name and a closure is a judge, too: `("no stale read", |history| ..)`.
pub trait Judge<O, R>: Send + Sync {
    /// Returns the name of the law. Failures with equal names are reported as one.
    fn name(&self) -> &str;

    /// Judges a history.
    ///
    /// # Errors
    ///
    /// Why no correct system can have this history.
    fn judge(&self, history: &History<O, R>) -> Result<(), String>;
}

/// The verdict [`Unknown`](Verdict::Unknown) counts as a failure: the budget is too small to check
/// the history.
impl<M> Judge<M::Operation, M::Return> for Linearizable<M>
where
    M: Model<Operation: fmt::Display, Return: fmt::Display> + Send + Sync,
{
    fn name(&self) -> &str {
        "linearizable"
    }

    fn judge(&self, history: &History<M::Operation, M::Return>) -> Result<(), String> {
        match self.check(history) {
            Verdict::Linearizable => Ok(()),
            Verdict::Violation(why) => Err(why.to_string()),
            Verdict::Unknown { spent } => Err(format!("undecided after {spent} steps")),
        }
    }
}

impl<O, R, F> Judge<O, R> for (&'static str, F)
where
    F: Fn(&History<O, R>) -> Result<(), String> + Send + Sync,
{
    fn name(&self) -> &str {
        self.0
    }

    fn judge(&self, history: &History<O, R>) -> Result<(), String> {
        (self.1)(history)
    }
}
