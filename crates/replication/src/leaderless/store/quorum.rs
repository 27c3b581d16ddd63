//! Counts the copies of a request. During a move, a request needs its copies twice: among the
//! current replicas of its key, and among the target replicas.

use std::collections::BTreeSet;

use quorate_core::NodeId;

use super::local::Local;
use crate::Copies;
use crate::leaderless::peer_set::PeerSet;
use crate::leaderless::{Condition, Failed, Refused};

/// The replicas that a request needs under one layout.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Quorum {
    pub(super) copies: Copies,
    current: Group,
    /// Equal to `current` if nothing moves.
    target: Group,
}

/// The replicas of a key in one placement.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Group {
    peers: PeerSet,
    has_local_copy: bool,
    needed: usize,
}

impl Local {
    pub(super) fn quorum(&self, key: &[u8], copies: Copies) -> Result<Quorum, Refused> {
        if self.identity.condition == Condition::NoMember {
            return Err(Refused::NoMember);
        }

        let replicas = self.layout.current().replicas(key);
        let current = self.group(replicas, copies);
        let target = match self.layout.target() {
            Some(target) => self.group(target.replicas(key), copies),
            None => current,
        };
        if !current.has_local_copy && !target.has_local_copy {
            return Err(Refused::NotReplica);
        }

        if let Copies::Number(needed) = copies
            && !(1..=replicas.len()).contains(&needed)
        {
            return Err(Refused::Impossible { needed, replicas: replicas.len() });
        }
        Ok(Quorum { copies, current, target })
    }

    /// Returns whether this node is a current or a target replica of `key`.
    pub(super) fn is_replica(&self, key: &[u8]) -> bool {
        let mut placements = [self.layout.current()].into_iter().chain(self.layout.target());
        placements.any(|placement| placement.replicas(key).contains(&self.config.id))
    }

    /// Returns the peers that are current or target replicas of `key`.
    pub(super) fn peers_of(&self, key: &[u8]) -> PeerSet {
        let current = self.peer_set(self.layout.current().replicas(key));
        match self.layout.target() {
            Some(target) => current.union(self.peer_set(target.replicas(key))),
            None => current,
        }
    }

    pub(super) fn peer_set(&self, nodes: &BTreeSet<NodeId>) -> PeerSet {
        nodes.iter().filter_map(|node| self.peer_ids.binary_search(node).ok()).collect()
    }

    fn group(&self, replicas: &BTreeSet<NodeId>, copies: Copies) -> Group {
        let needed = match copies {
            Copies::One => 1,
            Copies::Quorum => replicas.len() / 2 + 1,
            Copies::All => replicas.len(),
            // The target may have fewer replicas.
            Copies::Number(needed) => needed.min(replicas.len()),
        };
        let has_local_copy = replicas.contains(&self.config.id);
        Group { peers: self.peer_set(replicas), has_local_copy, needed }
    }
}

impl Quorum {
    pub(super) const fn peers(&self) -> PeerSet {
        self.current.peers.union(self.target.peers)
    }

    /// Returns whether this node and `peers` are enough.
    pub(super) fn is_met(&self, peers: PeerSet) -> bool {
        self.current.is_met(peers) && self.target.is_met(peers)
    }

    /// Returns the error of a request that only this node and `peers` have answered in time.
    pub(super) fn shortfall(&self, peers: PeerSet) -> Failed {
        let group = if self.current.is_met(peers) { self.target } else { self.current };
        Failed::TooFew { answered: group.count(peers), needed: group.needed }
    }

    /// Returns the error of a request whose local copy is not durable. That copy is required, so
    /// the error always reports fewer copies than needed.
    pub(super) fn local_shortfall(&self, peers: PeerSet) -> Failed {
        let needed = self.current.needed;
        Failed::TooFew { answered: peers.len().min(needed - 1), needed }
    }
}

impl Group {
    fn is_met(&self, peers: PeerSet) -> bool {
        self.count(peers) >= self.needed
    }

    fn count(&self, peers: PeerSet) -> usize {
        self.peers.intersection(peers).len() + usize::from(self.has_local_copy)
    }
}
