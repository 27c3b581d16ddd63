//! Hands ranges to other nodes: to even out the load, and before this node fails its clients.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use quorate_consensus::groups::ReplicaId;
use quorate_core::Instant;

use super::health::Lags;
use super::{Action, Relay};
use crate::state::Work;
use crate::vitals::Condition;

/// The nodes that may get leaders, with the weight of those that they have.
type Takers = BTreeMap<u32, u64>;

impl Relay {
    /// Hands all ranges over, commits the store, and then delivers [`Action::Finish`].
    pub(crate) fn begin_stop(&mut self, now: Instant) {
        self.observe(now);
        if self.identity.is_none() || self.recovery.is_frozen() {
            self.actions.push_back(Action::Finish);
        } else if !self.is_stopping() {
            self.health.stops_by = Some(self.now + self.election_timeout());
            self.publish_vitals();
            self.continue_hand_over();
        }
    }

    pub(super) fn continue_hand_over(&mut self) {
        if self.own_condition() == Condition::Working {
            return;
        }
        let numbers = self.leading.iter().copied().chain([self.catalog_number()]).collect();
        let pending_transfers = self.hand_over(numbers);

        let Some(deadline) = self.health.stops_by else { return };
        if pending_transfers == 0 || self.now >= deadline {
            // After a rollback, the next binary may be unable to apply the same entries again.
            self.queue_work(Work::Flush);
            self.health.is_flushing = true;
        }
        if self.now >= deadline + self.election_timeout() {
            self.actions.push_back(Action::Finish);
        }
    }

    /// Gives up the leadership of the replicas that stay paused.
    pub(super) fn yield_paused_leaders(&mut self) {
        // By then, the other members have reported it if they have halted too.
        let patience = self.setup.config.heartbeat_interval * 2;
        let has_waited = |number: &u32| {
            self.replicas[number].paused_at.is_some_and(|since| self.now >= since + patience)
        };

        let paused = Vec::from_iter(self.leading.iter().copied().filter(has_waited));
        if !paused.is_empty() {
            self.hand_over(paused);
        }
    }

    /// Hands some ranges to nodes whose leaders have clearly less load.
    pub(super) fn balance_leaders(&mut self) {
        let mut own = weight(self.leading.len() as u64, self.health.own.load);
        let margin = 2 * IDLE_WEIGHT + own / 4;
        let mut takers = self.takers();
        let usable = self.usable_nodes();
        takers.retain(|node, taken| usable.contains(node) && own.saturating_sub(*taken) > margin);
        if takers.is_empty() {
            return;
        }

        let lags = self.lags();
        let mut numbers = Vec::from_iter(self.leading.iter().copied());
        numbers.sort_by_key(|number| Reverse(self.replicas[number].load));
        // Other nodes give to the same takers in this round.
        let mut transfers_left = 1 + numbers.len() / 16;

        for number in numbers {
            let Some(successor) = self.successor(number, &takers, &lags) else { continue };
            let range_weight = weight(1, self.replicas[&number].load);
            let gap = own.saturating_sub(takers[&successor.node]);
            // A range that outweighs the gap would be handed back.
            if gap <= margin || range_weight > gap / 3 * 2 {
                continue;
            }

            self.transfer(number, successor, &mut takers);
            own -= range_weight;
            transfers_left -= 1;
            if transfers_left == 0 {
                break;
            }
        }
    }

    /// Returns how many of the replicas `numbers` lead, and have a successor.
    fn hand_over(&mut self, numbers: Vec<u32>) -> usize {
        let mut takers = self.takers();
        let lags = self.lags();
        let mut count = 0;
        for number in numbers {
            if let Some(successor) = self.successor(number, &takers, &lags) {
                self.transfer(number, successor, &mut takers);
                count += 1;
            }
        }
        count
    }

    fn transfer(&mut self, number: u32, successor: ReplicaId, takers: &mut Takers) {
        let taken = takers.entry(successor.node).or_default();
        *taken = taken.saturating_add(weight(1, self.replicas[&number].load));

        let now = self.now;
        if let Some(raft) = self.raft_mut(number) {
            // A transfer may be running already.
            _ = raft.transfer_leadership(now, Some(successor.member()));
        }
    }

    fn takers(&self) -> Takers {
        let mut takers = Takers::new();
        for (&node, peer) in self.peers.iter().filter(|(node, _)| self.is_fit(**node)) {
            let load = self.vitals_of(node).map_or(0, |vitals| vitals.load);
            takers.insert(node, weight(peer.leads.into(), load));
        }
        takers
    }

    /// Returns the healthy follower on the node with the least weight.
    fn successor(&self, number: u32, takers: &Takers, lags: &Lags) -> Option<ReplicaId> {
        let raft = self.raft(number)?;
        let replica = &self.replicas[&number];
        let has_halted = |node| {
            let mut halts = self.vitals_of(node).into_iter().flat_map(|vitals| &vitals.halts);
            halts.any(|halt| halt.range == replica.meta.descriptor.id)
        };

        // The range takes no writes until the successor has the whole log.
        raft.peers()
            .filter(|peer| {
                raft.membership().is_voter(peer.node) && peer.match_index >= replica.sampled_commit
            })
            .map(|peer| ReplicaId::of(peer.node))
            .filter(|id| {
                takers.contains_key(&id.node) && self.is_healthy(*id, lags) && !has_halted(id.node)
            })
            .min_by_key(|id| takers[&id.node])
    }
}

const fn weight(ranges: u64, load: u64) -> u64 {
    (ranges * IDLE_WEIGHT).saturating_add(load)
}

/// Each range counts as so many requests in a second, so idle ranges are spread by their number.
const IDLE_WEIGHT: u64 = 10;
