//! Chooses the address for the next call. Performs no I/O.
//!
//! Replies name their node and the leader. The client dials only configured addresses, so it learns
//! which node is behind each one. An address that fails is unknown again until it answers a ping.

use std::time::Duration;

use quorate_core::{Instant, NodeId, exponential_backoff};

/// The configured addresses, by their positions.
#[derive(Debug)]
pub(super) struct Targets {
    /// The node that has last answered at each address.
    nodes: Vec<Option<NodeId>>,
    leader: Option<NodeId>,
    /// The address for calls that need no leader, and for all calls while that is not found.
    current: usize,
    /// The number of failures since the last success.
    failures: u32,
    next_search_at: Instant,
}

impl Targets {
    /// Begins at a `random` one of `count` addresses, so that clients spread over the nodes.
    pub(super) fn new(count: usize, random: u64) -> Self {
        Self {
            nodes: vec![None; count],
            leader: None,
            current: usize::try_from(random % count as u64).unwrap_or(0),
            failures: 0,
            next_search_at: Instant::default(),
        }
    }

    pub(super) fn note_node(&mut self, target: usize, node: NodeId) {
        self.nodes[target] = Some(node);
    }

    pub(super) const fn note_success(&mut self, leader: Option<NodeId>) {
        self.leader = leader;
        self.failures = 0;
    }

    pub(super) fn note_failure(&mut self, target: usize) {
        self.nodes[target] = None;
        self.failures = self.failures.saturating_add(1);
        // Concurrent calls fail together, and must not skip the next address.
        if target == self.current {
            self.current = (target + 1) % self.nodes.len();
        }
    }

    /// Returns the addresses to ping, if one of them may be that of the leader.
    pub(super) fn search_leader(&mut self, now: Instant) -> Vec<usize> {
        if self.leader.is_none() || self.of_leader().is_some() || now < self.next_search_at {
            return Vec::new();
        }
        self.next_search_at = now + SEARCH_INTERVAL;
        (0..self.nodes.len()).filter(|target| self.nodes[*target].is_none()).collect()
    }

    pub(super) fn leader_or_current(&self) -> usize {
        self.of_leader().unwrap_or(self.current)
    }

    pub(super) const fn current(&self) -> usize {
        self.current
    }

    /// Returns the pause before the next attempt. It is 0 until all addresses have failed.
    pub(super) fn pause(&self) -> Duration {
        match (self.failures as usize / self.nodes.len()).checked_sub(1) {
            None => Duration::ZERO,
            Some(rounds) => {
                exponential_backoff(PAUSE_MIN, PAUSE_MAX, rounds.try_into().unwrap_or(u32::MAX))
            }
        }
    }

    fn of_leader(&self) -> Option<usize> {
        let leader = self.leader?;
        self.nodes.iter().position(|node| *node == Some(leader))
    }
}

/// The time between pings while the address of the leader is unknown.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

const PAUSE_MIN: Duration = Duration::from_millis(10);

/// A client should find a restarted node soon.
const PAUSE_MAX: Duration = Duration::from_millis(200);
