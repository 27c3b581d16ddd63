//! The status of a host and its parts, and the liveness and readiness checks behind it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use futures::future::{FutureExt as _, join_all};
use quorate_core::NodeId;

use super::bootstrap::{Cause, list};
use super::record::{Record, Role, Stage, Wish, describe};
use super::{Attached, Members, Shared};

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
    /// Why the host is not ready, whatever its parts say: it is joining, or has been removed.
    pub reason: Option<String>,
    /// Whether the host was removed, and has not been added again. It can be switched off.
    pub is_removed: bool,
    /// A line for each host whose addition or removal is unfinished, with what it waits for.
    pub changes: Vec<String>,
    /// A line for each removed host that was forced to give up data.
    pub losses: Vec<String>,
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
    /// Whether the part can serve requests. It also counts as ready at a host that is not meant to
    /// be a member, because the part is fixed or limited, or has no readers.
    pub is_ready: bool,
    /// Why the part is not live or not ready.
    pub reason: Option<String>,
    /// Its role or size in a few words, such as `leader in term 3`.
    pub summary: String,
    /// Its members, as far as this node knows.
    pub members: BTreeSet<NodeId>,
    /// The members that it should have. A warning says so while they differ.
    pub desired_members: BTreeSet<NodeId>,
    /// The members without a connection, each with the reason.
    pub unreachable: BTreeMap<NodeId, String>,
    /// Problems that need an operator, such as a full disk.
    pub warnings: Vec<String>,
    /// Whether the part is new, and waits until the other hosts run a program that opens it. It is
    /// not ready then, but does not keep its host from being ready.
    pub awaits_upgrade: bool,
    /// `None` while the part is being opened.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(super) rule: Option<Members>,
    /// Why the last change of its members has failed at this host.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(super) obstacle: Option<String>,
    /// Whether the part cannot catch up without an operator.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) is_stalled: bool,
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
            desired_members: BTreeSet::new(),
            awaits_upgrade: false,
            rule: None,
            obstacle: None,
            is_stalled: false,
        }
    }

    /// Returns whether a new host must run the part.
    pub(super) const fn follows_hosts(&self) -> bool {
        matches!(self.rule, Some(Members::Managed | Members::AllHosts))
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
        let mut parts = self.part_statuses(|_| true).await;
        // The handles repeat the warnings of their host, for programs that have no `Host`.
        let warnings = self.warnings(&parts);
        for part in &mut parts {
            part.warnings.retain(|warning| !warnings.contains(warning));
        }
        let with_address = |node| Some((node, context.addresses_of(node).into_iter().next()?));
        let refused_by_admin =
            self.admin.lock().as_ref().map_or(0, |server| server.stats().refused);
        let mut unreachable = self.surveyor.unreachable();
        let hosts = context.hosts();
        unreachable.retain(|node, _| hosts.contains(node));
        let identity = context.identity();
        let record = self.agreement().record;
        let lost = record.hosts.iter().filter(|(node, _)| record.has_removed(**node));
        let lost = lost.filter(|(_, entry)| !entry.losses.is_empty());

        HostStatus {
            node: context.config.node,
            identity,
            address: context.address,
            hosts: hosts.into_iter().filter_map(with_address).collect(),
            unreachable,
            warnings,
            refused: context.router.refused() + refused_by_admin,
            parts,
            unopened,
            reason: self.why_unready(),
            is_removed: record.has_removed(context.config.node),
            changes: record
                .changing()
                .iter()
                .map(|it| self.describe_change(&record, *it))
                .collect(),
            losses: lost.map(|(node, it)| format!("{node}: {}", describe(&it.losses))).collect(),
        }
    }

    /// Returns why this host must get no requests, whatever the state of its parts.
    pub(super) fn why_unready(&self) -> Option<String> {
        let node = self.context.config.node;
        let record = self.agreement().record;
        let declared = self.context.declared_hosts().filter(|hosts| !hosts.contains(&node));
        match (record.stage_of(node), declared) {
            (None | Some(Stage::Removed), Some(hosts)) => {
                Some(format!("`replicas` declares only the hosts {}", list(&hosts)))
            }
            (Some(Stage::Removed), None) => Some("this host was removed".to_owned()),
            _ if record.is_draining(node) => Some("this host is being removed".to_owned()),
            (Some(Stage::Joining), _) => Some("this host is joining".to_owned()),
            _ => None,
        }
    }

    fn describe_change(&self, record: &Record, node: NodeId) -> String {
        let stage = match record.stage_of(node) {
            Some(Stage::Leaving) => "leaving",
            _ if record.is_draining(node) => "draining",
            Some(Stage::Joining) => "joining",
            _ => "leaving a part",
        };
        match self.obstacles.lock().get(&node) {
            Some(obstacle) => format!("{node} is {stage}: {obstacle}"),
            None => format!("{node} is {stage}"),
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
        if self.agreement().record.has_removed(context.config.node) {
            warnings.push("this host was removed: stop it, or add it again".to_owned());
        }
        let view = self.view();
        warnings.extend(view.why_not_established());
        warnings.extend(view.why_unknown());
        warnings.extend(self.why_not_as_declared());

        // Compare the backups again, because some peers may have been down when the part started.
        for part in self.active_parts().iter().filter(|part| part.0.must_match_backup) {
            let name = part.name();
            warnings.extend(view.why_backups_differ(name).map(|why| format!("`{name}`: {why}")));
        }

        let is_unopened = |name: &&String| !parts.iter().any(|part| part.name == **name);
        for name in self.unopened_parts().iter().filter(is_unopened) {
            warnings.push(format!(
                "the part `{name}` has data here, but the program has not opened it: open it, or \
                 run `quorate retire {name}`"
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
        let of_host = self.part.shared().and_then(|host| host.why_restart());
        if let Some(reason) = of_host.or_else(|| self.part.why_restart()) {
            return Err(reason);
        }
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

    pub(super) async fn status(&self) -> PartStatus {
        let Self { part, operations } = self;
        let mut status = PartStatus::new(part.name(), &part.0.kind.name);
        status.members = part.members().clone();
        status.rule = Some(part.0.kind.members);

        if let Err(reason) = self.check_liveness().await {
            status.is_live = false;
            status.set_unready(reason);
        } else if self.exit_result().is_some() {
            status.set_unready(STOPPED);
        } else if part.0.hold.is_outsider() {
            // This host is not among the fixed members, which must not make it unready.
            status.members.remove(&part.node());
            status.summary = NO_MEMBER.to_owned();
        } else if let Some(reason) = part.hold_reason() {
            status.set_unready(format!("it is held: {reason}"));
            status.is_stalled = true;
            status.awaits_upgrade = part.0.hold.cause() == Some(Cause::Upgrade);
        } else {
            let checking = async {
                let mut status = operations.status(status.clone()).await;
                self.compare_members(&mut status).await;
                status
            };
            match part.runtime().within(READY_WITHIN, checking).await {
                Some(checked) => status = checked,
                None => status.set_unready("it is too busy to answer"),
            }
        }
        if status.desired_members.is_empty() {
            status.desired_members.clone_from(&status.members);
        }
        status
    }

    /// Reports the differences between the members of the part and the record.
    async fn compare_members(&self, status: &mut PartStatus) {
        let Self { part, operations } = self;
        let record = part.0.host.catalog.lock().record().clone();
        if part.0.kind.members == Members::AllHosts {
            // A host may have been added to only some other parts.
            status.desired_members.clone_from(&status.members);
            status.desired_members.retain(|node| {
                record.stage_of(*node) != Some(Stage::Joining)
                    || part.wish_in(&record, *node).is_some()
            });
        }
        if part.0.kind.members != Members::Managed {
            return;
        }

        let members = operations.members().await;
        status.members = match &members {
            Some(members) => members.keys().copied().collect(),
            None => part.members().clone(),
        };

        // A part that is not meant for this host must not make it unready.
        let own = part.node();
        let is_reader = record.hosts.get(&own).is_some_and(|entry| entry.role == Role::Reader);
        let is_limited = part.0.host.catalog.lock().limited.contains(part.name());
        let is_outside = part.wish_in(&record, own).is_none() && !status.members.contains(&own);
        if is_outside && (is_reader || is_limited) {
            *status =
                PartStatus { rule: status.rule, ..PartStatus::new(part.name(), &status.kind) };
            status.summary = NO_MEMBER.to_owned();
            return;
        }

        status.desired_members = part.desired_members(&record, &status.members);
        let unmet = part.unmet_wishes(&record, &members.unwrap_or_default());
        if let Some((_, wish)) = unmet.iter().find(|(node, _)| *node == own) {
            match wish {
                Wish::In(Role::Voter) => status.set_unready("it has not joined as a voter yet"),
                Wish::In(Role::Reader) => status.set_unready("it has not become a reader yet"),
                Wish::Leaving(_) | Wish::Gone => {}
            }
        }

        status.obstacle.clone_from(&part.0.obstacle.lock());
        if status.members != status.desired_members {
            let cause = status.obstacle.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
            status.warnings.push(format!(
                "its members are {}, and should be {}{cause}",
                list(&status.members),
                list(&status.desired_members)
            ));
        }
    }
}

impl fmt::Display for HostStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peers = self.hosts.keys().filter(|node| **node != self.node).count();
        let reached = peers.saturating_sub(self.unreachable.len());
        write!(f, "{} reaches {reached} of {peers} other hosts", self.node)?;
        write_problems(f, &self.unreachable, &self.warnings)?;
        for change in &self.changes {
            write!(f, "; {change}")?;
        }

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

const NO_MEMBER: &str = "no member";

pub(super) const STOPPED: &str = "it was stopped, or removed from its cluster: restart the host";

/// The timeout of the liveness check.
pub(super) const LIVE_WITHIN: Duration = Duration::from_secs(5);

/// The timeout of the readiness check. Both checks together must fit into the 10 s for which
/// Prometheus and the `quorate` tool wait.
const READY_WITHIN: Duration = Duration::from_secs(4);
