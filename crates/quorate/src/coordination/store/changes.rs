//! Reads the history as changes, for watches.

use quorate_clocks::Revision;

use super::Store;
use crate::coordination::watch::REVISIONS_MAX;
use crate::coordination::{Change, Changes, Keys, Refused};

impl Store {
    /// Returns the changes of `keys` in the revision `first` and all later ones, in order. `first`
    /// may be the next revision. Takes time in proportion to the changes of all keys since `first`.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the revision is compacted or after the next one, or `keys` is the empty key.
    pub fn changes(&self, keys: &Keys, first: Revision) -> Result<Vec<Change>, Refused> {
        self.changes_until(keys, first, self.revision())
    }

    /// Like [`changes`](Self::changes), and stops after the revision `last`.
    ///
    /// # Errors
    ///
    /// The errors of [`changes`](Self::changes).
    pub(crate) fn changes_until(
        &self,
        keys: &Keys,
        first: Revision,
        last: Revision,
    ) -> Result<Vec<Change>, Refused> {
        Ok(self.changes_between(keys, first, last, 0)?.collect())
    }

    /// Like `changes_until`, without the first `skipped` changes, for a caller that may stop early.
    pub(crate) fn changes_between<'a>(
        &'a self,
        keys: &'a Keys,
        first: Revision,
        last: Revision,
        skipped: usize,
    ) -> Result<impl Iterator<Item = Change> + 'a, Refused> {
        keys.check()?;
        let history = self.changed_keys(first)?.take_while(move |(revision, _)| *revision <= last);
        let matching = history.filter(|(_, key)| keys.contains(key));
        Ok(matching.skip(skipped).map(|(revision, key)| self.keys.change(revision, key)))
    }

    /// Returns the changes of whole revisions from `first` on, until they have used up
    /// `budget_bytes`. The changes of other keys count a little too, which bounds the time.
    pub(crate) fn changes_within(
        &self,
        keys: &Keys,
        first: Revision,
        budget_bytes: &mut usize,
    ) -> Result<Changes, Refused> {
        keys.check()?;
        let first = self.past_first_jump(first);
        let mut changes = Vec::new();
        let mut last = first;
        for (revision, key) in self.changed_keys(first)? {
            let is_full = *budget_bytes == 0 || revision.0 - first.0 >= REVISIONS_MAX;
            if is_full && revision > last {
                return Ok(Changes { revision: last, changes });
            }
            last = revision;
            let mut bytes = SCAN_BYTES;
            if keys.contains(key) {
                let change = self.keys.change(revision, key);
                bytes = change.bytes();
                changes.push(change);
            }
            *budget_bytes = budget_bytes.saturating_sub(bytes);
        }
        Ok(Changes { revision: self.revision(), changes })
    }

    /// Returns each key that has changed after `revision`, or `None` if the history is too short.
    pub(crate) fn keys_after(
        &self,
        revision: Revision,
    ) -> Option<impl Iterator<Item = (Revision, &[u8])>> {
        let first = Revision(revision.0 + 1);
        let is_known = first >= self.keys.compacted && revision <= self.revision();
        is_known.then(|| self.keys.changed_keys(first))
    }

    fn changed_keys(
        &self,
        first: Revision,
    ) -> Result<impl Iterator<Item = (Revision, &[u8])>, Refused> {
        // No change has the revision 0, so a request from 0 is complete from 1 on.
        let first = self.past_first_jump(first).max(Revision(1));
        self.check_kept(first)?;
        if first.0 - 1 > self.revision().0 {
            return Err(self.future_revision_error());
        }
        Ok(self.keys.changed_keys(first))
    }
}

/// The share of a budget that the change of another key takes.
const SCAN_BYTES: usize = 8;
