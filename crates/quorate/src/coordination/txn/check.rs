//! Validates every branch of a transaction, including those that will not run.

use std::collections::BTreeSet;

use super::{Branch, Operation, Txn};
use crate::coordination::keys::copy;
use crate::coordination::{Keys, Refused};

impl Txn {
    /// Refuses empty keys, keys that may be written twice, and a transaction above the limits.
    pub(crate) fn check(&self) -> Result<(), Refused> {
        let mut counts = Counts::default();
        for branch in self.branches() {
            check_branch(branch, &mut counts)?;
        }

        if counts.range_conditions > RANGE_CONDITIONS_MAX {
            let ranges = counts.range_conditions;
            return Err(Refused::TooManyRanges { ranges, max: RANGE_CONDITIONS_MAX });
        }
        Ok(())
    }
}

/// The parts of a transaction, at all levels.
#[derive(Default)]
struct Counts {
    nested: usize,
    range_conditions: usize,
}

/// The keys that some operations may change.
#[derive(Default)]
struct Writes<'a> {
    put: BTreeSet<&'a [u8]>,
    deleted: Vec<&'a Keys>,
}

fn check_branch<'a>(branch: &'a Branch, counts: &mut Counts) -> Result<Writes<'a>, Refused> {
    for condition in &branch.when {
        if condition.range().is_some() {
            counts.range_conditions += 1;
        } else if condition.key().is_empty() {
            return Err(Refused::EmptyKey);
        }
    }

    let mut writes = Writes::default();
    let mut nested = Vec::new();
    for operation in &branch.then {
        match operation {
            Operation::Get(keys) | Operation::GetAt { keys, .. } => keys.check()?,
            Operation::Delete(keys) => {
                keys.check()?;
                writes.deleted.push(keys);
            }
            Operation::Put { key, .. }
            | Operation::SetValue { key, .. }
            | Operation::SetLease { key, .. } => writes.add_put(key)?,
            Operation::Nested(txn) => nested.push(check_nested(txn, counts)?),
        }
    }

    // A key that is both put and deleted counts as written twice, in either order.
    writes.check_not_deleted(&writes.put)?;
    for inner in nested {
        writes.add_nested(inner)?;
    }
    Ok(writes)
}

fn check_nested<'a>(txn: &'a Txn, counts: &mut Counts) -> Result<Writes<'a>, Refused> {
    // Count before descending, so that the limit also bounds the recursion.
    counts.nested += 1;
    if counts.nested > NESTED_MAX {
        return Err(Refused::TooManyNested { max: NESTED_MAX });
    }

    // Only one of the branches runs, so they may write the same keys.
    let mut all = Writes::default();
    for branch in txn.branches() {
        let writes = check_branch(branch, counts)?;
        all.put.extend(writes.put);
        all.deleted.extend(writes.deleted);
    }
    Ok(all)
}

impl<'a> Writes<'a> {
    fn add_put(&mut self, key: &'a [u8]) -> Result<(), Refused> {
        if key.is_empty() {
            return Err(Refused::EmptyKey);
        }
        let is_new = self.put.insert(key);
        if is_new { Ok(()) } else { Err(Refused::Twice(copy(key))) }
    }

    /// Adds the writes of a transaction that runs together with these. Deletions may overlap.
    fn add_nested(&mut self, inner: Self) -> Result<(), Refused> {
        self.check_not_deleted(&inner.put)?;
        inner.check_not_deleted(&self.put)?;

        for key in inner.put {
            self.add_put(key)?;
        }
        self.deleted.extend(inner.deleted);
        Ok(())
    }

    fn check_not_deleted(&self, put: &BTreeSet<&[u8]>) -> Result<(), Refused> {
        for keys in &self.deleted {
            if let Some(key) = put.range::<[u8], _>(keys.bounds()).next() {
                return Err(Refused::Twice(copy(key)));
            }
        }
        Ok(())
    }
}

/// Each nested transaction is compared with all deletions before it. At this depth, a command also
/// stays below the nesting limit of the codec.
const NESTED_MAX: usize = 128;

/// Each such condition may scan the whole store.
const RANGE_CONDITIONS_MAX: usize = 128;
