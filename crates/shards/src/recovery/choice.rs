//! Chooses the replica from which each key continues. It relies on the replicas alone, because the
//! surviving catalogs may be behind or ahead of them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_consensus::groups::ReplicaId;
use quorate_partitioning::range_map::KeyRange;

use super::{Assignment, Inventory, NO_DATA, NUMBER_GAP, NewRange, Survey, Survivor};
use crate::Layout;
use crate::catalog::{Member, Stage};

pub(crate) struct Choice<'a> {
    pub(super) survey: &'a Survey,
    pub(super) layout: Layout,
    replicas: BTreeMap<ReplicaId, &'a Survivor>,
    /// The replicas with data, by the ids of their ranges. The most advanced one is last.
    groups: BTreeMap<u32, Vec<ReplicaId>>,
    pub(super) spans: Vec<Span>,
}

/// Adjacent keys with the same source.
pub(super) struct Span {
    pub(super) keys: KeyRange,
    pub(super) source: Option<ReplicaId>,
    /// Whether the source has all committed entries for these keys.
    pub(super) is_intact: bool,
    /// True also for an intact source that must skip a command, which a lost node may have applied.
    pub(super) may_lose_writes: bool,
}

impl<'a> Choice<'a> {
    /// `survey` has at least one node.
    pub(crate) fn new(survey: &'a Survey, layout: Layout) -> Self {
        let mut replicas = BTreeMap::new();
        let mut groups = BTreeMap::<u32, Vec<_>>::new();
        for (&node, inventory) in survey {
            replicas
                .insert(ReplicaId { node, number: inventory.catalog.number }, &inventory.catalog);
            for replica in &inventory.replicas {
                let id = ReplicaId { node, number: replica.number };
                if replicas.insert(id, replica).is_none() && !replica.descriptor.is_empty() {
                    groups.entry(replica.descriptor.id).or_default().push(id);
                }
            }
        }

        // The rule of an election: in a majority, the greatest last entry marks a complete log.
        for group in groups.values_mut() {
            group.sort_by_key(|id| {
                let replica = replicas[id];
                (replica.last, !replica.is_halted, replica.descriptor.epoch)
            });
        }

        let mut choice = Self { survey, layout, replicas, groups, spans: Vec::new() };
        choice.spans = choice.divide_keys();
        choice
    }

    /// Returns the replicas that must apply their logs before the choice is final. Those logs may
    /// have splits and merges, which change the choice.
    pub(crate) fn unreplayed(&self) -> BTreeSet<ReplicaId> {
        let pending = |ids: Vec<ReplicaId>| -> BTreeSet<_> {
            let equals = ids.into_iter().flat_map(|id| self.equals_of(id));
            equals.filter(|id| !self.replicas[id].is_replayed).collect()
        };

        let most_advanced = pending(self.most_advanced().collect());
        if !most_advanced.is_empty() {
            return most_advanced;
        }
        // A replica that has missed a split may have the only copy of the other half.
        pending(self.spans.iter().filter_map(|span| span.source).collect())
    }

    /// Returns the halted replicas that are needed. The plan lists their keys.
    pub(crate) fn halted(&self) -> BTreeSet<ReplicaId> {
        let sources = self.spans.iter().filter_map(|span| span.source);
        sources.chain(self.most_advanced()).filter(|id| self.replicas[id].is_halted).collect()
    }

    /// Returns the new generation. All sources must be replayed.
    pub(crate) fn assignment(
        &self,
        generation: u32,
        millis: u64,
        confirmed_risk: &[KeyRange],
    ) -> Assignment {
        let mut ranges = Vec::new();
        for (span, &any_node) in self.spans.iter().zip(self.survey.keys().cycle()) {
            // A source that has skipped its command in the replay looks intact by now.
            let may_lose_writes =
                span.may_lose_writes || confirmed_risk.iter().any(|keys| keys.overlaps(&span.keys));
            let sources = match span.source {
                None => vec![ReplicaId { node: any_node, number: NO_DATA }],
                // One source: after a crash it runs `after_restore` twice, unlike a second one.
                Some(source) if may_lose_writes => vec![source],
                Some(source) => self.equals_of(source),
            };
            ranges.push(NewRange { keys: span.keys.clone(), sources, may_lose_writes });
        }

        let epochs = self.replicas.values().map(|replica| replica.descriptor.epoch);
        let epoch = epochs.max().unwrap_or(0).saturating_add(NUMBER_GAP.into());
        Assignment { generation, epoch, millis, members: self.members(generation), ranges }
    }

    /// Returns the node with the most advanced catalog.
    pub(super) fn best_informed(&self) -> &'a Inventory {
        let progress = |it: &&Inventory| (it.catalog.descriptor.id, it.catalog.last);
        self.survey.values().max_by_key(progress).expect("a survey has the node that made it")
    }

    /// Returns whether enough voters of `replica` survive to elect a leader.
    pub(super) fn has_quorum(&self, replica: &Survivor) -> bool {
        let has_majority = |voters: &Vec<ReplicaId>| {
            2 * voters.iter().filter(|voter| self.can_vote(**voter, replica)).count() > voters.len()
        };
        !replica.voter_sets.is_empty() && replica.voter_sets.iter().all(has_majority)
    }

    fn can_vote(&self, voter: ReplicaId, peer: &Survivor) -> bool {
        if let Some(replica) = self.replicas.get(&voter) {
            return !replica.is_in_doubt;
        }

        // The node may be about to create the voter, by a split that it has not applied yet.
        let Some(inventory) = self.survey.get(&voter.node) else { return false };
        let child = &peer.descriptor;
        let is_parent = |it: &Survivor| {
            it.number < child.id
                && it.descriptor.epoch < child.epoch
                && it.descriptor.may_split_at(&child.keys.start)
        };
        voter.number == child.id && inventory.replicas.iter().any(is_parent)
    }

    /// Returns whether the replica has all committed entries of its range.
    fn is_complete(&self, id: ReplicaId) -> bool {
        let replica = self.replicas[&id];
        // Nodes that an earlier recovery has given up may return with a quorum of their old group.
        if id.number < self.best_informed().catalog.descriptor.id {
            return false;
        }
        self.group_of(id).last() == Some(&id) && self.has_quorum(replica)
    }

    /// Returns the replicas with the same log as `id`, but no more than a range should have.
    fn equals_of(&self, id: ReplicaId) -> Vec<ReplicaId> {
        let own = self.replicas[&id];
        let is_equal = |it: &ReplicaId| {
            let other = self.replicas[it];
            it.node != id.node
                && other.last == own.last
                && other.skip_count == own.skip_count
                && !other.is_halted
        };
        let others = self.group_of(id).iter().copied().filter(is_equal);
        [id].into_iter().chain(others).take(self.layout.replicas as usize).collect()
    }

    fn most_advanced(&self) -> impl Iterator<Item = ReplicaId> {
        self.groups.values().filter_map(|group| group.last().copied())
    }

    fn group_of(&self, id: ReplicaId) -> &[ReplicaId] {
        self.groups.get(&self.replicas[&id].descriptor.id).map_or(&[], Vec::as_slice)
    }

    /// Returns the best replica for the keys from each bound to the next one.
    fn best_replicas(&self) -> BTreeMap<Bytes, Option<ReplicaId>> {
        // A complete replica that serves a key is current. Otherwise the epoch decides, because
        // each split and each merge passes a key to a range with a higher one.
        let mut candidates = Vec::from_iter(self.groups.values().flatten().copied());
        candidates.sort_by_cached_key(|id| {
            let replica = self.replicas[id];
            let is_current = self.is_complete(*id) && replica.merge_epoch.is_none();
            (is_current, replica.descriptor.epoch, replica.last, !replica.is_halted)
        });

        let mut best = BTreeMap::new();
        for range in 0..self.layout.first_ranges() {
            best.insert(self.layout.keys_of(range).start, None);
        }
        for id in &candidates {
            let KeyRange { start, end } = self.replicas[id].descriptor.keys.clone();
            best.insert(start, None);
            best.extend(end.map(|end| (end, None)));
        }

        // Better candidates come later, and overwrite the others.
        for id in candidates {
            let keys = &self.replicas[&id].descriptor.keys;
            let bounds = best.range_mut(keys.start.clone()..);
            for (_, source) in bounds.take_while(|(bound, _)| keys.contains(bound)) {
                *source = Some(id);
            }
        }
        best
    }

    fn divide_keys(&self) -> Vec<Span> {
        let mut spans: Vec<Span> = Vec::new();
        for (start, source) in self.best_replicas() {
            if let Some(left) = spans.last_mut() {
                if left.source == source && self.layout.is_ordered() {
                    continue;
                }
                left.keys.end = Some(start.clone());
            }

            let is_intact = source
                .is_some_and(|id| self.is_complete(id) && !self.may_be_merged(id, spans.last()));
            let may_lose_writes =
                !is_intact || source.is_some_and(|id| self.replicas[&id].is_halted);
            spans.push(Span {
                keys: KeyRange { start, end: None },
                source,
                is_intact,
                may_lose_writes,
            });
        }
        spans
    }

    /// Returns whether the `left` neighbor may have taken the keys of `id`, and accepted writes.
    fn may_be_merged(&self, id: ReplicaId, left: Option<&Span>) -> bool {
        let Some(merge_epoch) = self.replicas[&id].merge_epoch else { return false };
        match left {
            Some(Span { source: Some(left), is_intact: true, .. }) => {
                self.replicas[left].descriptor.epoch > merge_epoch
            }
            _ => true,
        }
    }

    fn members(&self, generation: u32) -> Vec<(u32, Member)> {
        let mut members = BTreeMap::new();
        for (node, listed) in self.best_informed().members.clone() {
            members.insert(node, Member { directory_id: 0, number: 0, ..listed });
        }

        for (&node, Inventory { own, .. }) in self.survey {
            let member = members.entry(node).or_insert_with(|| own.clone());
            member.directory_id = own.directory_id;
            member.number = generation;
            if member.stage == Stage::Removed {
                // It may be a source, so it must hand its replicas over again.
                member.stage = Stage::Leaving;
            }
        }
        members.into_iter().collect()
    }
}
