//! A store as a view of another one: it has some of its entries, with other types.
//!
//! A view has the seen dots only while it is in use, because there may be very many views.

use super::journal::Step;
use super::{Changes, DeltaEntries, Entry, Store};
use crate::dots::{Context, Dot};

impl<K: Clone + Ord, P: Clone + Ord> Store<K, P> {
    /// Copies the ids and the seen dots of `whole`, so that a write here takes its next dots.
    pub(crate) fn enter<L, Q>(&mut self, whole: &Store<L, Q>) {
        self.writer.id = whole.writer.id;
        self.former_ids.clone_from(&whole.former_ids);
        self.writer.counter = whole.writer.counter;
        self.seen.clone_from(&whole.seen);
        self.seen_count = whole.seen_count;
    }

    /// Frees what [`enter`](Self::enter) has copied.
    pub(crate) fn leave(&mut self) {
        self.former_ids.clear();
        self.seen = Context::default();
        self.received = Context::default();
    }

    /// Returns whether the tracked change has merged another copy.
    pub(crate) fn has_merged(&self) -> bool {
        self.journal.iter().flatten().any(|step| matches!(step, Step::SeenAll(_)))
    }

    /// Restores the entries from before `changes`. Returns the added ones.
    pub(crate) fn take_back(&mut self, changes: &mut Changes<K, P>) -> DeltaEntries<K, P> {
        let added = self.entries_in(&changes.dots);
        self.mirror(added.iter().map(|entry| entry.dot), std::mem::take(&mut changes.removed));
        added
    }

    /// Removes and adds entries, and leaves the seen dots as they are.
    pub(crate) fn mirror(
        &mut self,
        removed: impl IntoIterator<Item = Dot>,
        mut added: Vec<Entry<K, P>>,
    ) {
        for dot in removed {
            self.drop_entry(dot);
        }
        added.retain(|entry| self.keys.get(&entry.dot).is_none());
        // `insert_all` moves all later slots, which a vacant slot makes unnecessary.
        let (returning, new): (Vec<_>, _) =
            added.into_iter().partition(|entry| self.keys.has_slot(entry.dot));
        for entry in returning {
            self.insert(entry);
        }
        self.insert_all(new);
    }
}
