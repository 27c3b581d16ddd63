//! Collects the status of every host, for operators, backups and membership changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_core::NodeId;

use super::Request;
use crate::server::status::STOPPED;
use crate::server::{HostStatus, PartStatus, Shared};

/// The status of each host, or the reason why it did not answer.
#[derive(Debug)]
pub(crate) struct Statuses(pub(crate) BTreeMap<NodeId, Result<HostStatus, String>>);

impl Shared {
    /// Asks every host for its status. Also merges their catalogs into that of this host.
    pub(crate) async fn statuses(self: &Arc<Self>) -> Statuses {
        let this_node = self.context.config.node;
        let mut hosts = self.context.hosts();
        // A removed host may still run a part whose members are fixed.
        for attached in self.attached() {
            if attached.part.0.kind.members == crate::server::Members::Fixed {
                hosts.extend(attached.part.members());
            }
        }
        hosts.insert(this_node);

        let answers = hosts.iter().map(|node| async move {
            if *node != this_node {
                self.reach(*node).await?;
            }
            self.call(*node, &Request::Status, STATUS_WITHIN).await
        });
        let answers = join_all(answers).await;
        self.reconcile().await;
        Statuses(hosts.into_iter().zip(answers).collect())
    }
}

impl Statuses {
    /// Returns the parts that run, or have data, at any host.
    pub(crate) fn part_names(&self) -> BTreeSet<&str> {
        let mut names = BTreeSet::new();
        for host in self.0.values().flatten() {
            names.extend(host.parts.iter().map(|part| part.name.as_str()));
            names.extend(host.unopened.iter().map(String::as_str));
        }
        names
    }

    /// Returns the part `name` at each host that has it.
    pub(crate) fn of_part(&self, name: &str) -> impl Iterator<Item = (NodeId, &PartStatus)> {
        let hosts = self.0.values().flatten();
        hosts.filter_map(move |host| {
            Some((host.node, host.parts.iter().find(|part| part.name == name)?))
        })
    }

    /// Returns the status of the part `name` at `node`, or the reason why it is not live there.
    pub(crate) fn live_part(&self, node: NodeId, name: &str) -> Result<&PartStatus, String> {
        let host = self.0.get(&node).ok_or("no host has this id")?.as_ref()?;
        let part = host.parts.iter().find(|part| part.name == name);
        if host.unopened.contains(name) && part.is_some() {
            return Err("it is still starting".into());
        }
        if host.unopened.contains(name) {
            return Err(
                "it has data, but is not open; run `quorate retire` for an unused part".into()
            );
        }
        let part = part.ok_or("the part is not open")?;
        if part.is_live { Ok(part) } else { Err(part.reason.clone().unwrap_or_default()) }
    }

    /// Like `live_part`, and also fails for a part that has been stopped.
    pub(crate) fn running_part(&self, node: NodeId, name: &str) -> Result<&PartStatus, String> {
        let part = self.live_part(node, name)?;
        if part.reason.as_deref() == Some(STOPPED) { Err(STOPPED.to_owned()) } else { Ok(part) }
    }
}

/// A host needs up to 8 s to report a part that hangs.
const STATUS_WITHIN: Duration = Duration::from_secs(9);
