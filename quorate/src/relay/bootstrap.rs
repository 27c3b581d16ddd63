//! How an empty node founds a cluster, or finds its place in one.
//!
//! A node that has lost its log has forgotten its votes, so it could help to elect a leader that
//! lacks acknowledged entries, or found a second cluster. An empty node therefore probes all its
//! peers before it takes part.
//!
//! ```text
//! all founders and other peers are empty             the lowest founder draws the identity
//! all are empty, or have one identity and no term    the other founders adopt it
//! more than half of the members do not know it       it waits to be added
//! all members answer, more than half with entries    it has lost its log
//! any other replies                                  it probes again
//! ```
//!
//! A node that has lost its log does not vote until a leader has sent it everything, nor in the
//! greatest term of the replies.

use std::collections::{BTreeMap, BTreeSet};

use quorate_consensus::raft::Raft;
use quorate_consensus::{Membership, Term};
use quorate_core::NodeId;

use super::Relay;
use super::probes::Peer;
use super::start::raft_config;
use crate::identity::{Credentials, Identity};
use crate::status::{PeerProblem, Reason};

/// The state of an empty node.
#[derive(Clone, Debug, Default)]
pub(super) struct Bootstrap {
    /// The nodes without a known address that have sent a message of a cluster.
    pub(super) callers: BTreeSet<NodeId>,
    /// The nodes that have shown the identity of a cluster that this node may belong to. While
    /// there is one, this node draws no identity.
    pub(super) clusters_seen: BTreeMap<NodeId, u64>,
    pub(super) awaited: Vec<PeerProblem>,
    /// Whether the node waits for a call of its cluster, and not for certain peers.
    pub(super) is_uncalled: bool,
}

/// How an empty node starts.
#[derive(Debug)]
enum StartMode {
    /// The cluster is new. `None` if this node draws its identity.
    Found(Option<Identity>),
    /// The cluster does not know this node.
    Join(Identity),
    /// The cluster knows this node, which has lost its log. `term` is the greatest of all replies.
    Refill {
        identity: Identity,
        term: Term,
        members: Membership,
    },
    Wait(Vec<PeerProblem>),
}

impl Bootstrap {
    pub(super) fn note_cluster(&mut self, node: NodeId, identity: u64) {
        if self.clusters_seen.len() < STRANGERS_MAX {
            self.clusters_seen.insert(node, identity);
        }
    }
}

impl Relay {
    /// Notes that `from` has sent a message of `cluster`.
    pub(super) fn note_caller(&mut self, from: NodeId, cluster: u64) {
        let Some(bootstrap) = &mut self.bootstrap else { return };
        if self.members.addresses.contains_key(&from) {
            return;
        }
        // Otherwise, only the reply of the caller shows whether its cluster has the right name.
        if self.config.cluster.is_none() {
            bootstrap.note_cluster(from, cluster);
        }
        if bootstrap.callers.len() < STRANGERS_MAX && bootstrap.callers.insert(from) {
            self.probes.is_due = true;
        }
    }

    /// Starts Raft if the replies are sufficient.
    pub(super) fn check_bootstrap(&mut self) {
        let Some(bootstrap) = &self.bootstrap else { return };
        let mode = self.choose_start(bootstrap);
        let config = raft_config(&self.config);
        let seed = self.random.next_u64();
        let (identity, raft) = match mode {
            StartMode::Wait(awaited) => {
                let has_cluster = self.probes.peers().any(|(_, peer)| peer.has_entries());
                let bootstrap = self.bootstrap.get_or_insert_default();
                bootstrap.awaited = awaited;
                bootstrap.is_uncalled = !has_cluster && self.config.founders.is_empty();
                return;
            }
            StartMode::Found(identity) => {
                let drawn = Identity::draw(self.random.next_u64(), self.config.cluster);
                let founders = Membership::of(self.config.founders.iter().copied());
                (identity.unwrap_or(drawn), Raft::new(config, founders, seed, self.now))
            }
            StartMode::Join(identity) => {
                (identity, Raft::new(config, Membership::default(), seed, self.now))
            }
            StartMode::Refill { identity, term, members } => {
                (identity, Raft::refill(config, members, term, seed, self.now))
            }
        };
        // The configuration was checked at the start, so only a faulty peer causes an error.
        let Ok(raft) = raft else {
            self.foreign_messages += 1;
            return;
        };
        self.raft = raft;
        self.bootstrap = None;
        self.adopt(identity);
    }

    /// Lets one founder campaign as soon as all founders have the identity, which saves an election
    /// timeout.
    pub(super) fn check_founding(&mut self) {
        let status = self.raft.status();
        let voters = &self.raft.membership().voters;
        if status.term > Term(0) || voters.last() != Some(&status.id) || !self.is_identified() {
            return;
        }
        let has_identity = |node| self.peer(node).is_some_and(|peer| peer.identity.is_some());
        if self.raft.stats().campaigns == 0 && self.other_members().all(has_identity) {
            self.raft.campaign(self.now);
        }
    }

    /// Says what an empty node without founders waits for, because no certain peer is at fault.
    pub(super) fn bootstrap_warning(&self) -> Option<String> {
        let is_uncalled = self.bootstrap.as_ref().is_some_and(|it| it.is_uncalled);
        let text = "this node is empty, and has no founders: add it to a cluster, or stop it and \
                    call `found_alone`";
        is_uncalled.then(|| text.to_owned())
    }

    fn choose_start(&self, bootstrap: &Bootstrap) -> StartMode {
        let filled: BTreeMap<NodeId, &Peer> =
            self.probes.peers().filter(|(_, peer)| peer.has_entries()).collect();
        if !filled.is_empty() {
            self.find_place(&filled)
        } else if self.config.founders.contains(&self.config.node) {
            self.found_cluster(bootstrap)
        } else {
            StartMode::Wait(self.problems_of(self.other_addresses(), |_| Some(Reason::Empty)))
        }
    }

    /// Decides how this node joins the cluster of the `filled` peers, which have entries.
    fn find_place(&self, filled: &BTreeMap<NodeId, &Peer>) -> StartMode {
        let own = self.config.node;
        let identity = match single_identity(filled) {
            Ok(Some(identity)) => identity,
            Ok(None) => return StartMode::Wait(Vec::new()),
            Err(problems) => return StartMode::Wait(problems),
        };
        let voters: BTreeSet<NodeId> = filled.values().flat_map(|peer| peer.voters()).collect();
        let filled_voters: Vec<&Peer> =
            voters.iter().filter_map(|node| filled.get(node).copied()).collect();
        let without_own = filled_voters.iter().filter(|peer| !peer.lists(own)).count();
        if 2 * without_own > voters.len() {
            return StartMode::Join(identity);
        }
        let others = || voters.iter().copied().filter(|node| *node != own);
        // A node that never voted needs no reply of those that may know its votes.
        let was_voter = voters.contains(&own);
        let have_all_answered = others().all(|node| self.peer(node).is_some());
        if 2 * filled_voters.len() > voters.len() && (have_all_answered || !was_voter) {
            let term = self.probes.peers().map(|(_, peer)| peer.reply.term).max();
            // A newer membership may lack this node, because it was removed meanwhile.
            let with_own = filled.values().filter(|peer| peer.lists(own));
            let newest = with_own.max_by_key(|peer| (peer.reply.term, peer.reply.last_index));
            let members = newest.map(|peer| peer.membership()).unwrap_or_default();
            return StartMode::Refill { identity, term: term.unwrap_or_default(), members };
        }
        let lacks_entries = |peer: &Peer| (!peer.has_entries()).then_some(Reason::Empty);
        StartMode::Wait(self.problems_of(others(), lacks_entries))
    }

    /// Decides whether this founder starts a new cluster, if no peer has entries.
    fn found_cluster(&self, bootstrap: &Bootstrap) -> StartMode {
        let own = self.config.node;
        let founders = &self.config.founders;
        let other_founders = founders.iter().copied().filter(|node| *node != own);
        let mut awaited = self.problems_of(other_founders, |peer| self.objection_to_founding(peer));
        // All founders may have lost their logs. Then the later members know the cluster. Programs
        // also list machines that join later, so the wait has a limit.
        let waited = self.now.saturating_duration_since(self.started_at);
        if awaited.is_empty() && waited < PATIENCE_HEARTBEATS * self.config.heartbeat_interval {
            let others = self.other_addresses().chain(bootstrap.callers.iter().copied());
            let is_open = |node: &NodeId| !founders.contains(node) && !self.is_refused(*node);
            awaited = self.problems_of(others.filter(is_open), |_| None);
        }
        if !awaited.is_empty() {
            return StartMode::Wait(awaited);
        }
        match single_identity(&self.probes.peers().collect()) {
            Ok(Some(identity)) if self.probes.peers().all(|(_, it)| it.reply.term == Term(0)) => {
                // A node that waits to be added may be left over from an earlier cluster.
                let has_it =
                    |node: &NodeId| self.peer(*node).is_some_and(|it| it.identity.is_some());
                if founders.iter().any(has_it) {
                    return StartMode::Found(Some(identity));
                }
            }
            Err(problems) => return StartMode::Wait(problems),
            Ok(_) => {}
        }
        if let Some(lowest) = founders.first().filter(|lowest| **lowest != own) {
            return StartMode::Wait(vec![PeerProblem { node: *lowest, reason: Reason::Empty }]);
        }
        let seen = bootstrap.clusters_seen.iter().map(|(node, identity)| PeerProblem {
            node: *node,
            reason: Reason::OtherCluster { identity: *identity },
        });
        let seen: Vec<PeerProblem> = seen.collect();
        // The members of a cluster that this node has forgotten call it within this time.
        let has_listened = waited >= self.config.election_timeout.start;
        if seen.is_empty() && has_listened { StartMode::Found(None) } else { StartMode::Wait(seen) }
    }

    /// Returns why another founder, which has no entries, is not ready for a new cluster.
    fn objection_to_founding(&self, peer: &Peer) -> Option<Reason> {
        let Some(details) = &peer.reply.details else { return Some(Reason::OldVersion) };
        let founders: BTreeSet<NodeId> = peer.voters().collect();
        match details.credentials {
            Credentials::Empty { name } if name != self.config.cluster => {
                Some(Reason::OtherName { name })
            }
            _ if founders != self.config.founders => Some(Reason::OtherFounders { founders }),
            // This node may have voted in that term. It joins once a leader has written an entry.
            _ if peer.reply.term > Term(0) => Some(Reason::Empty),
            _ => None,
        }
    }

    /// Returns the `nodes` that have not replied, or against whose reply there is an `objection`.
    fn problems_of(
        &self,
        nodes: impl Iterator<Item = NodeId>,
        objection: impl Fn(&Peer) -> Option<Reason>,
    ) -> Vec<PeerProblem> {
        let problem = |node| {
            let reason = self.peer(node).map_or(Some(Reason::Silent), &objection)?;
            Some(PeerProblem { node, reason })
        };
        nodes.filter_map(problem).collect()
    }
}

/// Returns the identity that some of `peers` have. If there are several, returns who has which.
fn single_identity(peers: &BTreeMap<NodeId, &Peer>) -> Result<Option<Identity>, Vec<PeerProblem>> {
    let found: Vec<(NodeId, &Identity)> =
        peers.iter().filter_map(|(node, peer)| Some((*node, peer.identity.as_ref()?))).collect();
    let Some((_, first)) = found.first() else { return Ok(None) };
    if found.iter().all(|(_, identity)| identity.id == first.id) {
        return Ok(Some((*first).clone()));
    }
    let problems = found.iter().map(|(node, identity)| PeerProblem {
        node: *node,
        reason: Reason::OtherCluster { identity: identity.id },
    });
    Err(problems.collect())
}

/// For so many heartbeat intervals, founders wait for peers that are not founders.
const PATIENCE_HEARTBEATS: u32 = 20;

/// The number of unknown callers that an empty node remembers.
const STRANGERS_MAX: usize = 16;
