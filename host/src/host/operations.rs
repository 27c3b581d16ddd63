//! The things that a host needs from each kind of part.

use futures::future::{BoxFuture, FutureExt as _, ready};
use quorate_core::NodeId;

use super::{Capture, PartStatus};

/// A kind of handle.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "each family has it as a constant")]
pub struct Kind {
    /// Such as `work-queue`. It is stored, and directories and peers of another kind are refused.
    pub name: &'static str,
    pub members: Members,
}

/// How a kind of part gets its members.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each rule of the host must handle a new case")]
pub enum Members {
    /// The members of the bootstrap never change. At any other host, the part stays held.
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

/// The request of an operator. Repeating it must be harmless.
#[doc(hidden)]
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each family must handle a new case")]
pub enum MemberChange {
    Add { node: NodeId, address: String },
    Remove { node: NodeId, is_forced: bool },
}

impl MemberChange {
    pub(super) const fn node(&self) -> NodeId {
        let (Self::Add { node, .. } | Self::Remove { node, .. }) = self;
        *node
    }
}

/// A running part. The host owns this value, which keeps the part running. The futures must work
/// under any executor, and must not block it.
#[doc(hidden)]
pub trait Operations: Send + Sync + 'static {
    /// Returns once the driver of the part, and the code of its user, have shown that they do not
    /// hang. Waits for no peer. The host allows 5 s.
    fn ping(&self) -> BoxFuture<'_, ()>;

    /// Completes the status of a live part, which says "ready" so far. The host allows 3 s.
    fn status(&self, status: PartStatus) -> BoxFuture<'_, PartStatus>;

    /// Returns metrics in the text format 0.0.4 of Prometheus. The host adds the label `part`.
    fn metrics(&self) -> BoxFuture<'_, String> {
        ready(String::new()).boxed()
    }

    /// Changes [`Members::Managed`], and waits until that is done. Called at one of the members.
    fn change(&self, _: MemberChange) -> BoxFuture<'_, Result<(), String>> {
        ready(Ok(())).boxed()
    }

    /// Handles the report that `Part::hosts` has changed.
    fn handle_new_hosts(&self) {}

    /// Begins a backup of the part at this host.
    fn capture(&self) -> BoxFuture<'_, Result<Capture, String>> {
        ready(Err("its kind has no backups".to_owned())).boxed()
    }

    /// Stops the part in order, and waits until its directory is free.
    fn stop(&self) -> BoxFuture<'_, ()>;

    /// Waits until the directory is free. From then on, the future is ready at its first poll.
    fn stopped(&self) -> BoxFuture<'_, Result<(), String>>;
}
