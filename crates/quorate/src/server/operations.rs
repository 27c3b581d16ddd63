//! The interface that a handle implements to run as a part of a host.

use std::borrow::Cow;
use std::collections::BTreeMap;

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_core::NodeId;

use super::bootstrap::list;
use super::{Capture, Operable, Part, PartStatus, Role};

/// A kind of handle.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Kind {
    /// A name such as `work-queue`. It is stored, and directories and peers of another kind are
    /// refused.
    pub(crate) name: Cow<'static, str>,
    pub(crate) members: Members,
    /// Whether the stored data names the initial members, so that a guess cannot be corrected.
    pub(crate) names_founders: bool,
    /// Whether a new part takes requests while it still waits for its peers.
    pub(crate) is_local_first: bool,
    /// Whether a new part can serve only once all its first members run it.
    pub(crate) needs_all_founders: bool,
    pub(crate) readers: Readers,
}

/// How a kind of part treats the hosts that do not vote.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Readers {
    /// It leaves them as they are.
    None,
    /// It has no votes, so they are ordinary members.
    #[cfg_attr(not(feature = "crdt"), expect(dead_code, reason = "it has no other user"))]
    AsMembers,
    AsLearners,
}

/// A part's answer to the question what would be lost with a host. The variants are ordered by
/// their weight, and each text has the cause and the remedy.
#[doc(hidden)]
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "each rule of the host must handle a new case")]
pub enum Risk {
    /// Nothing would be lost.
    Safe,
    /// This copy cannot tell, but another one may.
    Unsure(String),
    /// Data would be lost now, but perhaps not later.
    Loss(String),
    /// Data would be lost, however long the removal waits.
    Final(String),
    /// The part would refuse even a forced removal.
    Impossible(String),
}

/// The cluster of a part, as its own data describes it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Roster {
    /// `None` if the protocol has no identity, or the part has not learned it.
    pub(crate) identity: Option<u64>,
    /// The address of each member, which may be empty. A part without data has no members.
    pub(crate) members: BTreeMap<NodeId, String>,
}

impl Kind {
    /// Returns the kind `name`.
    #[must_use]
    pub const fn new(name: &'static str, members: Members) -> Self {
        Self {
            name: Cow::Borrowed(name),
            members,
            names_founders: matches!(members, Members::Fixed),
            is_local_first: false,
            needs_all_founders: matches!(members, Members::Managed),
            readers: Readers::None,
        }
    }

    /// Returns whether a removed member must return without its data. Its peers may have forgotten
    /// deletions and votes that concern that data.
    pub(super) fn returns_empty(&self) -> bool {
        self.members == Members::Managed && !self.is_local_first
    }
}

impl Risk {
    /// Returns the answer of a part whose members are fixed.
    pub(crate) fn of_fixed_member(part: &Part, node: NodeId) -> Self {
        if !part.members().contains(&node) {
            return Self::Safe;
        }
        Self::Final(format!(
            "its members are fixed as {}, so it would lose a copy for good: let a new machine take \
             the id {node}",
            list(part.members())
        ))
    }
}

/// How a kind of part gets its members.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each rule of the host must handle a new case")]
pub enum Members {
    /// The initial members never change. On any other host, the part stays held.
    Fixed,
    /// The protocol of the part adds and removes members.
    Managed,
    /// All hosts, including those that are added later.
    AllHosts,
    /// Each host has a part of its own under this name, without peers.
    Local,
    /// Like `AllHosts`, for a part without a directory. It is never held.
    Stateless,
}

/// A membership change that an operator has requested. Applying it must be idempotent.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each part must handle a new case")]
pub enum MemberChange {
    /// Adds a host that is running, or changes the address of a member.
    Add {
        /// Its id.
        node: NodeId,
        /// The address at which it has answered.
        address: String,
    },
    /// Removes a host, which may be down.
    Remove {
        /// Its id.
        node: NodeId,
        /// Whether to continue although the running hosts that remain are no majority, or the host
        /// has the only copy of some data.
        is_forced: bool,
    },
}

impl MemberChange {
    pub(super) const fn node(&self) -> NodeId {
        let (Self::Add { node, .. } | Self::Remove { node, .. }) = self;
        *node
    }
}

/// The host's interface to a running part. The part runs for as long as the host owns this value.
/// The futures must work under any executor, and must not block it.
#[doc(hidden)]
pub trait Operations: Send + Sync + 'static {
    /// Checks liveness: completes once the part's driver and the user's code have responded. It
    /// must not wait for a peer. The timeout is 5 s.
    fn ping(&self) -> BoxFuture<'_, ()>;

    /// Fills in the status of a live part. `status` arrives marked as ready. The timeout is 3 s.
    fn status(&self, status: PartStatus) -> BoxFuture<'_, PartStatus>;

    /// Returns metrics in the text format 0.0.4 of Prometheus. The host adds the label `part`.
    fn metrics(&self) -> BoxFuture<'_, String> {
        ready(String::new()).boxed()
    }

    /// Returns the members as this copy knows them, or `None` if it knows none. Called only for
    /// [`Members::Managed`], as are `change` and `add_reader`.
    fn members(&self) -> BoxFuture<'_, Option<BTreeMap<NodeId, Role>>> {
        ready(None).boxed()
    }

    /// Applies a change that the record has, and waits until it is complete. It may be canceled, or
    /// run at several members at once.
    fn change(&self, _: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Like `change`, for a member that does not vote.
    fn add_reader(&self, _: NodeId, _: String) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Called at a draining host. Hands over what the part leads or has alone, and returns what
    /// would still be lost. After `Safe`, the part must take no such work while the host drains.
    fn drain(&self) -> BoxFuture<'_, Risk>;

    /// Returns what would be lost without `node`. The flag says that its `drain` was `Safe`. Only a
    /// part with fixed members is asked about its own host.
    fn loss_without(&self, node: NodeId, has_drained: bool) -> BoxFuture<'_, Risk>;

    /// Returns the cluster of the part, or `None` if the part has stopped or has no peers.
    fn roster(&self) -> BoxFuture<'_, Option<Roster>> {
        ready(None).boxed()
    }

    /// Returns whether the part has ended because it was removed from its cluster.
    fn was_removed(&self) -> bool {
        false
    }

    /// Returns the application's code, if this is a `CustomPart`.
    fn custom(&self) -> Option<&dyn Operable> {
        None
    }

    /// Called when the record has changed.
    fn handle_new_hosts(&self) {}

    /// Begins a backup of the part at this host.
    fn capture(&self) -> BoxFuture<'_, Result<Capture, String>> {
        ready(Err("this kind of part does not support backups".to_owned())).boxed()
    }

    /// Stops the part gracefully, and waits until its directory is free.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// Waits until the directory is free. From then on, the future is ready at its first poll.
    fn stopped(&self) -> BoxFuture<'_, Result<(), String>>;
}
