//! Lets a distant node finish its round, although a near one writes without a break.
//!
//! `manual.md` explains the rule.

use quorate_core::{Instant, exponential_backoff};

use super::Register;
use super::acceptor::Ballot;
use super::proposer::{Phase, REPEAT_AFTER};
use super::voters::VOTERS_MAX;
use crate::Quorum;

/// The voters whose rounds this node has refused, by their positions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Rivals([Rival; VOTERS_MAX]);

/// A voter that competes with this node.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Rival {
    /// The number of its ballots that this node has refused since its last success.
    refusals: u32,
    last_refused: Ballot,
    /// The end of its turn. This node begins no round before that time.
    turn_until: Instant,
}

impl<Q: Quorum> Register<Q> {
    /// Notes that this node has refused `ballot` of the voter at `position`.
    pub(super) fn note_refusal(&mut self, position: usize, ballot: Ballot) {
        let rival = &mut self.rivals.0[position];
        if ballot <= rival.last_refused {
            // The question was only repeated.
            return;
        }
        rival.last_refused = ballot;
        rival.refusals = rival.refusals.saturating_add(1);
        if rival.refusals >= REFUSALS_MIN {
            // The turn must cover two round trips of unknown length, so it doubles.
            let turn = exponential_backoff(REPEAT_AFTER, self.config.timeout / 4, rival.refusals);
            rival.turn_until = self.now + turn;
        }
    }

    /// Notes that this node has accepted a proposal of the voter at `position`.
    pub(super) fn note_success(&mut self, position: usize) {
        let rival = std::mem::take(&mut self.rivals.0[position]);
        // If this node pauses for the turn of that voter, the pause ends at once.
        if self.phase == Phase::Pausing && self.deadline == rival.turn_until {
            self.deadline = self.now;
        }
    }

    /// Returns the end of the turn of a voter that has lost more rounds than this node.
    pub(super) fn rival_turn(&self) -> Option<Instant> {
        let rivals = self.rivals.0.iter().filter(|rival| rival.refusals > self.lost_rounds);
        let until = rivals.map(|rival| rival.turn_until).max()?;
        if until > self.now { Some(until) } else { None }
    }
}

/// One refusal is the usual end of two concurrent writes, and the pause of the loser is enough.
const REFUSALS_MIN: u32 = 2;
