//! Decides how a host gets the identity of its cluster. This module performs no I/O.
//!
//! A host is *established* once version 2 of its catalog has an identity. It gets one in these
//! ways:
//!
//! - An empty host joins a cluster that lists it, once one of its peers has called it as a member.
//! - If all first members are empty, `init` asks the lowest one to found a cluster. On loopback,
//!   that host does so unasked.
//! - A host with old or restored data waits until a majority of its members runs with such data,
//!   or until an operator recovers from it.
//!
//! An empty host trusts a cluster only if both sides have dialed each other. A member's call shows
//! that the cluster has this id at this address. The host's own call shows that its settings mean
//! this cluster. One wrong address on either side therefore mixes no clusters.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;

use super::Founding;
use super::bootstrap::{Survey, View, list};
use super::catalog::Catalog;
use super::record::{Agreement, Answers};
use super::restore::ALL_PARTS;

/// The data of a host that is not established, usually because release 0.1 has written it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(super) struct OldData {
    /// The identity that the catalog or a part has stored, if any.
    pub(super) identity: Option<u64>,
    /// The stored members with their addresses. Empty until a part has been opened.
    pub(super) members: BTreeMap<NodeId, String>,
    /// Whether the data stores no identity of a cluster. Only the node id and the cluster name can
    /// then match it, so a cluster admits one such directory for each node.
    pub(super) is_anonymous: bool,
}

impl OldData {
    /// Returns whether a part has been opened. Until then, a missing identity is only unknown.
    fn is_loaded(&self) -> bool {
        !self.members.is_empty()
    }
}

/// Why the hosts cannot found a new cluster.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Obstacle {
    /// This host or a peer belongs to a cluster.
    AlreadyMember(NodeId),
    /// This host has called as a member of a cluster, but no peer has reported that cluster.
    Invited(NodeId),
    /// These peers have not answered.
    Silent(BTreeSet<NodeId>),
    /// The text has the cause and the remedy.
    Other(String),
}

impl View {
    /// Returns the catalog that this host should store next, or `None` if it stays without a
    /// cluster. `new_identity` is used only if it founds one, and has no stored identity.
    pub(super) fn next_catalog(
        &self,
        new_identity: u64,
        peers: &BTreeMap<NodeId, String>,
    ) -> Option<Catalog> {
        let mut catalog = self.own.catalog.clone();
        if catalog.identity.is_none() {
            if let Some(identity) = self.inviting_cluster() {
                catalog.found(identity);
                let has_joined = |it: &Survey| it.catalog.joined.contains(&self.own.node);
                catalog.agreement.abstains =
                    self.own.old_data.is_none() || self.answers.values().any(has_joined);
            } else if let Some(old) = &self.own.old_data {
                self.check_migration(old).ok()?;
                // The members of old parts may differ from the hosts on purpose.
                let joins_all = catalog.awaits_new_identity();
                catalog.found(old.identity.unwrap_or(new_identity));
                catalog.agreement.record.insert_founders(&old.members, joins_all);
            } else if self.founds_itself() {
                catalog.found_with(new_identity, peers);
            } else {
                return None;
            }
        }

        catalog.joined.insert(self.own.node);
        let mut answers = Answers::new();
        for Survey { node, catalog: theirs, .. } in self.answers.values() {
            if theirs.identity == catalog.identity {
                catalog.merge(theirs);
                answers.insert(*node, theirs.agreement.clone());
            } else if theirs.identity.is_none() {
                answers.insert(*node, Agreement::default());
            }
        }
        catalog.agreement.catch_up(self.own.node, &answers);
        Some(catalog)
    }

    /// Checks that all first members run, are empty, and agree on who they are.
    pub(super) fn check_founding(&self) -> Result<(), Obstacle> {
        if let Some(member) = self.surveys().find(|survey| survey.catalog.identity.is_some()) {
            return Err(Obstacle::AlreadyMember(member.node));
        }
        if let Some(Survey { node, .. }) = self.surveys().find(|survey| survey.old_data.is_some()) {
            return Err(Obstacle::Other(format!(
                "{node} has data already, which needs no `init`: see its status"
            )));
        }

        if let Some(Survey { node, .. }) = self.surveys().find(|it| it.founding == Founding::Never)
        {
            return Err(Obstacle::Other(format!(
                "{node} is set to only join a cluster: start the members of that cluster"
            )));
        }

        if let Some(caller) = self.invitations.keys().next() {
            return Err(Obstacle::Invited(*caller));
        }

        // A silent host may have the data of an existing cluster.
        let silent = self.silent_hosts();
        if !silent.is_empty() {
            return Err(Obstacle::Silent(silent));
        }

        // With different lists, two hosts could each be the lowest, and found two clusters.
        match self.surveys().find(|survey| survey.peers != self.own.peers) {
            Some(other) => Err(Obstacle::Other(format!(
                "{} has the peers {}, and {} has {}: list the same first members at all of them",
                self.own.node,
                list(&self.own.peers),
                other.node,
                list(&other.peers)
            ))),
            None => Ok(()),
        }
    }

    /// Returns why this host is not established yet, or `None` if it is.
    pub(super) fn why_not_established(&self) -> Option<String> {
        if self.own.catalog.identity.is_some() {
            return None;
        }

        let node = self.own.node;
        let has_removed = |answer: &&Survey| answer.catalog.record().has_removed(node);
        if let Some(Survey { node: member, .. }) = self.answers.values().find(has_removed) {
            return Some(format!("this host was removed from the cluster of {member}"));
        }
        if let Some(old) = &self.own.old_data {
            let obstacle = self.check_migration(old).err();
            return Some(obstacle.unwrap_or_else(|| "its catalog is being saved".to_owned()));
        }

        Some(match self.check_founding() {
            Err(Obstacle::AlreadyMember(member)) => format!(
                "this host is empty, and the cluster of {member} has not called it: add {node} to \
                 that cluster, or correct its address there"
            ),
            Err(Obstacle::Silent(silent)) if self.own.founding == Founding::OnLoopback => {
                format!("a new cluster needs all its hosts: start {}", list(&silent))
            }
            Err(Obstacle::Invited(caller)) => invited_by(caller),
            Err(Obstacle::Other(reason)) => reason,
            Ok(()) if self.surveys().all(|survey| survey.founding == Founding::OnLoopback) => {
                "the hosts are founding the cluster".to_owned()
            }
            Ok(()) | Err(Obstacle::Silent(_)) => EMPTY.to_owned(),
        })
    }

    /// Returns the identity of a cluster that lists this host, and that one of its peers is in.
    fn inviting_cluster(&self) -> Option<u64> {
        let stored = self.own.old_data.as_ref().and_then(|old| old.identity);
        let is_loaded = self.own.old_data.as_ref().is_none_or(OldData::is_loaded);
        if !is_loaded {
            return None;
        }

        let listing =
            self.answers.values().filter(|answer| answer.catalog.record().lists(self.own.node));
        listing
            .filter_map(|answer| answer.catalog.identity)
            .filter(|identity| stored.is_none_or(|stored| stored == *identity))
            .filter(|identity| !self.superseding_clusters().contains(identity))
            .find(|identity| self.invitations.values().any(|invited| invited == identity))
    }

    /// Returns the clusters that have admitted another directory of this node. They take no
    /// anonymous data from it.
    fn superseding_clusters(&self) -> BTreeSet<u64> {
        let is_anonymous = self.own.old_data.as_ref().is_some_and(|old| old.is_anonymous);
        let catalogs = self.answers.values().map(|answer| &answer.catalog);
        catalogs
            .filter(|catalog| is_anonymous && catalog.joined.contains(&self.own.node))
            .filter_map(|catalog| catalog.identity)
            .collect()
    }

    /// Returns whether this host now founds a cluster on one machine.
    fn founds_itself(&self) -> bool {
        self.own.peers.first() == Some(&self.own.node)
            && self.surveys().all(|survey| survey.founding == Founding::OnLoopback)
            && self.check_founding().is_ok()
    }

    /// Checks that this host may write version 2 of the catalog, which release 0.1 cannot read.
    fn check_migration(&self, old: &OldData) -> Result<(), String> {
        if !old.is_loaded() {
            return Err("its members are unknown until the program opens a stored part".to_owned());
        }
        if self.own.survivors.iter().any(|name| name == ALL_PARTS) {
            return Ok(());
        }
        if !self.superseding_clusters().is_empty() {
            return Err(format!(
                "its data is restored or from release 0.1, and a running cluster has admitted \
                 another directory of {}: to join it, correct `data` or start this host on an \
                 empty directory; to replace it, stop and restore all hosts",
                self.own.node
            ));
        }

        // An empty member does not count: it may be a host on a wrong path.
        let has_same_data = |survey: &&Survey| match &survey.old_data {
            Some(theirs) => {
                let has_same_backup = survey.catalog.restored == self.own.catalog.restored;
                theirs.is_loaded()
                    && theirs.identity == old.identity
                    && (old.identity.is_some() || has_same_backup)
            }
            None => old.identity.is_some() && survey.catalog.identity == old.identity,
        };
        let mut missing: BTreeSet<NodeId> = old.members.keys().copied().collect();
        for survey in self.surveys().filter(has_same_data) {
            missing.remove(&survey.node);
        }
        let present = old.members.len() - missing.len();
        if 2 * present <= old.members.len() {
            return Err(format!(
                "its data is restored or from release 0.1, and needs a majority of its members: \
                 stop all hosts, and start {} with such data and this release; if most are lost, \
                 run `quorate recover --from {}`",
                list(&missing),
                self.own.node.0
            ));
        }

        if old.identity.is_some() {
            return Ok(());
        }

        // The lowest member that may have data draws the identity. A silent member may have data.
        let is_known_empty = |node: &NodeId| {
            let answer = self.answers.get(node);
            answer.is_some_and(|it| it.old_data.is_none() && it.catalog.identity.is_none())
        };
        match old.members.keys().find(|node| !is_known_empty(node)) {
            Some(lowest) if *lowest != self.own.node => Err(format!(
                "its data is restored or from release 0.1, and waits for {lowest} to run this \
                 release; if that host is lost, run `quorate recover --from {}`",
                self.own.node.0
            )),
            _ => Ok(()),
        }
    }
}

/// Returns the cause and the remedy of [`Obstacle::Invited`].
pub(super) fn invited_by(caller: NodeId) -> String {
    format!(
        "this host is empty, and the cluster of {caller} lists it: to join that cluster, list \
         {caller} in `peers`; to found another one, remove this host from that cluster, and then \
         restart this host"
    )
}

const EMPTY: &str = "this host is empty: if it has run before, check `data` and its volume, and \
                     start its peers; only a new cluster needs `quorate init`, and one that has \
                     lost all volumes `quorate restore`";
