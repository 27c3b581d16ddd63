//! The status of a host and its parts, and the liveness and readiness checks behind it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::{FutureExt as _, join_all};
use quorate_core::NodeId;

use super::{Attached, Shared};

/// The state of a host. Its `Display` has one line for the host, and one for each part.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct HostStatus {
    /// The id of this node.
    pub node: NodeId,
    /// The random id of its cluster. `None` until the host has founded or joined one.
    pub identity: Option<u64>,
    /// The address of its port, if it has one.
    pub address: Option<SocketAddr>,
    /// All hosts with their addresses, including this one.
    pub hosts: BTreeMap<NodeId, String>,
    /// The hosts that have not answered, each with the reason. They are asked every 5 s.
    pub unreachable: BTreeMap<NodeId, String>,
    /// Problems that need an operator, such as a stored part that the program does not open.
    pub warnings: Vec<String>,
    /// The number of connections and calls that the host refused, because they named an unknown
    /// part, used another protocol, sent nothing in time, or lacked the required right.
    pub refused: u64,
    /// The parts, in the order of their names.
    pub parts: Vec<PartStatus>,
    /// The parts that have a directory here, but whose `on` has not returned a handle.
    pub unopened: BTreeSet<String>,
}

/// The state of one part at one host. Its `Display` is one line for a log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct PartStatus {
    /// The name of the part.
    pub name: String,
    /// The kind of its handle, such as `node` or `replicated`.
    pub kind: String,
    /// False if the part has failed, or hangs. A restart may then help. A missing quorum does not
    /// count, because restarts would make it worse.
    pub is_live: bool,
    /// Whether the part can serve requests. A part with fixed members also counts as ready at a
    /// host that is not among them.
    pub is_ready: bool,
    /// Why the part is not live or not ready.
    pub reason: Option<String>,
    /// Its role or size in a few words, such as `leader in term 3`.
    pub summary: String,
    /// Its members, as far as this node knows.
    pub members: BTreeSet<NodeId>,
    /// The members without a connection, each with the reason.
    pub unreachable: BTreeMap<NodeId, String>,
    /// Problems that need an operator, such as a full disk.
    pub warnings: Vec<String>,
}

impl PartStatus {
    fn new(name: &str, kind: &str) -> Self {
        Self {
            name: name.to_owned(),
            kind: kind.to_owned(),
            is_live: true,
            is_ready: true,
            reason: None,
            summary: String::new(),
            members: BTreeSet::new(),
            unreachable: BTreeMap::new(),
            warnings: Vec::new(),
        }
    }

    /// Marks the part as not ready. If it already has a reason, that one is kept.
    pub fn set_unready(&mut self, reason: impl Into<String>) {
        self.is_ready = false;
        self.reason.get_or_insert_with(|| reason.into());
    }
}

impl Shared {
    pub(super) async fn status(&self) -> HostStatus {
        let context = &self.context;
        // Read this first, so that a part that opens concurrently appears in at least one list.
        let unopened = self.unopened_parts();
        let parts = self.part_statuses(|_| true).await;
        let with_address = |node| Some((node, context.addresses_of(node).into_iter().next()?));
        let refused_by_admin =
            self.admin.lock().as_ref().map_or(0, |server| server.stats().refused);
        let mut unreachable = self.surveyor.unreachable();
        let hosts = context.hosts();
        unreachable.retain(|node, _| hosts.contains(node));
        let identity = context.catalog.lock().identity;

        HostStatus {
            node: context.config.node,
            identity,
            address: context.address,
            hosts: hosts.into_iter().filter_map(with_address).collect(),
            unreachable,
            warnings: self.warnings(&parts),
            refused: context.router.refused() + refused_by_admin,
            parts,
            unopened,
        }
    }

    /// Checks the parts whose names are selected.
    pub(super) async fn part_statuses(
        &self,
        is_selected: impl Fn(&str) -> bool,
    ) -> Vec<PartStatus> {
        let opening = self.registry.lock().opening.clone();
        let mut attached = self.attached();
        attached
            .retain(|entry| is_selected(entry.part.name()) && !opening.contains(entry.part.name()));
        let mut parts = join_all(attached.iter().map(Attached::status)).await;

        // A part that is still opening counts as live, or a supervisor would restart the process
        // during a long replay.
        for name in opening.iter().filter(|name| is_selected(name)) {
            let mut status = PartStatus::new(name, "");
            status.set_unready("it is replaying its log");
            parts.push(status);
        }
        parts.sort_by(|one, other| one.name.cmp(&other.name));
        parts
    }

    fn warnings(&self, parts: &[PartStatus]) -> Vec<String> {
        let context = &self.context;
        if self.registry.lock().is_stopping {
            return vec!["the host is stopping, or has stopped".to_owned()];
        }

        let mut warnings: Vec<String> = context.warnings.lock().values().cloned().collect();
        warnings.extend(context.security.warning());
        if context.is_removed() {
            warnings.push("this host was removed: stop it, or add it again".to_owned());
        }
        let view = self.view();
        warnings.extend(view.why_not_established());
        warnings.extend(view.why_unknown());

        // Compare the backups again, because some peers may have been down when the part started.
        for part in self.active_parts().iter().filter(|part| part.0.must_match_backup) {
            let name = part.name();
            warnings.extend(view.why_backups_differ(name).map(|why| format!("`{name}`: {why}")));
        }

        let is_unopened = |name: &&String| !parts.iter().any(|part| part.name == **name);
        for name in self.unopened_parts().iter().filter(is_unopened) {
            warnings.push(format!(
                "the part `{name}` has data here, but the program has not opened it: open it, or \
                 move its directory away if it is retired"
            ));
        }
        for name in context.config.parts.keys().filter(is_unopened) {
            warnings.push(format!("the settings name a part `{name}`, which is not open"));
        }
        warnings
    }
}

impl Attached {
    /// Returns how the part has ended, or `None` while it runs.
    pub(super) fn exit_result(&self) -> Option<Result<(), String>> {
        // Without `unconstrained`, tokio reports a finished future as pending once the task has
        // used up its cooperative budget.
        tokio::task::coop::unconstrained(self.operations.stopped()).now_or_never()
    }

    /// Fails if the part has crashed, or does not answer a ping in time.
    pub(super) async fn check_liveness(&self) -> Result<(), String> {
        let answer = self.part.runtime().within(LIVE_WITHIN, self.operations.ping()).await;
        match (self.exit_result(), answer) {
            (Some(Err(error)), _) => Err(format!("it has failed: {error}")),
            // Still running, but the ping has timed out.
            (None, None) => {
                Err("it hangs: `apply`, or other code on its thread, blocks".to_owned())
            }
            // Stopped on purpose, or running and responsive.
            (Some(Ok(())), _) | (None, Some(())) => Ok(()),
        }
    }

    async fn status(&self) -> PartStatus {
        let Self { part, operations } = self;
        let mut status = PartStatus::new(part.name(), &part.0.kind.name);
        status.members = part.members().clone();
        for node in part.0.pending_members.lock().iter().filter(|node| **node != part.node()) {
            status.warnings.push(format!("it was restored here, and {node} has no copy yet"));
        }

        if let Err(reason) = self.check_liveness().await {
            status.is_live = false;
            status.set_unready(reason);
        } else if self.exit_result().is_some() {
            status.set_unready(STOPPED);
        } else if part.0.hold.is_outsider() {
            // This host is not among the fixed members, which must not make it unready.
            status.members.remove(&part.node());
            status.summary = "no member".to_owned();
        } else if let Some(reason) = part.hold_reason() {
            status.set_unready(format!("it is held: {reason}"));
        } else {
            match part.runtime().within(READY_WITHIN, operations.status(status.clone())).await {
                Some(checked) => status = checked,
                None => status.set_unready("it is too busy to answer"),
            }
        }
        status
    }
}

impl fmt::Display for HostStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peers = self.hosts.keys().filter(|node| **node != self.node).count();
        let reached = peers.saturating_sub(self.unreachable.len());
        write!(f, "{} reaches {reached} of {peers} other hosts", self.node)?;
        write_problems(f, &self.unreachable, &self.warnings)?;

        for part in &self.parts {
            write!(f, "\n{part}")?;
        }
        Ok(())
    }
}

impl fmt::Display for PartStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.name, self.reason.as_deref().unwrap_or("ready"))?;
        if !self.summary.is_empty() {
            write!(f, "; {}", self.summary)?;
        }
        write_problems(f, &self.unreachable, &self.warnings)
    }
}

fn write_problems(
    f: &mut fmt::Formatter<'_>,
    unreachable: &BTreeMap<NodeId, String>,
    warnings: &[String],
) -> fmt::Result {
    for (peer, reason) in unreachable {
        write!(f, "; {peer}: {reason}")?;
    }
    for warning in warnings {
        write!(f, "; {warning}")?;
    }
    Ok(())
}

pub(super) const STOPPED: &str = "it was stopped, or removed from its cluster: restart the host, \
                                  after a removal on an empty directory";

/// The timeout of the liveness check.
pub(super) const LIVE_WITHIN: Duration = Duration::from_secs(5);

/// The timeout of the readiness check. Both checks together must fit into the 10 s for which
/// Prometheus and the `quorate` tool wait.
const READY_WITHIN: Duration = Duration::from_secs(4);
