//! Changes the members of a log. The voters of a register are fixed, so each roster gets a new one.
//!
//! ```text
//! 1. probe   the future members answer with the ids of their disks
//! 2. seal    a compare-and-set replaces the roles in the register with the next roster
//! 3. enter   a node that reads the seal, or hears of it, drops the register and starts the next
//! ```
//!
//! The seal is the only commit point, so concurrent changes have one winner, and any node completes
//! an interrupted one. An external authority has no voters here. Its rosters only spread addresses,
//! and are merged without agreement.
//!
//! # Invariants
//!
//! - A seal is never overwritten. A write needs roles with the version of the seal, and a node
//!   learns those only after it has left the register.
//! - A register gets only the messages and records of its own roster.
//! - A member votes at once only on the disk that the roster names. That disk is older than the
//!   register, so it would have any earlier vote. Every other disk is rebuilt like a lost one.
//!
//! Source: Lamport, Malkhi and Zhou, "Reconfiguring a State Machine" (2010), for the stop sign.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use quorate_consensus::Majority;
use quorate_consensus::paxos::{self, Register, State, Version};
use quorate_core::{Instant, NodeId, WriteId};
use quorate_replication::primary::{Replica, Roles};
use quorate_transport::directory::BoxError;

use super::{Combined, encoded};
use crate::replication::change::{Change, Membership};
use crate::replication::packet::{Content, Packet};
use crate::replication::roster::{Member, Roster};

/// The facts about a node that are not in its records.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "only the simulation builds it")]
pub struct Setup {
    /// The id of this node.
    pub node: NodeId,
    /// The members with which the log began.
    pub founders: BTreeSet<NodeId>,
    /// The addresses in the settings.
    pub peers: BTreeMap<NodeId, String>,
    /// A random number that survives restarts, and changes if the register loses its records.
    pub disk: u64,
    /// Whether the application stores the roles.
    pub has_external_authority: bool,
    /// Differs at each start.
    pub seed: u64,
}

/// The answers to the current probe.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Probe {
    nonce: u64,
    disks: BTreeMap<NodeId, u64>,
}

impl Default for Setup {
    fn default() -> Self {
        Self {
            node: NodeId(0),
            founders: BTreeSet::new(),
            peers: BTreeMap::new(),
            disk: 0,
            has_external_authority: false,
            seed: 0,
        }
    }
}

impl Combined {
    /// Starts a node from its last stored roster, and the `records` of that roster's register.
    ///
    /// # Errors
    ///
    /// If the register refuses its voters or its records.
    pub fn restore(
        replica: Replica,
        setup: Setup,
        stored: Option<Arc<Roster>>,
        records: Vec<paxos::Record>,
        now: Instant,
    ) -> Result<Self, BoxError> {
        let primary = setup.founders.first().copied().unwrap_or(setup.node);
        let mut core = Self::new(replica, None, Roles::new(primary, setup.founders.clone()), now);
        core.probe.nonce = setup.seed;
        core.setup = setup;
        if let Some(stored) = stored {
            core.roster = stored;
        }

        if core.setup.has_external_authority {
            let roster = Arc::make_mut(&mut core.roster);
            for (node, address) in roster.peers(&core.setup.peers) {
                roster.members.insert(node, Member { address, disk: 0 });
            }
            return Ok(core);
        }

        // Other peers than the founders show that the log has changed. Founders that have all lost
        // their disks must not begin a second log then.
        let is_empty = core.roster.number == 0 && records.is_empty();
        if !is_empty || core.setup.peers.keys().eq(&core.setup.founders) {
            core.register = core.new_register(&core.roster, records)?;
        }
        core.assign_roles_of_roster();
        Ok(core)
    }

    /// Keeps an old copy of a directory from voting before it has heard from all members.
    pub fn distrust_records(&mut self) {
        self.setup.disk = self.setup.seed;
        if let Some(register) = &mut self.register {
            register.repeat_bootstrap();
        }
    }

    /// Makes this node the only member, after its register has been set aside. `number` must exceed
    /// that of every earlier roster.
    pub(in crate::replication) fn continue_alone(&mut self, number: u64) {
        let Setup { node, disk, ref peers, .. } = self.setup;
        let member = Member { address: peers[&node].clone(), disk };
        // Version 0 would stand for a register that has lost its value.
        let roles = Roles::new(node, [node]).with_replicas([node]);
        let members = [(node, member)].into();

        self.register = None;
        self.learn(&Arc::new(Roster { number, roles, members, removed: BTreeSet::new() }));
    }

    /// Forgets the answers to earlier probes.
    pub fn begin_probe(&mut self) {
        self.probe = Probe { nonce: self.probe.nonce.wrapping_add(1), disks: BTreeMap::new() };
    }

    /// Asks the nodes that are members after `change`, and returns those that have not answered.
    pub fn probe(&mut self, change: &Change) -> BTreeSet<NodeId> {
        if self.is_roster_durable() {
            self.probe.disks.insert(self.setup.node, self.trusted_disk());
        }

        let mut silent: BTreeSet<_> = self.roster_after(change).members.into_keys().collect();
        silent.retain(|node| !self.probe.disks.contains_key(node));
        for &node in &silent {
            let roster = Arc::clone(&self.roster);
            self.queue(node, Content::Probe { nonce: self.probe.nonce, roster });
        }
        silent
    }

    /// Makes one attempt at `change`, if it is allowed and enough members have answered the probe.
    pub fn propose_change(&mut self, change: &Change) {
        if self.has_applied(change) || self.refusal(change).is_some() || !self.has_quorum(change) {
            return;
        }
        let Some(roles) = self.replica.roles() else { return };
        let mut next = self.roster_after(change);
        if matches!(change, Change::Remove(node) if roles.replicas.contains(node)) {
            return;
        }

        if self.setup.has_external_authority {
            next.number = 1;
            self.learn(&Arc::new(next));
        } else {
            next.number = next.number.saturating_add(1);
            next.roles = roles.with_replicas(roles.replicas.clone());
            self.seal = Some(next);
        }
    }

    /// Returns the newest roster that this node knows.
    #[must_use]
    pub const fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    /// Returns whether the roster contains `change`.
    #[must_use]
    pub fn has_applied(&self, change: &Change) -> bool {
        match change {
            // The node may be only in the settings of this node, which the others do not know.
            Change::Add { .. } if self.setup.has_external_authority && self.roster.number == 0 => {
                false
            }
            Change::Add { node, .. } => self.roster.members.contains_key(node),
            Change::Remove(node) => self.roster.removed.contains(node),
        }
    }

    /// Returns whether this node votes in the register of its roster.
    #[must_use]
    pub fn is_voter(&self) -> bool {
        self.register.as_ref().is_some_and(Register::is_voter)
    }

    /// Returns whether the answers to the probe show that the register works after `change`.
    pub(in crate::replication) fn has_quorum(&self, change: &Change) -> bool {
        if matches!(change, Change::Add { node, .. } if !self.probe.disks.contains_key(node)) {
            return false;
        }
        if self.setup.has_external_authority {
            // Only the primary must know a new replica.
            let has_answered = |roles: &Roles| self.probe.disks.contains_key(&roles.primary);
            return matches!(change, Change::Remove(_))
                || self.replica.roles().is_some_and(has_answered);
        }

        let members = self.roster_after(change).members;
        let can_vote = |node: &&NodeId| self.probe.disks.get(node).is_some_and(|disk| *disk != 0);
        let voters = members.keys().filter(can_vote).count();
        2 * voters > members.len()
    }

    /// Returns why this node must not propose `change`.
    pub(in crate::replication) fn refusal(&self, change: &Change) -> Option<String> {
        // Without agreement, only final removals let the rosters merge in any order.
        if let Change::Add { node, .. } = change
            && self.setup.has_external_authority
            && self.roster.removed.contains(node)
        {
            return Some(format!("{node} was removed: use a new id and an empty directory"));
        }

        let is_full = self.roster_after(change).members.len() > MEMBERS_MAX;
        let refusal = self.membership().refusal(change);
        if refusal.is_none() && is_full && matches!(change, Change::Add { .. }) {
            return Some(format!("a log has at most {MEMBERS_MAX} members: remove one first"));
        }
        refusal
    }

    pub(in crate::replication) fn membership(&self) -> Membership {
        Membership {
            node: self.setup.node,
            members: self.roster.members.keys().copied().collect(),
            removed: self.roster.removed.clone(),
            peers: self.roster.peers(&self.setup.peers),
        }
    }

    /// Returns why this node takes no part in the log, if its membership is the cause.
    pub(in crate::replication) fn membership_problem(&self) -> Option<&'static str> {
        if self.is_removed() {
            Some("this node was removed from the log: stop it")
        } else if self.register.is_none() && !self.setup.has_external_authority {
            Some(
                "this node waits to join: list all members in `peers`, and call `add_member` at \
                 one of them; in a log that never changed, a founder lists only the founders",
            )
        } else {
            None
        }
    }

    /// Returns whether a log may add this node.
    pub(in crate::replication) fn is_newcomer(&self) -> bool {
        if self.setup.has_external_authority {
            // This roster has all nodes of the settings, so only entries show a membership.
            return self.replica.status().last.index.0 == 0;
        }
        // A founder on an empty directory has only the first roster, which lists it.
        let is_empty = self.roster.number == 0 && !self.is_voter();
        is_empty || (!self.roster.members.contains_key(&self.setup.node) && !self.is_removed())
    }

    pub(in crate::replication) fn is_removed(&self) -> bool {
        self.roster.removed.contains(&self.setup.node)
    }

    /// Learns the roster of a peer, or tells the peer about a newer one.
    pub(super) fn compare_rosters(&mut self, from: NodeId, packet: &Packet) {
        if let Content::Announce(roster) | Content::Probe { roster, .. } = &packet.content {
            self.learn(roster);
        }

        // Two removed nodes would answer each other without end.
        let is_from_removed = self.roster.removed.contains(&from) && !self.is_removed();
        if packet.roster_number < self.roster.number || is_from_removed {
            self.queue(from, Content::Announce(Arc::clone(&self.roster)));
        }
    }

    pub(super) fn handle_probe(&mut self, from: NodeId, nonce: u64) {
        // The sender repeats its probe.
        if self.is_roster_durable() {
            self.queue(from, Content::Present { nonce, disk: self.trusted_disk() });
        }
    }

    pub(super) fn handle_present(&mut self, from: NodeId, nonce: u64, disk: u64) {
        if nonce == self.probe.nonce {
            self.probe.disks.insert(from, disk);
        }
    }

    /// Repeats the roster, because a member with an empty directory sends nothing.
    pub(super) fn announce_if_due(&mut self) {
        if self.roster.number == 0 || self.now < self.announce_at || self.is_removed() {
            return;
        }
        self.announce_at = self.now + ANNOUNCE_INTERVAL;
        let roster = Arc::clone(&self.roster);
        for &node in roster.members.keys() {
            self.queue(node, Content::Announce(Arc::clone(&roster)));
        }
    }

    /// Adopts a committed roster, unless it has nothing new.
    pub(super) fn learn(&mut self, roster: &Arc<Roster>) {
        if roster.number == 0 {
            return;
        }

        if self.setup.has_external_authority {
            let mut merged = Roster::clone(&self.roster);
            merged.merge(roster);
            if merged != *self.roster {
                self.enter(Arc::new(merged), None);
            }
        } else if roster.number > self.roster.number {
            // No correct node proposes voters that a register refuses.
            let Ok(mut register) = self.new_register(roster, Vec::new()) else { return };
            let named_disk = roster.members.get(&self.setup.node).map_or(0, |member| member.disk);
            let has_never_voted = named_disk != 0 && named_disk == self.trusted_disk();
            if has_never_voted && let Some(register) = &mut register {
                let version = Version(roster.roles.version);
                register.skip_bootstrap(State { version, value: encoded(&roster.roles) });
            }
            self.enter(Arc::clone(roster), register);
            self.assign_roles_of_roster();
        }
    }

    fn enter(&mut self, roster: Arc<Roster>, register: Option<Register>) {
        self.roster = roster;
        self.register = register;
        self.has_request = false;
        self.is_register_lost = false;
        self.seal = None;
        self.reported = None;
        self.begin_probe();

        // A voter stores the roster in the first record of its register. A crash between two
        // records would cost it its vote.
        self.roster_write = WriteId(self.roles_writes + 1);
        if !self.is_voter() {
            let output = self.persist_roles(None, WriteId(0));
            self.outputs.push_back(output);
        }
        self.earlier_writes = self.roles_writes;

        self.announce_at = self.now;
        self.announce_if_due();
    }

    /// The roles of a roster may be outdated, so they cannot replace the first read of a member.
    fn assign_roles_of_roster(&mut self) {
        if self.replica.roles().is_some() || self.is_removed() {
            self.replica.assign(self.now, self.roster.roles.clone());
        }
    }

    /// Returns `None` if this node is not a member.
    fn new_register(
        &self,
        roster: &Roster,
        records: Vec<paxos::Record>,
    ) -> Result<Option<Register>, BoxError> {
        if !roster.members.contains_key(&self.setup.node) {
            return Ok(None);
        }
        let voters = Majority::new(roster.members.keys().copied())?;
        let config = paxos::Config::new(self.setup.node);
        Ok(Some(Register::new(config, voters, records, self.setup.seed, self.now)?))
    }

    fn roster_after(&self, change: &Change) -> Roster {
        let mut roster = Roster::clone(&self.roster);
        match change {
            Change::Add { node, address } => {
                roster.members.entry(*node).or_default().address.clone_from(address);
                roster.removed.remove(node);
            }
            Change::Remove(node) => {
                roster.members.remove(node);
                roster.removed.insert(*node);
            }
        }

        for (node, member) in &mut roster.members {
            if let Some(address) = self.setup.peers.get(node) {
                member.address.clone_from(address);
            }
            if let Some(disk) = self.probe.disks.get(node) {
                member.disk = *disk;
            }
        }
        roster
    }

    /// Returns 0 while the register is rebuilt, because the disk may then be an old copy.
    fn trusted_disk(&self) -> u64 {
        if self.register.is_some() && !self.is_voter() { 0 } else { self.setup.disk }
    }

    fn is_roster_durable(&self) -> bool {
        self.durable_roles_write >= self.roster_write
    }

    /// Sends a message, or drops it if the driver is not polling. All of them are repeated.
    fn queue(&mut self, to: NodeId, content: Content) {
        if to != self.setup.node && self.outputs.len() < OUTPUTS_MAX {
            self.outputs.push_back(self.send(to, content));
        }
    }
}

/// The most voters of a register.
const MEMBERS_MAX: usize = 16;

const OUTPUTS_MAX: usize = 1024;

/// A roster has about 40 bytes for each member.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
