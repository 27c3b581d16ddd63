//! Records the steps of a change to a store, so that the change can be turned into a delta or
//! rolled back. `store.rs` explains dots and their states.

use std::collections::BTreeSet;

use super::{Entry, Store};
use crate::dots::{self, Context, Dot};

/// One modification of a store.
#[derive(Clone)]
pub(super) enum Step<K, P> {
    /// An unseen dot became seen.
    Seen(Dot),
    /// Several unseen dots became seen.
    SeenAll(Context),
    /// An entry was removed.
    Removed(Entry<K, P>),
    /// A repair has removed this dot. It may have been gone here before, but other copies must
    /// still hear of the removal.
    Retracted(Dot),
}

/// The beginning of a tracked change. Tracked changes may be nested.
#[derive(Clone, Copy)]
pub(crate) struct Savepoint {
    /// The length of the journal of the enclosing change, if there is one.
    outer_steps: Option<usize>,
    /// The next dot at the beginning.
    next_dot: Dot,
}

/// The effect of a tracked change.
pub(crate) struct Changes<K, P> {
    /// The dots that were unseen before.
    pub(crate) new: Context,
    /// All dots with a new state: the new ones, and those whose entries were removed.
    pub(crate) dots: Context,
    /// The entries from before the change that it has removed.
    pub(crate) removed: Vec<Entry<K, P>>,
    /// The keys of the entries that the change has both added and removed.
    pub(crate) transient_keys: Vec<K>,
}

impl<K: Clone + Ord, P: Clone + Ord> Store<K, P> {
    /// Begins to track a change.
    pub(crate) fn begin(&mut self) -> Savepoint {
        self.ensure_id();
        let outer_steps = self.journal.as_ref().map(Vec::len);
        if self.journal.is_none() {
            self.journal = Some(Vec::new());
        }
        Savepoint { outer_steps, next_dot: self.next_dot() }
    }

    /// Ends the change that began at `savepoint`. Returns `None` if it began in another store.
    pub(crate) fn end(&mut self, savepoint: Savepoint) -> Option<Changes<K, P>> {
        let steps = match savepoint.outer_steps {
            // The outermost change ends the tracking.
            None => self.journal.take()?,
            // A nested change leaves its steps in the journal of the enclosing one.
            Some(first) => self.journal.as_ref()?.get(first..)?.to_vec(),
        };
        Some(Changes::from_steps(steps))
    }

    /// Rolls back the change that has just ended.
    pub(crate) fn undo(&mut self, savepoint: Savepoint, changes: Changes<K, P>) {
        // An enclosing change must see neither the undone steps nor the steps that undo them.
        let mut journal = self.journal.take();
        if let Some(journal) = &mut journal
            && let Some(length) = savepoint.outer_steps
        {
            journal.truncate(length);
        }

        let added: Vec<Dot> = self.live_in(&changes.dots).collect();
        for dot in added {
            self.drop_entry(dot);
        }
        self.insert_all(changes.removed);
        self.seen = self.seen.difference(&changes.new);
        self.seen_count -= dots::count(&changes.new);
        self.replace_id(savepoint.next_dot.by);
        self.writer.counter = savepoint.next_dot.counter - 1;

        // The journal does not record the previous `causes`. Using all of `seen` instead makes the
        // next delta larger, but is correct.
        self.last_write = None;
        self.received = self.seen.clone();
        self.journal = journal;
    }

    /// Adds a step to the journal, if a change is tracked.
    #[inline]
    pub(super) fn note(&mut self, step: impl FnOnce() -> Step<K, P>) {
        if let Some(journal) = &mut self.journal {
            journal.push(step());
        }
    }
}

impl<K, P> Changes<K, P> {
    /// Sums up the steps of a change.
    fn from_steps(steps: Vec<Step<K, P>>) -> Self {
        let mut new_sets = Vec::new();
        let mut new_dots = Vec::new();
        let mut gone = BTreeSet::new();
        let mut entries = Vec::new();
        for step in steps {
            match step {
                Step::Seen(dot) => new_dots.push(dot),
                Step::SeenAll(dots) => new_sets.push(dots),
                // A merge can replace the entry of a dot. Only the first one was there before.
                Step::Removed(entry) => {
                    let is_first_removal = gone.insert(entry.dot);
                    if is_first_removal {
                        entries.push(entry);
                    }
                }
                Step::Retracted(dot) => {
                    gone.insert(dot);
                }
            }
        }

        new_sets.push(dots::context(new_dots));
        let new = dots::union_of(new_sets);
        let mut dots: Context = gone.into_iter().collect();
        dots.union(&new);

        let mut removed = Vec::new();
        let mut transient_keys = Vec::new();
        for entry in entries {
            if new.contains(&entry.dot) {
                transient_keys.push(entry.key);
            } else {
                removed.push(entry);
            }
        }
        Self { new, dots, removed, transient_keys }
    }
}
