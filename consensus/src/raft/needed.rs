//! Determines which records a restart still needs.
//!
//! See "Compaction of records" in `manual.md`.

use quorate_core::WriteId;

use crate::Index;

/// The first record that a restart needs.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Needed {
    /// The first write that is needed; 0 if all records are needed.
    first: WriteId,
    /// The next value of `first`, once `mark` is durable.
    next: WriteId,
    /// The write that followed the last complete snapshot, or the first write of this run.
    mark: WriteId,
    /// The last entry of the log when `mark` was set. Writes before `mark` have no later entries.
    last_index: Index,
}

impl Needed {
    /// Begins a run whose log has the entries of former runs up to `last_index`.
    pub(super) fn after(last_index: Index) -> Self {
        Self { mark: WriteId(1), last_index, ..Self::default() }
    }

    /// Records that a snapshot of the entries up to `at` is complete, that the write `whole`
    /// follows it, and that the log ends at `last_index`. If the snapshot was begun in a former
    /// run, the records of that run are still needed.
    pub(super) fn note_snapshot(
        &mut self,
        whole: WriteId,
        (at, last_index): (Index, Index),
        is_of_this_run: bool,
    ) {
        if is_of_this_run && self.last_index <= at {
            self.next = self.mark;
        }
        (self.mark, self.last_index) = (whole, last_index);
    }

    pub(super) fn handle_persisted(&mut self, write: WriteId) {
        if self.mark <= write {
            self.first = self.next;
        }
    }

    pub(super) const fn first(&self) -> WriteId {
        self.first
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_after_a_snapshot_are_needed_until_the_next_one_has_them() {
        let mut needed = Needed::after(Index(7));
        let mut note = |whole, at, last_index, is_of_this_run| {
            needed.note_snapshot(WriteId(whole), (Index(at), Index(last_index)), is_of_this_run);
            needed.handle_persisted(WriteId(whole - 1));
            let before = needed.first().0;
            needed.handle_persisted(WriteId(whole));
            (before, needed.first().0)
        };
        assert_eq!(note(10, 9, 12, false), (0, 0), "the snapshot began in a former run");
        assert_eq!(note(20, 11, 15, true), (0, 0), "entry 12 was written before #10");
        assert_eq!(note(30, 15, 18, true), (0, 20), "the snapshot is not durable yet");
        assert_eq!(note(40, 18, 18, true), (20, 30));
    }
}
