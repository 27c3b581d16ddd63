//! The exchange of claims, which keeps a node with an old copy of its directory out of the cluster.
//!
//! If both hellos announce the exchange, it runs before the `Gate` admits the connection. So a
//! clone is refused before its connection can replace that of the original node.
//!
//! ```text
//! both send Recall    what they remember of the other side, and of third nodes
//! both check it       against their own directories, and their own memories
//! both send Answer    unless both are Ready, the connection ends
//! session             a Claim precedes the next message whenever the synced position has changed
//! ```
//!
//! # Invariants
//!
//! - A node whose directory is known to be rolled back has no session, and replaces none.

mod message;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::select;
use quorate_core::witness::{RollbackKind, Verdict, Witness};
use quorate_core::{Instant, NodeId, Runtime};

use self::message::{Answer, Recall};
use super::peer::Peer;
use super::{Shared, Tcp};
use crate::alarm::within;
use crate::frame::{Greeting, HelloError};
use crate::socket::{End, Socket};

pub(super) use self::message::Message;
#[cfg(fuzzing)]
pub use self::message::fuzz_claims;

/// The state of the exchange at one node.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// `None` if this node takes no part in the exchange.
    pub(super) witness: Option<Arc<dyn Witness>>,
    /// Whether the node only asks its peers, because its core does not run yet.
    pub(super) is_starting: bool,
    evidence: Evidence,
    /// `None` if all members vote.
    voters: Option<BTreeSet<NodeId>>,
    /// The last recall of each peer that knows the directory of this node.
    reports: BTreeMap<NodeId, Report>,
    /// The peers that have answered `KeepsFirstHistory`.
    with_first_history: BTreeSet<NodeId>,
    /// Whether this node has answered `MayBeClone`, and has had no session since.
    has_yielded_as_clone: bool,
}

/// How this node can tell that its cluster works.
#[derive(Clone, Copy, Debug, Default)]
enum Evidence {
    /// By its connections with a majority of the nodes.
    #[default]
    Connections,
    /// By the leader that the application knows.
    Leader(Option<NodeId>),
}

#[derive(Clone, Copy, Debug, Default)]
struct Report {
    /// Until when the peer counts as connected to a process with the id of this node.
    is_connected_until: Option<Instant>,
    /// Whether that process is another run of this directory.
    has_other_run: bool,
    /// Until when the peer vouches that this process has the address of the member, and that the
    /// cluster works without this node.
    vouches_until: Option<Instant>,
}

/// One side of a connection whose hellos are exchanged.
#[derive(Clone, Copy)]
pub(super) struct Handshake<'a> {
    pub(super) greeting: &'a Greeting,
    pub(super) is_dialed: bool,
    /// The value of `Shared::round` before the hellos.
    pub(super) round: u64,
}

#[doc(hidden)]
impl Tcp {
    /// Makes this node exchange claims. Call it before the sockets run, and again after the
    /// directory was replaced.
    pub fn set_witness(&self, witness: Arc<dyn Witness>) {
        let mut claims = self.shared.claims.lock();
        claims.witness = Some(witness);
        claims.reports.clear();
    }

    /// Names the leader that this node knows. Without this call, the cluster counts as working
    /// while this node is connected with a majority.
    pub fn set_leader(&self, leader: Option<NodeId>) {
        self.shared.claims.lock().evidence = Evidence::Leader(leader);
    }

    /// Names the nodes that count for a majority. Without this call, all members count.
    pub fn set_voters(&self, voters: BTreeSet<NodeId>) {
        self.shared.claims.lock().voters = Some(voters);
    }

    /// Returns whether a peer was connected to another process with this directory, and this node
    /// reaches no peer. Directly after a power cut, that process may be the former run.
    #[must_use]
    pub fn may_be_clone(&self) -> bool {
        let has_yielded = self.shared.claims.lock().has_yielded_as_clone;
        has_yielded && !self.shared.peers.read().values().any(|peer| peer.is_connected())
    }

    /// Asks each peer what it remembers of this node, before the core runs. Otherwise, a quick peer
    /// without that memory could form a majority with an old copy.
    ///
    /// Polls `sockets` meanwhile, and calls no gate. If the directory was rolled back and
    /// `can_rebuild` is set, also waits briefly for the peers to allow a rebuild. Returns whether
    /// they do.
    pub async fn ask_peers(
        &self,
        runtime: &impl Runtime,
        sockets: impl Future<Output = ()> + Unpin,
        can_rebuild: bool,
    ) -> bool {
        let shared = &self.shared;
        shared.claims.lock().is_starting = true;

        let asking = async {
            within(runtime, ASK_TIMEOUT, poll(runtime, ASK_INTERVAL, || shared.has_dialed_all()))
                .await;
            if can_rebuild && shared.awaits_rebuild() {
                let is_allowed = || shared.is_rebuild_allowed(runtime.now());
                within(runtime, VOUCH_TIMEOUT, poll(runtime, ASK_INTERVAL, is_allowed)).await;
            }
        };
        select(pin!(asking), sockets).await;

        shared.claims.lock().is_starting = false;
        self.reconnect();
        can_rebuild && shared.is_rebuild_allowed(runtime.now())
    }

    /// Waits until the directory was rolled back, and the peers allow a rebuild.
    pub async fn until_rebuild(&self, runtime: &impl Runtime) {
        poll(runtime, WATCH_INTERVAL, || self.shared.is_rebuild_allowed(runtime.now())).await;

        // The next start rebuilds. If the node shares the port of an application, no peer can dial
        // it until that start has ended, so it needs this evidence.
        let witness = self.shared.claims.lock().witness.clone();
        if let Some(witness) = witness {
            witness.note_own_address();
        }
    }
}

impl Shared {
    /// Runs the exchange. Returns the witness if the session carries claims, and fails if either
    /// node must not use the connection.
    pub(super) async fn exchange_claims(
        &self,
        runtime: &impl Runtime,
        socket: &mut Socket,
        handshake: Handshake<'_>,
    ) -> Result<Option<Arc<dyn Witness>>, End> {
        let Some(witness) = self.claims.lock().witness.clone() else { return Ok(None) };
        if !handshake.greeting.has_claims {
            // The peer has no witness, and exchanges no claims.
            return self.own_answer(&*witness, handshake).own_outcome().map(|()| None);
        }
        let node = handshake.greeting.hello.node;
        let limit = self.config.handshake_timeout;

        let recall = self.recall(&*witness, node);
        let frame = Message::Recall(recall.clone()).to_frame();
        let reply = socket.exchange(runtime, limit, frame).await?;
        let Some(Message::Recall(their_recall)) = Message::from_frame(reply) else {
            return Err(HelloError::NotHello.into());
        };
        if recall.is_foreign_to(&their_recall) {
            return Err(End::ForeignDirectory);
        }
        let verdict = self.check_recall(&*witness, &their_recall, handshake, runtime.now());

        // The peer may have continued with an old copy that this node does not reach.
        let forked = witness.find_fork(&their_recall.first_claims);
        match forked {
            Some(forked) if handshake.is_dialed => self.note_fork(&*witness, forked),
            Some(_) => self.dial_back(node),
            None => {}
        }

        let own_answer = match self.own_answer(&*witness, handshake) {
            // Refuse the caller until the dial back has confirmed its report of the fork.
            Answer::Ready if forked.is_some() && !handshake.is_dialed => Answer::Starting,
            Answer::Ready if self.may_be_clone(runtime.now()) => {
                self.claims.lock().has_yielded_as_clone = true;
                Answer::MayBeClone
            }
            // This peer has seen nothing that the copy lacks, so it has no first history to keep.
            Answer::Forked if verdict != Verdict::FallsShort => Answer::WentBack,
            answer => answer,
        };
        let reply = socket.exchange(runtime, limit, Message::Answer(own_answer).to_frame()).await?;
        let Some(Message::Answer(their_answer)) = Message::from_frame(reply) else {
            return Err(HelloError::NotHello.into());
        };

        // A caller may be a clone or a former member, which must not stop this node.
        if their_answer == Answer::Forked && handshake.is_dialed {
            self.note_fork(&*witness, node);
        }
        if own_answer == Answer::KeepsFirstHistory {
            self.try_to_rule_out_fork(&*witness, node, their_answer);
        }
        own_answer.own_outcome()?;

        match their_answer {
            Answer::Ready => {
                let mut claims = self.claims.lock();
                claims.has_yielded_as_clone = false;
                if let Some(report) = claims.reports.get_mut(&node) {
                    report.has_other_run = false;
                }
                Ok(Some(witness))
            }
            Answer::Starting | Answer::MayBeClone => Err(End::Starting),
            Answer::KeepsFirstHistory => Err(End::PeerKeepsFirstHistory),
            Answer::WentBack | Answer::Forked => {
                if !handshake.is_dialed {
                    self.dial_back(node);
                }
                Err(End::PeerWentBack)
            }
        }
    }

    /// Dials `node`, to see which process has its address. A caller with its id may be a clone.
    fn dial_back(&self, node: NodeId) {
        let member = self.peers.read().get(&node).cloned();
        if let Some(member) = member.filter(|member| !member.is_connected()) {
            member.dial_if_idle();
        }
    }

    /// Returns the nodes that count for a majority.
    fn voters(&self) -> BTreeSet<NodeId> {
        let voters = self.claims.lock().voters.clone();
        voters.unwrap_or_else(|| {
            // A removed member stays a peer, but loses its address.
            let peers = self.peers.read();
            let members = peers.values().filter(|peer| !peer.address().0.is_empty());
            members.map(|peer| peer.node).chain([self.config.node]).collect()
        })
    }

    /// Returns whether this node and `peers` include a majority of the voters.
    fn is_majority_with(&self, peers: &BTreeSet<NodeId>) -> bool {
        let voters = self.voters();
        let is_included = |voter: &&NodeId| **voter == self.config.node || peers.contains(voter);
        2 * voters.iter().filter(is_included).count() > voters.len()
    }

    /// Returns whether this node and its connected peers are a majority, even if `node` dissents.
    fn has_majority_without(&self, node: NodeId) -> bool {
        let is_counted = |peer: &&Arc<Peer>| peer.node != node && peer.is_connected();
        let connected = self.peers.read().values().filter(is_counted).map(|it| it.node).collect();
        self.is_majority_with(&connected)
    }

    fn recall(&self, witness: &dyn Witness, node: NodeId) -> Recall {
        let is_connected = self.peers.read().get(&node).is_some_and(|peer| peer.is_connected());

        let evidence = self.claims.lock().evidence;
        let has_working_cluster = match evidence {
            Evidence::Connections => self.has_majority_without(node),
            Evidence::Leader(leader) => leader.is_some_and(|leader| leader != node),
        };
        let works_without = has_working_cluster && witness.rollback().is_none();

        let mut directories = Vec::new();
        if self.gate.as_ref().is_some_and(|gate| gate.refuses_foreign_directories()) {
            directories = witness.known_directories();
            directories.truncate(u8::MAX.into());
        }
        Recall {
            claims: witness.recall(node),
            is_connected,
            works_without,
            is_newcomer: self.gate.as_ref().is_some_and(|gate| gate.is_newcomer()),
            expects_newcomer: self.gate.as_ref().is_some_and(|gate| gate.expects_newcomer(node)),
            directories,
            first_claims: witness.first_claims(),
        }
    }

    fn note_fork(&self, witness: &dyn Witness, node: NodeId) {
        let had_rollback = witness.rollback().is_some();
        witness.note_fork(node, self.has_majority_without(node));
        if !had_rollback && witness.rollback().is_some() {
            self.end_sessions();
        }
    }

    /// Resumes this node once a majority has answered `KeepsFirstHistory`. Each of these nodes
    /// refuses the old copy, so that copy has had no quorum for a second history.
    fn try_to_rule_out_fork(&self, witness: &dyn Witness, node: NodeId, their_answer: Answer) {
        let is_peer = self.peers.read().contains_key(&node);
        let mut claims = self.claims.lock();
        if their_answer == Answer::KeepsFirstHistory && is_peer {
            claims.with_first_history.insert(node);
        }
        // A node that is starting knows only the peers in its settings.
        if claims.is_starting {
            return;
        }
        let with_first_history = claims.with_first_history.clone();
        drop(claims);

        if self.is_majority_with(&with_first_history) {
            self.claims.lock().with_first_history.clear();
            witness.rule_out_fork();
        }
    }

    fn check_recall(
        &self,
        witness: &dyn Witness,
        recall: &Recall,
        handshake: Handshake<'_>,
        now: Instant,
    ) -> Verdict {
        let node = handshake.greeting.hello.node;
        let had_rollback = witness.rollback().is_some();
        let mut verdicts = recall.claims.iter().map(|claim| witness.check(node, *claim));
        let about_own = verdicts.find(|verdict| *verdict != Verdict::OtherDirectory);
        // A node of another cluster has no say about a rebuild.
        let Some(verdict) = about_own else { return Verdict::OtherDirectory };
        if !had_rollback && witness.rollback().is_some() {
            self.end_sessions();
        }

        self.store_report(witness, recall, handshake, now);
        verdict
    }

    /// Keeps what `recall` says about clones of this node, and about its rebuild.
    fn store_report(
        &self,
        witness: &dyn Witness,
        recall: &Recall,
        handshake: Handshake<'_>,
        now: Instant,
    ) {
        // Without a claim, this run is still starting, or cannot tell the runs apart.
        let own_claim = witness.claim();
        let has_own_address = !handshake.is_dialed || witness.has_own_address();
        let mut claims = self.claims.lock();
        let has_other_run = match own_claim {
            Some(own) => recall.claims.iter().all(|claim| claim.run_id != own.run_id),
            None => claims.is_starting,
        };
        if claims.reports.len() >= REPORTS_MAX {
            return;
        }

        let report = claims.reports.entry(handshake.greeting.hello.node).or_default();
        report.is_connected_until = recall.is_connected.then_some(now + REPORT_LIFETIME);
        report.has_other_run = has_other_run;
        if !recall.works_without {
            report.vouches_until = None;
        } else if has_own_address {
            // A peer has dialed the address of the member, and has reached this directory.
            report.vouches_until = Some(now + REPORT_LIFETIME);
        }
    }

    fn own_answer(&self, witness: &dyn Witness, handshake: Handshake<'_>) -> Answer {
        // If the sessions were ended since the hellos, the own hello may be stale.
        let is_outdated = self.round.load(Ordering::SeqCst) != handshake.round;
        match witness.rollback().map(|rollback| rollback.kind) {
            Some(RollbackKind::OldCopy) => Answer::WentBack,
            Some(RollbackKind::Forked) => Answer::Forked,
            Some(RollbackKind::PeerForked) => Answer::KeepsFirstHistory,
            None if is_outdated || self.claims.lock().is_starting => Answer::Starting,
            None => Answer::Ready,
        }
    }

    /// Returns whether a peer is connected to another run of this directory. The copy of an idle
    /// node passes every check, and would evict its original. After a real restart, the connection
    /// of the former run ends soon.
    fn may_be_clone(&self, now: Instant) -> bool {
        let reports = self.claims.lock().reports.clone();
        let peers = self.peers.read();
        reports.iter().any(|(node, report)| {
            // The peer may have reported a session of this run, before its first claim arrived.
            let has_session = peers.get(node).is_some_and(|peer| peer.is_connected());
            let is_recent = report.is_connected_until.is_some_and(|until| now < until);
            report.has_other_run && is_recent && !has_session
        })
    }

    /// Ends the established connections, and those whose exchange has just passed.
    fn end_sessions(&self) {
        self.round.fetch_add(1, Ordering::SeqCst);
        let peers: Vec<Arc<Peer>> = self.peers.read().values().cloned().collect();
        for peer in peers.iter().filter(|peer| peer.is_connected()) {
            peer.disconnect();
        }
    }

    fn has_dialed_all(&self) -> bool {
        self.peers.read().values().all(|peer| peer.was_dialed() || peer.address().0.is_empty())
    }

    /// After a node has taken part with an old copy, only an operator can choose the history.
    fn awaits_rebuild(&self) -> bool {
        let witness = self.claims.lock().witness.clone();
        witness.and_then(|it| it.rollback()).is_some_and(|it| it.kind == RollbackKind::OldCopy)
    }

    fn is_rebuild_allowed(&self, now: Instant) -> bool {
        if !self.awaits_rebuild() || !self.has_dialed_all() {
            return false;
        }
        let claims = self.claims.lock();
        let holds = |until: Option<Instant>| until.is_some_and(|until| now < until);

        // The rebuild of a clone would evict the original.
        if claims.reports.values().any(|report| holds(report.is_connected_until)) {
            return false;
        }
        claims.reports.values().any(|report| holds(report.vouches_until))
    }
}

impl Answer {
    /// Returns the end of a connection on which this node has given the answer.
    const fn own_outcome(self) -> Result<(), End> {
        match self {
            Self::Ready => Ok(()),
            Self::Starting => Err(End::Starting),
            Self::MayBeClone => Err(End::MayBeClone),
            Self::WentBack | Self::Forked | Self::KeepsFirstHistory => Err(End::WentBack),
        }
    }
}

/// Waits until `holds` returns true.
async fn poll(runtime: &impl Runtime, interval: Duration, holds: impl Fn() -> bool) {
    while !holds() {
        runtime.sleep_until(runtime.now() + interval).await;
    }
}

/// A start waits so long for peers that neither answer nor refuse. They are asked again later.
const ASK_TIMEOUT: Duration = Duration::from_secs(1);

/// Long enough for the peers to elect another leader, and to dial this node.
const VOUCH_TIMEOUT: Duration = Duration::from_secs(5);

const ASK_INTERVAL: Duration = Duration::from_millis(2);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// Longer than the default time between two dials.
const REPORT_LIFETIME: Duration = Duration::from_secs(5);

/// Far more than the peers that can know one directory.
const REPORTS_MAX: usize = 4096;
