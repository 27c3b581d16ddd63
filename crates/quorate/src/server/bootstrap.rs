//! Decides when a host or a part with an empty directory may start. This module performs no I/O.
//!
//! The danger is a second bootstrap: a part that has lost its directory starts again as a new,
//! empty cluster. Such a part is therefore *held*, without connections, until `View::decide`
//! releases it. The documentation of `Host` summarizes the rules.
//!
//! The decisions are based on *surveys*, in which each host reports its running parts and its
//! catalog, the list of all parts that have ever run. A host is *established* once its catalog has
//! the cluster's identity, a random id. Only then is the catalog known to be complete.

mod hold;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;
use quorate_core::witness::Claim;

use super::catalog::{Catalog, key_of};
use super::part_file::PartFile;
use super::restore::ALL_PARTS;
use super::{Kind, Members};

pub(super) use self::hold::Hold;

/// The answer of a host to a survey.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Survey {
    pub(super) node: NodeId,
    pub(super) cluster: String,
    /// The host's `bootstrap` setting.
    pub(super) may_bootstrap: bool,
    pub(super) catalog: Catalog,
    /// The host's open parts, except for held and stateless ones.
    pub(super) active: Vec<PartFile>,
    /// The `members` setting of each part that has one.
    pub(super) planned: BTreeMap<String, BTreeSet<NodeId>>,
    /// The parts for which the host was started as the survivor of a recovery.
    pub(super) survivors: BTreeSet<String>,
}

/// Everything that this host currently knows about the cluster.
pub(super) struct View {
    /// The answer that this host would give to a survey.
    pub(super) own: Survey,
    pub(super) hosts: BTreeSet<NodeId>,
    /// Whether the identity comes from a main part, and not from the hosts.
    pub(super) has_main_part: bool,
    /// The latest answers of the peers that are reachable, and belong to this cluster.
    pub(super) answers: BTreeMap<NodeId, Survey>,
    /// The kinds of the parts that have data here, and that the program has not opened.
    pub(super) unused: BTreeMap<String, String>,
}

/// A held part, which has started on an empty directory or from a backup.
pub(super) struct Candidate<'a> {
    pub(super) name: &'a str,
    pub(super) kind: Kind,
    pub(super) members: &'a BTreeSet<NodeId>,
    /// The nodes that its protocol asks before it bootstraps.
    pub(super) peers: BTreeSet<NodeId>,
    /// Whether the part was restored from a backup as a single-node cluster.
    pub(super) is_restored: bool,
}

#[derive(Debug, Eq, PartialEq)]
pub(super) enum Decision {
    /// The part may connect to its peers and serve requests.
    Release,
    /// The part stays held. The text has the cause and the remedy.
    Wait(String),
    /// This host is not among the part's fixed members, so the part stays held. This is not a
    /// fault.
    Outsider(String),
}

impl View {
    /// Returns this host's catalog merged with those of its peers. If this host is the one that
    /// bootstraps the cluster, the catalog gets `new_identity`.
    pub(super) fn merged_catalog(&self, new_identity: u64) -> Catalog {
        let mut catalog = self.own.catalog.clone();
        for answer in self.answers.values() {
            if catalog.is_foreign_to(&answer.catalog) {
                continue;
            }
            catalog.merge(&answer.catalog);
        }

        if self.has_main_part {
            catalog.identity = self.own.catalog.identity;
        } else if catalog.identity.is_none() && self.bootstraps_cluster() {
            catalog.identity = Some(new_identity);
        }
        catalog
    }

    /// Returns why this host is not established yet, or `None` if it is.
    pub(super) fn why_not_established(&self) -> Option<String> {
        if self.own.catalog.identity.is_some() {
            return None;
        }

        if self.has_main_part {
            return Some("the main part has not bootstrapped or joined a cluster yet".to_owned());
        }

        let silent = self.silent_hosts();
        let may_bootstrap = self.surveys().any(|survey| survey.may_bootstrap);
        Some(match (may_bootstrap, silent.is_empty()) {
            (true, true) => "the hosts are bootstrapping the cluster".to_owned(),
            (true, false) => format!("the bootstrap needs all hosts: start {}", list(&silent)),
            (false, _) => "the host directory is new, and no reachable peer has an older one: \
                           correct `data`, start the peers, or set `bootstrap = true` for the \
                           first start of a cluster"
                .to_owned(),
        })
    }

    /// Returns the members of a part that has run before.
    pub(super) fn known_members(&self, name: &str) -> Option<BTreeSet<NodeId>> {
        let running = self.running(name).map(|(_, part)| &part.members);
        let listed = self.surveys().filter_map(|survey| survey.catalog.parts.get(name));
        running.chain(listed).next().cloned()
    }

    /// Returns what each host remembers of a local part's progress. See `claims.rs`.
    pub(super) fn recalled_claims(&self, key: &str) -> BTreeMap<NodeId, Claim> {
        self.surveys()
            .filter_map(|survey| Some((survey.node, *survey.catalog.claims.get(key)?)))
            .collect()
    }

    /// Returns the peers that run the part `name`.
    pub(super) fn running(&self, name: &str) -> impl Iterator<Item = (NodeId, &PartFile)> {
        self.answers.values().filter_map(move |answer| {
            Some((answer.node, answer.active.iter().find(|part| part.name == name)?))
        })
    }

    /// Decides whether a held part may start.
    pub(super) fn decide(&self, part: &Candidate<'_>) -> Decision {
        if part.is_restored {
            return self.decide_restore(part);
        }

        // If a peer runs the part, this host can get the data from there.
        let is_shared = part.kind.members != Members::Local;
        if is_shared && let Some((peer, theirs)) = self.running(part.name).next() {
            return self.decide_join(part, peer, theirs);
        }

        // Only members can bootstrap a part.
        if !part.members.contains(&self.own.node) {
            return self.decide_for_outsider(part, part.members);
        }

        // The part has existed before, so a bootstrap would silently replace its data with nothing.
        let key = key_of(part.name, part.kind, self.own.node);
        if self.surveys().any(|survey| survey.catalog.parts.contains_key(&key)) {
            if !is_shared {
                return Decision::Wait(format!(
                    "its directory is empty, and had the only copy of its data: mount the disk, \
                     restore it with `--part {0} --force`, or accept the loss with \
                     `quorate recover --part {0}`",
                    part.name
                ));
            }
            return Decision::Wait(format!(
                "its directory is empty, and no reachable host has its data: start such a host, \
                 mount the disk, or restore a backup at all hosts; only if all its data is lost \
                 for good, set `bootstrap = true` under [parts.{}] for one start",
                part.name
            ));
        }

        // A renamed or mistyped part would start empty, beside its own data.
        if let Some((former, _)) = self.unused.iter().find(|(_, kind)| *kind == part.kind.name) {
            return Decision::Wait(format!(
                "it is new, and the program has not opened `{former}`, which has data of the same \
                 kind: open that part first, or instead, because parts cannot be renamed; if it is \
                 retired, move its directory away"
            ));
        }

        self.decide_bootstrap(part)
    }

    /// Returns an error text if this host and a peer have restored the part from different backups.
    pub(super) fn why_backups_differ(&self, name: &str) -> Option<String> {
        let own_time = self.own.catalog.restored.get(name)?;
        self.answers.values().find_map(|answer| {
            let their_time =
                answer.catalog.restored.get(name).filter(|their_time| *their_time != own_time)?;
            let age = if their_time < own_time { "an older" } else { "a newer" };
            Some(format!(
                "{} has restored it from {age} backup: restore the same one at all hosts, or \
                 start this one on an empty directory",
                answer.node
            ))
        })
    }

    /// Returns why the empty main part `name` finds no cluster, if a restore is the cause.
    pub(super) fn why_restore_stalls(&self, name: &str) -> Option<String> {
        if self.surveys().any(|survey| survey.catalog.identity.is_some()) {
            return None;
        }
        let is_restored = |survey: &&Survey| survey.catalog.restored.contains_key(name);
        let restored: BTreeSet<NodeId> =
            self.surveys().filter(is_restored).map(|it| it.node).collect();
        if restored.is_empty() {
            return None;
        }

        if !restored.contains(&self.own.node) {
            return Some(format!(
                "a backup was restored at {}, but not here: empty the directory of this host, and \
                 restore the same backup",
                list(&restored)
            ));
        }
        let first = self.hosts.first()?;
        Some(format!(
            "it waits for the restored data from {first}: start that host, and a majority of all, \
             with the same backup"
        ))
    }

    /// Returns a peer that was started as the survivor of the part `name`.
    pub(super) fn other_survivor(&self, name: &str) -> Option<NodeId> {
        let survives = |survey: &&Survey| {
            survey.survivors.contains(name) || survey.survivors.contains(ALL_PARTS)
        };
        self.answers.values().find(survives).map(|answer| answer.node)
    }

    /// Decides for a restored part. A restore replaces the previous cluster, whose other members
    /// may have newer writes, so a majority of them must have restored the same backup.
    fn decide_restore(&self, part: &Candidate<'_>) -> Decision {
        let remedy = "restore the same backup at all hosts and start them; to keep their data \
                      instead, start this host on an empty directory";
        let running: BTreeSet<NodeId> = self.running(part.name).map(|(node, _)| node).collect();
        if !running.is_empty() {
            let running = list(&running);
            return Decision::Wait(format!("its former cluster runs at {running}: {remedy}"));
        }

        let members = part.members & &self.hosts;
        let own = self.own.catalog.restored.get(part.name);
        let surveys = self.surveys().filter(|survey| members.contains(&survey.node));
        let agreeing = surveys.filter(|survey| survey.catalog.restored.get(part.name) == own);
        if agreeing.count() * 2 > members.len() {
            return Decision::Release;
        }
        Decision::Wait(format!("its restore waits for a majority of the hosts: {remedy}"))
    }

    /// Decides for a part that no reachable host has heard of.
    fn decide_bootstrap(&self, part: &Candidate<'_>) -> Decision {
        // A host without an identity may have been wiped, so its catalog proves nothing.
        if let Some(reason) = self.why_not_established() {
            return Decision::Wait(reason);
        }

        let established = self.surveys().filter(|survey| survey.catalog.identity.is_some());
        let established: BTreeSet<NodeId> = established.map(|survey| survey.node).collect();
        let missing: BTreeSet<NodeId> = part.members.difference(&established).copied().collect();
        if !missing.is_empty() {
            return Decision::Wait(format!(
                "a new part needs all members: start {}",
                list(&missing)
            ));
        }

        // A local part exists separately at each host, so the other hosts need not agree. But an
        // identity from a main part does not prove that this host has their catalogs.
        if part.kind.members == Members::Local && !self.has_main_part {
            return Decision::Release;
        }

        // Hosts with different settings could bootstrap the part twice, with disjoint members.
        for answer in self.answers.values() {
            if let Some(theirs) = answer.planned.get(part.name)
                && theirs != part.members
            {
                return Decision::Wait(format!(
                    "the settings of {} name {} as its `members`: name the same at all hosts",
                    answer.node,
                    list(theirs)
                ));
            }
        }

        // Any two majorities overlap, so the check above sees a conflicting bootstrap.
        if established.len() * 2 <= self.hosts.len() {
            let missing = list(&(&self.hosts - &established));
            return Decision::Wait(format!("a new part needs a majority: start {missing}"));
        }
        Decision::Release
    }

    /// Decides for a part that `peer` already runs, as described by `theirs`.
    fn decide_join(&self, part: &Candidate<'_>, peer: NodeId, theirs: &PartFile) -> Decision {
        if theirs.kind != part.kind.name {
            let kind = &theirs.kind;
            return Decision::Wait(format!("{peer} runs a `{kind}` under this name: rename one"));
        }

        // The handle got its members when it was opened. If no peer had answered by then, they were
        // only a guess.
        let has_right_peers = match part.kind.members {
            Members::Fixed if !theirs.members.contains(&self.own.node) => {
                return self.decide_for_outsider(part, &theirs.members);
            }
            Members::Fixed => *part.members == theirs.members,
            // Initial members that ask only empty peers could bootstrap a second cluster.
            Members::Managed if part.members.contains(&self.own.node) => {
                self.running(part.name).any(|(peer, _)| part.peers.contains(&peer))
            }
            // These cannot bootstrap a second cluster, whichever peers they have.
            Members::Managed | Members::AllHosts | Members::Local | Members::Stateless => true,
        };
        if !has_right_peers {
            let reason =
                format!("it was opened before {peer} named its members: restart this host");
            return Decision::Wait(reason);
        }
        Decision::Release
    }

    /// Decides for a part whose `members` do not include this host.
    fn decide_for_outsider(&self, part: &Candidate<'_>, members: &BTreeSet<NodeId>) -> Decision {
        let members = list(members);
        if part.kind.members != Members::Fixed {
            return Decision::Wait(format!("no reachable host runs it: start one of {members}"));
        }
        Decision::Outsider(format!(
            "its members are fixed as {members}, without {}: use one of these hosts, and give a \
             new machine the id of the one that it replaces",
            self.own.node
        ))
    }

    /// Returns whether this host is the one that creates the identity of a new cluster.
    fn bootstraps_cluster(&self) -> bool {
        // An unreachable host may have the data of an existing cluster.
        if !self.silent_hosts().is_empty() {
            return false;
        }

        // The lowest host with `bootstrap` set creates the identity, and the others copy it.
        let willing = self.surveys().filter(|survey| survey.may_bootstrap);
        willing.map(|survey| survey.node).min() == Some(self.own.node)
    }

    pub(super) fn silent_hosts(&self) -> BTreeSet<NodeId> {
        let answered = self.surveys().map(|survey| survey.node).collect();
        self.hosts.difference(&answered).copied().collect()
    }

    fn surveys(&self) -> impl Iterator<Item = &Survey> {
        [&self.own].into_iter().chain(self.answers.values())
    }
}

/// Formats node ids for a message, such as `n1, n2`.
pub(super) fn list(nodes: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    names.join(", ")
}
