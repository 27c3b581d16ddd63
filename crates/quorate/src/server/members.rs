//! Membership changes: adds a host to all parts, or removes it from them.
//!
//! The change is not atomic. Every step is idempotent instead, so the operator can retry after a
//! failure.

mod checks;
mod of_part;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::NodeId;

use super::admin::{AdminError, Request, Selection, Statuses, call, connect};
use super::bootstrap::Survey;
use super::bootstrap::list;
use super::status::STOPPED;
use super::tunnel::check_address;
use super::{Attached, Host, HostStatus, MemberChange, Members, Shared};

impl Host {
    /// Adds the running host `node` to the cluster and its parts, or changes the address of a host.
    ///
    /// Waits until the new host has caught up, and returns a report with one line for each part.
    /// Parts with fixed members are not changed.
    ///
    /// The hosts store the address, but a backup does not, so add it to their settings too.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if `node` does not answer at `address`, or a part has failed. Other parts may
    /// have changed then: call this again.
    pub async fn add(&self, node: NodeId, address: impl ToString) -> Result<String, AdminError> {
        let change = MemberChange::Add { node, address: address.to_string() };
        self.shared.change(change, &Selection::default()).await.map_err(AdminError::failed)
    }

    /// Removes a host from all parts whose members can change, and then from the cluster. Returns
    /// a line for each part. If the host runs, its CRDTs first hand over their last writes.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if the host has open sagas, or sagas or CRDTs that cannot be checked, or if
    /// no majority of the other hosts answers. Also as for [`add`](Self::add).
    pub async fn remove(&self, node: NodeId) -> Result<String, AdminError> {
        let change = MemberChange::Remove { node, is_forced: false };
        self.shared.change(change, &Selection::default()).await.map_err(AdminError::failed)
    }

    /// Like [`remove`](Self::remove), without its checks. Data that only this host has is lost.
    ///
    /// # Errors
    ///
    /// [`AdminError`] if a part has failed: call this again.
    pub async fn force_remove(&self, node: NodeId) -> Result<String, AdminError> {
        let change = MemberChange::Remove { node, is_forced: true };
        self.shared.change(change, &Selection::default()).await.map_err(AdminError::failed)
    }
}

impl Shared {
    /// Coordinates a membership change of the selected parts, and returns the report.
    pub(super) async fn change(
        self: &Arc<Self>,
        mut change: MemberChange,
        selection: &Selection,
    ) -> Result<String, String> {
        self.open_changes.fetch_add(1, Ordering::Relaxed);
        let _open = scopeguard::guard((), |()| {
            self.open_changes.fetch_sub(1, Ordering::Relaxed);
        });

        self.wait_for_start(&change).await;
        let mut statuses = self.statuses().await;
        if let Some(reason) = self.view().why_not_established() {
            return Err(reason);
        }
        selection.check(statuses.part_names())?;
        if let MemberChange::Add { node, address } = &mut change {
            *address = self.check_new_host(*node, address.trim()).await?;
        }
        if let Some(outcome) = self.delegate(&change, selection).await {
            return outcome;
        }

        // The parts need the address of a new host to add it, so the host comes first.
        match &change {
            MemberChange::Add { .. } => {
                self.check_parts(&change, selection).await?;
                self.store_change(&change).await?;
                statuses = self.statuses().await;
            }
            MemberChange::Remove { node, is_forced } => {
                self.check_removal(*node, &statuses)?;
                if !*is_forced {
                    self.check_majority_without(*node, &statuses)?;
                }
                // Force does not help here, so this precedes the refusal that suggests it.
                self.check_parts(&change, selection).await?;
                if !*is_forced {
                    self.check_sole_copies(*node, selection, &statuses)?;
                }
                if statuses.0.get(node).is_some_and(Result::is_ok) {
                    self.ask_to_leave(*node, selection, *is_forced).await?;
                }
            }
        }

        let report = self.change_parts(&change, selection, &statuses).await?;
        if let MemberChange::Add { node, .. } = change {
            // Undo an earlier `Leave`. If this fails, the host's status shows that it refuses work.
            _ = self.call::<()>(node, &Request::Stay, START_WITHIN).await;
        }

        // Remove the host from the catalog last, because the parts need to reach it until now.
        if matches!(change, MemberChange::Remove { .. }) && selection.parts.is_empty() {
            self.store_change(&change).await?;
        }
        Ok(report)
    }

    /// Waits briefly while this host or a new one is starting, because a script asks for the change
    /// right after it has started them. The later checks report a host that takes longer.
    async fn wait_for_start(self: &Arc<Self>, change: &MemberChange) {
        let MemberChange::Add { node, address } = change else { return };
        let runtime = &self.context.runtime;
        let started = async {
            while self.is_starting(*node, address.trim()).await {
                runtime.sleep(START_POLL_INTERVAL).await;
            }
        };
        runtime.within(START_WITHIN, started).await;
    }

    async fn is_starting(&self, node: NodeId, address: &str) -> bool {
        if self.view().why_not_established().is_some() {
            return true;
        }
        if node == self.context.config.node || check_address(address).is_err() {
            return false;
        }

        let context = &self.context;
        let client = connect(&context.peer_runtime, address, context.security.peer_rpc_config());
        match call::<HostStatus>(&client, &Request::Status, START_WITHIN).await {
            Ok(status) => status.parts.is_empty() || !status.unopened.is_empty(),
            // Its port is not open yet.
            Err(_) => true,
        }
    }

    async fn ask_to_leave(
        self: &Arc<Self>,
        node: NodeId,
        selection: &Selection,
        is_forced: bool,
    ) -> Result<(), String> {
        let request = Request::Leave { selection: Selection { is_forced, ..selection.clone() } };
        let outcome = self.call(node, &request, LEAVE_WITHIN).await;
        if is_forced { Ok(()) } else { outcome }
    }

    /// Prepares the selected parts of this host for its removal.
    pub(super) async fn leave(&self, selection: &Selection) -> Result<(), String> {
        let mut parts = self.attached();
        parts.retain(|it| selection.includes(it.part.name()) && it.exit_result().is_none());

        // Local parts may refuse, so ask them first (`false < true`), before others stop writes.
        parts.sort_by_key(|attached| attached.part.0.kind.members != Members::Local);
        for Attached { part, operations } in parts {
            let prepared = operations.prepare_removal().await;
            if let Err(reason) = prepared.and_then(|()| self.check_directory(&part))
                && !selection.is_forced
            {
                self.stay().await;
                return Err(format!(
                    "cannot remove {} from `{}`: {reason}",
                    part.node(),
                    part.name()
                ));
            }
        }
        Ok(())
    }

    /// Lets the parts of this host take work again after `leave`.
    pub(super) async fn stay(&self) {
        join_all(self.attached().iter().map(|it| it.operations.cancel_removal())).await;
    }

    /// Leaves the whole change to a custom part, if one takes it.
    async fn delegate(
        &self,
        change: &MemberChange,
        selection: &Selection,
    ) -> Option<Result<String, String>> {
        for attached in self.attached() {
            let Some(custom) = attached.operations.custom() else { continue };
            let Some(changing) = custom.change(change) else { continue };

            let name = attached.part.name();
            if !selection.parts.is_empty() {
                return Some(Err(format!("`{name}` changes all parts together: name no part")));
            }
            let line = format!("{name}: {}\n", outcome_of(change));
            return Some(changing.await.map(|()| line));
        }
        None
    }

    /// Changes the selected parts concurrently, and returns a line for each.
    async fn change_parts(
        self: &Arc<Self>,
        change: &MemberChange,
        selection: &Selection,
        statuses: &Statuses,
    ) -> Result<String, String> {
        let mut names = statuses.part_names();
        names.retain(|name| selection.includes(name));
        let changes = names.iter().map(|name| self.change_at_member(name, change, statuses));
        let outcomes = join_all(changes).await;

        let mut report = String::new();
        for (name, outcome) in names.iter().zip(&outcomes) {
            match outcome {
                Ok(text) => report += &format!("{name}: {text}\n"),
                Err(reason) => report += &format!("{name}: failed: {reason}\n"),
            }
        }
        if outcomes.iter().any(Result::is_err) {
            return Err(format!("fix the cause, and then retry:\n{report}"));
        }
        Ok(report)
    }

    /// Changes one part at this host, and returns the line for the operator.
    pub(super) async fn change_part(
        &self,
        name: &str,
        change: MemberChange,
    ) -> Result<String, String> {
        let attached = self.running_part(name)?;
        let node = change.node();
        let is_added = matches!(change, MemberChange::Add { .. });

        Ok(match attached.part.0.kind.members {
            Members::Managed => {
                attached.operations.change(change.clone()).await?;
                outcome_of(&change)
            }
            Members::Fixed => format!(
                "unchanged, because its members are fixed as {}; a new machine takes the id of the \
                 one that it replaces",
                list(attached.part.members())
            ),
            Members::AllHosts | Members::Stateless if is_added => {
                "all hosts are members".to_owned()
            }
            Members::Stateless => "only hosts are members".to_owned(),
            Members::Local if is_added => "unchanged, because each host has its own".to_owned(),
            Members::AllHosts | Members::Local => data_stays(node),
        })
    }

    /// Picks a live member of the part `name`, and asks it to apply the change.
    async fn change_at_member(
        self: &Arc<Self>,
        name: &str,
        change: &MemberChange,
        statuses: &Statuses,
    ) -> Result<String, String> {
        let node = change.node();
        if let MemberChange::Add { .. } = change {
            // The new host must run the part, or the others would wait forever for it to catch up.
            let part = statuses.live_part(node, name).map_err(|why| format!("at {node}, {why}"))?;
            if part.reason.as_deref() == Some(STOPPED) {
                return Err(format!("at {node}, {STOPPED}"));
            }
        } else if self.context.catalog.lock().local_parts().any(|part| part.name == name) {
            // Each host has its own, so none has to run it for a removal.
            return Ok(data_stays(node));
        }

        // Prefer, in this order: a ready member; one other than `node`, which would stop before it
        // answers; one to which the change is new. Any other may be outdated, or an empty node that
        // knows only the initial members.
        let is_removal = matches!(change, MemberChange::Remove { .. });
        let members = statuses
            .of_part(name)
            .filter(|(host, part)| part.is_live && part.members.contains(host));
        let mut members = Vec::from_iter(members);
        members.sort_by_key(|(host, part)| {
            (part.is_ready, *host != node, part.members.contains(&node) == is_removal)
        });
        let (best, _) =
            members.pop().ok_or("no member runs it; delete the directory of a retired part")?;

        let request = Request::ChangePart { part: name.to_owned(), change: change.clone() };
        match (self.call(best, &request, Duration::MAX).await, members.pop()) {
            // Only Raft lets a member remove itself.
            (Err(_), Some((other, _))) if best == node && is_removal => {
                self.call(other, &request, Duration::MAX).await
            }
            (outcome, _) => outcome,
        }
    }

    /// Checks that `node` answers at `address`, and returns the address to store. With a mistyped
    /// address, every part would wait for a member that never arrives.
    async fn check_new_host(&self, node: NodeId, address: &str) -> Result<String, String> {
        let address = if self.context.has_user_transport {
            node.to_string()
        } else {
            check_address(address).map_err(|reason| format!("the address is wrong: {reason}"))?;
            address.to_owned()
        };

        let is_this_host =
            node == self.context.config.node && self.context.addresses_of(node).contains(&address);
        if !is_this_host {
            let has_news = true;
            let answer = self.ask_at(node, &address, has_news).await;
            let answer =
                answer.map_err(|reason| format!("start {node} at {address} first: {reason}"))?;

            let is_member = |survey: &Survey| survey.node == node && survey.catalog.lists(node);
            let is_new_address = !self.context.addresses_of(node).contains(&address);
            if is_new_address && !is_member(&answer) && self.view().surveys().any(is_member) {
                return Err(format!(
                    "another process runs as {node}: give the new host an id of its own, or stop \
                     that process to replace it"
                ));
            }
        }
        Ok(address)
    }

    /// Saves the change in the catalog, and waits for the reachable hosts to copy it, because the
    /// operator may shut this host down next.
    pub(super) async fn store_change(
        self: &Arc<Self>,
        change: &MemberChange,
    ) -> Result<(), String> {
        self.change_host(change.clone())
            .await
            .map_err(|error| format!("cannot store the change: {error}"))?;

        // To answer `Statuses`, a peer surveys all hosts and merges their catalogs.
        let peers = self.view().answers.into_keys();
        join_all(peers.map(|peer| self.call::<Statuses>(peer, &Request::Statuses, COPY_WITHIN)))
            .await;
        Ok(())
    }
}

fn outcome_of(change: &MemberChange) -> String {
    match change {
        MemberChange::Add { node, .. } => format!("{node} is a member"),
        MemberChange::Remove { node, .. } => format!("{node} is not a member"),
    }
}

fn data_stays(node: NodeId) -> String {
    format!("the data of {node} stays in its directory")
}

/// Enough for an empty host to open its parts. A mistyped address costs this time.
const START_WITHIN: Duration = Duration::from_secs(5);

const START_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Enough for a few parts to hand over their data, or to give up.
const LEAVE_WITHIN: Duration = Duration::from_secs(60);

/// How long to wait for a peer to copy a change. A slower peer gets it in its next survey.
const COPY_WITHIN: Duration = Duration::from_secs(15);
