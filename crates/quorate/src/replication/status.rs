//! The state of a hosted replica, for its operator.

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use quorate_core::NodeId;
use quorate_replication::primary::{self, Role, Roles};

use super::roster::Roster;

/// The state of a hosted replica. Its `Display` is one line for a log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct ReplicaStatus {
    /// The role of the replica, and the ends of its log.
    pub log: primary::Status,
    /// The newest roles that it knows, or `None` before the authority has answered.
    pub roles: Option<Roles>,
    /// Its connections, and warnings that say why the log does not work.
    pub host: crate::host::Status,
}

/// The part of the status that the core publishes to the handles.
#[derive(Clone, Debug)]
pub(super) struct View {
    pub(super) log: primary::Status,
    pub(super) roles: Option<Roles>,
    pub(super) roster: Arc<Roster>,
    /// How often committed entries were discarded since the start.
    pub(super) rewinds: u64,
}

impl View {
    /// Returns the primary. A node that only votes never hears from it, and so relies on the roles.
    pub(super) fn primary(&self) -> Option<NodeId> {
        match &self.roles {
            Some(roles) if self.log.role == Role::Removed => Some(roles.primary),
            _ => self.log.primary,
        }
    }

    /// Returns why the log does not work at this replica.
    pub(super) fn problem(&self, min_in_sync: usize) -> Option<Cow<'static, str>> {
        let Some(fork) = self.log.fork else {
            return self.problem_of_roles(min_in_sync).map(Cow::from);
        };
        Some(Cow::from(format!(
            "{fork}. This replica takes no part, and keeps its files. To continue with its \
             history, call `take_over` here; the others save the entries that they cut. To \
             continue with the other one, move this directory to a safe place, and start again"
        )))
    }

    fn problem_of_roles(&self, min_in_sync: usize) -> Option<&'static str> {
        let Some(roles) = &self.roles else {
            return Some(
                "the authority has not answered yet: a register needs a majority of the nodes, and \
                 all of them for a new directory; if most directories are lost, run `quorate \
                 recover` for the node with the best one; if the members have changed, list the \
                 present ones in `peers`",
            );
        };
        match self.log.role {
            Role::Foreign => Some(
                "the directory `log` does not belong to these roles: correct it or move it away, \
                 or call `take_over` if the authority has lost its data",
            ),
            Role::Removed => None,
            _ if roles.generation.0 == 0 => {
                Some("a new log begins when all its replicas run, and none is foreign")
            }
            _ if self.log.primary.is_none() => Some(
                "no primary is known: a failover needs the authority and a complete replica in \
                 sync; if either is lost for good, see docs/operating.md",
            ),
            _ if roles.in_sync.len() < min_in_sync || self.log.held_backups > 0 => {
                Some("fewer than `min_in_sync` replicas are in sync, so `Copies::All` is refused")
            }
            _ => None,
        }
    }
}

impl fmt::Display for ReplicaStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; ", self.log)?;
        if let Some(roles) = &self.roles {
            write!(f, "roles {roles}; ")?;
        }
        self.host.fmt(f)
    }
}
