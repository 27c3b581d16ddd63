//! The tombstones of rows, of ranges and of a whole partition, as one step function.
//!
//! ```text
//! deleted    a ------- 5 ------- c
//!                      b ------- 9 ------- d
//! steps      a: 5      b: 9                d: none
//! ```

use std::collections::BTreeMap;
use std::ops::{Range, RangeBounds};

use bytes::Bytes;

use super::Cell;

/// # Invariants
///
/// Each step differs from the one before it, so equal functions have equal steps. The last step
/// has no deletion.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct Deletions {
    steps: BTreeMap<Bytes, Option<Deletion>>,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Deletion {
    pub(crate) timestamp: i64,
    /// The second since 1970, from which `gc_grace_seconds` count.
    pub(crate) made_at: u64,
}

impl Deletions {
    pub(super) fn raise(&mut self, range: Range<Bytes>, deletion: Deletion) {
        // `None < Some`
        self.update(range, |present| present.max(Some(deletion)));
    }

    pub(super) fn remove(&mut self, range: Range<Bytes>, deletion: Deletion) {
        self.update(range, |present| present.filter(|it| *it != deletion));
    }

    pub(super) fn at(&self, key: &Bytes) -> Option<Deletion> {
        self.last_in(..=key)
    }

    /// Returns disjoint ranges in ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Range<Bytes>, Deletion)> {
        let steps = self.steps.iter().zip(self.steps.keys().skip(1));
        steps.filter_map(|((start, step), end)| step.map(|it| (start.clone()..end.clone(), it)))
    }

    fn update(
        &mut self,
        range: Range<Bytes>,
        change: impl Fn(Option<Deletion>) -> Option<Deletion>,
    ) {
        for bound in [&range.start, &range.end] {
            self.steps.insert(bound.clone(), self.at(bound));
        }
        let mut previous = self.last_in(..&range.start);
        let mut redundant = Vec::new();
        for (key, step) in self.steps.range_mut(range.start..=range.end.clone()) {
            if *key < range.end {
                *step = change(*step);
            }
            if *step == previous {
                redundant.push(key.clone());
            }
            previous = *step;
        }
        for key in redundant {
            self.steps.remove(&key);
        }
    }

    fn last_in(&self, range: impl RangeBounds<Bytes>) -> Option<Deletion> {
        *self.steps.range(range).next_back()?.1
    }
}

impl Deletion {
    pub(super) const fn covers(self, cell: &Cell) -> bool {
        self.timestamp >= cell.timestamp
    }
}
