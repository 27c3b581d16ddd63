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

mod conflicts;
mod journal;
mod merge;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::fmt;

use smallvec::SmallVec;

pub(crate) use self::journal::Changes;

use self::journal::Step;
use crate::ReplicaId;
use crate::dots::{self, COUNTER_MAX, Context, Dot};
use crate::names::Names;

/// Entries with a key and a payload, and all dots that this replica has seen.
///
/// # Invariants
///
/// - Each entry has a dot of its own, which is in `seen`.
/// - `keys` has the key of each entry, and no others.
/// - Equal keys may differ in fields that their `Ord` ignores. `keys` has each one as it was
///   written, and `entries` has that of the first entry, so all copies show the same one.
/// - Every copy that has seen a dot has also seen all that its writer had seen before.
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Store<K, P> {
    id: ReplicaId,
    /// Other ids under which the same node has written.
    former_ids: BTreeSet<ReplicaId>,
    /// The next dot of `id` has the counter after this one.
    last: u64,
    entries: BTreeMap<K, Entries<P>>,
    keys: Names<K>,
    seen: Context,
    /// The number of dots in `seen`.
    seen_count: u128,
    /// The dot of the last write of this copy.
    last_write: Option<Dot>,
    /// The dots that this copy has received since `last_write`.
    received: Context,
    /// The steps of the running change, if it is tracked.
    journal: Option<Vec<Step<K, P>>>,
}

/// The entries of one key, sorted by dot. There is at least one.
pub(crate) type Entries<P> = SmallVec<[(Dot, P); 1]>;

/// The entries of a delta. A single one, which is the usual case, needs no allocation.
pub(crate) type Sent<K, P> = SmallVec<[Entry<K, P>; 1]>;

/// An entry with its key, as it is sent to another replica.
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
            former_ids: BTreeSet::new(),
            last: 0,
            entries: BTreeMap::new(),
            keys: Names::new(),
            seen: Context::default(),
            seen_count: 0,
            last_write: None,
            received: Context::default(),
            journal: None,
        }
    }

    /// Writes as `id` from now on. The former id is kept even if it has no changes, because peers
    /// may have transferred rights to it.
    pub(crate) fn set_id(&mut self, id: ReplicaId) {
        self.former_ids.insert(self.id);
        self.replace_id(id);
    }

    /// Writes as `id` from now on, and forgets the present id.
    pub(crate) fn replace_id(&mut self, id: ReplicaId) {
        self.former_ids.remove(&id);
        self.id = id;
        self.last = self.last_counter(id);
    }

    /// Sets all ids under which this node has written. The last one counts from now on.
    pub(crate) fn set_ids(&mut self, mut ids: Vec<ReplicaId>) {
        if let Some(id) = ids.pop() {
            self.former_ids = ids.into_iter().collect();
            self.replace_id(id);
        }
    }

    /// Leaves the next `gap` counters of this replica unused.
    pub(crate) const fn skip_counters(&mut self, gap: u64) {
        if self.last.saturating_add(gap) < COUNTER_MAX / 2 {
            self.last += gap;
        }
    }

    /// Replaces all entries of `key` by a new one.
    pub(crate) fn put(&mut self, key: K, payload: P) {
        // The user's `clone` and `cmp` may panic, so they run before anything else changes.
        let name = key.clone();
        let entry = Entries::from_buf([(self.next_dot(), payload)]);
        let replaced = self.entries.insert(key, entry);
        let dot = self.take_dot();
        self.keys.insert(dot, name);
        if let Some(replaced) = replaced {
            for (old, payload) in replaced {
                self.forget(old, payload);
            }
            self.show_key_of(dot);
        }
    }

    /// Writes one entry of `key`. From the entries of this replica and the new dot, `change` makes
    /// the new payload, and names the entry that it replaces.
    pub(crate) fn update(
        &mut self,
        key: K,
        change: impl FnOnce(&[(Dot, P)], Dot) -> (Option<Dot>, P),
    ) {
        let dot = self.next_dot();
        let Some(entries) = self.entries.get_mut(&key) else {
            let (_, payload) = change(&[], dot);
            return self.add(key, payload);
        };
        let first = entries.partition_point(|it| it.0.by < dot.by);
        let count = entries[first..].iter().take_while(|it| it.0.by == dot.by).count();
        let own = &mut entries[first..first + count];
        let (old, payload) = change(own, dot);
        let first_dot;
        if let Some(at) = own.iter().position(|it| Some(it.0) == old) {
            let (old, payload) = std::mem::replace(&mut own[at], (dot, payload));
            // The new dot is the greatest one of this replica.
            own[at..].rotate_left(1);
            first_dot = entries[0].0;
            if let Some(journal) = &mut self.journal {
                let key = self.keys.get(&old).cloned().unwrap_or(key);
                journal.push(Step::Removed(Entry { key, dot: old, payload }));
            }
            self.keys.renumber(old, dot.counter);
        } else {
            entries.insert(first + count, (dot, payload));
            first_dot = entries[0].0;
            self.keys.insert(dot, key);
        }
        // A single entry of this replica has kept its place and its key.
        if first == 0 && count != 1 {
            self.show_key_of(first_dot);
        }
        self.take_dot();
    }

    /// Adds an entry beside those that `key` has.
    pub(crate) fn add(&mut self, key: K, payload: P) {
        self.insert(Entry { key, dot: self.next_dot(), payload });
        self.take_dot();
    }

    /// Adds an entry in the name of another writer. Its dot must be unseen.
    pub(crate) fn add_for(&mut self, entry: Entry<K, P>) {
        let dot = entry.dot;
        self.insert(entry);
        self.receive(dot);
    }

    /// Removes all entries of `keys`, as one change. Returns whether there were any.
    pub(crate) fn remove<'a, Q>(&mut self, keys: impl IntoIterator<Item = &'a Q>) -> bool
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized + 'a,
    {
        let mut has_some = false;
        for key in keys {
            for (dot, payload) in self.entries.remove(key).into_iter().flatten() {
                self.forget(dot, payload);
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
        for dot in dots {
            self.drop_entry(*dot);
        }
        if !dots.is_empty() {
            self.take_dot();
        }
    }

    /// Merges the state of `dots`: those without an entry in `entries` are gone.
    pub(crate) fn absorb(&mut self, dots: &Context, mut entries: Sent<K, P>) {
        // Fast path: a single unseen write removes nothing.
        if let Some(dot) = dots::only_dot(dots).filter(|dot| !self.seen.contains(dot)) {
            if let Some(entry) = entries.pop() {
                self.insert(entry);
            }
            return self.receive(dot);
        }
        let mut live: Vec<Dot> = entries.iter().map(|it| it.dot).collect();
        live.sort_unstable();
        let is_gone = |dot: &Dot| live.binary_search(dot).is_err();
        let gone: Vec<Dot> = self.live_in(dots).filter(is_gone).collect();
        for dot in gone {
            self.drop_entry(dot);
        }
        entries.retain(|entry| !self.seen.contains(&entry.dot));
        self.insert_all(entries.into_vec());
        self.see(dots);
    }

    /// Adds `dots` to the seen ones. New dots without an entry count as gone.
    pub(crate) fn see(&mut self, dots: &Context) {
        let new = dots.difference(&self.seen);
        self.last = self.last.max(dots::last(&new, self.id));
        self.seen_count += dots::count(&new);
        self.seen.union(&new);
        self.received.union(&new);
        self.note(|| Step::SeenAll(new));
    }

    /// Returns the entries with a dot in `dots`, sorted.
    pub(crate) fn entries_in(&self, dots: &Context) -> Sent<K, P> {
        let entry = |key: &K, dot: Dot, payload: &P| Entry {
            key: key.clone(),
            dot,
            payload: payload.clone(),
        };
        // To find many entries one by one would take longer than to look at all.
        let many = self.keys.len() / SCAN_SHARE;
        if self.live_in(dots).nth(many).is_some() {
            let chosen = self.all_entries().filter(|it| dots.contains(&it.dot));
            return chosen.map(|it| entry(it.key, it.dot, it.payload)).collect();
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

    /// Returns all entries, sorted by key and dot.
    pub(crate) fn all_entries(&self) -> impl Iterator<Item = Entry<&K, &P>> {
        self.entries.iter().flat_map(move |(first_key, entries)| {
            entries.iter().enumerate().map(move |(at, (dot, payload))| {
                let key = if at == 0 { first_key } else { self.key_of(*dot) };
                Entry { key, dot: *dot, payload }
            })
        })
    }

    /// Returns the dots of `dots` that are seen here and have no entry.
    pub(crate) fn gone_in(&self, dots: &Context) -> Context {
        let seen = dots::intersection(dots, &self.seen);
        let live = self.live_in(&seen).collect();
        seen.difference(&live)
    }

    /// Returns the dots of all entries.
    pub(crate) fn live(&self) -> Context {
        self.keys.dots().collect()
    }

    pub(crate) const fn seen(&self) -> &Context {
        &self.seen
    }

    /// Returns the number of seen dots.
    pub(crate) const fn seen_count(&self) -> u128 {
        self.seen_count
    }

    /// Returns the dot of the last write of this copy.
    pub(crate) const fn last_write(&self) -> Option<Dot> {
        self.last_write
    }

    /// Returns a few dots that imply all others: a copy that has seen them has seen `seen`.
    pub(crate) fn causes(&self) -> Context {
        let mut causes = self.received.clone();
        if let Some(dot) = self.last_write {
            causes.insert(dot);
        }
        causes
    }

    /// Returns the greatest seen counter of `id`, or 0.
    pub(crate) fn last_counter(&self, id: ReplicaId) -> u64 {
        dots::last(&dots::written_by(id, &self.seen), id)
    }

    /// Returns the dot of the next change.
    pub(crate) const fn next_dot(&self) -> Dot {
        Dot { by: self.id, counter: self.last + 1 }
    }

    pub(crate) const fn id(&self) -> ReplicaId {
        self.id
    }

    /// Returns all ids under which this node has written. The last one is the present one.
    pub(crate) fn ids(&self) -> Vec<ReplicaId> {
        self.former_ids.iter().copied().chain([self.id]).collect()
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

    /// Returns the dots of `dots` that have an entry, in ascending order.
    fn live_in(&self, dots: &Context) -> impl Iterator<Item = Dot> {
        dots.ranges().flat_map(|(by, range)| self.keys.range(*by, range))
    }

    fn entry(&self, dot: Dot) -> Option<(&K, &P)> {
        let key = self.keys.get(&dot)?;
        let entries = self.entries.get(key)?;
        let at = entries.binary_search_by_key(&dot, |it| it.0).ok()?;
        Some((key, &entries[at].1))
    }

    /// Returns the key with which the live `dot` was written.
    fn key_of(&self, dot: Dot) -> &K {
        self.keys.get(&dot).expect("`keys` has the key of each entry")
    }

    /// Replaces a key of `entries` by the equal one of `first`, which has become its first entry.
    fn show_key_of(&mut self, first: Dot) {
        // Fast path: counters and registers have the key `()`.
        if size_of::<K>() == 0 {
            return;
        }
        let key = self.key_of(first).clone();
        if let Some(entries) = self.entries.remove(&key) {
            self.entries.insert(key, entries);
        }
    }

    /// Uses up the next dot of this replica.
    fn take_dot(&mut self) -> Dot {
        let dot = self.next_dot();
        self.see_new(dot);
        self.last_write = Some(dot);
        if !self.received.is_empty() {
            self.received = Context::default();
        }
        dot
    }

    /// Adds an unseen dot of another copy.
    fn receive(&mut self, dot: Dot) {
        self.see_new(dot);
        self.received.insert(dot);
    }

    fn see_new(&mut self, dot: Dot) {
        if dot.by == self.id {
            self.last = self.last.max(dot.counter);
        }
        self.seen.insert(dot);
        self.seen_count += 1;
        self.note(|| Step::Seen(dot));
    }

    /// Removes the name of an entry that was taken out of `entries`.
    fn forget(&mut self, dot: Dot, payload: P) {
        if let Some(key) = self.keys.remove(&dot) {
            self.note(|| Step::Removed(Entry { key, dot, payload }));
        }
    }

    /// Adds an entry whose dot has none.
    fn insert(&mut self, entry: Entry<K, P>) {
        let dot = entry.dot;
        let name = entry.key.clone();
        let displaces_first = self.insert_unnamed(entry);
        self.keys.insert(dot, name);
        if displaces_first {
            self.show_key_of(dot);
        }
    }

    /// Adds entries whose dots have none.
    fn insert_all(&mut self, entries: Vec<Entry<K, P>>) {
        self.keys.extend(entries.iter().map(|entry| (entry.dot, entry.key.clone())).collect());
        for entry in entries {
            let dot = entry.dot;
            if self.insert_unnamed(entry) {
                self.show_key_of(dot);
            }
        }
    }

    /// Returns whether the entry comes before all others of its key, and there are some.
    fn insert_unnamed(&mut self, Entry { key, dot, payload }: Entry<K, P>) -> bool {
        match self.entries.entry(key) {
            btree_map::Entry::Vacant(place) => {
                place.insert(Entries::from_buf([(dot, payload)]));
                false
            }
            btree_map::Entry::Occupied(place) => {
                let entries = place.into_mut();
                let at = entries.partition_point(|it| it.0 < dot);
                entries.insert(at, (dot, payload));
                at == 0
            }
        }
    }

    fn drop_entry(&mut self, dot: Dot) {
        let Some(key) = self.keys.remove(&dot) else { return };
        let Some(entries) = self.entries.get_mut(&key) else { return };
        let Ok(at) = entries.binary_search_by_key(&dot, |it| it.0) else { return };
        let (_, payload) = entries.remove(at);
        match entries.first() {
            None => _ = self.entries.remove(&key),
            Some(&(first, _)) if at == 0 => self.show_key_of(first),
            Some(_) => {}
        }
        self.note(|| Step::Removed(Entry { key, dot, payload }));
    }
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
