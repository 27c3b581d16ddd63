//! The structure that all values share.
//!
//! ```text
//! OrSet of replica 2     entries   milk  r2.1
//!                        seen      r1: 1-4, r2: 1
//!                        eggs had the dot r1.2. It is seen and has no entry: eggs were removed.
//! ```
//!
//! A dot is the name of a write. Each dot is unseen, live or gone, in this order, and merging takes
//! the later state. So merging is associative, commutative and idempotent for any input.
//!
//! Source: Bieniusa et al., "An Optimized Conflict-Free Replicated Set" (2012); Almeida, Shoker and
//! Baquero, "Delta State Replicated Data Types" (2018).

mod merge;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::fmt;

use smallvec::SmallVec;

use crate::ReplicaId;
use crate::names::Names;

pub(crate) type Dot = quorate_clocks::Dot<ReplicaId>;
pub(crate) type Context = quorate_clocks::CausalContext<ReplicaId>;

/// Entries with a key and a payload, and all dots that this replica has seen.
///
/// # Invariants
///
/// - Each entry has a dot of its own, which is in `seen`.
/// - `keys` has the key of each entry, and no others.
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Store<K, P> {
    id: ReplicaId,
    /// Other ids under which the same node has written.
    former_ids: Vec<ReplicaId>,
    /// The number of the last dot of `id`.
    last: u64,
    entries: BTreeMap<K, Entries<P>>,
    keys: Names<K>,
    seen: Context,
    /// The changes since `begin_notes`, until `end_notes`.
    noted: Option<Noted<K>>,
}

/// The changes of a store.
pub(crate) struct Noted<K> {
    /// The dots with a new state.
    pub(crate) dots: Context,
    pub(crate) keys: BTreeSet<K>,
    /// Further dots, in the order of the changes. Adding each of them to a context would take long.
    single_dots: Vec<Dot>,
}

/// The entries of one key, sorted by dot. There is at least one.
pub(crate) type Entries<P> = SmallVec<[(Dot, P); 1]>;

/// The entries of a delta. A single one, which is the usual case, needs no allocation.
pub(crate) type Sent<K, P> = SmallVec<[Entry<K, P>; 1]>;

/// An entry that is sent to another replica.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) struct Entry<K, P> {
    pub(crate) key: K,
    pub(crate) dot: Dot,
    pub(crate) payload: P,
}

impl<K: Clone + Ord, P: Clone + Ord> Store<K, P> {
    pub(crate) fn new(id: ReplicaId) -> Self {
        Self {
            id,
            former_ids: Vec::new(),
            last: 0,
            entries: BTreeMap::new(),
            keys: Names::new(),
            seen: Context::default(),
            noted: None,
        }
    }

    /// Writes as `id` from now on. The former id is kept even if it has no changes, because peers
    /// may have transferred rights to it.
    pub(crate) fn set_id(&mut self, id: ReplicaId) {
        if self.id != id {
            self.former_ids.push(self.id);
        }
        self.former_ids.retain(|former| *former != id);
        self.id = id;
        self.last = last(&self.seen, id);
    }

    /// Sets all ids under which this node has written. The last one counts from now on.
    pub(crate) fn set_ids(&mut self, mut ids: Vec<ReplicaId>) {
        if let Some(id) = ids.pop() {
            self.former_ids = ids;
            self.id = id;
            self.last = last(&self.seen, id);
        }
    }

    /// Returns all ids under which this node has written. The last one is the present one.
    pub(crate) fn ids(&self) -> Vec<ReplicaId> {
        self.former_ids.iter().copied().chain([self.id]).collect()
    }

    /// Begins to note changes.
    pub(crate) fn begin_notes(&mut self) {
        let (dots, keys, single_dots) = Default::default();
        self.noted = Some(Noted { dots, keys, single_dots });
    }

    /// Returns the noted changes. `None` if [`begin_notes`](Self::begin_notes) was not called.
    pub(crate) fn end_notes(&mut self) -> Option<Noted<K>> {
        let mut noted = self.noted.take()?;
        noted.dots.union(&context(std::mem::take(&mut noted.single_dots)));
        Some(noted)
    }

    /// Returns the dot of the next change.
    pub(crate) const fn next_dot(&self) -> Dot {
        Dot { by: self.id, counter: self.last + 1 }
    }

    /// Replaces all entries of `key` by a new one.
    pub(crate) fn put(&mut self, key: K, payload: P) {
        let dot = self.take_dot();
        let entry = Entries::from_buf([(dot, payload)]);
        self.keys.insert(dot, key.clone());
        if let Some(noted) = &mut self.noted {
            noted.keys.insert(key.clone());
        }
        let Some(replaced) = self.entries.insert(key, entry) else { return };
        for (old, _) in replaced {
            self.forget(old);
        }
    }

    /// Writes one entry of `key`. From the entries of this replica and the new dot, `change` makes
    /// the new payload, and names the entry that it replaces.
    pub(crate) fn update(
        &mut self,
        key: K,
        change: impl FnOnce(&[(Dot, P)], Dot) -> (Option<Dot>, P),
    ) {
        let dot = self.take_dot();
        let Some(entries) = self.entries.get_mut(&key) else {
            let payload = change(&[], dot).1;
            return self.insert(Entry { key, dot, payload });
        };
        let first = entries.partition_point(|it| it.0.by < dot.by);
        let count = entries[first..].iter().take_while(|it| it.0.by == dot.by).count();
        let own = &mut entries[first..first + count];
        let (old, payload) = change(own, dot);
        if let Some(noted) = &mut self.noted {
            noted.single_dots.extend(old);
            noted.keys.insert(key.clone());
        }
        if let Some(at) = own.iter().position(|it| Some(it.0) == old) {
            self.keys.renumber(own[at].0, dot.counter);
            own[at] = (dot, payload);
            // The new dot is the greatest one of this replica.
            own[at..].rotate_left(1);
        } else {
            entries.insert(first + count, (dot, payload));
            self.keys.insert(dot, key);
        }
    }

    /// Removes all entries of `keys`, as one change. Returns whether there were any.
    pub(crate) fn remove<'a, Q>(&mut self, keys: impl IntoIterator<Item = &'a Q>) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized + 'a,
    {
        let mut has_some = false;
        for key in keys {
            for (dot, _) in self.entries.remove(key).into_iter().flatten() {
                self.forget(dot);
                has_some = true;
            }
        }
        if has_some {
            // Without a dot of its own, other replicas would not miss the change.
            self.take_dot();
        }
        has_some
    }

    /// Removes the entries with these dots, as one change.
    pub(crate) fn remove_entries(&mut self, dots: &[Dot]) {
        dots.iter().for_each(|dot| self.drop_entry(*dot));
        if !dots.is_empty() {
            self.take_dot();
        }
    }

    /// Merges the state of `dots`: those without an entry in `entries` are gone.
    pub(crate) fn absorb(&mut self, dots: &Context, mut entries: Sent<K, P>) {
        // Fast path: a single unseen write removes nothing.
        if let Some(dot) = only_dot(dots).filter(|dot| !self.seen.contains(dot)) {
            if let Some(entry) = entries.pop() {
                self.insert(entry);
            }
            return self.see_new(dot);
        }
        let mut live: Vec<Dot> = entries.iter().map(|it| it.dot).collect();
        live.sort_unstable();
        let mut live = live.into_iter().peekable();
        let is_gone = |dot: &Dot| {
            while live.next_if(|it| it < dot).is_some() {}
            live.peek() != Some(dot)
        };
        let gone: Vec<Dot> = self.live_in(dots).filter(is_gone).collect();
        gone.into_iter().for_each(|dot| self.drop_entry(dot));
        entries.retain(|entry| !self.seen.contains(&entry.dot));
        self.insert_all(entries.into_vec());
        self.see(dots);
    }

    /// Returns the entries with a dot in `dots`, sorted.
    pub(crate) fn entries_in(&self, dots: &Context) -> Sent<K, P> {
        let entry = |key: &K, dot: Dot, payload: &P| Entry {
            key: key.clone(),
            dot,
            payload: payload.clone(),
        };
        // To find many entries one by one would take longer than to look at all.
        if self.entries.len() / SCAN_SHARE < self.live_in(dots).take(self.entries.len()).count() {
            let all = self.entries.iter().flat_map(|(key, entries)| {
                entries.iter().map(move |(dot, payload)| (key, *dot, payload))
            });
            let chosen = all.filter(|(_, dot, _)| dots.contains(dot));
            return chosen.map(|(key, dot, payload)| entry(key, dot, payload)).collect();
        }
        let mut entries: Sent<K, P> = self
            .live_in(dots)
            .map(|dot| {
                let (key, payload) = self.entry(dot).expect("`keys` has only live dots");
                entry(key, dot, payload)
            })
            .collect();
        entries.sort_unstable();
        entries
    }

    /// Returns the dots of `dots` that are seen here and have no entry.
    pub(crate) fn gone_in(&self, dots: &Context) -> Context {
        let seen = dots.difference(&dots.difference(&self.seen));
        let live = self.live_in(&seen).collect();
        seen.difference(&live)
    }

    /// Returns the dots of `dots` that have an entry, in ascending order.
    fn live_in(&self, dots: &Context) -> impl Iterator<Item = Dot> {
        dots.ranges().flat_map(|(by, range)| self.keys.range(*by, range))
    }

    /// Returns the dots of all entries.
    pub(crate) fn live(&self) -> Context {
        self.keys.dots().collect()
    }

    pub(crate) const fn seen(&self) -> &Context {
        &self.seen
    }

    pub(crate) const fn id(&self) -> ReplicaId {
        self.id
    }

    /// Returns whether this node writes as `id`, or has done so.
    pub(crate) fn is_own(&self, id: ReplicaId) -> bool {
        self.id == id || self.former_ids.contains(&id)
    }

    /// Returns the keys with their entries, in order.
    pub(crate) const fn entries(&self) -> &BTreeMap<K, Entries<P>> {
        &self.entries
    }

    /// Returns the entries of `key`.
    pub(crate) fn get<Q>(&self, key: &Q) -> &[(Dot, P)]
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.entries.get(key).map_or(&[], |entries| entries.as_slice())
    }

    fn entry(&self, dot: Dot) -> Option<(&K, &P)> {
        let key = self.keys.get(&dot)?;
        let entries = self.entries.get(key)?;
        entries.iter().find(|it| it.0 == dot).map(|(_, payload)| (key, payload))
    }

    fn take_dot(&mut self) -> Dot {
        let dot = self.next_dot();
        self.see_new(dot);
        dot
    }

    /// Adds an unseen dot to `seen`.
    fn see_new(&mut self, dot: Dot) {
        if dot.by == self.id {
            self.last = self.last.max(dot.counter);
        }
        self.seen.insert(dot);
        if let Some(noted) = &mut self.noted {
            noted.single_dots.push(dot);
        }
    }

    /// Removes the name of an entry that is gone, and returns its key.
    fn forget(&mut self, dot: Dot) -> Option<K> {
        let key = self.keys.remove(&dot)?;
        if let Some(noted) = &mut self.noted {
            noted.single_dots.push(dot);
            noted.keys.insert(key.clone());
        }
        Some(key)
    }

    fn see(&mut self, dots: &Context) {
        self.last = self.last.max(last(dots, self.id));
        if let Some(noted) = &mut self.noted {
            noted.dots.union(&dots.difference(&self.seen));
        }
        self.seen.union(dots);
    }

    /// Adds an entry whose dot has none.
    fn insert(&mut self, entry: Entry<K, P>) {
        self.keys.insert(entry.dot, entry.key.clone());
        self.insert_unnamed(entry);
    }

    /// Adds entries whose dots have none.
    fn insert_all(&mut self, entries: Vec<Entry<K, P>>) {
        if let [_] = entries[..] {
            return entries.into_iter().for_each(|entry| self.insert(entry));
        }
        self.keys.extend(entries.iter().map(|entry| (entry.dot, entry.key.clone())).collect());
        entries.into_iter().for_each(|entry| self.insert_unnamed(entry));
    }

    fn insert_unnamed(&mut self, Entry { key, dot, payload }: Entry<K, P>) {
        if let Some(noted) = &mut self.noted {
            // The dot is noted already.
            noted.keys.insert(key.clone());
        }
        match self.entries.entry(key) {
            btree_map::Entry::Vacant(place) => {
                place.insert(Entries::from_buf([(dot, payload)]));
            }
            btree_map::Entry::Occupied(place) => {
                let entries = place.into_mut();
                let at = entries.partition_point(|it| it.0 < dot);
                entries.insert(at, (dot, payload));
            }
        }
    }

    fn drop_entry(&mut self, dot: Dot) {
        let Some(key) = self.forget(dot) else { return };
        if let Some(entries) = self.entries.get_mut(&key) {
            entries.retain(|it| it.0 != dot);
            if entries.is_empty() {
                self.entries.remove(&key);
            }
        }
    }
}

/// Returns the dot of a set that has exactly one.
#[inline]
fn only_dot(dots: &Context) -> Option<Dot> {
    let mut ranges = dots.ranges();
    let (by, range) = ranges.next()?;
    let is_single = range.start() == range.end() && ranges.next().is_none();
    is_single.then(|| Dot { by: *by, counter: *range.start() })
}

/// Returns a set of these dots.
pub(crate) fn context(mut dots: Vec<Dot>) -> Context {
    dots.sort_unstable();
    dots.into_iter().collect()
}

/// Returns the greatest number of `id` in `dots`.
pub(crate) fn last(dots: &Context, id: ReplicaId) -> u64 {
    dots.ranges().filter(|(by, _)| **by == id).map(|(_, range)| *range.end()).max().unwrap_or(0)
}

/// The id of the writer does not matter.
impl<K: PartialEq, P: PartialEq> PartialEq for Store<K, P> {
    fn eq(&self, other: &Self) -> bool {
        self.seen == other.seen && self.entries == other.entries
    }
}

impl<K: Eq, P: Eq> Eq for Store<K, P> {}

impl<K: fmt::Debug, P: fmt::Debug> fmt::Debug for Store<K, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, entries, seen, .. } = self;
        f.debug_struct("Store")
            .field("id", id)
            .field("entries", entries)
            .field("seen", &format_args!("{seen}"))
            .finish()
    }
}

/// If more than one entry in so many is wanted, all are looked at.
const SCAN_SHARE: usize = 16;
