//! The operations that all values have.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use bytes::Bytes;
use quorate_core::{DecodeError, Wire};

use crate::delta::{Delta, Digest};
use crate::dots::{self, Context, Dot};
use crate::file;
use crate::replica::ReplicaId;
use crate::store::{Dotted, Entry, Store};

/// A conflict-free replicated data type: a value that replicas change without coordination. All
/// copies that have seen the same changes are equal.
///
/// Each copy writes under a [`ReplicaId`] of its own. [`new`](Self::new) takes that id, and a value
/// from `default()` or from serde draws a random one at its first write. Values are not `Clone`,
/// because a clone would write under the same id: use [`fork`](crate::Merge::fork).
///
/// Every id that has written stays in the value forever, at about 12 bytes, so that an old backup
/// cannot resurrect removed elements. A dropped copy leaves its drawn id to a later copy in the
/// same process that has all of its changes. A value that is loaded, changed and stored in each
/// request therefore grows with the processes and their concurrent requests, and not with all
/// requests. A write that is never stored costs one more id, since no later copy can know that it
/// is lost: after a conflict, merge and store again instead of repeating the write.
///
/// A process remembers at least the last 250,000 ids. Clones of a virtual machine would share them,
/// so take its snapshot before the first write, or pass new ids.
///
/// Only the values of this crate implement this trait. A struct of several values implements
/// [`Merge`](crate::Merge).
///
/// # How merging works
///
/// Every change is identified by a *dot*: the id of its writer and a counter. A value consists of
/// entries, each with the dot that wrote it, and of the set of all dots that the copy has seen.
///
/// ```text
/// OrSet of replica 2     entries   milk  r2.1
///                        seen      r1: 1-4, r2: 1
///                        eggs had the dot r1.2. It is seen and has no entry: eggs were removed.
/// ```
///
/// Each dot is unseen, live or gone, in this order, and merging takes the later state.
///
/// Source: Bieniusa et al., "An Optimized Conflict-Free Replicated Set" (2012); Almeida, Shoker and
/// Baquero, "Delta State Replicated Data Types" (2018).
///
/// # Invariants
///
/// - Merging is associative, commutative and idempotent for any input.
/// - No two copies have the same drawn id at a time, and a [`Merged`](crate::Merged) copy never
///   draws one.
/// - If the `Ord` of an element ignores some fields, all copies still agree on those fields. A
///   later add replaces them.
///
/// # Storing and sending values
///
/// With the feature `serde`, values, deltas and digests work with any serde element, in JSON and in
/// binary formats. TOML cannot hold them, because it has no `null`.
///
/// The compact formats of [`save`](Self::save) and [`Delta`] need no feature, but their elements
/// must implement [`Wire`], as numbers, strings, tuples and collections do. Their decoders accept
/// only what the encoders write, and use memory in proportion to the input.
///
/// # Examples
///
/// Copies exchange whole values with [`merge`](Self::merge), or only the missing changes:
///
/// ```
/// use quorate_crdt::{Crdt, GCounter, ReplicaId};
///
/// /// Gives `to` the changes of `from` that it lacks. The digest and the delta could be messages.
/// fn sync<T: Crdt>(from: &T, to: &mut T) {
///     let digest = to.digest();
///     let delta = from.diff(&digest);
///     assert!(to.apply(delta));
/// }
///
/// let mut east = GCounter::new(ReplicaId(1));
/// let mut west = GCounter::new(ReplicaId(2));
/// east.add(2);
/// west.add(3);
///
/// sync(&east, &mut west);
/// sync(&west, &mut east);
/// assert_eq!(east.value(), 5);
/// assert_eq!(east, west);
/// ```
///
/// Without a replicator, save the value after each write, and then send the delta:
///
/// ```rust
/// use quorate_crdt::quorate_core::Wire as _;
/// use quorate_crdt::{Crdt as _, Delta, OrSet, ReplicaId};
///
/// fn main() -> Result<(), quorate_crdt::DecodeError> {
///     let mut phone = OrSet::new(ReplicaId(1));
///     let ((), delta) = phone.mutate(|cart| cart.add("milk".to_owned()));
///     let file = phone.save(); // has a checksum; write it to disk before you send the delta
///     let mut message = quorate_crdt::BytesMut::new();
///     delta.encode(&mut message);
///
///     let mut laptop: OrSet<String> = OrSet::new(ReplicaId(2));
///     assert!(laptop.apply(Delta::decode(&mut message.freeze())?));
///
///     // The phone starts again.
///     let phone: OrSet<String> = OrSet::load(ReplicaId(1), &file)?;
///     assert_eq!(phone.fingerprint(), laptop.fingerprint());
///     Ok(())
/// }
/// ```
pub trait Crdt: Value {
    /// The description of a change, which a [`Replicator`](crate::Replicator) delivers.
    type Change: Clone;

    /// Returns the deliveries for a change of these `keys`.
    #[doc(hidden)]
    fn describe(&self, keys: BTreeSet<Self::Key>) -> Vec<Self::Change>;

    /// Makes an empty value that writes as `id`.
    #[must_use]
    fn new(id: ReplicaId) -> Self {
        Self::of(Store::new(id))
    }

    /// Makes a value from the bytes of [`save`](Self::save), or from the encoded
    /// [`diff`](Self::diff) for the empty digest. The value writes as `id`.
    ///
    /// Reuse the previous `id` only if the file has every change that this copy has ever sent, so
    /// always save before you send a delta. Load a backup with a new random id.
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the file is corrupt or incomplete, or does not decode as this type. Start
    /// with an empty value and a new id then, and merge another copy.
    fn load(id: ReplicaId, file: &[u8]) -> Result<Self, DecodeError>
    where
        Delta<Self>: Wire,
    {
        let Delta { dots, entries, .. } = file::decode::<Self>(file)?;
        let mut value = Self::new(id);
        value.store_mut().absorb(&dots, entries);
        Ok(value)
    }

    /// Returns the whole value as the content of a file, with a checksum.
    ///
    /// ```text
    /// file   "CRDT" | u8 version 1 | delta of the whole value | u64 XXH3 of all bytes before it
    /// ```
    #[must_use]
    fn save(&self) -> Bytes
    where
        Delta<Self>: Wire,
    {
        file::encode(&self.diff(&Digest::default()))
    }

    /// Runs `change`, and returns its result with the delta of what it has changed. The time and
    /// the size do not depend on the size of the value.
    ///
    /// Other copies [`apply`](Self::apply) the deltas in the order of their creation. If `change`
    /// panics, the value is as before.
    ///
    /// # Panics
    ///
    /// If `change` replaces the whole value by another one.
    ///
    /// # Examples
    ///
    /// ```
    /// use quorate_crdt::{Crdt as _, OrSet, ReplicaId};
    ///
    /// let mut phone = OrSet::new(ReplicaId(1));
    /// let ((), delta) = phone.mutate(|cart| cart.add("milk"));
    /// let mut laptop = OrSet::new(ReplicaId(2));
    /// assert!(laptop.apply(delta));
    /// assert_eq!(laptop, phone);
    /// ```
    #[doc(alias = "delta mutator")]
    fn mutate<R>(&mut self, change: impl FnOnce(&mut Self) -> R) -> (R, Delta<Self>) {
        let base = self.store().causes();
        let savepoint = self.store_mut().begin();
        let result = catch_unwind(AssertUnwindSafe(|| change(self)));

        let store = self.store_mut();
        let changes = store.end(savepoint).expect("a write must not replace the value");
        match result {
            Ok(result) => {
                let entries = store.entries_in(&changes.dots);
                (result, Delta { base, dots: changes.dots, entries })
            }
            Err(panic) => {
                store.undo(savepoint, changes);
                resume_unwind(panic)
            }
        }
    }

    /// Merges all changes of `other` into this value. Takes O(n) time.
    fn merge(&mut self, other: &Self) {
        self.store_mut().merge(other.store());
    }

    /// Returns a summary of the changes in this value. Another copy needs it for
    /// [`diff`](Self::diff).
    #[must_use]
    fn digest(&self) -> Digest {
        let store = self.store();
        Digest { seen: store.seen().clone(), live: store.live() }
    }

    /// Returns a hash of the content. Takes O(n) time.
    ///
    /// A digest names the changes, but not their content. If two copies have exchanged their
    /// changes and their fingerprints still differ, two writers have used one id, or a copy is
    /// corrupt: call [`repair`](Self::repair).
    #[must_use]
    fn fingerprint(&self) -> u64
    where
        Delta<Self>: Wire,
    {
        let entries = self.store().all_entries();
        Delta::<Self>::hash_entries(entries.map(|entry| entry.cloned()))
    }

    /// Merges a copy that has different changes under the same dots. Returns the number of such
    /// dots. Call `other.merge(self)` afterwards, to repair the other copy too.
    ///
    /// This value switches to the replica id `id`, which must never have been used. It writes the
    /// elements, values and operations of both sides of each conflict again under `id`. Counters
    /// keep only one of two conflicting totals. [`merge`](Self::merge) alone would keep one side of
    /// every conflict.
    ///
    /// ```text
    /// one copy     eggs r1.1               two writers have used the id r1
    /// the other    tea  r1.1
    /// repaired     eggs r2.1, tea r2.2     r1.1 is gone, and the repair is a change like any other
    /// ```
    ///
    /// If both copies have seen a dot and only one has an entry for it, the repair keeps the entry
    /// only if that copy has seen all changes of the other. Otherwise one of the missing changes
    /// may be its removal, and the entry is removed as in a merge.
    fn repair(&mut self, other: &Self, id: ReplicaId) -> usize {
        let store = self.store_mut();
        store.set_id(id);
        // An entry that is gone here but not in `other` is a conflict, unless a change that `other`
        // lacks has removed it. A value keeps no history, so that can be ruled out only if `other`
        // has all changes of this value. `None` means that the unsent changes are unknown.
        let other_has_all = dots::is_subset(store.seen(), other.store().seen());
        let unsent = if other_has_all { Some(Context::default()) } else { None };
        let mut conflicts = store.conflicts(other.store(), unsent.as_ref());
        let count = conflicts.dots().len();
        conflicts.retain_movable(Self::is_movable);
        store.rewrite(conflicts);
        store.merge(other.store());
        count
    }

    /// Returns everything that a copy with the digest `other` lacks. For the empty digest, this is
    /// the whole value.
    #[must_use]
    fn diff(&self, other: &Digest) -> Delta<Self> {
        let store = self.store();
        let mut dots = store.seen().difference(&other.seen);
        let entries = store.entries_in(&dots);
        // Entries that the other copy still has, and that are removed here.
        dots.union(&store.gone_in(&other.live));
        Delta { base: other.seen.clone(), dots, entries }
    }

    /// Merges the changes in `delta`. Returns `false`, and changes nothing, if they build on others
    /// that this value lacks: send a new digest then.
    fn apply(&mut self, delta: Delta<Self>) -> bool {
        let Delta { base, dots, entries } = delta;
        let store = self.store_mut();
        // A copy that has not changed since its digest needs only the cheap comparison.
        let is_complete = base == *store.seen() || dots::is_subset(&base, store.seen());
        if is_complete {
            store.absorb(&dots, entries);
        }
        is_complete
    }

    /// Collects garbage: removes the tombstones of removals and resets that all replicas have seen.
    /// `others` must have a fresh digest of every other replica that may still write.
    ///
    /// If a replica is missing in `others`, an old write may come back, but copies still converge.
    fn collect(&mut self, others: &[Digest]) {
        let seen = self.store().seen();
        // A concurrent change may still be on its way from a replica that knows more.
        if others.iter().any(|other| !dots::is_subset(&other.seen, seen)) {
            return;
        }

        let mut settled = seen.clone();
        for other in others {
            settled = dots::intersection(&settled, &other.seen);
        }

        let mut garbage = Vec::new();
        for entries in self.store().entries().values() {
            garbage.extend(Self::garbage(entries, |dot| settled.contains(dot)));
        }
        self.store_mut().remove_entries(&garbage);
    }
}

/// Connects a value to its [`Store`], which does all merging. Users cannot name this trait.
#[expect(unnameable_types, reason = "nobody else may implement `Crdt`")]
pub trait Value: Sized {
    /// The key of an entry: an element of a set, or `()` if the value has no keys.
    type Key: Clone + Ord;
    /// The data of an entry.
    type Payload: Clone + Ord;

    /// The kind of the value in its binary format.
    const KIND: u8;

    /// Wraps a store.
    fn of(store: Store<Self::Key, Self::Payload>) -> Self;
    fn store(&self) -> &Store<Self::Key, Self::Payload>;
    fn store_mut(&mut self) -> &mut Store<Self::Key, Self::Payload>;

    /// Called after a replicator has changed the store.
    fn observe(
        &mut self,
        _added: &[Entry<Self::Key, Self::Payload>],
        _removed: &[Entry<Self::Key, Self::Payload>],
    ) {
    }

    /// Returns whether a writer can have made this entry, whose dot has `counter`. Decoders reject
    /// all other entries.
    fn is_valid(_key: &Self::Key, _counter: u64, _payload: &Self::Payload) -> bool {
        true
    }

    /// Returns whether an entry means the same under the dot of another writer. The total of a
    /// counter does not.
    fn is_movable(_payload: &Self::Payload) -> bool {
        true
    }

    /// Returns the rights that the writer of an entry has used or given away.
    fn spent(_payload: &Self::Payload) -> u128 {
        0
    }

    /// Returns whether a replicator must keep all garbage, because it may not know all members.
    fn keeps_garbage(&self) -> bool {
        false
    }

    /// Returns those entries of one key that are no longer needed. A dot is settled if every
    /// replica has seen it, and this one has all changes that are concurrent with it.
    fn garbage(_entries: &[Dotted<Self::Payload>], _is_settled: impl Fn(&Dot) -> bool) -> Vec<Dot> {
        Vec::new()
    }
}
