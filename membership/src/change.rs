//! Changes of the list of members, and of their keys.

use std::fmt;

use bytes::Bytes;

use crate::{Member, NodeId};

/// A change of the list of members. Applied in order, the changes give the members that are up.
/// The first change is `Up` of the local node.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Change {
    /// A member has joined, or has returned after `Down`.
    Up(Member),
    /// A member has another address or other metadata. For the local node, it may also have another
    /// generation.
    Updated(Member),
    /// A member is no longer in the list. Its keys are dropped without further changes.
    Down {
        /// The last record of the process.
        member: Member,
        /// The reason.
        cause: Cause,
    },
    /// A member has set or removed one of its keys.
    Key {
        /// The owner of the key.
        node: NodeId,
        /// The key.
        key: String,
        /// The new value, or `None` if the key was removed.
        value: Option<Bytes>,
    },
}

/// The reason why a member is down.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Cause {
    /// The member does not answer: it has crashed, or the network is cut.
    Failed,
    /// The member has announced its departure.
    Left,
    /// Another process has taken the id. [`Change::Up`] of that process follows at once.
    Restarted,
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Up(member) => write!(f, "{} is up", member.label()),
            Self::Updated(member) => write!(f, "{} is updated", member.label()),
            Self::Down { member, cause } => {
                let cause = match cause {
                    Cause::Failed => "failed",
                    Cause::Left => "left",
                    Cause::Restarted => "restarted",
                };
                write!(f, "{} is down: {cause}", member.label())
            }
            Self::Key { node, key, value: Some(value) } => {
                write!(f, "{node} has set {}={}", key.escape_debug(), value.escape_ascii())
            }
            Self::Key { node, key, value: None } => {
                write!(f, "{node} has removed {}", key.escape_debug())
            }
        }
    }
}
