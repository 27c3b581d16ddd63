//! Reconnects a host that was down while all the hosts that it knows were replaced.
//!
//! Such a host has no peer left to survey. An added host therefore introduces itself to each peer
//! whose record is older than its own, and lacks it.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::join_all;
use quorate_core::NodeId;

use super::Shared;
use super::admin::Request;
use super::bootstrap::{View, list};
use super::survey::ANSWER_WITHIN;
use super::tunnel::check_address;

impl Shared {
    /// Asks the peers that have missed the addition of this host to survey it.
    pub(super) async fn introduce_host(self: &Arc<Self>) {
        let view = self.view();
        let node = view.own.node;
        let Some(entry) = view.own.catalog.record().hosts.get(&node) else { return };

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
        // The caller may belong to a clone of this cluster. So merge only if this host lacks a
        // majority, and the caller lists all silent peers as removed.
        let view = self.view();
        let silent = view.silent_hosts();
        if 2 * silent.len() < view.hosts.len() {
            return Ok(());
        }
        if !self.context.has_user_transport {
            check_address(address)?;
        }

        let theirs = self.ask_at(node, address).await?.catalog;
        let has_removed_all = silent.iter().all(|host| theirs.record().has_removed(*host));
        let identity = view.own.catalog.identity;
        if identity.is_none() || identity != theirs.identity || !has_removed_all {
            return Ok(());
        }

        let merged = self.edit_catalog(move |catalog| catalog.merge(&theirs));
        merged.await.map_err(|error| error.to_string())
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
        let record = self.own.catalog.record();
        let Some(own) = record.hosts.get(&node).filter(|_| record.lists(node)) else {
            return BTreeSet::new();
        };

        let established = self.answers.values().filter(|it| it.catalog.identity.is_some());
        let unaware = established.filter(|answer| {
            let theirs = answer.catalog.record().hosts.get(&node);
            theirs.is_none_or(|theirs| theirs.changes < own.changes)
        });
        unaware.map(|answer| answer.node).collect()
    }
}
