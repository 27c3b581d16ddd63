//! Reconnects a host that was down while all the hosts that it knows were replaced.
//!
//! Such a host has nobody left to survey, and a part that keeps its own list of members refuses
//! the new ones. Two steps after each survey round repair this:
//!
//! 1. An added host introduces itself to each peer whose catalog lacks it.
//! 2. A host tells its parts about the unknown hosts that count them as members.

use std::sync::Arc;

use futures::future::join_all;
use quorate_core::NodeId;

use super::admin::Request;
use super::bootstrap::View;
use super::survey::ANSWER_WITHIN;
use super::tunnel::check_address;
use super::{Attached, HostStatus, Members, Shared};

impl Shared {
    /// Asks the peers that do not know this host to survey it.
    pub(super) async fn introduce_host(self: &Arc<Self>) {
        let View { own, answers, .. } = self.view();
        let Some(entry) = own.catalog.hosts.get(&own.node).filter(|it| !it.is_removed) else {
            return;
        };

        let request = Request::Introduce { node: own.node, address: entry.address.clone() };
        let unaware = answers.values().filter(|it| !it.catalog.hosts.contains_key(&own.node));
        // After a failure, the next round tries again.
        join_all(unaware.map(|peer| self.call::<()>(peer.node, &request, ANSWER_WITHIN))).await;
    }

    /// Merges the catalog of a host that has introduced itself.
    pub(super) async fn handle_introduction(
        self: &Arc<Self>,
        node: NodeId,
        address: &str,
    ) -> Result<(), String> {
        // The caller may be a clone of this cluster, which must not change one that works.
        if self.view().reaches_majority() {
            return Ok(());
        }
        if !self.context.has_user_transport {
            check_address(address)?;
        }

        let has_news = false;
        let theirs = self.ask_at(node, address, has_news).await?.catalog;
        let merged = self.edit_catalog(move |catalog| {
            if catalog.identity.is_some() && catalog.identity == theirs.identity {
                catalog.merge(&theirs);
            }
        });
        merged.await.map_err(|error| error.to_string())
    }

    /// Tells each part about the members that were added without its knowledge.
    pub(super) async fn find_unknown_members(self: &Arc<Self>) {
        let view = self.view();
        let mut parts = self.attached();
        parts.retain(|it| it.part.0.kind.members == Members::Managed && !it.part.0.hold.is_held());

        let mut checks = Vec::new();
        for attached in &parts {
            let hosts = view.running(attached.part.name()).map(|(host, _)| host);
            let unknown = hosts.filter(|host| !attached.part.dials(*host));
            checks.extend(unknown.map(|host| self.learn_if_member(attached, host)));
        }
        // A part that hangs must not stop the surveys.
        self.context.runtime.within(ANSWER_WITHIN, join_all(checks)).await;
    }

    /// A host does not become a member by running the part, so this asks for its own list.
    async fn learn_if_member(self: &Arc<Self>, attached: &Attached, host: NodeId) {
        let Attached { part, operations } = attached;
        let Ok(status) = self.call::<HostStatus>(host, &Request::Status, ANSWER_WITHIN).await
        else {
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
