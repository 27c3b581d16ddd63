//! The operations that all values have.

use std::collections::BTreeSet;

use crate::delta::{Delta, Digest};
use crate::replica::ReplicaId;
use crate::store::{Context, Store};

/// A value that replicas change without asking each other. All copies that have seen the same
/// changes are equal.
///
/// Each copy writes under a [`ReplicaId`] of its own. Values are not `Clone`, because a clone would
/// write under the same id: make a new value, and merge this one into it.
///
/// Only the values of this crate implement this trait.
pub trait Crdt: Value {
    /// The description of a change, which a [`Replicator`](crate::Replicator) delivers.
    type Change: Clone;

    #[doc(hidden)]
    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change>;

    /// Makes an empty value that writes as `id`.
    #[must_use]
    fn new(id: ReplicaId) -> Self {
        Self::of(Store::new(id))
    }

    /// Learns everything that `other` has. Takes O(n) time.
    fn merge(&mut self, other: &Self) {
        self.store_mut().merge(other.store());
    }

    /// Returns what this value has, in a short form. Another copy needs it for
    /// [`diff`](Self::diff).
    #[must_use]
    fn digest(&self) -> Digest {
        let store = self.store();
        Digest { seen: store.seen().clone(), live: store.live() }
    }

    /// Returns everything that a copy with the digest `other` lacks. For the empty digest, this is
    /// the whole value.
    #[must_use]
    fn diff(&self, other: &Digest) -> Delta<Self> {
        let store = self.store();
        let mut dots = store.seen().difference(&other.seen);
        let entries = store.entries_in(&dots);
        dots.union(&store.gone_in(&other.live));
        Delta { base: other.seen.clone(), dots, entries }
    }

    /// Learns the changes in `delta`. Returns `false`, and changes nothing, if they build on others
    /// that this value lacks: send a new digest then.
    fn apply(&mut self, delta: Delta<Self>) -> bool {
        let Delta { base, dots, entries } = delta;
        let store = self.store_mut();
        // A copy that has not changed since its digest needs only the cheap comparison.
        let is_complete = base == *store.seen() || base.difference(store.seen()).is_empty();
        if is_complete {
            store.absorb(&dots, entries);
        }
        is_complete
    }

    /// Removes what only served to beat other changes, and is no longer needed. `others` has a new
    /// digest of every other replica that may still write.
    ///
    /// If a replica is missing in `others`, an old write may come back, but copies still converge.
    fn collect(&mut self, others: &[Digest]) {
        let seen = self.store().seen();
        // A concurrent change may still be on its way from a replica that knows more.
        if others.iter().any(|other| !other.seen.difference(seen).is_empty()) {
            return;
        }
        let settled = others.iter().fold(seen.clone(), |settled, other| {
            let unseen = settled.difference(&other.seen);
            settled.difference(&unseen)
        });
        self.collect_settled(&settled);
    }
}

/// The common structure of a value.
#[expect(unnameable_types, reason = "nobody else may implement `Crdt`")]
pub trait Value: Sized {
    type Key: Clone + Ord;
    type Payload: Clone + Ord;

    /// The kind of the value in its binary format.
    const KIND: u8;

    fn of(store: Store<Self::Key, Self::Payload>) -> Self;
    fn store(&self) -> &Store<Self::Key, Self::Payload>;
    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload>;

    /// Returns whether a writer can have made an entry of this form. Its dot has this number.
    fn is_valid(key: &Self::Key, number: u64, payload: &Self::Payload) -> bool {
        _ = (key, number, payload);
        true
    }

    /// Removes garbage. Every replica has seen the dots in `settled`.
    fn collect_settled(&mut self, settled: &Context) {
        _ = settled;
    }
}

/// Implements [`Value`] and [`Crdt`] for a tuple struct around a [`Store`].
macro_rules! value {
    (
        $type:ident $(<$($parameter:ident),*>)?, $kind:literal, $key:ty, $payload:ty;
        $value:ident, $keys:ident => $change:ty: $describe:expr;
        $($rest:tt)*
    ) => {
        impl $(<$($parameter: Clone + Ord),*>)? crate::crdt::Value
            for $type $(<$($parameter),*>)?
        {
            type Key = $key;
            type Payload = $payload;

            const KIND: u8 = $kind;

            fn of(store: Store<$key, $payload>) -> Self {
                Self(store)
            }

            fn store(&self) -> &Store<$key, $payload> {
                &self.0
            }

            fn store_mut(&mut self) -> &mut Store<$key, $payload> {
                &mut self.0
            }

            $($rest)*
        }

        impl $(<$($parameter: Clone + Ord),*>)? crate::Crdt for $type $(<$($parameter),*>)? {
            type Change = $change;

            fn describe(&self, keys: std::collections::BTreeSet<$key>) -> Vec<$change> {
                let $value = self;
                let $keys = keys.into_iter();
                $describe
            }
        }
    };
}

pub(crate) use value;
