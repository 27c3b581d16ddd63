//! The interface that a handle implements to run as a part of a host.

use std::borrow::Cow;
use std::collections::BTreeMap;

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_core::NodeId;

use super::{Capture, Operable, PartStatus};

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
        let names_founders = matches!(members, Members::Fixed);
        Self { name: Cow::Borrowed(name), members, names_founders, is_local_first: false }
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

    /// Fails if the part would refuse `change`. Called at the coordinator before any part changes.
    fn check_change(&self, _: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Applies a membership change, and waits until it is complete. Called at one member, and only
    /// for [`Members::Managed`].
    fn change(&self, _: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Tells a part that acknowledges alone of a member that it does not dial, with its address.
    /// The part must ignore a node that it knows to be removed.
    fn learn_member(&self, _: NodeId, _: String) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

    /// Returns whether a member acknowledges writes before any peer has them.
    fn acknowledges_alone(&self) -> bool {
        false
    }

    /// Called at a host that is about to be removed. A part that acknowledges data which no peer
    /// has must stop doing so, and hand that data over. An error refuses the removal.
    fn prepare_removal(&self) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Undoes `prepare_removal`, because the host stays or was added again.
    fn cancel_removal(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }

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

    /// Called when the result of `Part::hosts` may have changed.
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
