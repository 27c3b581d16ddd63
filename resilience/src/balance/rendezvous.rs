//! A balancer that always chooses the same endpoint for a key: rendezvous hashing.

use quorate_core::{Instant, NodeId};

use super::priority::Chance;
use super::{Balancer, Endpoints, Pick};

/// Chooses the endpoint with the highest hash of key and node. All clients choose the same endpoint
/// for a key. When an endpoint is added or removed, only the keys of that endpoint move.
///
/// Without a key, a random endpoint is chosen. With the hash of a client address as the key, this
/// is a source IP hash. Weights are ignored, except that an endpoint with weight 0 is never chosen.
/// Each call takes O(n) for n endpoints, without a lock.
///
/// `quorate_partitioning::Rendezvous` places keys on the same nodes if all weights are equal and
/// the `key` given here is the `Xxh3` hash of the key.
///
/// Sources: Thaler and Ravishankar, "Using Name-Based Mappings to Increase Hit Rates" (1998);
/// Collet, XXH3, for the hash of a node.
#[doc(alias = "source IP hash")]
#[doc(alias = "highest random weight")]
#[derive(Debug)]
pub struct Rendezvous(Chance);

impl Rendezvous {
    /// Makes a balancer. The `seed` decides where calls without a key go.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Chance::new(seed))
    }
}

impl Balancer for Rendezvous {
    fn pick(&self, endpoints: &Endpoints, now: Instant, key: Option<u64>) -> Option<Pick> {
        let key = key.unwrap_or_else(|| self.0.next().next_u64());
        let (_, tier) = endpoints.tier(|| mix(key))?;
        let (mut best, others) = tier.choices.split_first()?;
        let mut highest = mix(key ^ best.mark);
        for choice in others {
            let hash = mix(key ^ choice.mark);
            if highest < hash {
                (best, highest) = (choice, hash);
            }
        }
        Some(best.take(now))
    }
}

/// Hashes 64 bits: the two halves of a 128-bit product, combined, depend on all of them.
fn mix(bits: u64) -> u64 {
    let product = u128::from(bits) * 0x9e37_79b9_7f4a_7c15;
    let [high, low] = [product >> 64, product & u128::from(u64::MAX)];
    u64::try_from(high ^ low).expect("both halves have 64 bits")
}

/// Returns the XXH3 hash of a node id, encoded as 8 bytes, little-endian.
pub(super) const fn mark(node: NodeId) -> u64 {
    let keyed = node.0.rotate_left(32) ^ 0xc73a_b174_c5ec_d5a2;
    let mixed = keyed ^ keyed.rotate_left(49) ^ keyed.rotate_left(24);
    let mixed = mixed.wrapping_mul(0x9fb2_1c65_1e98_df25);
    let mixed = (mixed ^ ((mixed >> 35) + 8)).wrapping_mul(0x9fb2_1c65_1e98_df25);
    mixed ^ (mixed >> 28)
}
