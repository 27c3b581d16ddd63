//! Chooses the nodes of the replicas.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consensus::NodeId;
use quorate_consensus::groups::ReplicaId;
use quorate_partitioning::{Assignment, Goal, Node, Plan, ZoneRule, plan};

use super::{Catalog, Listing, Operation};
use crate::identity::Founder;
use crate::layout::Layout;

/// A new replica on the node `to`, in place of `old`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Move {
    pub(crate) start: Bytes,
    pub(crate) epoch: u64,
    pub(crate) to: u32,
    pub(crate) old: Option<ReplicaId>,
}

impl Catalog {
    /// Returns the moves that give each range all its replicas, on `usable` nodes and in as many
    /// zones as possible. Replacements of failed replicas come first.
    pub(crate) fn repairs(&self, usable: &BTreeSet<u32>, layout: Layout) -> Vec<Move> {
        let is_good = |id: &ReplicaId| usable.contains(&id.node) && !self.is_lost(*id);
        let listings = Vec::from_iter(self.ranges.values());
        let lists = listings
            .iter()
            .map(|it| future_voters(it).filter(is_good).map(ReplicaId::home).collect());
        let members = self.members.iter().filter(|(node, _)| usable.contains(node));
        let zones = members.map(|(node, member)| (*node, &member.zone)).collect();
        let Some(plan) = plan_for(&Assignment::new(0, lists), zones, layout, ANY_SHARE) else {
            return Vec::new();
        };

        let mut moves = Vec::new();
        for step in plan.moves() {
            let range = &listings[step.partition.0 as usize].descriptor;
            let voters = || range.voters.iter().copied();
            // A lost replica on the new node must go first, because a node has only one.
            let old = voters()
                .find(|it| it.home() == step.to)
                .or_else(|| voters().find(|it| !is_good(it)))
                .or_else(|| voters().find(|it| Some(it.home()) == step.from));
            moves.push(Move {
                start: range.keys.start.clone(),
                epoch: range.epoch,
                to: narrow(step.to),
                old,
            });
        }
        moves.sort_by_key(|step| step.old.as_ref().is_some_and(is_good));
        moves
    }

    /// Chooses `count` of `candidates` in as many zones as possible, and prefers the first ones.
    pub(crate) fn spread(&self, mut candidates: Vec<ReplicaId>, count: usize) -> Vec<ReplicaId> {
        let zone = |id: &ReplicaId| self.members.get(&id.node).and_then(|it| it.zone.as_ref());
        let mut chosen = Vec::new();
        while chosen.len() < count {
            let neighbors =
                |id| chosen.iter().filter(|it| zone(id).is_some() && zone(it) == zone(id)).count();
            let Some(best) = (0..candidates.len()).min_by_key(|at| neighbors(&candidates[*at]))
            else {
                break;
            };
            chosen.push(candidates.remove(best));
        }
        chosen
    }
}

pub(crate) fn first_places(founders: &[Founder], layout: Layout) -> Option<Vec<Vec<u32>>> {
    let zones = founders.iter().map(|founder| (founder.node, &founder.zone)).collect();
    let plan = plan_for(&Assignment::empty(layout.first_ranges()), zones, layout, 0)?;
    Some(
        plan.target()
            .iter()
            .map(|(_, nodes)| nodes.iter().copied().map(narrow).collect())
            .collect(),
    )
}

/// Returns the voters that the range has after its operation.
pub(super) fn future_voters(listing: &Listing) -> impl Iterator<Item = ReplicaId> {
    let leaving = match listing.operation {
        Some(Operation::Move { new, is_aborted: true, .. }) => Some(new),
        Some(Operation::Move { old, .. }) => old,
        _ => None,
    };
    listing.replicas().filter(move |replica| Some(*replica) != leaving)
}

/// Returns `None` if there are no nodes.
fn plan_for(
    current: &Assignment,
    zones: Vec<(u32, &Option<String>)>,
    layout: Layout,
    slack: u32,
) -> Option<Plan> {
    // A zone gets the number of its first node.
    let mut numbers = BTreeMap::new();
    let mut nodes = Vec::new();
    for (node, zone) in zones {
        let zone = zone.as_ref().map_or(node, |name| *numbers.entry(name).or_insert(node));
        nodes.push(Node::new(u64::from(node)).in_zone(zone));
    }

    let replicas = u8::try_from(nodes.len().min(layout.replicas as usize)).ok()?;
    plan(current, &nodes, &Goal { replicas, zones: ZoneRule::Spread, slack }).ok()
}

fn narrow(node: NodeId) -> u32 {
    u32::try_from(node.0).expect("a plan has only the nodes that it was given")
}

/// With this slack, a plan moves no replica only to even out their numbers.
const ANY_SHARE: u32 = 1 << 30;
