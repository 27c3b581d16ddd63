//! Highest random weight: each node gets a random score for a key, and the highest score wins.

use std::cmp::Ordering;

use quorate_core::NodeId;
use smallvec::SmallVec;

use crate::hash::KeyHash;
use crate::log2::minus_log2;
use crate::placement::{PreferenceList, candidate_token, sorted};
use crate::{BuildError, Node, Placement, Xxh3};

/// A placement that has no state except the list of nodes, and in which weights are exact.
///
/// Processes with the same nodes agree. A node that joins or leaves moves only its own keys. Zones
/// are ignored. A lookup takes O(nodes) time, one or two nanoseconds for each node.
///
/// Each node gets a pseudorandom score for a key, and the highest score wins.
///
/// Sources: Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates" (1998);
/// Schindelhauer and Schomaker, "Weighted Distributed Hash Tables" (2005), for weights.
///
/// # Examples
///
/// ```
/// use quorate_partitioning::{Node, Placement as _, Rendezvous, Xxh3};
///
/// let nodes = [Node::new(1), Node::new(2), Node::new(3).with_weight(2)];
/// let placement = Rendezvous::new(Xxh3, nodes)?;
/// assert_eq!(placement.preference_list(b"user:17", 2).len(), 2);
/// # Ok::<(), quorate_partitioning::BuildError>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Rendezvous<H = Xxh3> {
    /// The hashes of the ids of `holders`, in the same order.
    seeds: Box<[u64]>,
    /// The nodes with a weight above 0.
    holders: Box<[Holder]>,
    /// Whether the weights of `holders` differ.
    has_weights: bool,
    nodes: Box<[Node]>,
    pub(crate) hash: H,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Holder {
    id: NodeId,
    weight: u64,
}

/// The score of a node for one key.
#[derive(Clone, Copy, Debug)]
struct Bid {
    holder: Holder,
    score: u64,
    /// -log2 of the score. Lower is better.
    log: u64,
}

impl<H: KeyHash> Rendezvous<H> {
    /// Makes a placement of `nodes`.
    ///
    /// # Errors
    ///
    /// [`BuildError`], if two nodes have the same id, if a weight is too large, or if all are 0.
    pub fn new(hash: H, nodes: impl IntoIterator<Item = Node>) -> Result<Self, BuildError> {
        let nodes = sorted(nodes)?;
        let holders: Box<[Holder]> = nodes
            .iter()
            .filter(|node| !node.is_draining())
            .map(|node| Holder { id: node.id, weight: node.weight.0.into() })
            .collect();
        let seeds = holders.iter().map(|holder| hash.hash(&holder.id.0.to_le_bytes())).collect();
        let has_weights = holders.iter().any(|holder| holder.weight != holders[0].weight);
        Ok(Self { seeds, holders, has_weights, nodes: nodes.into(), hash })
    }

    fn winner(&self, token: u64) -> NodeId {
        if self.has_weights {
            return top(self.bids(token), 1, Bid::beats)[0].holder.id;
        }
        let mut best = 0;
        let mut winner = 0;
        for (at, seed) in self.seeds.iter().enumerate() {
            let score = score(token, *seed);
            if best < score {
                (best, winner) = (score, at);
            }
        }
        self.holders[winner].id
    }

    fn bids(&self, token: u64) -> impl Iterator<Item = Bid> {
        self.holders.iter().zip(&self.seeds).map(move |(holder, seed)| {
            let score = score(token, *seed);
            Bid { holder: *holder, score, log: minus_log2(score) }
        })
    }
}

/// Returns the `count` best of `bids`, the best one first. Equal bids stay in their order.
fn top<T: Copy>(
    bids: impl Iterator<Item = T>,
    count: usize,
    beats: impl Fn(&T, &T) -> bool,
) -> SmallVec<[T; 8]> {
    let mut best: SmallVec<[T; 8]> = SmallVec::new();
    for bid in bids {
        if best.len() == count {
            if best.last().is_none_or(|last| !beats(&bid, last)) {
                continue;
            }
            best.pop();
        }
        let place = best.iter().position(|other| beats(&bid, other)).unwrap_or(best.len());
        best.insert(place, bid);
    }
    best
}

impl Bid {
    /// Compares `(score / 2^64)^(1 / weight)` of both bids, by its logarithm. Of two equal bids,
    /// none beats the other, and the lower id wins because it comes first.
    fn beats(&self, other: &Self) -> bool {
        // log / weight < other.log / other.weight, without divisions.
        let own = self.holder.weight * other.log;
        let others = other.holder.weight * self.log;
        match own.cmp(&others) {
            Ordering::Equal => other.score < self.score,
            order => order == Ordering::Greater,
        }
    }
}

impl<H: KeyHash> Placement for Rendezvous<H> {
    fn owner(&self, key: &[u8]) -> NodeId {
        self.winner(self.hash.hash(key))
    }

    /// Returns the nodes with the highest scores. Takes O(nodes) time if `count` is small.
    fn preference_list(&self, key: &[u8], count: usize) -> PreferenceList {
        let token = self.hash.hash(key);
        if self.has_weights {
            return top(self.bids(token), count, Bid::beats)
                .iter()
                .map(|it| it.holder.id)
                .collect();
        }
        // About `2 * count` scores are expected above this limit. Lower ones need no comparison.
        let count = count.min(self.seeds.len());
        let part = u64::MAX / self.seeds.len() as u64;
        let limit = u64::MAX - part.saturating_mul(2 * count as u64);
        let best_from = |least: u64| {
            let scores = self.seeds.iter().enumerate().map(|(at, seed)| (score(token, *seed), at));
            top(scores.filter(|it| least <= it.0), count, |one, other| other.0 < one.0)
        };
        let found = Some(best_from(limit)).filter(|found| found.len() == count);
        found.unwrap_or_else(|| best_from(0)).iter().map(|(_, at)| self.holders[*at].id).collect()
    }

    fn candidate(&self, key: &[u8], attempt: u32) -> NodeId {
        self.winner(candidate_token(self.hash.hash(key), attempt))
    }

    fn nodes(&self) -> &[Node] {
        &self.nodes
    }
}

/// Mixes `token` and `seed`. Both halves of the product are used, so that the result depends on all
/// bits.
#[inline]
fn score(token: u64, seed: u64) -> u64 {
    let product = u128::from(token ^ seed) * 0x9e37_79b9_7f4a_7c15;
    let [high, low] = [product >> 64, product & u128::from(u64::MAX)];
    u64::try_from(high ^ low).expect("both halves have 64 bits")
}
