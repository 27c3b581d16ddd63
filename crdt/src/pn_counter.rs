//! A counter that goes up and down, and can be reset.

use std::collections::BTreeSet;

use crate::count::Count;
use crate::crdt::{Crdt, Value};
use crate::dots::Dot;
use crate::store::{Dotted, Store};

/// A counter that goes up and down. Concurrent additions sum up. A reset takes exactly the
/// additions that it has seen.
///
/// Each replica has one running total. A total may contain additions from before a reset, and
/// additions that are concurrent with it. So a reset records the totals that it has taken, and
/// reading subtracts them from totals that have continued.
///
/// ```text
/// a adds 5                a.1  Total 5, start 1
/// b resets                b.1  Reset, taken a.1 = 5
/// a adds 1 concurrently   a.2  Total 6, start 1
/// merged                  6 - 5 = 1
/// ```
///
/// # Examples
///
/// ```
/// use quorate_crdt::{Crdt as _, PnCounter, ReplicaId};
///
/// let mut stock = PnCounter::new(ReplicaId(1));
/// stock.add(5);
/// stock.add(-2);
/// assert_eq!(stock.value(), 3);
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "PN-Counter")]
#[doc(alias = "causal counter")]
pub struct PnCounter {
    store: Store<(), Count>,
}

impl PnCounter {
    /// Adds `amount`, which may be negative.
    #[inline]
    pub fn add(&mut self, amount: i64) {
        // Fast path: this replica continues the total of its last write.
        if let Some(sum) = self.store.rewrite_last(Count::sum_mut) {
            *sum += i128::from(amount);
            return;
        }
        self.store.update((), |own_entries, dot| Count::add(own_entries, amount, dot));
    }

    /// Sets the counter to 0. Concurrent additions stay.
    pub fn reset(&mut self) {
        if let Some(reset) = Count::reset(self.store.get(&())) {
            self.store.put((), reset);
        }
    }

    /// Returns the sum of all additions since the last reset.
    #[must_use]
    pub fn value(&self) -> i128 {
        Count::value(self.store.get(&())).unwrap_or(0)
    }
}

impl Crdt for PnCounter {
    /// The new value.
    type Change = i128;

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        if keys.is_empty() {
            return Vec::new();
        }
        vec![self.value()]
    }
}

impl Value for PnCounter {
    type Key = ();
    type Payload = Count;

    const KIND: u8 = 5;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self {
        Self { store }
    }

    fn store(&self) -> &Store<Self::Key, Self::Payload> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload> {
        &mut self.store
    }

    fn is_valid(_key: &(), counter: u64, payload: &Count) -> bool {
        payload.is_valid(counter)
    }

    fn is_movable(_: &Count) -> bool {
        false
    }

    fn garbage(entries: &[Dotted<Count>], is_settled: impl Fn(&Dot) -> bool) -> Vec<Dot> {
        Count::garbage(entries, is_settled)
    }
}

#[cfg(test)]
mod tests {
    use quorate_core::SplitMix64;

    use super::*;
    use crate::ReplicaId;

    /// Makes random changes to three replicas. Returns the state of the changed one after each.
    fn history(seed: u64, add: fn(&mut PnCounter, i64)) -> Vec<String> {
        let mut random = SplitMix64::new(seed);
        let mut counters = [1, 2, 3].map(|id| PnCounter::new(ReplicaId(id)));
        let mut states = Vec::new();
        for amount in -50..50 {
            let [counter, other, _] = &mut counters;
            match random.below(12) {
                0 => counter.reset(),
                1 => counter.store.skip_counters(2),
                2 => counter.store.set_id(ReplicaId(counter.store.id().0 + 3)),
                3 => {
                    let savepoint = counter.store.begin();
                    add(counter, amount);
                    let changes = counter.store.end(savepoint).expect("it began in this store");
                    counter.store.undo(savepoint, changes);
                }
                4 | 5 => counter.merge(other),
                6 => counters.rotate_left(1),
                _ => add(counter, amount),
            }
            let store = &counters[0].store;
            let dots = (store.live(), store.causes(), store.seen_count(), store.next_dot());
            states.push(format!("{store:?} {dots:?}"));
        }
        states
    }

    #[test]
    fn the_fast_path_of_an_addition_equals_an_update() {
        let update = |counter: &mut PnCounter, amount| {
            counter.store.update((), |own_entries, dot| Count::add(own_entries, amount, dot));
        };
        for seed in 0..30 {
            for (fast, general) in history(seed, PnCounter::add).iter().zip(history(seed, update)) {
                assert_eq!(*fast, general, "seed {seed}");
            }
        }
    }
}
