//! The exchange of claims between TCP transports, on loopback sockets.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use quorate_core::witness::{Claim, Rollback, RollbackKind, Verdict, Witness};
use quorate_core::{NodeId, Transport as _};
use quorate_harness::wait_async::{ends, until};
use quorate_transport::Tokio;
use quorate_transport::tcp::{self, Config, Gate, Tcp};

#[tokio::test]
async fn a_message_arrives_after_the_claim_that_covers_it() {
    let [first, second] = [1, 2].map(|id| Node::new(id, 0).run());
    first.dial(&second);
    for position in 1..=20 {
        first.state.position.store(position, Ordering::SeqCst);
        first.tcp.send(second.id, "acknowledged".into()).await;
        ends(second.tcp.recv()).await.unwrap();
        assert_eq!(second.state.recall(first.id)[0].positions[0], position);
    }
}

#[tokio::test]
async fn a_node_that_went_back_ends_all_its_sessions_and_replaces_no_claim() {
    let [witness, unaware, copy] = [1, 2, 3].map(|id| Node::new(id, 5).run());
    witness.state.remember(copy.id, claim_at(3, 9));
    copy.dial(&unaware);
    until(async || unaware.tcp.is_connected(copy.id)).await;

    witness.dial(&copy);
    until(async || witness.state.failure.lock().contains("old copy")).await;
    let dials = copy.tcp.stats().dials;
    until(async || copy.tcp.stats().dials > dials + 1).await;
    assert!(!copy.tcp.is_connected(unaware.id));
    assert_eq!(witness.tcp.stats().sessions, 0);
    assert_eq!(witness.state.recall(copy.id), [claim_at(3, 9)]);
}

#[tokio::test]
async fn a_clone_does_not_replace_the_connection_of_its_original() {
    let [peer, original] = [1, 2].map(|id| Node::new(id, 9).run());
    peer.dial(&original);
    until(async || !peer.state.recall(original.id).is_empty()).await;
    peer.tcp.set_leader(Some(peer.id));

    let mut clone = Node::new(2, 5);
    clone.dial(&peer);
    assert!(!clone.ask_peers().await, "a clone must not be rebuilt");
    assert!(clone.state.rollback().is_some());
    assert_eq!(peer.tcp.stats().sessions, 1);
}

#[tokio::test]
async fn a_rebuild_needs_a_peer_that_reaches_the_node_and_works_without_it() {
    let peer = Node::new(1, 0).run();
    peer.state.remember(NodeId(2), claim_at(2, 9));
    let copy = Node::new(2, 5).run();
    let is_allowed_after_dials = async |dialer: &Node| {
        let dials = dialer.tcp.stats().dials;
        until(async || dialer.tcp.stats().dials > dials + 2).await;
        copy.tcp.until_rebuild(&Tokio).now_or_never().is_some()
    };

    // The peer works, but does not know the address of this process.
    peer.tcp.set_leader(Some(peer.id));
    copy.dial(&peer);
    assert!(!is_allowed_after_dials(&copy).await);

    // The leader that the peer knows is the former run of the node.
    peer.tcp.set_leader(Some(copy.id));
    peer.dial(&copy);
    assert!(!is_allowed_after_dials(&peer).await);

    peer.tcp.set_leader(Some(peer.id));
    assert!(!copy.state.has_own_address());
    ends(copy.tcp.until_rebuild(&Tokio)).await;
    assert!(copy.state.has_own_address());
}

#[tokio::test]
async fn removed_members_do_not_prevent_a_rebuild() {
    let [peer, companion, copy] = [1, 3, 2].map(|id| Node::new(id, 5).run());
    peer.state.remember(copy.id, claim_at(2, 9));
    for removed in [4, 5] {
        peer.tcp.set_peer(NodeId(removed), "");
    }

    peer.dial(&companion);
    peer.dial(&copy);
    ends(copy.tcp.until_rebuild(&Tokio)).await;
}

#[tokio::test]
async fn a_copy_that_peers_have_reached_before_is_rebuilt_by_a_start_that_none_can_dial() {
    let peer = Node::new(1, 0).run();
    peer.state.remember(NodeId(2), claim_at(2, 9));
    peer.tcp.set_leader(Some(peer.id));

    let mut copy = Node::new(2, 5);
    copy.state.note_own_address();
    copy.dial(&peer);
    assert!(copy.ask_peers().await);
}

#[tokio::test]
async fn a_fork_stops_only_a_witness_that_is_alone() {
    let [alone, working, its_peer, unaware, copy] =
        [1, 2, 3, 4, 5].map(|id| Node::new(id, 5).run());
    *copy.state.rollback.lock() = Some(Rollback { peer: alone.id, kind: RollbackKind::Forked });
    working.dial(&its_peer);
    until(async || working.tcp.is_connected(its_peer.id)).await;

    for (node, seen, stands_back) in [(alone, 9, true), (working, 9, false), (unaware, 5, false)] {
        node.state.remember(copy.id, claim_at(5, seen));
        node.dial(&copy);
        until(async || node.state.failure.lock().contains("directory")).await;
        assert_eq!(node.state.rollback().is_some(), stands_back, "{}", node.id);
    }
}

#[tokio::test]
async fn a_minority_stands_back_once_a_dialed_peer_reports_the_fork_of_a_third_node() {
    let [witness, companion, reporter] = [1, 2, 3].map(|id| Node::new(id, 5).run());
    let absent_copy = Node::new(4, 5);
    reporter.state.first_claims.lock().push(claim_at(4, 5));
    witness.dial(&absent_copy);
    witness.dial(&companion);
    until(async || witness.tcp.is_connected(companion.id)).await;

    // A caller gets no session, but stops no node: it may belong to a cloned cluster.
    reporter.dial(&witness);
    until(async || reporter.tcp.stats().dials > 2 || reporter.tcp.stats().sessions > 0).await;
    assert_eq!(reporter.tcp.stats().sessions, 0);
    assert_eq!(witness.state.rollback(), None);

    witness.dial(&reporter);
    until(async || !witness.tcp.is_connected(companion.id)).await;
    let expected = Rollback { peer: absent_copy.id, kind: RollbackKind::PeerForked };
    assert_eq!(witness.state.rollback(), Some(expected));
    assert_eq!(reporter.tcp.stats().sessions, 0);
}

#[tokio::test]
async fn witnesses_of_a_fork_continue_only_as_a_majority() {
    for nodes in [3, 4] {
        let [first, second] = [1, 2].map(|id| Node::new(id, 5));
        let absent: Vec<Node> = (3..=nodes).map(|id| Node::new(id, 5)).collect();
        for (witness, other) in [(&first, &second), (&second, &first)] {
            witness.state.note_fork(NodeId(3), false);
            for peer in absent.iter().chain([other]) {
                witness.dial(peer);
            }
            // A removed member does not count.
            witness.tcp.set_peer(NodeId(9), "");
        }

        let [first, second] = [first.run(), second.run()];
        let is_connected = || first.tcp.is_connected(second.id);
        until(async || is_connected() || first.tcp.stats().dials > 20).await;
        assert_eq!(is_connected(), nodes == 3);
    }
}

#[tokio::test]
async fn a_witness_that_does_not_vote_rules_out_no_fork() {
    let [voter, former_voter] = [1, 2].map(|id| Node::new(id, 5));
    for (witness, other) in [(&voter, &former_voter), (&former_voter, &voter)] {
        witness.state.note_fork(NodeId(3), false);
        witness.tcp.set_voters([1, 3, 4].map(NodeId).into());
        witness.dial(other);
    }

    let witnesses = [voter.run(), former_voter.run()];
    let is_resumed = || witnesses.iter().any(|it| it.state.rollback().is_none());
    until(async || is_resumed() || witnesses[0].tcp.stats().dials > 20).await;
    assert!(!is_resumed());
}

#[tokio::test]
async fn a_starting_node_reaches_no_gate() {
    let peer = Node::new(1, 0).run();
    let mut starting = Node::new(2, 5);
    starting.dial(&peer);
    assert!(!starting.ask_peers().await);
    assert_eq!(peer.state.admissions.load(Ordering::SeqCst), 0);
    assert_eq!(starting.state.admissions.load(Ordering::SeqCst), 0);

    let started = starting.run();
    until(async || peer.tcp.is_connected(started.id)).await;
}

#[tokio::test]
async fn a_peer_without_claims_gets_no_claims() {
    let older = Node::without_claims(1).run();
    let newer = Node::new(2, 5).run();
    newer.dial(&older);
    newer.tcp.send(older.id, "tea".into()).await;
    assert_eq!(ends(older.tcp.recv()).await, Ok((newer.id, "tea".into())));
    assert_eq!(older.tcp.stats().bad_frames, 0);
}

/// A gate that admits all, and a witness whose directory is one number.
#[derive(Debug, Default)]
struct State {
    directory: u64,
    position: AtomicU64,
    remembered: Mutex<BTreeMap<NodeId, Claim>>,
    /// Each of these shows a fork to the peer.
    first_claims: Mutex<Vec<Claim>>,
    rollback: Mutex<Option<Rollback>>,
    has_own_address: AtomicBool,
    admissions: AtomicU64,
    failure: Mutex<String>,
}

impl Witness for State {
    fn claim(&self) -> Option<Claim> {
        Some(claim_at(self.directory, self.position.load(Ordering::SeqCst)))
    }

    fn remember(&self, peer: NodeId, claim: Claim) {
        self.remembered.lock().insert(peer, claim);
    }

    fn recall(&self, peer: NodeId) -> Vec<Claim> {
        self.remembered.lock().get(&peer).copied().into_iter().collect()
    }

    fn check(&self, peer: NodeId, recalled: Claim) -> Verdict {
        if recalled.positions[0] <= self.position.load(Ordering::SeqCst) {
            return Verdict::Confirmed;
        }
        self.rollback.lock().get_or_insert(Rollback { peer, kind: RollbackKind::OldCopy });
        Verdict::FallsShort
    }

    fn known_directories(&self) -> Vec<u64> {
        vec![self.directory]
    }

    fn first_claims(&self) -> Vec<Claim> {
        self.first_claims.lock().clone()
    }

    fn find_fork(&self, first_claims: &[Claim]) -> Option<NodeId> {
        first_claims.first().map(|claim| NodeId(claim.directory))
    }

    fn note_fork(&self, peer: NodeId, has_majority: bool) {
        if !has_majority {
            *self.rollback.lock() = Some(Rollback { peer, kind: RollbackKind::PeerForked });
        }
    }

    fn rule_out_fork(&self) {
        *self.rollback.lock() = None;
    }

    fn note_session(&self) {}

    fn rollback(&self) -> Option<Rollback> {
        *self.rollback.lock()
    }

    fn note_own_address(&self) {
        self.has_own_address.store(true, Ordering::SeqCst);
    }

    fn has_own_address(&self) -> bool {
        self.has_own_address.load(Ordering::SeqCst)
    }
}

impl Gate for State {
    fn credentials(&self) -> Bytes {
        Bytes::new()
    }

    fn admits(&self, _: NodeId, _: Option<Bytes>, _: bool) -> bool {
        self.admissions.fetch_add(1, Ordering::SeqCst);
        true
    }

    fn dial_failed(&self, _: NodeId, _: &str, cause: &dyn Display) {
        *self.failure.lock() = cause.to_string();
    }
}

struct Node {
    id: NodeId,
    tcp: Tcp,
    state: Arc<State>,
    /// `None` once a task runs them.
    sockets: Option<BoxFuture<'static, ()>>,
}

impl Node {
    fn new(id: u64, position: u64) -> Self {
        let node = Self::without_claims(id);
        node.state.position.store(position, Ordering::SeqCst);
        node.tcp.set_witness(node.state.clone());
        node
    }

    fn without_claims(id: u64) -> Self {
        // A later start outranks the connections of an earlier one.
        static GENERATION: AtomicU64 = AtomicU64::new(0);
        let generation = GENERATION.fetch_add(1 << 20, Ordering::SeqCst);
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut config = Config::new(NodeId(id), listen, BTreeMap::new(), generation);
        config.min_backoff = Duration::from_millis(5);
        config.max_backoff = Duration::from_millis(20);

        let state = Arc::new(State { directory: id, ..State::default() });
        let (tcp, sockets) = tcp::gated(Tokio, config, state.clone()).expect("a port is free");
        Self { id: NodeId(id), tcp, state, sockets: Some(sockets.boxed()) }
    }

    /// Runs the sockets until the runtime of the test ends.
    fn run(mut self) -> Self {
        tokio::spawn(self.sockets.take().expect("the sockets do not run yet"));
        self
    }

    async fn ask_peers(&mut self) -> bool {
        let sockets = self.sockets.as_mut().expect("the sockets do not run yet");
        self.tcp.ask_peers(&Tokio, sockets, true).await
    }

    fn dial(&self, peer: &Self) {
        self.tcp.set_peer(peer.id, peer.tcp.local_address());
    }
}

fn claim_at(directory: u64, position: u64) -> Claim {
    Claim { directory, positions: [position, 0], ..Claim::default() }
}
