//! Decides which node stops when two clusters claim the same members.
//!
//! ```text
//! the other cluster                          this node
//! is a forced recovery of ours               stops as replaced
//! is an unforced (tentative) restore of ours stops as replaced, after a long time without a leader
//! has a leader, and lists this node          yields if it is alone, or if ours is an unforced
//!                                            restore of that cluster
//! any other                                  continues, and reports the other cluster
//! ```

use quorate_core::NodeId;

use super::{Event, Relay};
use crate::engine::protocol::identity::Identity;

/// A node of another cluster, as its hello shows it.
#[derive(Clone, Debug)]
pub(crate) struct Rival {
    pub(crate) node: NodeId,
    /// Whether this node has contacted the address of `node`.
    pub(crate) is_dialed: bool,
    pub(crate) identity: Identity,
    /// Whether that cluster has a leader, and has the id of this node among its members.
    pub(crate) claims_this_node: bool,
}

impl Relay {
    /// Stops this node if its cluster must give way to that of `rival`.
    pub(super) fn check_rival(&mut self, rival: &Rival) {
        let Some(own) = &self.identity else { return };
        if rival.identity.replaces(own) {
            if self.is_replaced_by(rival) {
                self.notify(Event::Replaced);
            }
        } else if self.must_yield(own, rival) {
            self.notify(Event::Yielded { node: rival.node, cluster: rival.identity.id });
        }
    }

    fn is_replaced_by(&self, rival: &Rival) -> bool {
        // Only the address of a member proves that the rival is a former member.
        if !rival.is_dialed || !self.raft.membership().contains(rival.node) {
            return false;
        }
        if !rival.identity.is_tentative() {
            return true;
        }

        // The rival was restored from a backup, which lacks the later writes of this cluster. So
        // give way only if this cluster has had no leader for longer than an election takes.
        let patience = self.config.election_timeout.end * LEADERLESS_TIMEOUTS;
        self.leader.is_none() && self.now >= self.leader_seen_at + patience
    }

    fn must_yield(&self, own: &Identity, rival: &Rival) -> bool {
        if !rival.claims_this_node || !rival.identity.is_allowed_by(self.config.cluster) {
            return false;
        }
        if own.replaces(&rival.identity) {
            // An unforced restore yields to its former cluster. A forced recovery never does.
            return own.is_tentative();
        }

        // Only a node that is alone yields: it may be an initial member that lost its directory and
        // bootstrapped again. A member of a larger cluster stays, because one wrong address must
        // not stop it.
        self.other_members().next().is_none()
    }
}

/// The number of election timeouts without a leader after which a cluster counts as broken.
const LEADERLESS_TIMEOUTS: u32 = 5;
