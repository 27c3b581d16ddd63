//! A register that keeps concurrent writes.

use std::collections::BTreeSet;

use crate::crdt::{Crdt, Value};
use crate::store::Store;

/// One value, or several after concurrent writes. The next write replaces all that it has seen.
///
/// # Examples
///
/// ```
/// use quorate_crdt::{Crdt as _, MvRegister, ReplicaId};
///
/// let mut one = MvRegister::new(ReplicaId(1));
/// let mut two = MvRegister::new(ReplicaId(2));
/// one.write("red");
/// two.write("blue");
/// one.merge(&two);
/// assert!(one.values().eq(["blue", "red"].iter()));
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "MV-Register")]
#[doc(alias = "multi-value register")]
pub struct MvRegister<T> {
    store: Store<(), T>,
}

impl<T: Clone + Ord> MvRegister<T> {
    /// Replaces all present values.
    pub fn write(&mut self, value: T) {
        self.store.put((), value);
    }

    /// Returns the values in ascending order, each once.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        let mut values: Vec<&T> = self.store.get(&()).iter().map(|entry| &entry.payload).collect();
        values.sort_unstable();
        values.dedup();
        values.into_iter()
    }
}

impl<T: Clone + Ord> Crdt for MvRegister<T> {
    /// The new values.
    type Change = Vec<T>;

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        if keys.is_empty() {
            return Vec::new();
        }
        vec![self.values().cloned().collect()]
    }
}

impl<T: Clone + Ord> Value for MvRegister<T> {
    type Key = ();
    type Payload = T;

    const KIND: u8 = 3;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self {
        Self { store }
    }

    fn store(&self) -> &Store<Self::Key, Self::Payload> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload> {
        &mut self.store
    }
}
