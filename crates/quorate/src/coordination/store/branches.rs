//! Chooses the branches of a transaction and of those nested in it.
//!
//! All conditions see the store before the transaction. The chosen operations therefore form one
//! flat list before the first of them runs. Afterwards, their results are nested again.

use super::Store;
use crate::coordination::txn::Operation;
use crate::coordination::{Applied, Compare, Done, Refused, Txn};

/// The branch that a transaction has taken.
struct Choice {
    /// Whether it is the first branch.
    succeeded: bool,
    operations: Vec<Operation>,
}

enum Step {
    /// The next operation of the flat list.
    Operation,
    Nested {
        succeeded: bool,
        steps: Vec<Self>,
    },
}

impl Store {
    /// Returns whether all `conditions` are true at the newest revision.
    #[must_use]
    pub fn are_true(&self, conditions: &[Compare]) -> bool {
        conditions.iter().all(|condition| self.is_true(condition))
    }

    pub(super) fn apply_txn(&mut self, txn: Txn) -> Result<Applied, Refused> {
        txn.check()?;
        // A ticket that has been first in its queue stays first for as long as it is there.
        if let Some(lost) = txn.locks.iter().find(|ticket| !self.is_queued(ticket)) {
            return Err(Refused::LockLost(lost.name.clone()));
        }
        let Choice { succeeded, operations } = self.choose(txn);

        // Most transactions are flat already, and need not allocate further lists.
        let results = if operations.iter().any(|it| matches!(it, Operation::Nested(_))) {
            let mut flat = Vec::new();
            let steps = self.flatten(operations, &mut flat);
            nest_results(steps, &mut self.write(flat)?.into_iter())
        } else {
            self.write(operations)?
        };
        Ok(Applied { succeeded, revision: self.revision(), results })
    }

    /// Takes the first branch whose conditions all hold.
    fn choose(&self, txn: Txn) -> Choice {
        let mut branches = txn.into_branches();
        let taken = branches.iter().position(|branch| self.are_true(&branch.when));
        let operations = match taken {
            Some(position) => branches.swap_remove(position).then,
            None => Vec::new(),
        };
        Choice { succeeded: taken == Some(0), operations }
    }

    /// Appends `operations` to `flat`, with the chosen operations in place of each nested
    /// transaction.
    fn flatten(&self, operations: Vec<Operation>, flat: &mut Vec<Operation>) -> Vec<Step> {
        let mut steps = Vec::with_capacity(operations.len());
        for operation in operations {
            if let Operation::Nested(inner) = operation {
                let Choice { succeeded, operations } = self.choose(*inner);
                steps.push(Step::Nested { succeeded, steps: self.flatten(operations, flat) });
            } else {
                steps.push(Step::Operation);
                flat.push(operation);
            }
        }
        steps
    }

    fn is_true(&self, condition: &Compare) -> bool {
        let Some(keys) = condition.range() else {
            return condition.holds_for(self.keys.get(condition.key(), self.revision()));
        };

        // A range without keys counts as one missing key.
        let mut entries = self.keys.range(&keys, self.revision());
        let first = entries.next();
        condition.holds_for(first) && entries.all(|entry| condition.holds_for(Some(entry)))
    }
}

fn nest_results(steps: Vec<Step>, flat: &mut impl Iterator<Item = Done>) -> Vec<Done> {
    let mut results = Vec::with_capacity(steps.len());
    for step in steps {
        results.push(match step {
            Step::Operation => flat.next().expect("each operation has a result"),
            Step::Nested { succeeded, steps } => {
                Done::Nested { succeeded, results: nest_results(steps, flat) }
            }
        });
    }
    results
}
