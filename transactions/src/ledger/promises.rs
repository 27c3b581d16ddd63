//! The work for which a participant has voted yes, and knows no decision.

use quorate_core::{Deadlines, Instant};

use crate::TransactionId;

pub(super) struct Promises<W> {
    /// In the order of `ids`.
    work: Vec<W>,
    ids: Vec<TransactionId>,
    /// The promises whose decision is not overdue.
    recent: Deadlines<TransactionId>,
    overdue: usize,
    reported_overdue: usize,
}

impl<W> Promises<W> {
    pub(super) const fn new() -> Self {
        Self {
            work: Vec::new(),
            ids: Vec::new(),
            recent: Deadlines::new(),
            overdue: 0,
            reported_overdue: 0,
        }
    }

    pub(super) fn add(&mut self, id: TransactionId, work: W, overdue_at: Instant) {
        self.ids.push(id);
        self.work.push(work);
        self.recent.set(id, overdue_at);
    }

    /// Takes O(n) time, as the usual `prepare` does.
    pub(super) fn take(&mut self, id: TransactionId) -> Option<W> {
        let at = self.ids.iter().position(|promised| *promised == id)?;
        self.ids.swap_remove(at);
        let was_recent = self.recent.remove(&id).is_some();
        if !was_recent {
            self.overdue = self.overdue.saturating_sub(1);
        }
        Some(self.work.swap_remove(at))
    }

    /// Returns the number of overdue decisions, if it has changed since the last call.
    pub(super) fn poll_overdue(&mut self, now: Instant) -> Option<usize> {
        while self.recent.pop_due(now).is_some() {
            self.overdue += 1;
        }
        let reported = std::mem::replace(&mut self.reported_overdue, self.overdue);
        (reported != self.overdue).then_some(self.overdue)
    }

    pub(super) fn work(&self) -> &[W] {
        &self.work
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (TransactionId, &W)> {
        self.ids.iter().copied().zip(&self.work)
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.recent.earliest()
    }
}
