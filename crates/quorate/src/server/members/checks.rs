//! The checks that refuse a membership change before any part has applied it.

use std::collections::BTreeSet;
use std::time::Duration;

use quorate_core::NodeId;

use crate::server::admin::{Selection, Statuses};
use crate::server::bootstrap::list;
use crate::server::catalog::key_of;
use crate::server::{Attached, MemberChange, Members, Part, Shared};

impl Shared {
    /// Refuses to remove the last host, or an id that the cluster has never had.
    pub(super) fn check_removal(&self, node: NodeId, statuses: &Statuses) -> Result<(), String> {
        let hosts = self.context.hosts();
        if hosts == [node].into() {
            return Err(format!("{node} is the last host"));
        }

        let was_host = hosts.contains(&node)
            || self.context.config.peers.contains_key(&node)
            || self.context.catalog.lock().hosts.contains_key(&node);
        let mut parts = statuses.0.values().flatten().flat_map(|host| &host.parts);
        if !was_host && !parts.any(|part| part.members.contains(&node)) {
            return Err(format!("{node} is not a host: the hosts are {}", list(&hosts)));
        }
        Ok(())
    }

    /// Refuses a removal unless a majority of the remaining hosts is reachable. Raft checks this
    /// too, but by then other parts would already have removed the host. And a host in a minority
    /// may have missed which parts `node` has.
    pub(super) fn check_majority_without(
        &self,
        node: NodeId,
        statuses: &Statuses,
    ) -> Result<(), String> {
        let is_repeat =
            self.context.catalog.lock().hosts.get(&node).is_some_and(|it| it.is_removed);
        let is_reachable = |host: &NodeId| statuses.0.get(host).is_some_and(Result::is_ok);
        let mut remaining = self.context.hosts();
        remaining.remove(&node);

        let silent: BTreeSet<NodeId> =
            remaining.iter().copied().filter(|host| !is_reachable(host)).collect();
        if !is_repeat && silent.len() * 2 >= remaining.len() {
            let silent = list(&silent);
            let remedy =
                if is_reachable(&node) { "start or remove" } else { "use force, or start" };
            return Err(format!("no majority would run without {node}: {remedy} {silent}"));
        }
        Ok(())
    }

    /// Refuses to remove a host that may have data that no peer has, in a part that is not running.
    /// A running part checks this itself in [`leave`](Self::leave).
    pub(super) fn check_sole_copies(
        &self,
        node: NodeId,
        selection: &Selection,
        statuses: &Statuses,
    ) -> Result<(), String> {
        if !self.context.hosts().contains(&node) {
            // The request is a repeat.
            return Ok(());
        }

        let catalog = self.context.catalog.lock().clone();
        let local = catalog.local_parts().filter(|part| part.node == node);
        let mut names: BTreeSet<String> = local.map(|part| part.name.to_owned()).collect();
        for Attached { part, operations } in self.attached() {
            // This host may have missed that `node` was added.
            let is_member = statuses.of_part(part.name()).any(|(host, status)| {
                status.members.contains(&node)
                    && (host == part.node() || status.members.contains(&host))
            });
            if is_member && operations.acknowledges_alone() {
                names.insert(part.name().to_owned());
            }
        }

        names.retain(|name| selection.includes(name) && statuses.may_have_idle_data(node, name));
        if names.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(names).join("`, `");
        Err(format!(
            "{node} may have the only copy of data in `{names}`: start it with these parts, or use \
             force to give that data up"
        ))
    }

    /// Lets the selected parts of this host refuse `change` while no part has applied it.
    pub(super) async fn check_parts(
        &self,
        change: &MemberChange,
        selection: &Selection,
    ) -> Result<(), String> {
        for Attached { part, operations } in self.attached() {
            if !selection.includes(part.name()) {
                continue;
            }

            // If the part hangs here, another member may still be able to apply the change.
            let checking = operations.check_change(change.clone());
            if let Some(Err(reason)) = self.context.runtime.within(CHECK_WITHIN, checking).await {
                return Err(format!("`{}` refuses, so nothing has changed: {reason}", part.name()));
            }
        }
        Ok(())
    }

    /// Fails if a local part runs without its latest directory, whose open work it cannot see.
    pub(super) fn check_directory(&self, part: &Part) -> Result<(), String> {
        if part.0.kind.members != Members::Local {
            return Ok(());
        }

        let key = key_of(part.name(), &part.0.kind, part.node());
        let is_missing =
            part.0.hold.is_held() && self.context.catalog.lock().parts.contains_key(&key);
        let directory = part.0.directory.lock().clone();
        if is_missing || directory.is_some_and(|it| it.rollback().is_some()) {
            return Err(NOT_THE_LATEST_DIRECTORY.to_owned());
        }
        Ok(())
    }
}

const NOT_THE_LATEST_DIRECTORY: &str = "its directory is empty or an old copy: start the host on \
                                        the latest one, or use force to give that data up";

/// Enough for a part to wait out a few election timeouts.
const CHECK_WITHIN: Duration = Duration::from_secs(10);
