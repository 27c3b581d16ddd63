//! The changes that a peer has, as a difference to those of this node.
//!
//! ```text
//! this node   r1:1-9  r2:1-4  r3:1-700
//! the peer    r1:1-7  r2:1-5  r3:1-700
//! view        lacks r1:8-9, extra r2:5
//! ```
//!
//! The id of a writer that is gone, such as `r3`, is retired as soon as both nodes have its
//! changes: it appears in no view and in no report, except the first one after a start. It stays in
//! the value, so that an old backup cannot bring back what was removed.

use super::message::Stamp;
use crate::dots::{self, Context};

/// The difference between the changes of a peer and those of this node.
///
/// # Invariants
///
/// - `pending` is a subset of `lacks`, and `lacks` of the dots that this node has seen.
/// - This node has seen no dot of `extra`.
pub(super) struct View {
    /// The dots of this node that the peer lacked at its last report.
    pub(super) lacks: Context,
    /// The dots of `lacks` that the peer is not known to have received since then.
    pub(super) pending: Context,
    /// The dots of that report that this node lacks.
    pub(super) extra: Context,
    /// The stamp of that report.
    pub(super) stamp: Stamp,
}

impl View {
    /// Makes a view from a whole report of the dots `theirs`.
    pub(super) fn new(own: &Context, theirs: &Context, stamp: Stamp) -> Self {
        let lacks = own.difference(theirs);
        Self { pending: lacks.clone(), lacks, extra: theirs.difference(own), stamp }
    }

    /// Returns whether a report with `stamp` directly follows the last one.
    pub(super) fn is_followed_by(&self, stamp: Stamp) -> bool {
        self.stamp.number.checked_add(1) == Some(stamp.number)
    }

    /// Adds the `new` dots of the next report.
    pub(super) fn add_reported(&mut self, own: &Context, new: &Context, stamp: Stamp) {
        self.lacks = self.lacks.difference(new);
        self.pending = self.pending.difference(new);
        self.extra.union(&new.difference(own));
        self.stamp = stamp;
        debug_assert!(dots::is_subset(&self.pending, &self.lacks), "`lacks` has all pending dots");
    }

    /// Notes that the peer has `dots`, although it has not reported them.
    pub(super) fn add_received(&mut self, dots: &Context) {
        self.pending = self.pending.difference(dots);
    }

    /// Notes that this node has seen the `new` dots.
    pub(super) fn add_own(&mut self, new: &Context) {
        let lacking = new.difference(&self.extra);
        self.extra = self.extra.difference(new);
        self.lacks.union(&lacking);
        self.pending.union(&lacking);
    }
}
