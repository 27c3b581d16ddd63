//! The rules by which nodes join and leave.
//!
//! ```text
//! --seed --> Joining --copied--> Normal --decommission-----------> Leaving --copied--> removed
//!               |                   +-----removenode, --replace--> Dead -----copied--> removed
//!               +--cancel--> removed
//! ```

use std::net::SocketAddr;

use quorate_core::NodeId;
use serde::{Deserialize, Serialize};

use super::Metadata;
use crate::error::{Error, Result, check_limit, invalid};
use crate::ring::{NODES_MAX, Slot};

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Member {
    pub(crate) addresses: Addresses,
    pub(crate) slot: Slot,
    pub(crate) phase: Phase,
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Addresses {
    pub(crate) clients: SocketAddr,
    /// The node's own entry in `--peers`.
    pub(crate) peers: String,
}

#[derive(Clone, Copy, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum Phase {
    Joining,
    Normal,
    Leaving,
    /// Other replicas restore its copies. It can never return.
    Dead,
}

/// A node that asks to join.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Applicant {
    pub(crate) id: NodeId,
    pub(crate) addresses: Addresses,
    pub(crate) replaces: Option<Removal>,
}

/// The removal of a dead node.
#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) struct Removal {
    pub(crate) id: NodeId,
    pub(crate) accepts_loss: bool,
}

impl Metadata {
    /// Adds `applicant` as a joining member. Does nothing if it is already a member at this
    /// address: a member that has lost its directory applies again.
    pub(crate) fn admit(&mut self, applicant: &Applicant) -> Result<()> {
        self.check_identity(applicant)?;
        if self.members.contains_key(&applicant.id) {
            return Ok(());
        }

        let mut slot = Slot(applicant.id);
        if let Some(removal) = applicant.replaces {
            // A replacement cannot wait for a move, since that move may wait for the dead node.
            slot = self.vacate_slot(removal)?;
        } else {
            self.require_rest()?;
            check_limit("nodes", self.members.len() + 1, NODES_MAX)?;
            self.ring.add(slot)?;
            self.newcomer = Some(applicant.id);
        }

        let addresses = applicant.addresses.clone();
        self.members.insert(applicant.id, Member { addresses, slot, phase: Phase::Joining });
        self.plan_move()
    }

    pub(crate) fn decommission(&mut self, id: NodeId) -> Result<()> {
        if self.removed.contains(&id) || !self.member(id)?.phase.stays() {
            return Ok(());
        }
        self.require_rest()?;
        self.member(id)?.phase = Phase::Leaving;
        self.require_replicas()?;
        self.plan_move()
    }

    pub(crate) fn remove_dead(&mut self, removal: Removal) -> Result<()> {
        if self.removed.contains(&removal.id) {
            return Ok(());
        }
        if self.member(removal.id)?.phase == Phase::Joining {
            self.forget(removal.id)?;
        } else {
            // Fewer nodes than a replication factor may remain, since this copy is already lost.
            self.expel(removal)?;
        }

        // The removal cannot be refused, since the node is dead. Keep the leaving nodes instead.
        if self.require_replicas().is_err() {
            self.cancel_decommissions()?;
        }
        self.plan_move()
    }

    /// Takes back all joins and decommissions that are under way.
    pub(crate) fn cancel(&mut self) -> Result<()> {
        let joining = self.members_that(|phase| phase == Phase::Joining);
        let leaving = self.members_that(|phase| phase == Phase::Leaving);
        if joining.is_empty() && leaving.is_empty() {
            let remedy = "ALTER KEYSPACE takes back a new replication factor";
            return Err(invalid(format!("no node is joining or being decommissioned; {remedy}")));
        }

        for id in joining {
            self.forget(id)?;
        }
        self.cancel_decommissions()?;
        self.plan_move()
    }

    pub(crate) fn members_that(&self, counts: impl Fn(Phase) -> bool) -> Vec<NodeId> {
        self.members.iter().filter(|(_, it)| counts(it.phase)).map(|(id, _)| *id).collect()
    }

    pub(crate) fn phase(&self, id: NodeId) -> Option<Phase> {
        self.members.get(&id).map(|member| member.phase)
    }

    pub(crate) fn is_gone(&self, id: NodeId) -> bool {
        self.removed.contains(&id) || self.phase(id) == Some(Phase::Dead)
    }

    /// Returns whether the removal of `id`, which has begun, is complete. Fails if it was canceled.
    pub(crate) fn has_left(&self, id: NodeId) -> Result<bool> {
        if self.phase(id) == Some(Phase::Normal) {
            return Err(invalid(format!("the decommission of {id} was canceled")));
        }
        Ok(self.removed.contains(&id) && !self.departing.contains(&id))
    }

    /// Refuses the id or the address of another node.
    pub(crate) fn check_identity(&self, applicant: &Applicant) -> Result<()> {
        let Applicant { id, addresses, replaces } = applicant;
        if self.is_gone(*id) {
            return Err(invalid(format!("{id} was removed from the cluster: pass a new --id")));
        }
        if let Some(member) = self.members.get(id) {
            if member.addresses.peers == addresses.peers {
                return Ok(());
            }
            return Err(invalid(format!(
                "{id} is the node at {}: pass a new --id, and --replace {:x} if that node is dead",
                member.addresses.peers, id.0
            )));
        }

        for (other, Member { addresses: taken, phase, .. }) in &self.members {
            let is_taken = taken.peers == addresses.peers || taken.clients == addresses.clients;
            if is_taken && phase.is_alive() && replaces.is_none_or(|removal| removal.id != *other) {
                return Err(invalid(format!(
                    "{other} has the same address: correct --peers and --listen, or pass \
                     --replace {:x}",
                    other.0
                )));
            }
        }
        Ok(())
    }

    /// Ends all joins and removals, unless data still moves.
    pub(super) fn settle(&mut self) -> Result<()> {
        if self.is_moving() {
            return Ok(());
        }
        for id in self.members_that(|phase| !phase.stays()) {
            self.forget(id)?;
            self.departing.insert(id);
        }
        for member in self.members.values_mut() {
            member.phase = Phase::Normal;
        }
        Ok(())
    }

    /// Expels a dead node, or forgets a replacement that has died too. Returns the freed slot.
    fn vacate_slot(&mut self, removal: Removal) -> Result<Slot> {
        let slot = self.member(removal.id)?.slot;
        let holder = |phase| {
            self.members_that(|it| it == phase).into_iter().find(|id| self.members[id].slot == slot)
        };

        match (holder(Phase::Joining), holder(Phase::Dead)) {
            // The usual case: no node is joining in this slot.
            (None, _) => self.expel(removal)?,
            // An earlier replacement has died while joining.
            (Some(successor), Some(_)) if successor == removal.id => self.forget(successor)?,
            (Some(successor), Some(_)) => {
                return Err(invalid(format!(
                    "{successor} is replacing {}: wait, or pass --replace {:x} if it is dead",
                    removal.id, successor.0
                )));
            }
            // The slot belongs to a new node, so there is nothing to replace.
            (Some(joining), None) => {
                let remedy = "run `cancel`, and start this node without --replace";
                return Err(invalid(format!("{joining} has not joined yet: {remedy}")));
            }
        }
        Ok(slot)
    }

    fn cancel_decommissions(&mut self) -> Result<()> {
        for id in self.members_that(|phase| phase == Phase::Leaving) {
            self.member(id)?.phase = Phase::Normal;
        }
        Ok(())
    }

    fn expel(&mut self, Removal { id, accepts_loss }: Removal) -> Result<()> {
        self.member(id)?.phase = Phase::Dead;
        self.layout.expel(id);
        if self.layout.may_lose_writes() && !accepts_loss {
            return Err(invalid(format!(
                "without {id}, some rows that were written at QUORUM have no copy left: start it \
                 again, or pass --accept-data-loss"
            )));
        }
        Ok(())
    }

    fn forget(&mut self, id: NodeId) -> Result<()> {
        let slot = self.member(id)?.slot;
        self.members.remove(&id);
        self.newcomer.take_if(|newcomer| *newcomer == id);
        self.removed.insert(id);
        if self.members.values().all(|member| member.slot != slot) {
            self.ring.remove(slot)?;
        }
        Ok(())
    }

    fn require_rest(&self) -> Result<()> {
        if self.is_moving() {
            return Err(Error::Overloaded("another move is under way: see `status`".to_owned()));
        }
        Ok(())
    }

    fn require_replicas(&self) -> Result<()> {
        let nodes = self.members_that(Phase::stays).len();
        if nodes == 0 {
            return Err(invalid("no node would remain: add a node"));
        }
        match self.schema.keyspaces().find(|(_, replication)| replication.factor() > nodes) {
            None => Ok(()),
            Some((name, replication)) => Err(invalid(format!(
                "the keyspace {name} has {} replicas, and only {nodes} nodes would remain: \
                 add a node, or lower the factor with ALTER KEYSPACE",
                replication.factor()
            ))),
        }
    }

    fn member(&mut self, id: NodeId) -> Result<&mut Member> {
        let unknown = || invalid(format!("{id} is no member: `status` lists the ids"));
        self.members.get_mut(&id).ok_or_else(unknown)
    }
}

impl Phase {
    /// Returns whether drivers know the node and its tokens.
    pub(crate) fn is_in_ring(self) -> bool {
        self != Self::Joining
    }

    pub(crate) fn is_alive(self) -> bool {
        self != Self::Dead
    }

    /// A joining node does not vote, so a failed join never costs the majority.
    pub(crate) const fn votes(self) -> bool {
        matches!(self, Self::Normal | Self::Leaving)
    }

    pub(super) const fn stays(self) -> bool {
        matches!(self, Self::Joining | Self::Normal)
    }
}
