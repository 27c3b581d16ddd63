//! A set in which a removal wins over a concurrent add.

use std::borrow::Borrow;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

use crate::crdt::value;
use crate::store::{Context, Dot, Store};

/// A set in which a removal wins over a concurrent add. An element can be added again after its
/// removal.
///
/// A removal leaves a mark until [`collect`](crate::Crdt::collect) removes it. If removed elements
/// are never added again, this is a two-phase set.
///
/// # Examples
///
/// ```
/// use quorate_crdt::{Crdt as _, ReplicaId, RwSet};
///
/// let mut admins = RwSet::new(ReplicaId(1));
/// admins.add("ada");
/// let mut copy = RwSet::new(ReplicaId(2));
/// copy.merge(&admins);
/// copy.remove(&"ada");
/// admins.add("ada");
/// admins.merge(&copy);
/// assert!(!admins.contains(&"ada"));
/// ```
#[derive(Debug, Eq, PartialEq)]
#[doc(alias = "remove-wins set")]
#[doc(alias = "RWSet")]
#[doc(alias = "2P-Set")]
#[doc(alias = "two-phase set")]
pub struct RwSet<E>(Store<E, Mark>);

/// The effect of a change on its element.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(unnameable_types, reason = "no part of the API")]
pub enum Mark {
    Added,
    Removed,
}

value! {
    RwSet<E>, 2, E, Mark;
    set, keys => (E, bool): keys.map(|it| { let has = set.contains(&it); (it, has) }).collect();

    /// Removes the absent elements whose entries are all known everywhere. That includes adds that
    /// have lost: a replica that has seen only the removal can replace it, and then they win again.
    fn collect_settled(&mut self, settled: &Context) {
        let is_garbage = |entries: &[(Dot, Mark)]| {
            !is_present(entries) && entries.iter().all(|(dot, _)| settled.contains(dot))
        };
        let entries = self.0.entries().iter().filter(|(_, entries)| is_garbage(entries));
        let garbage: Vec<E> = entries.map(|(element, _)| element.clone()).collect();
        self.0.remove(&garbage);
    }
}

impl<E: Clone + Ord> RwSet<E> {
    /// Adds an element.
    pub fn add(&mut self, element: E) {
        self.0.put(element, Mark::Added);
    }

    /// Removes an element, and returns whether the set had it. Concurrent adds lose in both cases.
    pub fn remove<Q>(&mut self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Ord + ToOwned<Owned = E> + ?Sized,
    {
        let had_it = self.contains(element);
        self.0.put(element.to_owned(), Mark::Removed);
        had_it
    }

    /// Returns whether the set has `element`.
    #[must_use]
    pub fn contains<Q>(&self, element: &Q) -> bool
    where
        E: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        is_present(self.0.get(element))
    }

    /// Returns the number of elements. Takes O(n) time.
    #[must_use]
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// Returns whether the set has no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns the elements in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = &E> {
        let entries = self.0.entries().iter();
        entries.filter(|(_, entries)| is_present(entries)).map(|(element, _)| element)
    }
}

fn is_present(entries: &[(Dot, Mark)]) -> bool {
    !entries.is_empty() && entries.iter().all(|(_, mark)| *mark == Mark::Added)
}

impl Wire for Mark {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(u8::from(*self == Self::Removed));
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        match input.try_get_u8()? {
            0 => Ok(Self::Added),
            1 => Ok(Self::Removed),
            found => Err(DecodeError::UnknownKind { field: "mark", found }),
        }
    }
}
