//! How a node without records becomes a voter: in a new register, or after the loss of its disk.
//!
//! ```text
//!       no voter is Founded       all are Founding         all are Founded
//! Empty ------------------> Founding ------------> Founded ------------+--> Voting
//!   |                                                 ^                |      ^ accepts
//!   +-- a lost disk: another voter is Founded --------+                |      |
//!   +-- a lost disk: another voter votes ------------------------------+--> Adopted, if a voter
//!                                                                           has a proposal
//! ```
//!
//! Each step needs an answer of every other voter. No node votes before all are `Founded`, so one
//! remaining disk shows that the register is not new, even if that disk has missed every write.
//!
//! A lost disk may have promised or accepted, and another node may count that answer at any time.
//! The replacement takes the greatest promise and the newest proposal of all voters. They cover
//! every such answer:
//!
//! - If the node that counts it has its disk, it has promised that ballot or holds that proposal
//!   itself. A read counts only the ballot that its node had before it asked.
//! - If that node has lost its disk too, it has stopped counting. The quorum that it counted has a
//!   voter with records, unless the empty voters contain a quorum. But this voter may have answered
//!   before it joined that quorum, so all voters are asked again after an empty one is found.
//!
//! The repeated question also keeps disks that were lost one after the other from looking like a
//! new register. If each of them is empty at both times, the node becomes `Founding`, and copies
//! the proposal of the others before it votes.

use super::acceptor::{Acceptor, Stage};
use super::message::Kind;
use super::proposer::{PAUSE_MAX, Phase};
use super::{Register, Voters};
use crate::Quorum;

impl<Q: Quorum> Register<Q> {
    /// Begins to collect the state of all other voters. Those in `known` were found empty before.
    pub(super) fn begin_meeting(&mut self, known: Voters) {
        let empty = 1 << self.position;
        self.begin(Phase::Meeting { empty, known: known | empty }, Kind::Meet);
    }

    /// Moves to the next stage, or asks again. All have answered, those in `empty` without records.
    pub(super) fn end_meeting(&mut self, empty: Voters, known: Voters) {
        // A lost write quorum may have had the only copies of a value, and a lost read quorum the
        // only promises for an `Accept` that is still in transit.
        let too_many_are_lost = self.has_write_quorum(empty) || self.has_read_quorum(empty);
        let stage = match self.acceptor.stage {
            Stage::Empty if empty & !known != 0 => {
                self.begin_meeting(known | empty);
                return self.ask_all();
            }
            Stage::Empty if self.newest.stage < Stage::Founded => Stage::Founding,
            Stage::Empty if too_many_are_lost => {
                // The node asks again at the deadline, because one of the disks may return.
                self.begin_meeting(known);
                self.deadline = self.now + PAUSE_MAX;
                return;
            }
            Stage::Empty if self.newest.stage == Stage::Founded => Stage::Founded,
            Stage::Founding => Stage::Founded,
            _ if self.newest.proposal.is_some() => Stage::Adopted,
            _ => Stage::Voting,
        };
        let learned = if stage < Stage::Adopted { &self.acceptor } else { &self.newest };
        self.acceptor = Acceptor { stage, ..learned.clone() };
        self.persist_acceptor();
        self.phase = Phase::Idle;
    }
}
