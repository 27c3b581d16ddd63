//! Decides whether an empty node bootstraps a new cluster or joins an existing one.
//!
//! The documentation of `Node::start` has the rules. A node that has lost its log also does not
//! vote in the greatest term of the replies, because it may have voted in that term before.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_consensus::raft::Raft;
use quorate_consensus::{Index, Membership, Term};
use quorate_core::{Instant, NodeId};

use super::Relay;
use super::probes::Peer;
use super::start::raft_config;
use crate::ClusterId;
use crate::engine::admin::status::{PeerProblem, Reason};
use crate::engine::protocol::identity::{Credentials, Identity};

/// The state of an empty node.
#[derive(Clone, Debug, Default)]
pub(super) struct Bootstrap {
    /// The nodes without a known address that have sent a message of a cluster.
    pub(super) callers: BTreeSet<NodeId>,
    /// The id of the cluster of each node that has shown one. This node may be a member of such a
    /// cluster, so it bootstraps none while the map has entries.
    pub(super) clusters_seen: BTreeMap<NodeId, u64>,
    /// The peers that keep this node from starting.
    pub(super) awaited: Vec<PeerProblem>,
    /// Whether the node has no initial members and has found no cluster, so no certain peer is
    /// awaited.
    pub(super) waits_to_be_added: bool,
    /// Whether the directory is empty because its log was deleted or set aside.
    has_lost_log: bool,
    /// Whether its host still keeps the node from its peers.
    is_held: bool,
    /// When its host has let the node connect.
    released_at: Option<Instant>,
}

/// How an empty node starts.
#[derive(Debug)]
enum StartMode {
    /// The cluster is new. `None` if this node draws its identity.
    Found(Option<Identity>),
    /// The cluster does not know this node.
    Join(Identity),
    /// The cluster knows this node, which has lost its log. `term` is the greatest of all replies.
    Refill { identity: Identity, term: Term, members: Membership },
    /// The replies do not suffice, because of these peers.
    Wait(Vec<PeerProblem>),
}

impl Bootstrap {
    pub(super) fn new(has_lost_log: bool, is_held: bool) -> Self {
        Self { has_lost_log, is_held, ..Self::default() }
    }

    pub(super) fn note_cluster(&mut self, node: NodeId, identity: u64) {
        if self.clusters_seen.len() < UNKNOWN_NODES_MAX {
            self.clusters_seen.insert(node, identity);
        }
    }
}

impl Relay {
    /// Begins the wait for a former cluster again: no member could call a part that was held.
    pub(crate) const fn handle_release(&mut self, now: Instant) {
        self.is_restore_unconfirmed = false;
        if let Some(bootstrap) = &mut self.bootstrap {
            bootstrap.is_held = false;
            bootstrap.released_at = Some(now);
        }
    }

    /// Notes that `from` has sent a message of `cluster`.
    pub(super) fn note_caller(&mut self, from: NodeId, cluster: u64) {
        let Some(bootstrap) = &mut self.bootstrap else { return };
        if self.members.addresses.contains_key(&from) {
            return;
        }
        // With a cluster name, wait for the caller's reply: only that shows whether the name fits.
        if self.config.cluster.is_none() {
            bootstrap.note_cluster(from, cluster);
        }
        if bootstrap.callers.len() < UNKNOWN_NODES_MAX && bootstrap.callers.insert(from) {
            self.probes.is_due = true;
        }
    }

    /// Starts Raft if the replies are sufficient.
    pub(super) fn check_bootstrap(&mut self) {
        let Some(bootstrap) = &self.bootstrap else { return };
        let mode = self.choose_start(bootstrap);
        let mode = self.after_claim(mode);
        let config = raft_config(&self.config);
        let seed = self.random.next_u64();
        let (identity, raft) = match mode {
            StartMode::Wait(awaited) => {
                let has_cluster = self.probes.peers().any(|(_, peer)| peer.has_entries());
                let bootstrap = self.bootstrap.get_or_insert_default();
                bootstrap.awaited = awaited;
                bootstrap.waits_to_be_added = !has_cluster && self.config.founders.is_empty();
                return;
            }
            StartMode::Found(identity) => {
                let drawn = Identity::draw(self.random.next_u64(), self.config.cluster);
                let founders = Membership::of(self.config.founders.iter().copied());
                (identity.unwrap_or(drawn), Raft::new(config, founders, seed, self.now))
            }
            // The node has no members until a leader sends them.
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

    /// Lets one initial member campaign as soon as all of them have the cluster identity, which
    /// saves an election timeout.
    pub(super) fn check_first_election(&mut self) {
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

    /// Returns a warning if this node waits to be added, which no `PeerProblem` would show.
    pub(super) fn bootstrap_warning(&self) -> Option<String> {
        let bootstrap = self.bootstrap.as_ref().filter(|it| it.waits_to_be_added)?;
        let text = if bootstrap.has_lost_log {
            "this directory has lost its log, so the node will not bootstrap a cluster: start the \
             nodes that have the data; if none is left, empty all directories, and restore a \
             backup"
        } else {
            "this node is empty, and is not among the first members: add it"
        };
        Some(text.to_owned())
    }

    /// Returns a warning if so many voters have lost their logs that no leader can rebuild them.
    pub(super) fn lost_majority_warning(&self) -> Option<String> {
        let status = self.raft.status();
        let has_waited = self.now >= self.leader_seen_at + 2 * self.config.election_timeout.end;
        if status.leader.is_some() || status.last_index == Index::ZERO || !has_waited {
            return None;
        }

        let mut without_log = Vec::new();
        let voters = &self.raft.membership().voters;
        for &node in voters.iter().filter(|node| **node != status.id) {
            // While a voter is silent, the others may only be waiting for its answer.
            let peer = self.peer(node).filter(|_| !self.is_silent(node))?;
            if !peer.reply.can_vote {
                without_log.push(node.to_string());
            }
        }
        if without_log.is_empty() || 2 * without_log.len() < voters.len() {
            return None;
        }
        Some(format!(
            "{} lack their logs, so no leader can be elected: bring their directories back, or \
             stop all nodes, and run `quorate recover --from` with the one that has the newest \
             data",
            without_log.join(", ")
        ))
    }

    /// Delays the start in an existing cluster until this directory has superseded the former ones.
    fn after_claim(&mut self, mode: StartMode) -> StartMode {
        let (cluster, voters) = match &mode {
            StartMode::Found(_) | StartMode::Wait(_) => return mode,
            StartMode::Join(identity) => (identity.id, BTreeSet::new()),
            StartMode::Refill { identity, members, .. } => (identity.id, members.voters.clone()),
        };
        let is_stored = self.claim_directory(cluster);
        // A node that does not vote cannot lose entries of the cluster, and waits for no peer.
        let is_voter = voters.contains(&self.config.node);
        let unaware = self.unaware_voters(cluster, voters.into_iter().filter(|_| is_voter));
        if is_stored && unaware.is_empty() {
            return mode;
        }
        let silent = |node| PeerProblem { node, reason: Reason::Silent };
        StartMode::Wait(
            unaware.into_iter().filter(|node| self.is_silent(*node)).map(silent).collect(),
        )
    }

    fn choose_start(&self, bootstrap: &Bootstrap) -> StartMode {
        let filled: BTreeMap<NodeId, &Peer> =
            self.probes.peers().filter(|(_, peer)| peer.has_entries()).collect();
        if !filled.is_empty() {
            // A cluster exists already.
            self.find_place(&filled)
        } else if self.config.founders.contains(&self.config.node) {
            self.found_cluster(bootstrap)
        } else {
            // Only initial members may start a cluster.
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
        // A majority does not list this node, so it is new, or was removed.
        if 2 * without_own > voters.len() {
            return StartMode::Join(identity);
        }

        // This node may be a member that has lost its log. Any voter may know a term in which it
        // has voted, so all of them must reply, unless this node is no voter.
        let others = || voters.iter().copied().filter(|node| *node != own);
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

    /// Decides whether this initial member starts a new cluster, if no peer has entries.
    fn found_cluster(&self, bootstrap: &Bootstrap) -> StartMode {
        let listens_since = bootstrap.released_at.unwrap_or(self.started_at);
        let waited = self.now.saturating_duration_since(listens_since);
        let awaited = self.awaited_for_founding(bootstrap, waited);
        if !awaited.is_empty() {
            return StartMode::Wait(awaited);
        }

        // Another initial member may have drawn the identity already.
        match single_identity(&self.probes.peers().collect()) {
            Ok(Some(identity)) if self.is_founding_in_progress() => {
                return StartMode::Found(Some(identity));
            }
            Ok(_) => {}
            Err(problems) => return StartMode::Wait(problems),
        }

        // Only the lowest initial member draws the identity, so that there is only one.
        if let Some(&lowest) = self.config.founders.first()
            && lowest != self.config.node
        {
            return StartMode::Wait(vec![PeerProblem { node: lowest, reason: Reason::Empty }]);
        }

        // This node may be a member of a cluster that it has forgotten with its log. The members of
        // such a cluster call it within an election timeout.
        let mut seen = Vec::new();
        for (&node, &identity) in &bootstrap.clusters_seen {
            seen.push(PeerProblem {
                node,
                reason: Reason::OtherCluster { identity: ClusterId(identity) },
            });
        }
        let has_listened = !bootstrap.is_held && waited >= self.config.election_timeout.start;
        if seen.is_empty() && has_listened { StartMode::Found(None) } else { StartMode::Wait(seen) }
    }

    /// Returns the peers that keep this initial member from starting a cluster, `waited` after its
    /// start.
    fn awaited_for_founding(&self, bootstrap: &Bootstrap, waited: Duration) -> Vec<PeerProblem> {
        let founders = &self.config.founders;
        let other_founders = founders.iter().copied().filter(|node| *node != self.config.node);
        let awaited = self.problems_of(other_founders, |peer| self.founder_problem(peer));
        if !awaited.is_empty() {
            return awaited;
        }
        // If all initial members have lost their logs, only the later members know the cluster. But
        // configurations also list machines that do not run yet, so the wait has a limit.
        if waited >= OTHER_PEERS_HEARTBEATS * self.config.heartbeat_interval {
            return Vec::new();
        }
        let others = self
            .other_addresses()
            .chain(bootstrap.callers.iter().copied())
            .filter(|node| !founders.contains(node) && !self.is_refused(*node));
        self.problems_of(others, |_| None)
    }

    /// Returns whether an initial member has an identity, and no election has begun. The identity
    /// of a peer that is not an initial member does not count: it may be left over from an earlier
    /// cluster.
    fn is_founding_in_progress(&self) -> bool {
        let has_identity = |node: &NodeId| self.peer(*node).is_some_and(|it| it.identity.is_some());
        self.probes.peers().all(|(_, peer)| peer.reply.term == Term(0))
            && self.config.founders.iter().any(has_identity)
    }

    /// Returns why another initial member, which has no entries, is not ready for a new cluster.
    fn founder_problem(&self, peer: &Peer) -> Option<Reason> {
        let founders: BTreeSet<NodeId> = peer.voters().collect();
        match peer.reply.credentials {
            Credentials::Empty { name } if name != self.config.cluster => {
                Some(Reason::OtherName { name })
            }
            _ if founders != self.config.founders => Some(Reason::OtherFounders { founders }),
            // This node may have voted in that term. It joins once a leader has written an entry.
            _ if peer.reply.term > Term(0) => Some(Reason::Empty),
            _ => None,
        }
    }

    /// Returns the `nodes` that have not replied, or in whose reply `find_problem` finds one.
    fn problems_of(
        &self,
        nodes: impl Iterator<Item = NodeId>,
        find_problem: impl Fn(&Peer) -> Option<Reason>,
    ) -> Vec<PeerProblem> {
        let mut problems = Vec::new();
        for node in nodes {
            let reason = match self.peer(node) {
                Some(peer) => find_problem(peer),
                None => Some(Reason::Silent),
            };
            if let Some(reason) = reason {
                problems.push(PeerProblem { node, reason });
            }
        }
        problems
    }
}

/// Returns the identity of those `peers` that have one. If they differ, returns a problem for each.
fn single_identity(peers: &BTreeMap<NodeId, &Peer>) -> Result<Option<Identity>, Vec<PeerProblem>> {
    let found: Vec<(NodeId, &Identity)> =
        peers.iter().filter_map(|(node, peer)| Some((*node, peer.identity.as_ref()?))).collect();
    let Some((_, first)) = found.first() else { return Ok(None) };
    if found.iter().all(|(_, identity)| identity.id == first.id) {
        return Ok(Some((*first).clone()));
    }
    let problems = found.iter().map(|(node, identity)| PeerProblem {
        node: *node,
        reason: Reason::OtherCluster { identity: ClusterId(identity.id) },
    });
    Err(problems.collect())
}

/// For so many heartbeat intervals, initial members wait for peers that are not initial members.
const OTHER_PEERS_HEARTBEATS: u32 = 20;

/// The number of unknown callers that an empty node remembers.
const UNKNOWN_NODES_MAX: usize = 16;
