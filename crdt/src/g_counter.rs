//! A counter that only grows.

use std::collections::BTreeSet;

use bytes::{Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

use crate::crdt::{Crdt, Value};
use crate::number;
use crate::store::{Store, Update, by_writer};

/// A counter that never falls. Concurrent additions sum up.
///
/// # Examples
///
/// ```
/// use quorate_crdt::{Crdt as _, GCounter, ReplicaId};
///
/// let mut visits = GCounter::new(ReplicaId(1));
/// let mut copy = GCounter::new(ReplicaId(2));
/// visits.add(2);
/// copy.add(3);
/// visits.merge(&copy);
/// visits.merge(&copy); // a repeated merge counts nothing twice
/// assert_eq!(visits.value(), 5);
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "G-Counter")]
pub struct GCounter {
    store: Store<(), Sum>,
}

/// The sum of the additions of one replica.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Sum {
    #[cfg_attr(feature = "serde", serde(with = "crate::serde_forms::exact"))]
    amount: u128,
}

impl GCounter {
    /// Adds `amount`.
    pub fn add(&mut self, amount: u64) {
        self.store.update((), |own_entries, _| {
            let greatest = own_entries.iter().max_by_key(|entry| entry.payload.amount);
            let before = greatest.map_or(0, |entry| entry.payload.amount);
            Update {
                replaces: greatest.map(|entry| entry.dot),
                payload: Sum { amount: before + u128::from(amount) },
            }
        });
    }

    /// Returns the sum of all additions.
    #[must_use]
    pub fn value(&self) -> u128 {
        let mut value = 0;
        for entries in by_writer(self.store.get(&())) {
            // A writer has several sums if two copies of its directory have continued the same one.
            value += entries.iter().map(|entry| entry.payload.amount).max().unwrap_or(0);
        }
        value
    }
}

impl Crdt for GCounter {
    /// The new value.
    type Change = u128;

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        if keys.is_empty() {
            return Vec::new();
        }
        vec![self.value()]
    }
}

impl Value for GCounter {
    type Key = ();
    type Payload = Sum;

    const KIND: u8 = 4;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self {
        Self { store }
    }

    fn store(&self) -> &Store<Self::Key, Self::Payload> {
        &self.store
    }

    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload> {
        &mut self.store
    }

    fn is_movable(_: &Sum) -> bool {
        false
    }
}

impl Wire for Sum {
    fn encode(&self, out: &mut BytesMut) {
        number::put(self.amount, out);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self { amount: number::take("sum", input)? })
    }
}
