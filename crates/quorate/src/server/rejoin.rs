//! Reconnects a host that was down while all the hosts that it knows were replaced.
//!
//! Such a host has nobody left to survey, and a part that keeps its own list of members refuses
//! the new ones. Two steps after each survey round repair this:
//!
//! 1. An added host introduces itself to each peer whose catalog lacks it.
//! 2. A host tells its parts about the unknown hosts that count them as members.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::NodeId;

use super::admin::Request;
use super::bootstrap::{View, list};
use super::survey::ANSWER_WITHIN;
use super::tunnel::check_address;
use super::{Attached, HostStatus, Shared};

impl Shared {
    /// Asks the peers that have missed the addition of this host to survey it.
    pub(super) async fn introduce_host(self: &Arc<Self>) {
        let view = self.view();
        let node = view.own.node;
        let Some(entry) = view.own.catalog.hosts.get(&node) else { return };

        let request = Request::Introduce { node, address: entry.address.clone() };
        let peers = view.unaware_peers().into_iter();
        // After a failure, the next round tries again.
        join_all(peers.map(|peer| self.call::<()>(peer, &request, ANSWER_WITHIN))).await;
    }

    /// Merges the catalog of a host that has introduced itself.
    pub(super) async fn handle_introduction(
        self: &Arc<Self>,
        node: NodeId,
        address: &str,
    ) -> Result<(), String> {
        // The caller may belong to a clone of this cluster, or to the cluster before a restore. So
        // merge only if this host lacks a majority, and the caller lists all silent peers as
        // removed.
        let view = self.view();
        let silent = view.silent_hosts();
        if 2 * silent.len() < view.hosts.len() {
            return Ok(());
        }
        if !self.context.has_user_transport {
            check_address(address)?;
        }

        let has_news = false;
        let theirs = self.ask_at(node, address, has_news).await?.catalog;
        let is_removed = |host| theirs.hosts.get(host).is_some_and(|entry| entry.is_removed);
        let identity = view.own.catalog.identity;
        if identity.is_none() || identity != theirs.identity || !silent.iter().all(is_removed) {
            return Ok(());
        }

        let merged = self.edit_catalog(move |catalog| catalog.merge(&theirs));
        merged.await.map_err(|error| error.to_string())
    }

    /// Tells each part about the members that were added without its knowledge.
    pub(super) async fn find_unknown_members(self: &Arc<Self>) {
        let view = self.view();
        let mut parts = self.attached();
        // A part with Raft learns of its members from its leader.
        parts.retain(|it| it.operations.acknowledges_alone() && !it.part.0.hold.is_held());

        let mut checks = Vec::new();
        for attached in &parts {
            let hosts = view.running(attached.part.name()).map(|(host, _)| host);
            let unknown = hosts.filter(|host| !attached.part.dials(*host));
            checks.extend(unknown.map(|host| self.learn_if_member(attached, host)));
        }
        // A part that hangs must not stop the surveys.
        self.context.runtime.within(LEARN_WITHIN, join_all(checks)).await;
    }

    /// Tells the part about `host` if the part at `host` is ready, and lists both as members.
    /// Running the part does not make a host its member.
    async fn learn_if_member(self: &Arc<Self>, attached: &Attached, host: NodeId) {
        let Attached { part, operations } = attached;
        let Ok(status) = self.call::<HostStatus>(host, &Request::Status, LEARN_WITHIN).await else {
            return;
        };
        let Some(theirs) = status.parts.iter().find(|it| it.name == part.name()) else { return };

        let lists_both = theirs.members.contains(&host) && theirs.members.contains(&part.node());
        if theirs.is_ready
            && lists_both
            && let Some(address) = part.address_of(host)
        {
            operations.learn_member(host, address).await;
        }
    }
}

impl View {
    /// Returns a warning while peers have missed the addition of this host.
    pub(super) fn why_unknown(&self) -> Option<String> {
        let peers = self.unaware_peers();
        (!peers.is_empty()).then(|| {
            format!(
                "this host is unknown at {}: add it to `[peers]` there, and restart",
                list(&peers)
            )
        })
    }

    fn unaware_peers(&self) -> BTreeSet<NodeId> {
        let node = self.own.node;
        let own_entry = self.own.catalog.hosts.get(&node).filter(|entry| !entry.is_removed);
        let unaware = self.answers.values().filter(|it| it.catalog.hosts.get(&node) < own_entry);
        unaware.map(|answer| answer.node).collect()
    }
}

/// A host needs up to 8 s for its status if one of its other parts hangs.
const LEARN_WITHIN: Duration = Duration::from_secs(10);
