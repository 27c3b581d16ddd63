//! Repeats unanswered questions, without sending a long value twice over a slow link.
//!
//! `manual.md` shows the probes, and the notice before a long answer.

use super::Register;
use super::acceptor::Acceptor;
use super::message::{Kind, Message};
use super::proposer::Phase;
use super::voters::{self, VOTERS_MAX, Voters};
use crate::Quorum;

/// The repeats of the present question.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Repeats {
    /// The number of timeouts so far. It is also the number of the last probe.
    pub(super) count: u32,
    /// The voters that have announced a long answer.
    long_answers: Voters,
    /// For each voter, the value of `count` when a probe last caused a repeat. Only later probes
    /// were sent after that repeat, so only they can show that it is lost too.
    resent_at: [u32; VOTERS_MAX],
}

impl Acceptor {
    /// Returns whether this copy may take longer than a timeout on a slow link.
    pub(super) fn is_long(&self) -> bool {
        self.proposal.as_ref().is_some_and(|proposal| proposal.state.value.len() > SHORT_BYTES_MAX)
    }
}

impl Repeats {
    /// Notes that the voter at `position` has started again, so it has no answer under way.
    pub(super) const fn forget_answer(&mut self, position: usize) {
        self.long_answers &= !voters::only(position);
    }
}

impl<Q: Quorum> Register<Q> {
    /// Sends each silent voter the question again, or a probe.
    pub(super) fn repeat_question(&mut self) {
        for position in 0..self.quorum.voters().len() {
            let has_long_answer = voters::contains(self.repeats.long_answers, position);
            if has_long_answer || self.question.sender.is_long() {
                self.send_probe(position);
            } else {
                self.ask(position);
            }
        }
    }

    /// Handles a `Report` of the voter at `position` outside of a read. Returns whether it is used.
    pub(super) fn handle_notice(&mut self, position: usize, number: u64) -> bool {
        if !matches!(self.phase, Phase::Bootstrapping { .. } | Phase::Preparing | Phase::Accepting)
        {
            return false;
        }
        // With the number of the question itself, the report announces a long answer.
        if number == self.question.number {
            self.repeats.long_answers |= voters::only(position);
            return true;
        }
        // The report of a probe has arrived, so the answer before it would have arrived too.
        let shows_loss = self.is_recent_probe(position, number);
        if shows_loss {
            self.repeats.resent_at[position] = self.repeats.count;
            self.ask(position);
        }
        shows_loss
    }

    /// Sends a short `Read` after the question, unless the voter at `position` has answered.
    fn send_probe(&mut self, position: usize) {
        if self.has_answered(position) {
            return;
        }
        if !self.reserve_output() {
            return;
        }
        let offset = u64::from(self.repeats.count) << PROBE_SHIFT;
        let number = self.question.number.wrapping_add(offset);
        let probe = Message { kind: Kind::Read, number, sender: self.acceptor.without_proposal() };
        // The question may wait for the disk, and the probe must not pass it.
        self.outputs.send_when_durable(self.quorum.voters()[position], probe);
    }

    /// Returns whether `number` is that of a probe which followed the last copy of the question to
    /// the voter at `position`.
    fn is_recent_probe(&self, position: usize, number: u64) -> bool {
        let offset = number.wrapping_sub(self.question.number);
        let is_for_this_question = offset.trailing_zeros() >= PROBE_SHIFT;
        let probe = offset >> PROBE_SHIFT;
        let first_recent = u64::from(self.repeats.resent_at[position]) + 1;
        let last_sent = u64::from(self.repeats.count);
        is_for_this_question && (first_recent..=last_sent).contains(&probe)
    }
}

/// The longest value that is repeated after a timeout. Its message takes 25 ms at 128 kbit/s.
const SHORT_BYTES_MAX: usize = 256;

/// Questions count in the lower bits of a number, and their probes in the upper ones.
const PROBE_SHIFT: u32 = 32;
