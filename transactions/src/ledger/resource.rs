//! The data that transactions change at one node.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The data of one node, which transactions change. It is in memory, and its
/// `Participant` or [`Ledger`](super::Ledger) keeps it durable. A new directory begins with the
/// default.
///
/// Both types may gain variants, and fields with `#[serde(default)]`. A node votes no for work that
/// it cannot read. If its version differs, the coordinator asks it first,
/// and refuses the transaction with the name of the field.
///
/// # Examples
///
/// A seat is locked while a transaction has promised it:
///
/// ```
/// use std::collections::BTreeSet;
///
/// use quorate_transactions::ledger::Resource;
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Default, Deserialize, Serialize)]
/// struct Flight {
///     taken: BTreeSet<u32>,
/// }
///
/// impl Resource for Flight {
///     type Work = u32;
///
///     fn prepare(&self, seat: &u32, promised: &[u32]) -> bool {
///         !self.taken.contains(seat) && !promised.contains(seat)
///     }
///
///     fn commit(&mut self, seat: u32) {
///         self.taken.insert(seat);
///     }
/// }
/// ```
pub trait Resource: Default + Serialize + DeserializeOwned + Send + 'static {
    /// The part of a transaction that concerns one node.
    type Work: Serialize + DeserializeOwned + Send + 'static;

    /// Raise this number when [`commit`](Self::commit) gets another effect for existing work. A
    /// node then refuses to start if it would repeat commits of another version, or keep its
    /// promises. Before such an upgrade, let all transactions end, and call
    /// `stop`.
    const VERSION: u64 = 0;

    /// Votes: returns whether this node promises to commit `work`. A panic counts as `false`.
    ///
    /// `promised` has the work of all undecided transactions for which the node has voted yes, also
    /// before a restart. It takes the place of locks. Any of them may commit or abort, in any
    /// order, so return `true` only if all work stays possible in each case. A vote takes time in
    /// proportion to the length of `promised`.
    fn prepare(&self, work: &Self::Work, promised: &[Self::Work]) -> bool;

    /// Applies work that was promised.
    ///
    /// A restart repeats the calls since the last snapshot. So the result must depend only on the
    /// arguments, and the method must change nothing but `self`. A panic stops the node, also at
    /// each start until the program is corrected.
    ///
    /// For the same reason, a new program must not change the effect of existing work: add a
    /// variant instead, or raise [`VERSION`](Self::VERSION).
    fn commit(&mut self, work: Self::Work);
}
