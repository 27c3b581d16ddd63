//! The outputs of a replica for its application.

use std::fmt;

use quorate_clocks::Generation;

use super::{Entries, Index, Role, Roles, Unfinished};

/// An output that the application must handle, in order.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "an application must handle every kind")]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Delivery {
    /// The next entries that are durable here and on the whole in-sync set. Every replica delivers
    /// them.
    Committed(Entries),
    /// The append at `index` has finished. On success, `outcome` is the number of durable copies.
    Appended { index: Index, outcome: Result<usize, Unfinished> },
    /// Run [`Roles::compare_and_set`] at the authority, and [assign](super::Replica::assign) the
    /// resulting roles. The replica retries the proposal until newer roles arrive. A proposal with
    /// version 0 is never accepted, and only serves to read the roles.
    Propose(Roles),
    /// Deliveries skip to `first`, because the earlier entries are compacted. Discard the state
    /// that was built from earlier deliveries. In a log that is compacted by key, deliveries also
    /// go back to `first` if tombstones that the application has not seen are gone.
    Reset { first: Index },
    /// The delivered entries from `first` on are lost, and others will get their indexes. The cause
    /// is a [`take_over`](super::Replica::take_over). In a log that is compacted by key, a backup
    /// also rewinds to 1 when it must copy the log again.
    Rewound { first: Index },
}

/// A notification, in order with the deliveries.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Event {
    /// The `role` of this replica, the primary or the `generation` has changed.
    RoleChanged { role: Role, generation: Generation },
    /// Newer roles have arrived, from the application or from a peer.
    Assigned(Roles),
}

impl fmt::Display for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Committed(entries) => write!(f, "Committed {entries}"),
            Self::Appended { index, outcome: Ok(copies) } => {
                write!(f, "Appended {index} copies={copies}")
            }
            Self::Appended { index, outcome: Err(error) } => write!(f, "Appended {index}: {error}"),
            Self::Propose(roles) => write!(f, "Propose {roles}"),
            Self::Reset { first } => write!(f, "Reset first={first}"),
            Self::Rewound { first } => write!(f, "Rewound first={first}"),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RoleChanged { role, generation } => {
                write!(f, "RoleChanged {role} generation={generation}")
            }
            Self::Assigned(roles) => write!(f, "Assigned {roles}"),
        }
    }
}
