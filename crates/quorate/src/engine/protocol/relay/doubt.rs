//! The start of a node whose storage has cut off a corrupt last record.
//!
//! The node may have acknowledged that record, so it is *in doubt*. It asks the other voters for
//! their last entries. The greatest one is the *floor*: the node votes for no log below it.
//!
//! ```text
//! probe all voters --> probe all voters again --> Raft::set_floor --> Raft ends the doubt
//! ```
//!
//! One round is not enough. A leader may commit an entry that only this node and another voter have
//! synced, after that voter has replied, and then crash before it replies itself.

use quorate_consensus::LogId;
use quorate_core::NodeId;

use super::probes::Peer;
use super::{Event, Relay};

/// The stage of a doubt. Only replies to probes after `after_probe` count.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Doubt {
    FirstRound {
        after_probe: u64,
    },
    SecondRound {
        after_probe: u64,
    },
    /// Raft knows the floor, or the node is empty and has nothing to doubt.
    Answered,
}

impl Relay {
    pub(super) fn begin_doubt(&mut self) {
        if self.bootstrap.is_some() {
            // An empty node needs no floor, because the bootstrap keeps it from voting too early.
            self.doubt = Some(Doubt::Answered);
        } else {
            self.raft.doubt();
            self.doubt = Some(Doubt::FirstRound { after_probe: self.probes.number });
        }
    }

    /// Continues if all voters have replied, and reports the end of the doubt.
    pub(super) fn check_doubt(&mut self) {
        match self.doubt {
            // All voters have replied once: ask them again.
            Some(Doubt::FirstRound { .. }) if self.awaited_for_floor().is_empty() => {
                self.doubt = Some(Doubt::SecondRound { after_probe: self.probes.number });
                self.probes.is_due = true;
                // A sole voter has nobody to wait for.
                self.check_doubt();
            }
            // All voters have replied twice, so the floor covers every entry that may be lost.
            Some(Doubt::SecondRound { after_probe }) if self.awaited_for_floor().is_empty() => {
                let voters = self.voters_to_ask(after_probe);
                let replies =
                    || voters.iter().filter_map(|node| self.peer_after(*node, after_probe));
                let term = replies().map(|peer| peer.reply.term).max().unwrap_or_default();
                let floor = replies().map(Peer::last).max().unwrap_or_default();
                self.raft.set_floor(self.now, term, floor);
                self.doubt = Some(Doubt::Answered);
            }
            // The log has reached the floor.
            Some(Doubt::Answered) if self.is_identified() && !self.raft.status().is_in_doubt => {
                self.doubt = None;
                self.notify(Event::DoubtEnded);
            }
            _ => {}
        }
    }

    pub(super) const fn is_asking_for_floor(&self) -> bool {
        matches!(self.doubt, Some(Doubt::FirstRound { .. } | Doubt::SecondRound { .. }))
    }

    /// Returns the voters that have not replied in the present round.
    pub(super) fn awaited_for_floor(&self) -> Vec<NodeId> {
        let Some(Doubt::FirstRound { after_probe } | Doubt::SecondRound { after_probe }) =
            self.doubt
        else {
            return Vec::new();
        };
        let mut voters = self.voters_to_ask(after_probe);
        voters.retain(|node| self.peer_after(*node, after_probe).is_none());
        voters
    }

    /// Returns the other voters in the newest known log. Those in the log of this node may have
    /// been replaced, or the lost record may have changed them.
    fn voters_to_ask(&self, after_probe: u64) -> Vec<NodeId> {
        let index = self.raft.status().last_index;
        let own_last = LogId { term: self.raft.term_at(index).unwrap_or_default(), index };
        let replies =
            self.probes.peers().filter_map(|(node, _)| self.peer_after(node, after_probe));
        let newest = replies.filter(|peer| peer.has_entries()).max_by_key(|peer| peer.last());
        let membership = self.raft.membership();
        let mut voters: Vec<NodeId> = match newest {
            Some(peer) if peer.last() > own_last => peer.voters().collect(),
            _ => membership.nodes().filter(|node| membership.is_voter(*node)).collect(),
        };
        voters.retain(|node| *node != self.config.node);
        voters
    }
}
