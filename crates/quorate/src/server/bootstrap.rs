//! Decides when a part with an empty directory may start. This module performs no I/O.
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
use super::founding::OldData;
use super::part_file::PartFile;
use super::record::Wish;
use super::restore::ALL_PARTS;
use super::{Founding, Kind, Members};

pub(super) use self::hold::{Cause, Hold};

/// The answer of a host to a survey.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Survey {
    pub(super) node: NodeId,
    pub(super) cluster: String,
    /// The `peers` in the host's settings.
    pub(super) peers: BTreeSet<NodeId>,
    /// `OnLoopback` only if the host is one of a cluster on one machine, which needs no `init`.
    pub(super) founding: Founding,
    /// Set while the host has data, but is not established.
    pub(super) old_data: Option<OldData>,
    pub(super) catalog: Catalog,
    /// The host's open parts, except for held and stateless ones.
    pub(super) active: Vec<PartFile>,
    /// The host's open parts that are held, and have no data.
    pub(super) empty: Vec<PartFile>,
    /// The `members` setting of each part that has one.
    pub(super) planned: BTreeMap<String, BTreeSet<NodeId>>,
    /// The number of hosts that its settings declare.
    pub(super) replicas: Option<u64>,
    /// The parts for which the host was started as the survivor of a recovery.
    pub(super) survivors: BTreeSet<String>,
    /// The `active` parts that were started for a recovery, and have not been ready since.
    pub(super) recovering: BTreeSet<String>,
}

/// Everything that this host currently knows about the cluster.
pub(super) struct View {
    /// The answer that this host would give to a survey.
    pub(super) own: Survey,
    pub(super) hosts: BTreeSet<NodeId>,
    /// For each host that has called this one as a member, the identity of its cluster.
    pub(super) invitations: BTreeMap<NodeId, u64>,
    /// The latest answers of the peers that are reachable, and belong to this cluster.
    pub(super) answers: BTreeMap<NodeId, Survey>,
    /// The kinds of the parts that have data here, and that the program has not opened.
    pub(super) unused: BTreeMap<String, String>,
}

/// A held part.
pub(super) struct Candidate<'a> {
    pub(super) name: &'a str,
    pub(super) kind: &'a Kind,
    pub(super) members: &'a BTreeSet<NodeId>,
    /// Whether neither the settings nor the program have named the `members`.
    pub(super) is_guessed: bool,
    /// The nodes that its protocol asks before it bootstraps.
    pub(super) peers: BTreeSet<NodeId>,
    /// Whether the part was restored from a backup as a single-node cluster.
    pub(super) is_restored: bool,
    /// Whether the part has its data, and is held only until the host is established.
    pub(super) has_data: bool,
    /// Whether the operator has accepted that the part may begin again without its data.
    pub(super) may_begin_anew: bool,
}

#[derive(Debug, Eq, PartialEq)]
pub(super) enum Decision {
    /// The part may connect to its peers and serve requests.
    Release,
    /// The part stays held. The text has the reason and the remedy.
    Hold(Cause, String),
}

impl Survey {
    fn empty_part(&self, name: &str) -> Option<&PartFile> {
        self.empty.iter().find(|part| part.name == name)
    }
}

impl View {
    /// Returns the members of a new part whose settings name none.
    pub(super) fn default_members(&self) -> BTreeSet<NodeId> {
        let record = self.own.catalog.record();
        if self.own.catalog.identity.is_none() {
            return &self.hosts | &[self.own.node].into();
        }
        let voters = record.voters();
        let staying =
            BTreeSet::from_iter(voters.iter().copied().filter(|it| !record.is_draining(*it)));
        if staying.is_empty() { voters } else { staying }
    }

    /// Returns the members of a part that has run before.
    pub(super) fn known_members(&self, name: &str) -> Option<BTreeSet<NodeId>> {
        let running = self.running(name).map(|(_, part)| &part.members);
        let listed = self.surveys().filter_map(|survey| survey.catalog.parts.get(name));
        running.chain(listed).next().cloned()
    }

    /// Returns whether any reachable host lists the part.
    pub(super) fn has_existed(&self, name: &str, kind: &Kind) -> bool {
        let key = key_of(name, kind, self.own.node);
        // A peer that has missed the removal of this host still lists its former local parts.
        let incarnation = |it: &Survey| it.catalog.record().incarnation_of(name, self.own.node);
        let is_current = |it: &&Survey| {
            kind.members != Members::Local || incarnation(it) >= incarnation(&self.own)
        };
        self.surveys().filter(is_current).any(|survey| survey.catalog.parts.contains_key(&key))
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
        // A host without an identity may have been wiped, so its catalog proves nothing.
        if let Some(reason) = self.why_not_established() {
            let cause = if self.own.old_data.is_some() { Cause::Data } else { Cause::New };
            return Decision::Hold(cause, reason);
        }
        if part.is_restored {
            return self.decide_restore(part);
        }

        if part.has_data {
            return Decision::Release;
        }

        let is_gone =
            self.own.catalog.record().wish_of(part.name, self.own.node) == Some(Wish::Gone);
        if is_gone && part.kind.returns_empty() {
            let reason = "this host was removed from it: stop the host, or add it again";
            return Decision::Hold(Cause::Data, reason.to_owned());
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
        if self.has_existed(part.name, part.kind) && !part.may_begin_anew {
            if !is_shared {
                return Decision::Hold(
                    Cause::Data,
                    format!(
                        "its directory is empty, and had the only copy of its data: mount the \
                         disk, restore it with `--part {0} --force`, or accept the loss with \
                         `quorate recover --part {0}`",
                        part.name
                    ),
                );
            }
            return Decision::Hold(
                Cause::Data,
                format!(
                    "its directory is empty, and no reachable host has its data: start such a \
                     host, mount the disk, or restore a backup at all hosts; only if all its data \
                     is lost for good, run `quorate recover --part {}` at all hosts",
                    part.name
                ),
            );
        }

        // A renamed or mistyped part would start empty, beside its own data.
        if let Some((former, _)) = self.unused.iter().find(|(_, kind)| **kind == part.kind.name) {
            return Decision::Hold(
                Cause::Data,
                format!(
                    "it is new, and the program has not opened `{former}`, which has data of the \
                     same kind: open that part first, or instead, because parts cannot be renamed; \
                     if it is unused, run `quorate retire {former}`"
                ),
            );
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
                "{} has restored it from {age} backup: restore the same one at all hosts",
                answer.node
            ))
        })
    }

    /// Returns the peers that run the part `name`, if they are a majority of its hosts. Peers that
    /// wait for its recovery do not count.
    pub(super) fn running_majority(&self, name: &str) -> Option<BTreeSet<NodeId>> {
        let mut running: BTreeSet<NodeId> = self.running(name).map(|(node, _)| node).collect();
        running.retain(|node| !self.answers[node].recovering.contains(name));
        let members = self.hosts.iter().filter(|node| !self.own.catalog.excludes(name, **node));
        (2 * running.len() > members.count()).then_some(running)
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
            return Decision::Hold(
                Cause::Data,
                format!("its former cluster runs at {running}: {remedy}"),
            );
        }

        let members = part.members & &self.hosts;
        let own = self.own.catalog.restored.get(part.name);
        let surveys = self.surveys().filter(|survey| members.contains(&survey.node));
        // A peer that has data may have restored this backup long ago, and written since.
        let agreeing = surveys
            .filter(|survey| survey.node == self.own.node || survey.empty_part(part.name).is_some())
            .filter(|survey| survey.catalog.restored.get(part.name) == own);
        if agreeing.count() * 2 > members.len() {
            return Decision::Release;
        }
        Decision::Hold(
            Cause::Data,
            format!("its restore waits for a majority of the hosts: {remedy}"),
        )
    }

    /// Decides for a part that no reachable host has heard of.
    fn decide_bootstrap(&self, part: &Candidate<'_>) -> Decision {
        let established = self.surveys().filter(|survey| survey.catalog.identity.is_some());
        let established: BTreeSet<NodeId> = established.map(|survey| survey.node).collect();
        let missing: BTreeSet<NodeId> = part.members.difference(&established).copied().collect();
        if !missing.is_empty() {
            return Decision::Hold(
                if part.kind.needs_all_founders { Cause::Upgrade } else { Cause::New },
                format!("a new part needs all members: start {}", list(&missing)),
            );
        }

        // A local part exists separately at each host, so the other hosts need not agree.
        if part.kind.members == Members::Local {
            return Decision::Release;
        }

        // Hosts with different settings could bootstrap the part twice, with disjoint members.
        for answer in self.answers.values() {
            if let Some(theirs) = answer.planned.get(part.name)
                && theirs != part.members
            {
                return Decision::Hold(
                    Cause::Data,
                    format!(
                        "the settings of {} name {} as its `members`: name the same at all hosts",
                        answer.node,
                        list(theirs)
                    ),
                );
            }
        }

        // The hosts may have changed between the starts of two members.
        let mut opened = self.answers.values().filter_map(|answer| answer.empty_part(part.name));
        if part.is_guessed
            && !part.may_begin_anew
            && *part.members != self.default_members()
            && opened.any(|theirs| theirs.members == self.default_members())
        {
            return Decision::Hold(
                Cause::Restart,
                "the hosts have changed since it was opened: restart this host".to_owned(),
            );
        }

        // Such a part serves nothing until then, and must not keep a rolling upgrade from going on.
        let has_opened = |node: &&NodeId| {
            let survey = self.answers.get(node);
            survey.is_none_or(|survey| survey.empty_part(part.name).is_some())
        };
        let lacking =
            BTreeSet::from_iter(part.members.iter().filter(|it| !has_opened(it)).copied());
        if part.kind.needs_all_founders && !lacking.is_empty() {
            let reason = format!("it is new, and waits until {} open it too", list(&lacking));
            return Decision::Hold(Cause::Upgrade, reason);
        }

        // Any two majorities overlap, so the check above sees a conflicting bootstrap.
        if established.len() * 2 <= self.hosts.len() {
            let missing = list(&(&self.hosts - &established));
            return Decision::Hold(
                Cause::New,
                format!("a new part needs a majority: start {missing}"),
            );
        }
        Decision::Release
    }

    /// Decides for a part that `peer` already runs, as described by `theirs`.
    fn decide_join(&self, part: &Candidate<'_>, peer: NodeId, theirs: &PartFile) -> Decision {
        if theirs.kind != part.kind.name {
            let kind = &theirs.kind;
            return Decision::Hold(
                Cause::Data,
                format!("{peer} runs a `{kind}` under this name: rename one"),
            );
        }

        // The handle got its members when it was opened. If no peer had answered by then, they were
        // only a guess.
        let has_right_peers = match part.kind.members {
            Members::Fixed if !theirs.members.contains(&self.own.node) => {
                return self.decide_for_outsider(part, &theirs.members);
            }
            _ if part.kind.names_founders && *part.members != theirs.members => false,
            // Initial members that ask only empty peers could bootstrap a second cluster.
            Members::Managed if part.members.contains(&self.own.node) => {
                self.running(part.name).any(|(peer, _)| part.peers.contains(&peer))
            }
            // These cannot bootstrap a second cluster, whichever peers they have.
            Members::Fixed | Members::Managed | Members::AllHosts => true,
            Members::Local | Members::Stateless => true,
        };
        if !has_right_peers {
            let reason =
                format!("it was opened before {peer} named its members: restart this host");
            // A restart would bring the same members that the program names.
            return Decision::Hold(
                if part.is_guessed { Cause::Restart } else { Cause::Data },
                reason,
            );
        }
        Decision::Release
    }

    /// Decides for a part whose `members` do not include this host.
    fn decide_for_outsider(&self, part: &Candidate<'_>, members: &BTreeSet<NodeId>) -> Decision {
        let members = list(members);
        if part.kind.members != Members::Fixed {
            let has_existed = self.has_existed(part.name, part.kind);
            return Decision::Hold(
                if has_existed { Cause::Data } else { Cause::New },
                format!("no reachable host runs it: start one of {members}"),
            );
        }
        Decision::Hold(
            Cause::Outsider,
            format!(
                "its members are fixed as {members}, without {}: use one of these hosts, and give \
                 a new machine the id of the one that it replaces",
                self.own.node
            ),
        )
    }

    pub(super) fn silent_hosts(&self) -> BTreeSet<NodeId> {
        let answered = self.surveys().map(|survey| survey.node).collect();
        self.hosts.difference(&answered).copied().collect()
    }

    pub(super) fn surveys(&self) -> impl Iterator<Item = &Survey> {
        [&self.own].into_iter().chain(self.answers.values())
    }
}

/// Formats node ids for a message, such as `n1, n2`.
pub(super) fn list(nodes: &BTreeSet<NodeId>) -> String {
    let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    names.join(", ")
}
