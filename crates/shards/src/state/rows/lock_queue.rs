//! The locks of transactions that keep losing, at the leader of the oracle.
//!
//! A *claim* asks for all locks of one transaction at once, and waits only for earlier claims. So
//! claims neither deadlock nor starve. The locks only give priority: every commit is still
//! validated, and a lost queue costs at most another attempt.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;

use crate::transactions::key_set::Footprint;
use crate::transactions::protocol::{CLAIM_LIFE_MAX, LeaderResponse, Writer};

/// The claims in the order of their arrival.
#[derive(Default)]
pub(super) struct LockQueue(Vec<Claim>);

struct Claim {
    id: u64,
    keys: Footprint,
    expires_at: Instant,
}

impl LockQueue {
    pub(super) fn claim(
        &mut self,
        now: Instant,
        id: u64,
        life: Duration,
        keys: Footprint,
    ) -> LeaderResponse {
        let place = self.place_of(Some(id));
        if !keys.is_within_limits() || place == CLAIMS_MAX {
            return LeaderResponse::Declined;
        }

        let ahead = self.0[..place].iter().filter(|it| it.keys.conflicts_with(&keys)).count();
        let claim = Claim { id, keys, expires_at: now + life.min(CLAIM_LIFE_MAX) };
        match self.0.get_mut(place) {
            Some(renewed) => *renewed = claim,
            None => self.0.push(claim),
        }
        LeaderResponse::Queued { ahead: ahead as u64 }
    }

    pub(super) fn release(&mut self, id: u64) {
        self.0.retain(|claim| claim.id != id);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|claim| now < claim.expires_at);
    }

    /// Returns a key of `writer` that an earlier claim covers.
    pub(super) fn blocked_key(&self, writer: &Writer) -> Option<Bytes> {
        let earlier = &self.0[..self.place_of(writer.claim)];
        earlier.iter().find_map(|claim| claim.keys.first_shared(&writer.keys))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A transaction without a claim comes after all others.
    fn place_of(&self, id: Option<u64>) -> usize {
        self.0.iter().position(|claim| Some(claim.id) == id).unwrap_or(self.0.len())
    }
}

/// Each commit is compared with all claims. Further transactions repeat without locks.
const CLAIMS_MAX: usize = 1024;
