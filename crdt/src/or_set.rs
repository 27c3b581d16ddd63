//! A set in which an add wins over a concurrent removal.

use std::borrow::Borrow;
use std::collections::BTreeSet;

use crate::crdt::{Crdt, Value};
use crate::store::Store;

/// A set. A removal removes only the adds that it has seen, so a concurrent add wins.
///
/// An `OrSet` from which nothing is removed is a grow-only set. A set of enabled features is a flag
/// for each one that a concurrent `add` enables; in a set of disabled features, disabling wins.
///
/// # Examples
///
/// ```
/// use quorate_crdt::{Crdt as _, OrSet, ReplicaId};
///
/// let mut phone = OrSet::new(ReplicaId(1));
/// phone.add("milk");
/// let mut laptop = OrSet::new(ReplicaId(2));
/// laptop.merge(&phone);
/// phone.remove(&"milk");
/// laptop.add("milk");
/// phone.merge(&laptop);
/// assert!(phone.contains(&"milk"));
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "OR-Set")]
#[doc(alias = "grow-only set")]
#[doc(alias = "add-wins set")]
#[doc(alias = "AWSet")]
#[doc(alias = "ORSWOT")]
#[doc(alias = "G-Set")]
#[doc(alias = "enable-wins flag")]
#[doc(alias = "disable-wins flag")]
pub struct OrSet<E> {
    store: Store<E, ()>,
}

impl<E: Clone + Ord> OrSet<E> {
    /// Adds an element.
    pub fn add(&mut self, element: E) {
        self.store.put(element, ());
    }

    /// Removes an element, and returns whether the set had it.
    pub fn remove<Q>(&mut self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.store.remove([element])
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        let elements: Vec<E> = self.iter().cloned().collect();
        self.store.remove(&elements);
    }

    /// Returns whether the set has `element`.
    #[must_use]
    pub fn contains<Q>(&self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        !self.store.get(element).is_empty()
    }

    /// Returns the number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.store.entries().len()
    }

    /// Returns whether the set has no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the elements in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &E> {
        self.store.entries().keys()
    }
}

impl<E: Clone + Ord> Extend<E> for OrSet<E> {
    fn extend<I: IntoIterator<Item = E>>(&mut self, elements: I) {
        for element in elements {
            self.add(element);
        }
    }
}

impl<E: Clone + Ord> FromIterator<E> for OrSet<E> {
    fn from_iter<I: IntoIterator<Item = E>>(elements: I) -> Self {
        let mut set = Self::default();
        set.extend(elements);
        set
    }
}

impl<E: Clone + Ord> Crdt for OrSet<E> {
    /// An element, and whether the set has it.
    type Change = (E, bool);

    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change> {
        let mut changes = Vec::with_capacity(keys.len());
        for element in keys {
            let is_present = self.contains(&element);
            changes.push((element, is_present));
        }
        changes
    }
}

impl<E: Clone + Ord> Value for OrSet<E> {
    type Key = E;
    type Payload = ();

    const KIND: u8 = 1;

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
