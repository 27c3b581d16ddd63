//! The *record*: the hosts of a cluster, and the changes that operators have asked for.
//!
//! ```text
//!        add           its parts      remove            nothing would      its parts
//!                      are ready                        be lost            have dropped it
//! (none) ---> joining ---------> member -----> draining ---------> leaving ---------> removed
//!                ^                      <-----                                           |
//!                |                       add                                             |
//!                +-------------------------------- add ----------------------------------+
//! ```
//!
//! Draining is not a `Stage`: a member or a joining host drains while its `removal` is set. This
//! module only edits a record, and performs no I/O. The hosts agree on each version
//! (`record/agreement.rs`), and `changes.rs` carries the changes out.

mod agreement;
#[cfg(test)]
mod tests;
mod text;
mod update;

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::NodeId;

pub(super) use self::agreement::{Agreement, Answers};

/// # Invariants
///
/// - At least one host votes.
/// - An incarnation never falls.
/// - A removal can be canceled until its host is leaving, and no later.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Record {
    /// The first field, so that it decides which of two records is greater.
    pub(super) version: Version,
    pub(super) hosts: BTreeMap<NodeId, HostEntry>,
    /// The changes that concern only one part, by its name and the host.
    pub(super) places: BTreeMap<(String, NodeId), PartEntry>,
    /// The names of the retired parts.
    pub(super) retired: BTreeSet<String>,
    /// The declared number of hosts, once a majority has reported it.
    pub(super) replicas: Option<u64>,
}

/// The position of a record in the history of its cluster. A recovered record is later than any
/// that the former majority may still write.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Version {
    pub(super) recoveries: u64,
    /// 0 for a record that was built from the members in the data of release 0.1, or in a backup.
    pub(super) number: u64,
}

/// The state of one host. A merge of two records with the number 0 keeps the greater entry, so the
/// order of the fields matters.
#[derive(Clone, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct HostEntry {
    /// 0 for a first member. Each addition, removal and new address increments it.
    pub(super) changes: u64,
    pub(super) stage: Stage,
    /// Empty if it is unknown.
    pub(super) address: String,
    pub(super) role: Role,
    /// Whether the host belongs to each part that is not limited to other hosts.
    pub(super) joins_all: bool,
    /// Set while the host drains or leaves.
    pub(super) removal: Option<Removal>,
    /// The number of its completed removals.
    pub(super) incarnation: u64,
    /// The data that its last removal has given up, by the name of the part.
    pub(super) losses: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Stage {
    Joining,
    #[default]
    Member,
    Leaving,
    Removed,
}

/// Whether a member counts toward majorities.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
#[expect(clippy::exhaustive_enums, reason = "a member votes, or it does not")]
pub enum Role {
    #[default]
    Voter,
    Reader,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Removal {
    /// Any loss blocks it.
    Safe,
    Forced,
}

/// The place of one host in one part.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct PartEntry {
    /// Overrides the entry of the host, until that host leaves.
    pub(super) wish: Option<Wish>,
    /// The number of completed removals from only this part.
    pub(super) removals: u64,
}

/// The membership toward which a part changes. A removal only moves it to a greater value.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Wish {
    /// The part adds the host, or keeps it.
    In(Role),
    /// The part drops the host. If only this part does, it first checks for losses.
    Leaving(Removal),
    /// The removal has ended. A copy that has missed it drops the host without a check.
    Gone,
}

/// A request to add a host, or to change its address or its role.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Addition {
    pub(super) node: NodeId,
    pub(super) address: String,
    pub(super) role: Role,
    /// Empty for all parts.
    pub(super) parts: BTreeSet<String>,
}

impl Record {
    /// Inserts each of the first `hosts` that has no entry yet.
    pub(super) fn insert_founders(&mut self, hosts: &BTreeMap<NodeId, String>, joins_all: bool) {
        for (node, address) in hosts {
            let address = one_word(address);
            let entry = HostEntry { address, joins_all, ..HostEntry::default() };
            self.hosts.entry(*node).or_insert(entry);
        }
    }

    /// Begins an addition. For a draining host, this cancels the removal.
    pub(super) fn add(&mut self, addition: &Addition) -> Result<(), String> {
        let Addition { node, role, ref address, ref parts } = *addition;
        let is_selected = |name: &str| parts.is_empty() || parts.contains(name);
        let leaves_part =
            self.leaving_places().any(|(name, host, _)| host == node && is_selected(name));
        if self.stage_of(node) == Some(Stage::Leaving) || leaves_part {
            return Err(format!("{node} is being removed: add it again once that has ended"));
        }

        self.insert_host(node, address, role);
        if parts.is_empty() {
            return self.add_to_all_parts(node, role);
        }
        for name in parts {
            self.place_mut(name, node).wish = Some(Wish::In(role));
        }
        Ok(())
    }

    /// A reader that becomes a voter joins again, so that it votes only once it can.
    pub(super) fn set_role(&mut self, node: NodeId, role: Role) -> Result<(), String> {
        if role == Role::Reader {
            self.check_other_voter(node)?;
        }
        let Some(entry) = self.hosts.get_mut(&node) else { return Ok(()) };
        if (entry.stage, entry.role, role) == (Stage::Member, Role::Reader, Role::Voter) {
            entry.stage = Stage::Joining;
        }
        entry.role = role;
        Ok(())
    }

    /// Lets `node` leave only the part `name`.
    pub(super) fn leave_part(&mut self, name: &str, node: NodeId, removal: Removal) {
        let wish = &mut self.place_mut(name, node).wish;
        // `In < Leaving < Gone`, so a repeat takes no step back.
        *wish = (*wish).max(Some(Wish::Leaving(removal)));
    }

    pub(super) fn finish_joining(&mut self, node: NodeId) {
        if let Some(entry) = self.hosts.get_mut(&node)
            && entry.stage == Stage::Joining
        {
            entry.stage = Stage::Member;
        }
    }

    /// Lets `node` drain. Changes nothing if it is removed already.
    pub(super) fn drain(&mut self, node: NodeId, removal: Removal) -> Result<(), String> {
        self.check_other_voter(node)?;
        let hosts = super::bootstrap::list(&self.listed());
        let entry = self.hosts.get_mut(&node);
        let entry = entry.ok_or_else(|| format!("{node} is not a host: the hosts are {hosts}"))?;
        if entry.stage != Stage::Removed {
            // `None < Safe < Forced`, so a repeat without force takes no force back.
            entry.removal = entry.removal.max(Some(removal));
        }
        Ok(())
    }

    /// Cancels `removal`, unless its host is leaving.
    pub(super) fn stay(&mut self, node: NodeId, removal: Removal) {
        if let Some(entry) = self.hosts.get_mut(&node)
            && entry.stage < Stage::Leaving
        {
            entry.removal.take_if(|asked| *asked == removal);
        }
    }

    /// Lets a draining host leave, which cannot be undone. The `losses` must have been found while
    /// the host drained under this version of the record.
    pub(super) fn leave(
        &mut self,
        node: NodeId,
        losses: BTreeMap<String, String>,
    ) -> Result<(), String> {
        self.check_other_voter(node)?;
        let is_leaving = |other: &NodeId| self.stage_of(*other) == Some(Stage::Leaving);
        let already_leaving = self.hosts.keys().copied().find(is_leaving);
        let Some(entry) = self.hosts.get_mut(&node) else { return Ok(()) };

        match (entry.removal, already_leaving) {
            // The removal has been canceled.
            (None, _) => return Ok(()),
            (Some(Removal::Safe), _) if !losses.is_empty() => return Err(describe(&losses)),
            (Some(Removal::Safe), Some(other)) => return Err(format!("{other} must leave first")),
            (Some(_), _) => {}
        }
        entry.stage = Stage::Leaving;
        entry.losses = losses;
        Ok(())
    }

    pub(super) fn finish_removal(&mut self, node: NodeId) {
        let Some(entry) = self.hosts.get_mut(&node) else { return };
        entry.changes = entry.changes.saturating_add(1);
        entry.incarnation = entry.incarnation.saturating_add(1);
        entry.stage = Stage::Removed;
        entry.removal = None;
        for place in self.places_mut(node) {
            place.wish = None;
        }
    }

    /// Notes that the part `name` has dropped `node`. If the cluster has no other part, this also
    /// removes the host.
    pub(super) fn finish_leaving_part(&mut self, name: &str, node: NodeId, is_sole_part: bool) {
        if !matches!(self.wish_of(name, node), Some(Wish::Leaving(_))) {
            return;
        }
        if is_sole_part && !self.is_last_voter(node) {
            return self.finish_removal(node);
        }
        let place = self.place_mut(name, node);
        place.wish = Some(Wish::Gone);
        place.removals = place.removals.saturating_add(1);
    }

    /// Makes `survivor` the only voter. The other hosts join again. With `regrows_parts`, each host
    /// without entries for single parts also joins all parts again.
    pub(super) fn recover(&mut self, survivor: NodeId, regrows_parts: bool) {
        self.version.recoveries = self.version.recoveries.saturating_add(1);
        self.version.number = self.version.number.saturating_add(1);
        for (node, entry) in self.hosts.iter_mut().filter(|(_, it)| it.stage == Stage::Member) {
            entry.stage = Stage::Joining;
            let has_places = self.places.keys().any(|(_, host)| host == node);
            entry.joins_all |= regrows_parts && !has_places;
        }

        let entry = self.hosts.entry(survivor).or_default();
        entry.stage = Stage::Member;
        entry.role = Role::Voter;
        entry.removal = None;

        // It may now have the only copy of each part that it is still in.
        for place in self.places_mut(survivor) {
            if let Some(Wish::In(_) | Wish::Leaving(_)) = place.wish {
                place.wish = Some(Wish::In(Role::Voter));
            }
        }
    }

    pub(super) fn place_mut(&mut self, name: &str, node: NodeId) -> &mut PartEntry {
        self.places.entry((name.to_owned(), node)).or_default()
    }

    /// Returns this record as the next version.
    pub(super) const fn into_next(mut self) -> Self {
        self.version.number = self.version.number.saturating_add(1);
        self
    }

    pub(super) fn stage_of(&self, node: NodeId) -> Option<Stage> {
        Some(self.hosts.get(&node)?.stage)
    }

    /// Returns whether `node` is a host, and has not been removed.
    pub(super) fn lists(&self, node: NodeId) -> bool {
        self.stage_of(node).is_some_and(|stage| stage != Stage::Removed)
    }

    pub(super) fn has_removed(&self, node: NodeId) -> bool {
        self.stage_of(node) == Some(Stage::Removed)
    }

    /// Returns whether `node` drains, leaves or has been removed. It then takes no work of which it
    /// would have the only copy.
    pub(super) fn is_draining(&self, node: NodeId) -> bool {
        self.hosts.get(&node).is_some_and(|it| it.removal.is_some() || it.stage >= Stage::Leaving)
    }

    pub(super) fn listed(&self) -> BTreeSet<NodeId> {
        self.hosts.keys().copied().filter(|node| self.lists(*node)).collect()
    }

    /// Returns the hosts whose majority decides on the next version.
    pub(super) fn voters(&self) -> BTreeSet<NodeId> {
        let votes = |entry: &HostEntry| entry.stage == Stage::Member && entry.role == Role::Voter;
        self.hosts.iter().filter(|(_, entry)| votes(entry)).map(|(node, _)| *node).collect()
    }

    /// Returns the hosts with an unfinished change.
    pub(super) fn changing(&self) -> BTreeSet<NodeId> {
        let is_changing = |entry: &HostEntry| {
            entry.removal.is_some() || matches!(entry.stage, Stage::Joining | Stage::Leaving)
        };
        let hosts = self.hosts.iter().filter(|(_, entry)| is_changing(entry));
        let leaving_parts = self.leaving_places().map(|(_, node, _)| node);
        hosts.map(|(node, _)| *node).chain(leaving_parts).collect()
    }

    /// Returns the unfinished removals that concern only one part.
    pub(super) fn leaving_places(&self) -> impl Iterator<Item = (&str, NodeId, Removal)> {
        self.places.iter().filter_map(|((name, node), place)| match place.wish {
            Some(Wish::Leaving(removal)) => Some((name.as_str(), *node, removal)),
            _ => None,
        })
    }

    /// Returns the wish for `node` in the part `name`, unless the defaults of that part decide.
    pub(super) fn wish_of(&self, name: &str, node: NodeId) -> Option<Wish> {
        let entry = self.hosts.get(&node)?;
        match entry.stage {
            Stage::Leaving => Some(Wish::Leaving(entry.removal.unwrap_or(Removal::Safe))),
            // In release 0.1, a removed host stayed a member of some parts.
            Stage::Removed => (entry.incarnation > 0).then_some(Wish::Gone),
            Stage::Joining | Stage::Member => self.place_of(name, node).wish,
        }
    }

    /// Returns how often `node` has left the part `name`. A directory from before the last time
    /// must not return to the part.
    pub(super) fn incarnation_of(&self, name: &str, node: NodeId) -> u64 {
        let of_host = self.hosts.get(&node).map_or(0, |entry| entry.incarnation);
        of_host.saturating_add(self.place_of(name, node).removals)
    }

    /// Returns whether `node` has been added to the part again since it had `incarnation`.
    pub(super) fn supersedes(&self, name: &str, node: NodeId, incarnation: u64) -> bool {
        incarnation < self.incarnation_of(name, node)
            && self.wish_of(name, node) != Some(Wish::Gone)
    }

    pub(super) fn place_of(&self, name: &str, node: NodeId) -> PartEntry {
        self.places.get(&(name.to_owned(), node)).copied().unwrap_or_default()
    }

    /// Gives `node` an entry with `address`, and cancels its removal. A new host is joining.
    fn insert_host(&mut self, node: NodeId, address: &str, role: Role) {
        let is_new = !self.lists(node);
        let entry = self.hosts.entry(node).or_default();
        let address = one_word(address);
        if is_new || entry.address != address {
            entry.changes = entry.changes.saturating_add(1);
            entry.address = address;
        }
        entry.removal = None;
        if is_new {
            entry.stage = Stage::Joining;
            entry.role = role;
            entry.joins_all = false;
        }
    }

    fn add_to_all_parts(&mut self, node: NodeId, role: Role) -> Result<(), String> {
        for place in self.places_mut(node) {
            place.wish = match place.wish {
                Some(Wish::In(_)) => Some(Wish::In(role)),
                // Without a wish, the host returns to the part, unless that is limited to others.
                Some(Wish::Leaving(_) | Wish::Gone) | None => None,
            };
        }
        self.hosts.entry(node).or_default().joins_all = true;
        self.set_role(node, role)
    }

    fn places_mut(&mut self, node: NodeId) -> impl Iterator<Item = &mut PartEntry> {
        self.places.iter_mut().filter(move |((_, host), _)| *host == node).map(|(_, place)| place)
    }

    fn is_last_voter(&self, node: NodeId) -> bool {
        self.voters() == [node].into()
    }

    fn check_other_voter(&self, node: NodeId) -> Result<(), String> {
        if self.is_last_voter(node) {
            return Err(format!("{node} is the last host that votes: add another one first"));
        }
        Ok(())
    }
}

/// Formats the losses of a removal for a message.
pub(super) fn describe(losses: &BTreeMap<String, String>) -> String {
    let lines = losses.iter().map(|(name, loss)| format!("`{name}`: {loss}"));
    Vec::from_iter(lines).join("; ")
}

/// Spaces separate the words of a stored line.
fn one_word(address: &str) -> String {
    address.split_whitespace().collect()
}
