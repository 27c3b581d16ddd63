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
    pub fn add(&mut self, amount: i64) {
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
