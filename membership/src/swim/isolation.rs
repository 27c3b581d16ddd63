//! Notices that the local node is cut off from all other members. The documentation of `Swim` has
//! the diagram.

use std::time::Duration;

use super::Swim;
use super::packet::Body;
use crate::{Event, Instant, NodeId, State};

/// The time since a failed probe in which no message has arrived.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Silence {
    began_at: Instant,
    /// The time of the next step of the roll call.
    pub(super) step_at: Instant,
    /// The time between two steps: at least a probe interval.
    pause: Duration,
    /// Counting steps instead of time leaves out the time in which this process did not run.
    steps: usize,
    min_steps: usize,
    /// The members that the present round has not pinged yet.
    unasked: Vec<NodeId>,
    /// The number of rounds that have begun.
    rounds: usize,
}

impl Swim {
    /// Plans a roll call after a failed probe. Any message cancels it.
    pub(super) fn begin_silence(&mut self) {
        if self.silence.is_some() {
            return;
        }
        let timeout = self.suspicion_timeout();
        let length = timeout.max - timeout.min;
        let pause = self.config.probe_interval.max(length / STEPS_MAX);
        let steps = length.as_nanos().div_ceil(pause.as_nanos());
        self.silence = Some(Silence {
            began_at: self.now,
            step_at: self.now + timeout.min,
            pause,
            steps: 0,
            min_steps: usize::try_from(steps).unwrap_or(usize::MAX).max(ROUNDS),
            unasked: Vec::new(),
            rounds: 0,
        });
    }

    /// Pings the next members, or ends a roll call that none has answered.
    pub(super) fn run_roll_call(&mut self) {
        let Some(mut silence) = self.silence.take_if(|it| it.step_at <= self.now) else { return };
        if silence.steps == 0 && !self.table.peers.is_empty() {
            self.outputs.event(Event::CutOff);
        }
        if silence.unasked.is_empty() && silence.rounds < ROUNDS {
            silence.rounds += 1;
            silence.unasked = self.unsuspected_peers();
        }
        if silence.unasked.is_empty() && silence.steps >= silence.min_steps {
            // Suspects end by their own timeouts, so small clusters need nothing further.
            if !self.unsuspected_peers().is_empty() {
                self.give_up_members(silence.began_at);
            }
            return;
        }
        let pings = self.table.peers.len().div_ceil(silence.min_steps / ROUNDS);
        let remaining = silence.unasked.len().saturating_sub(pings.clamp(1, PINGS_MAX));
        for node in silence.unasked.split_off(remaining) {
            let Some(member) = self.table.get(node) else { continue };
            let sequence = self.probes.next_sequence();
            let ping = Body::Ping { sequence, generation: member.generation };
            // No updates are added, because the accusations of this node are probably wrong.
            self.send_draft(node, self.draft(ping, &[]));
        }
        silence.steps += 1;
        silence.step_at = self.now + silence.pause;
        self.silence = Some(silence);
    }

    /// Forgets all peers, and the members that this node has declared dead during the silence.
    fn give_up_members(&mut self, silent_since: Instant) {
        let forget_after = self.config.forget_after;
        let mut lost = self.discard_peers();
        for node in self.dead_members(silent_since + forget_after) {
            lost.extend(self.table.get(node).map(|member| (node, member.address)));
            self.forget(node);
        }
        self.seeds.remember_lost(lost, self.now, self.now + forget_after);
    }

    fn unsuspected_peers(&self) -> Vec<NodeId> {
        let mut peers = self.table.peers.clone();
        peers.retain(|node| self.table.get(*node).is_some_and(|it| it.state == State::Alive));
        peers
    }
}

/// How often a roll call pings each member, so that a lost packet hides no neighbor.
const ROUNDS: usize = 3;

/// Very long suspicions get longer pauses instead of more steps.
const STEPS_MAX: u32 = 100;

/// The greatest number of pings in a step. A longer burst could fill the buffer of the socket.
const PINGS_MAX: usize = 256;
