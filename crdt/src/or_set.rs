//! A set in which an add wins over a concurrent removal.

use std::borrow::Borrow;

use crate::crdt::value;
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
pub struct OrSet<E>(Store<E, ()>);

value! {
    OrSet<E>, 1, E, ();
    set, keys => (E, bool): keys.map(|it| { let has = set.contains(&it); (it, has) }).collect();
}

impl<E: Clone + Ord> OrSet<E> {
    /// Adds an element.
    pub fn add(&mut self, element: E) {
        self.0.put(element, ());
    }

    /// Removes an element, and returns whether the set had it.
    pub fn remove<Q>(&mut self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.0.remove([element])
    }

    /// Removes all elements.
    pub fn clear(&mut self) {
        let elements: Vec<E> = self.iter().cloned().collect();
        self.0.remove(&elements);
    }

    /// Returns whether the set has `element`.
    #[must_use]
    pub fn contains<Q>(&self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        !self.0.get(element).is_empty()
    }

    /// Returns the number of elements.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.entries().len()
    }

    /// Returns whether the set has no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the elements in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &E> {
        self.0.entries().keys()
    }
}
