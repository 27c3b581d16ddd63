//! Evens out the bytes of the nodes, by moving replicas from the fullest to the emptiest ones.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::groups::ReplicaId;

use super::placement::future_voters;
use super::{Catalog, Listing, Move};
use crate::descriptor::Descriptor;

/// The replicas of one node.
#[derive(Default)]
struct Share<'a> {
    weight: u64,
    bytes: u64,
    /// The replicas that may move, heaviest first.
    candidates: Vec<Candidate<'a>>,
}

#[derive(Clone, Copy)]
struct Candidate<'a> {
    range: &'a Descriptor,
    replica: ReplicaId,
    weight: u64,
}

impl Catalog {
    /// Returns moves among `nodes`, each of which narrows the gap between two of them.
    ///
    /// A range weighs its bytes, but at least `min_weight`, so small ranges are spread by their
    /// number. A range for which `bytes_of` returns `None` stays.
    pub(crate) fn balancing_moves(
        &self,
        nodes: &BTreeSet<u32>,
        min_weight: u64,
        bytes_of: impl Fn(&Listing) -> Option<u64>,
    ) -> Vec<Move> {
        let mut shares = self.shares(nodes, min_weight, bytes_of);
        let mut donors = nodes.clone();
        let mut moved = BTreeSet::new();
        let mut moves = Vec::new();

        while moves.len() < MOVES_MAX
            && let Some(&donor) = donors.iter().max_by_key(|node| shares[node].weight)
        {
            let Some((candidate, to)) = self.best_move(&shares, donor, &moved) else {
                donors.remove(&donor);
                continue;
            };
            let Candidate { range, replica, weight } = candidate;
            shares.entry(donor).or_default().weight -= weight;
            shares.entry(to).or_default().weight += weight;
            moved.insert(range.id);

            let start = range.keys.start.clone();
            moves.push(Move { start, epoch: range.epoch, to, old: Some(replica) });
        }
        moves
    }

    fn shares(
        &self,
        nodes: &BTreeSet<u32>,
        min_weight: u64,
        bytes_of: impl Fn(&Listing) -> Option<u64>,
    ) -> BTreeMap<u32, Share<'_>> {
        let mut shares = BTreeMap::from_iter(nodes.iter().map(|node| (*node, Share::default())));
        for listing in self.ranges.values() {
            let known_bytes = bytes_of(listing);
            let bytes = known_bytes.unwrap_or(0).min(WEIGHT_MAX);
            let weight = bytes.max(min_weight).clamp(1, WEIGHT_MAX);

            for replica in future_voters(listing) {
                let Some(share) = shares.get_mut(&replica.node) else { continue };
                share.weight += weight;
                share.bytes += bytes;
                if known_bytes.is_some() && listing.operation.is_none() {
                    share.candidates.push(Candidate {
                        range: &listing.descriptor,
                        replica,
                        weight,
                    });
                }
            }
        }

        for share in shares.values_mut() {
            share.candidates.sort_by_key(|candidate| std::cmp::Reverse(candidate.weight));
        }
        shares
    }

    /// Returns the heaviest replica of `donor` that fits the lightest possible node, and that node.
    fn best_move<'a>(
        &self,
        shares: &BTreeMap<u32, Share<'a>>,
        donor: u32,
        moved: &BTreeSet<u32>,
    ) -> Option<(Candidate<'a>, u32)> {
        let donor = &shares[&donor];
        let mut receivers = Vec::from_iter(shares);
        receivers.sort_by_key(|(_, share)| share.weight);

        for (&node, receiver) in receivers {
            // Sizes change all the time. Without the two margins, replicas would move back again.
            let gap = donor.weight.saturating_sub(receiver.weight);
            if gap <= donor.bytes / 10 {
                return None;
            }
            let too_heavy = donor.candidates.partition_point(|it| it.weight > gap * 2 / 3);

            for candidate in &donor.candidates[too_heavy..] {
                if !moved.contains(&candidate.range.id) && self.keeps_spread(candidate, node) {
                    return Some((*candidate, node));
                }
            }
        }
        None
    }

    /// Returns whether the range survives the same failures after the move to the node `to`.
    fn keeps_spread(&self, candidate: &Candidate<'_>, to: u32) -> bool {
        let voters = &candidate.range.voters;
        if voters.iter().any(|voter| voter.node == to) {
            return false;
        }

        let zone_of = |node: u32| self.members.get(&node).and_then(|member| member.zone.as_ref());
        let others_in_zone_of = |node: u32| {
            let Some(zone) = zone_of(node) else { return 0 };
            let others = voters.iter().filter(|voter| **voter != candidate.replica);
            others.filter(|voter| zone_of(voter.node) == Some(zone)).count()
        };
        others_in_zone_of(to) <= others_in_zone_of(candidate.replica.node)
    }
}

/// The next plan continues with newer sizes.
const MOVES_MAX: usize = 256;
/// Sizes come from peers, and their sums must not overflow.
const WEIGHT_MAX: u64 = 1 << 40;
