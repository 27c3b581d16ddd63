//! Decides the next step of a change of members, from the layout and the peers that answer.
//!
//! A node joins in two stages: first as a member without keys, and then as a replica. It counts
//! toward quorums only after a handshake with every member. If it were a replica at once, one dead
//! member would cost the quorums two nodes.

use std::collections::BTreeSet;

use quorate_core::{Bytes, Instant, NodeId, RequestError};
use quorate_replication::leaderless::{Layout, Placement, Store};

use super::addresses::Addresses;
use super::agreement::{NO_QUORUM, Setback};
use super::peers::{Peers, START_OR_EXPEL};
use crate::replication::change::{Change, START_NEW_NODE};

/// The change that a caller has asked for.
#[derive(Clone)]
pub(super) struct Goal {
    pub(super) change: Change,
    /// Whether a removal goes without the keys of the node.
    pub(super) is_expulsion: bool,
}

/// Each `version` is that of the present layout.
pub(super) enum Step {
    /// The change cannot begin yet, for this reason.
    Blocked(String),
    /// The change can begin with `next`.
    Propose {
        version: u64,
        next: Box<Layout>,
    },
    Copying,
    Done {
        version: u64,
    },
}

impl Goal {
    pub(super) fn plan(&self, core: &Store, peers: &mut Peers) -> Result<Step, Setback> {
        peers.follow(core);
        let layout = core.layout();
        let membership = peers.membership(core);
        if let Change::Add { node, .. } = self.change
            && layout.current().nodes().contains(&node)
            && !future_members(layout).contains(&node)
        {
            let reason = format!("{node} is being removed: add it again once that has ended");
            return Err(RequestError::refused(reason).into());
        }
        if let Some(reason) = membership.refusal(&self.change) {
            return Err(RequestError::refused(reason).into());
        }
        if let Some(step) = self.progress(layout) {
            return Ok(step);
        }

        let addresses = Addresses { members: membership.peers, ..Addresses::of(layout)? };
        let next = Box::new(self.apply(layout, addresses)?);
        if next.may_lose_writes() {
            let reason = "a majority would be expelled, which may lose writes: start the node, or \
                          run `quorate recover`";
            return Err(RequestError::refused(reason).into());
        }
        peers.set_pending(core, Some(self.change.clone()));
        if let Some(obstacle) = self.obstacle(core, peers, &next) {
            return Ok(Step::Blocked(obstacle));
        }
        Ok(Step::Propose { version: layout.version(), next })
    }

    /// Expels a silent member without a quorum. Only the survivor of a recovery may do that.
    pub(super) fn overrule(
        &self,
        core: &mut Store,
        peers: &mut Peers,
        now: Instant,
    ) -> Result<(), Setback> {
        let Change::Remove(node) = self.change else { return Ok(()) };
        if !core.layout().members().any(|id| id == node) || peers.is_connected(node) {
            return Ok(());
        }

        let members = peers.membership(core).peers;
        let addresses = Addresses { members, ..Addresses::of(core.layout())? };
        core.set_layout(now, self.apply(core.layout(), addresses)?);
        peers.follow(core);
        Ok(())
    }

    /// Returns `None` if the change has not begun.
    fn progress(&self, layout: &Layout) -> Option<Step> {
        let has_begun = match self.change {
            Change::Add { node, .. } => future_members(layout).contains(&node),
            Change::Remove(node) if self.is_expulsion => layout.members().all(|id| id != node),
            Change::Remove(node) => !future_members(layout).contains(&node),
        };
        let is_done = match self.change {
            Change::Add { node, .. } => layout.current().nodes().contains(&node),
            Change::Remove(node) => !layout.current().nodes().contains(&node),
        };
        let step = if is_done { Step::Done { version: layout.version() } } else { Step::Copying };
        has_begun.then_some(step)
    }

    /// Returns the layout with which the change begins.
    fn apply(&self, layout: &Layout, mut addresses: Addresses) -> Result<Layout, RequestError> {
        let mut nodes = future_members(layout).clone();
        match &self.change {
            Change::Add { node, address } => {
                nodes.insert(*node);
                addresses.members.insert(*node, address.clone());
            }
            Change::Remove(node) => {
                nodes.remove(node);
            }
        }

        let ranges = [(Bytes::new(), future_replicas(layout) & &nodes)].into();
        let mut target = Placement::new(nodes);
        target.insert(Bytes::new(), ranges).map_err(RequestError::refused)?;

        let mut next = layout.clone();
        next.move_to(target).map_err(RequestError::refused)?;
        if let Change::Remove(node) = self.change
            && self.is_expulsion
        {
            next.expel(node);
        }

        addresses.attach(layout, &mut next);
        Ok(next)
    }

    /// Returns why the store should not adopt `next` now.
    fn obstacle(&self, core: &Store, peers: &Peers, next: &Layout) -> Option<String> {
        let silent = peers.silent(core);
        let is_quorum = |nodes: &BTreeSet<NodeId>| {
            let answering = next.members().filter(|id| nodes.contains(id) && !silent.contains(id));
            2 * answering.count() > nodes.len()
        };
        let has_quorums = is_quorum(next.current().nodes()) && is_quorum(future_replicas(next));

        let layout = core.layout();
        match &self.change {
            Change::Remove(node) if self.is_expulsion && !silent.contains(node) => {
                Some(format!("{node} answers: call `remove_member`, which keeps its writes"))
            }
            // Expelling a node or canceling a join can unblock a stuck move, so neither waits.
            Change::Remove(node)
                if self.is_expulsion || !layout.current().nodes().contains(node) =>
            {
                (!has_quorums).then(|| NO_QUORUM.to_owned())
            }
            _ if layout.target().is_some() => Some("another change must finish first".to_owned()),
            Change::Add { node, address } if !peers.is_connected(*node) => {
                Some(format!("{node} does not answer at {address}: {START_NEW_NODE}"))
            }
            _ => silent.first().map(|node| format!("{node} does not answer: {START_OR_EXPEL}")),
        }
    }
}

/// Returns the layout that follows once all members have copied.
pub(super) fn after_copy(core: &Store) -> Result<Option<Layout>, Setback> {
    let Some(copied_version) = core.copied_version() else { return Ok(None) };
    let layout = core.layout();
    let mut next = layout.clone();
    if future_replicas(layout) == future_members(layout) {
        next.finish_move(copied_version);
    } else {
        let target = Placement::replicated(future_members(layout).clone());
        next.move_to(target).map_err(RequestError::refused)?;
    }

    Addresses::of(layout)?.attach(layout, &mut next);
    Ok(Some(next))
}

/// Returns the future members, except for one in the first stage of its join.
fn future_replicas(layout: &Layout) -> &BTreeSet<NodeId> {
    layout.target().unwrap_or_else(|| layout.current()).replicas(&[])
}

fn future_members(layout: &Layout) -> &BTreeSet<NodeId> {
    layout.target().unwrap_or_else(|| layout.current()).nodes()
}
