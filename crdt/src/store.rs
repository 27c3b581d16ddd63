//! The data structure behind every CRDT in this crate.
//!
//! Each write is identified by a *dot*: the id of its writer and a counter. A store holds entries,
//! each tagged with the dot that wrote it, and the set of all dots it has seen. A dot with an entry
//! is *live*. A dot that was seen but has no entry is *gone*, which is how a merge tells a removed
//! entry from one that has not arrived yet. [`Crdt`](crate::Crdt) has an example.
//!
//! `store/write.rs` makes local changes, and `store/merge.rs` applies those of other copies.
//! `store/journal.rs` records both, so that they can be logged or rolled back.

mod conflicts;
mod dot_index;
mod entry;
mod journal;
mod merge;
#[cfg(feature = "named")]
mod view;
mod write;
mod writer;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::fmt;

pub(crate) use self::entry::{DeltaEntries, Dotted, Entries, Entry, by_writer};
pub(crate) use self::journal::Changes;
pub(crate) use self::write::Update;

use self::dot_index::DotIndex;
use self::journal::Step;
use self::writer::Writer;
use crate::dots::{self, COUNTER_MAX, Context, Dot};
use crate::{ReplicaId, Timestamp};

/// The entries of a value, with keys `K` and payloads `P`, and all dots that this copy has seen.
///
/// # Invariants
///
/// - Each entry has a dot of its own, which is in `seen`.
/// - `keys` has the key of each entry, and no others.
/// - Keys that compare equal may still differ in fields that `Ord` ignores. `keys` holds each key
///   as it was written. `entries` uses the key of the lowest dot, so all copies show the same one.
/// - Every copy that has seen a dot has also seen all that its writer had seen before.
#[expect(unnameable_types, reason = "no part of the API")]
pub struct Store<K, P> {
    writer: Writer,
    /// Whether the id is a placeholder, which the first write replaces.
    needs_id: bool,
    /// Other ids under which the same node has written.
    former_ids: BTreeSet<ReplicaId>,
    /// The entries of each key, sorted by dot. Concurrent writes leave several.
    entries: BTreeMap<K, Entries<P>>,
    /// A search hint: the index of this replica's entry within the last updated key. May be stale.
    own_hint: usize,
    /// The key of each entry, by its dot.
    keys: DotIndex<K>,
    seen: Context,
    /// A search hint: the index in `seen` of the last writer that added a dot. May be stale.
    seen_hint: usize,
    /// The number of dots in `seen`.
    seen_count: u128,
    /// The dot of the last write of this copy.
    last_write: Option<Dot>,
    /// The dots that this copy has received since `last_write`.
    received: Context,
    /// The steps of the change in progress, if it is being recorded.
    journal: Option<Vec<Step<K, P>>>,
    /// The timestamp for last-writer-wins writes that do not pass one. 0 unless a driver sets it.
    pub(crate) time: Timestamp,
}

impl<K: Clone + Ord, P: Clone + Ord> Store<K, P> {
    pub(crate) fn new(id: ReplicaId) -> Self {
        Self {
            writer: Writer::new(id),
            needs_id: false,
            former_ids: BTreeSet::new(),
            entries: BTreeMap::new(),
            own_hint: 0,
            keys: DotIndex::new(),
            seen: Context::default(),
            seen_hint: 0,
            seen_count: 0,
            last_write: None,
            received: Context::default(),
            journal: None,
            time: Timestamp::MIN,
        }
    }

    /// Creates a store that draws its id at its first write. Until then it is fully deterministic.
    pub(crate) fn without_id() -> Self {
        Self { needs_id: true, ..Self::new(ReplicaId(0)) }
    }

    /// Draws an id if the store has none. Each write calls this before it changes anything.
    #[inline]
    pub(crate) fn ensure_id(&mut self) {
        if self.needs_id {
            self.draw_id();
        }
    }

    #[cold]
    fn draw_id(&mut self) {
        let writer = Writer::draw(&self.seen);
        self.replace_id(writer.id);
        self.writer = writer;
    }

    /// Writes as `id` from now on. The previous id is remembered even if it wrote nothing, because
    /// peers may have transferred rights of a `BoundedCounter` to it.
    pub(crate) fn set_id(&mut self, id: ReplicaId) {
        if !self.needs_id {
            self.former_ids.insert(self.writer.id);
        }
        self.replace_id(id);
    }

    /// Writes as `id` from now on, and forgets the current id.
    pub(crate) fn replace_id(&mut self, id: ReplicaId) {
        self.former_ids.remove(&id);
        self.writer = Writer::new(id);
        self.needs_id = false;
        self.writer.counter = self.last_counter(id);
    }

    /// Sets all ids under which this node has written. It writes as the last one from now on.
    pub(crate) fn set_ids(&mut self, mut ids: Vec<ReplicaId>) {
        if let Some(id) = ids.pop() {
            self.former_ids = ids.into_iter().collect();
            self.replace_id(id);
        }
    }

    /// Skips `gap` counters, which may have been used by writes that a restored log lacks. Does
    /// nothing if that would use up half of all counters.
    pub(crate) const fn skip_counters(&mut self, gap: u64) {
        if self.writer.counter.saturating_add(gap) < COUNTER_MAX / 2 {
            self.writer.counter += gap;
        }
    }

    /// Returns the entries with a dot in `dots`, sorted.
    pub(crate) fn entries_in(&self, dots: &Context) -> DeltaEntries<K, P> {
        // One scan of all entries is faster than many lookups.
        let lookups_max = self.keys.len() / SCAN_SHARE;
        let is_scan_faster = self.live_in(dots).nth(lookups_max).is_some();
        if is_scan_faster {
            let wanted = self.all_entries().filter(|entry| dots.contains(&entry.dot));
            return wanted.map(|entry| entry.cloned()).collect();
        }

        let look_up = |dot: Dot| {
            let (key, payload) = self.entry(dot).expect("`keys` has only live dots");
            Entry { key: key.clone(), dot, payload: payload.clone() }
        };
        let mut entries: DeltaEntries<K, P> = self.live_in(dots).map(look_up).collect();
        entries.sort_unstable();
        entries
    }

    /// Returns all entries, sorted by key and dot.
    pub(crate) fn all_entries(&self) -> impl Iterator<Item = Entry<&K, &P>> {
        self.entries.iter().flat_map(move |(first_key, entries)| {
            entries.iter().enumerate().map(move |(at, entry)| {
                // The map holds only the first entry's key. Later entries may have an equal key
                // that differs in ignored fields.
                let key = if at == 0 { first_key } else { self.key_of(entry.dot) };
                Entry { key, dot: entry.dot, payload: &entry.payload }
            })
        })
    }

    /// Returns those of `dots` that are gone: seen, but without an entry.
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

    /// Returns the dots that the next write directly depends on. By causality, a copy that has seen
    /// these has seen all of `seen`.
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
        debug_assert!(!self.needs_id, "a write begins with `ensure_id`");
        Dot { by: self.writer.id, counter: self.writer.counter + 1 }
    }

    pub(crate) const fn id(&self) -> ReplicaId {
        self.writer.id
    }

    /// Returns all ids under which this node has written. The last one is the current one.
    pub(crate) fn ids(&self) -> Vec<ReplicaId> {
        self.former_ids.iter().copied().chain([self.writer.id]).collect()
    }

    /// Returns whether this node writes as `id`, or has done so.
    pub(crate) fn is_own(&self, id: ReplicaId) -> bool {
        (self.writer.id == id && !self.needs_id) || self.former_ids.contains(&id)
    }

    /// Returns the keys with their entries, in order.
    pub(crate) const fn entries(&self) -> &BTreeMap<K, Entries<P>> {
        &self.entries
    }

    /// Returns the entries of `key`.
    pub(crate) fn get<Q>(&self, key: &Q) -> &[Dotted<P>]
    where
        K: Borrow<Q>,
        Q: Ord + ?Sized,
    {
        self.entries.get(key).map_or(&[], |entries| entries.as_slice())
    }

    /// Returns those of `dots` that are live, in ascending order.
    fn live_in(&self, dots: &Context) -> impl Iterator<Item = Dot> {
        dots.ranges().flat_map(|(by, range)| self.keys.range(*by, range))
    }

    /// Returns the key and the payload of `dot`, if it is live.
    fn entry(&self, dot: Dot) -> Option<(&K, &P)> {
        let key = self.keys.get(&dot)?;
        let entries = self.entries.get(key)?;
        let at = entries.binary_search_by_key(&dot, |entry| entry.dot).ok()?;
        Some((key, &entries[at].payload))
    }

    /// Returns the key with which the live `dot` was written.
    fn key_of(&self, dot: Dot) -> &K {
        self.keys.get(&dot).expect("`keys` has the key of each entry")
    }

    /// Updates a key in `entries` after the dot `first` has become its first entry.
    ///
    /// Equal keys may differ in fields that `Ord` ignores, and all copies must show the same key.
    fn show_key_of(&mut self, first: Dot) {
        // Fast path: counters and registers have the key `()`.
        if size_of::<K>() == 0 {
            return;
        }
        let key = self.key_of(first).clone();
        // `insert` alone would keep the old key.
        if let Some(entries) = self.entries.remove(&key) {
            self.entries.insert(key, entries);
        }
    }

    /// Allocates the dot for a local write. Keep this in step with `rewrite_last` in
    /// `store/write.rs`, which inlines it.
    fn take_dot(&mut self) -> Dot {
        let dot = self.next_dot();
        self.see_new(dot);
        self.last_write = Some(dot);

        // The new dot depends on everything received so far, and replaces it in `causes`.
        if !self.received.is_empty() {
            self.received = Context::default();
        }
        dot
    }

    /// Marks a dot from another copy as seen. The dot must be new.
    fn receive(&mut self, dot: Dot) {
        self.see_new(dot);
        self.received.insert(dot);
    }

    /// Adds an unseen dot to `seen`.
    fn see_new(&mut self, dot: Dot) {
        debug_assert!(!self.seen.contains(&dot), "a dot is used only once");
        if dot.by == self.writer.id {
            self.writer.counter = self.writer.counter.max(dot.counter);
        }
        self.seen.insert_hinted(dot, &mut self.seen_hint);
        self.seen_count += 1;
        self.note(|| Step::Seen(dot));
    }

    /// Adds an entry. Its dot must not have an entry yet.
    fn insert(&mut self, entry: Entry<K, P>) {
        let dot = entry.dot;
        let indexed_key = entry.key.clone();
        let displaces_first = self.insert_unindexed(entry);
        self.keys.insert(dot, indexed_key);
        if displaces_first {
            self.show_key_of(dot);
        }
    }

    /// Like `insert`, but updates the index of keys in bulk.
    fn insert_all(&mut self, entries: Vec<Entry<K, P>>) {
        self.keys.extend(entries.iter().map(|entry| (entry.dot, entry.key.clone())).collect());
        for entry in entries {
            let dot = entry.dot;
            let displaces_first = self.insert_unindexed(entry);
            if displaces_first {
                self.show_key_of(dot);
            }
        }
    }

    /// Adds an entry to `entries`, but not to `keys`. Returns whether it has displaced another
    /// entry as the first one of its key.
    fn insert_unindexed(&mut self, entry: Entry<K, P>) -> bool {
        let Entry { key, dot, payload } = entry;
        match self.entries.entry(key) {
            btree_map::Entry::Vacant(place) => {
                place.insert(Entries::from_buf([Dotted { dot, payload }]));
                false
            }
            btree_map::Entry::Occupied(place) => {
                let entries = place.into_mut();
                let at = entries.partition_point(|other| other.dot < dot);
                entries.insert(at, Dotted { dot, payload });
                at == 0
            }
        }
    }

    /// Removes the entry of `dot`, if there is one. The dot stays seen.
    fn drop_entry(&mut self, dot: Dot) {
        let Some(key) = self.keys.remove(&dot) else { return };
        let Some(entries) = self.entries.get_mut(&key) else { return };
        let Ok(at) = entries.binary_search_by_key(&dot, |entry| entry.dot) else { return };
        let payload = entries.remove(at).payload;

        if entries.is_empty() {
            self.entries.remove(&key);
        } else if at == 0 {
            let new_first = entries[0].dot;
            self.show_key_of(new_first);
        }
        self.note(|| Step::Removed(Entry { key, dot, payload }));
    }
}

/// Compares the content and the seen dots, but not the writer id.
impl<K: PartialEq, P: PartialEq> PartialEq for Store<K, P> {
    fn eq(&self, other: &Self) -> bool {
        self.seen == other.seen && self.entries == other.entries
    }
}

impl<K: Eq, P: Eq> Eq for Store<K, P> {}

impl<K: fmt::Debug, P: fmt::Debug> fmt::Debug for Store<K, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { writer, entries, seen, .. } = self;
        f.debug_struct("Store")
            .field("id", &writer.id)
            .field("entries", entries)
            .field("seen", &format_args!("{seen}"))
            .finish()
    }
}

/// A scan is faster than lookups if more than `1 / SCAN_SHARE` of the entries are wanted.
const SCAN_SHARE: usize = 16;
