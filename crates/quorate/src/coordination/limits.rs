//! The limits of a store.

use serde::{Deserialize, Serialize};

/// The limits of a [`Store`](super::Store). They are part of the replicated state, because members
/// with different limits would have different states.
///
/// # Examples
///
/// ```
/// use quorate::StateMachine as _;
/// use quorate::coordination::{Command, Refused, Store, Txn};
///
/// let mut store = Store::default();
/// let mut limits = store.limits();
/// limits.max_bytes = 8;
/// // A service passes the command to `core.node().write`.
/// store.apply(Command::SetLimits { old: store.limits(), new: limits })?;
///
/// let refused = store.apply(Command::Txn(Txn::new().put("color", "green")));
/// assert_eq!(refused, Err(Refused::NoSpace { max_bytes: 8 }));
/// # Ok::<(), Refused>(())
/// ```
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Limits {
    /// The length of all present keys and values. Above it, a store accepts only the writes that
    /// add no bytes. Default: 1 GiB.
    pub max_bytes: u64,
    /// The size of the history, in which each change counts as its key, its value and 200 bytes.
    /// Older revisions are dropped, which ends the watches that lack them. Default: 32 MiB.
    pub max_history_bytes: u64,
    /// The length of the keys and values that one transaction returns. Every member encodes them,
    /// and a [`Client`](super::Client) receives at most 8 MiB. Default: 1 MiB.
    pub max_read_bytes: u32,
}

impl Limits {
    pub(crate) fn are_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Default for Limits {
    // Stored commands were applied with these values, so they never change.
    fn default() -> Self {
        Self { max_bytes: 1 << 30, max_history_bytes: 32 << 20, max_read_bytes: 1 << 20 }
    }
}
