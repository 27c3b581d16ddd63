//! TCP transports with gates, on loopback sockets.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_core::{NodeId, Transport as _};
use quorate_transport::Tokio;
use quorate_transport::tcp::{self, Config, Gate, Tcp};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

#[tokio::test]
async fn the_greater_id_reaches_a_node_that_does_not_know_it() {
    let [first, second] = [1, 2].map(|id| Node::start(id, 1, Some("tea")));
    second.dial(&first);
    second.reaches(&first).await;
    first.reaches(&second).await;
}

#[tokio::test]
async fn of_two_dials_at_the_same_time_one_connection_stays() {
    let [first, second] = [1, 2].map(|id| Node::start(id, 1, Some("tea")));
    first.dial(&second);
    second.dial(&first);
    first.reaches(&second).await;
    sleep(Duration::from_millis(200)).await;
    let before = first.tcp.stats().sessions;
    sleep(Duration::from_millis(200)).await;
    second.reaches(&first).await;
    assert_eq!(first.tcp.stats().sessions, before);
}

#[tokio::test]
async fn a_refused_caller_does_not_replace_a_connection() {
    let [first, second] = [1, 2].map(|id| Node::start(id, 1, Some("tea")));
    first.dial(&second);
    first.reaches(&second).await;
    // Both claim the id of the first node, and have started later.
    let strangers = [Some("milk"), None].map(|word| Node::start(1, 1 << 20, word));
    for stranger in &strangers {
        stranger.dial(&second);
        until(|| stranger.tcp.stats().dials > 3).await;
    }
    second.reaches(&first).await;
    assert_eq!(second.tcp.stats().sessions, 1);
}

#[tokio::test]
async fn a_later_start_replaces_a_connection_that_the_lower_id_has_dialed() {
    let [first, second] = [1, 2].map(|id| Node::start(id, 1, Some("tea")));
    first.dial(&second);
    first.reaches(&second).await;
    let restarted = Node::start(2, 1 << 20, Some("tea"));
    restarted.dial(&first);
    first.reaches(&restarted).await;
}

#[tokio::test]
async fn nodes_with_and_without_a_gate_keep_one_connection() {
    for words in [[Some("tea"), None], [None, Some("tea")]] {
        let first = Node::start(1, 1, words[0]);
        let second = Node::start(2, 1, words[1]);
        first.dial(&second);
        second.dial(&first);
        first.reaches(&second).await;
        second.reaches(&first).await;
        assert_eq!((first.tcp.stats().sessions, second.tcp.stats().sessions), (1, 1));
    }
}

#[tokio::test]
async fn new_credentials_apply_after_a_reconnect() {
    let [first, second] = [1, 2].map(|id| Node::start(id, 1, Some("tea")));
    first.dial(&second);
    first.reaches(&second).await;
    *second.gate.word.lock() = "milk";
    second.tcp.reconnect();
    until(|| second.tcp.stats().refused > 0).await;
    *first.gate.word.lock() = "milk";
    first.reaches(&second).await;
}

#[tokio::test]
async fn frames_wait_only_for_a_peer_with_an_address() {
    let [first, third] = [1, 3].map(|id| Node::start(id, 1, Some("tea")));
    first.tcp.set_peer(NodeId(2), third.tcp.local_address());
    for _ in 0..5 {
        first.tcp.send(NodeId(2), "entry".into()).await;
    }
    until(|| first.tcp.stats().dials > 2).await;
    assert_eq!(first.tcp.stats().dropped, 0);
    first.tcp.set_peer(NodeId(2), "");
    until(|| first.tcp.stats().dropped == 5).await;
}

#[tokio::test]
async fn a_failed_dial_names_the_node_at_the_address() {
    let [first, third] = [1, 3].map(|id| Node::start(id, 1, Some("tea")));
    first.tcp.set_peer(NodeId(2), third.tcp.local_address());
    until(|| first.gate.failure.lock().is_some()).await;
    assert_eq!(first.gate.failure.lock().as_deref(), Some("n2: n3 listens at this address"));
    assert_eq!(third.tcp.stats().sessions, 0);
}

#[tokio::test]
async fn a_failed_dial_names_all_addresses_of_the_peer() {
    let [first, third, fourth] = [1, 3, 4].map(|id| Node::start(id, 1, Some("tea")));
    let addresses = format!("{},{}", third.tcp.local_address(), fourth.tcp.local_address());
    first.tcp.set_peer(NodeId(2), &addresses);
    until(|| first.gate.failure.lock().is_some()).await;
    let failure = first.gate.failure.lock().clone().unwrap();
    assert!(failure.ends_with(&format!("(one of the addresses {addresses})")), "{failure}");
}

#[tokio::test]
async fn the_debug_output_of_a_node_has_no_credentials() {
    let node = Node::start(1, 1, Some("opensesame"));
    let output = format!("{:?}", node.tcp);
    assert!(output.contains("max_frame_bytes") && !output.contains("opensesame"), "{output}");
}

/// Admits peers with the same word, and peers without a gate.
#[derive(Debug, Default)]
struct SameWord {
    word: Mutex<&'static str>,
    failure: Mutex<Option<String>>,
}

impl Gate for SameWord {
    fn credentials(&self) -> Bytes {
        Bytes::from(*self.word.lock())
    }

    fn admits(&self, _: NodeId, credentials: Option<Bytes>, _: bool) -> bool {
        credentials.is_none_or(|word| word == *self.word.lock())
    }

    fn dial_failed(&self, peer: NodeId, _: &str, cause: &dyn Display) {
        *self.failure.lock() = Some(format!("{peer}: {cause}"));
    }
}

/// A node that runs until it is dropped.
struct Node {
    id: NodeId,
    tcp: Tcp,
    gate: Arc<SameWord>,
    task: JoinHandle<()>,
}

impl Node {
    /// Starts a node, which has a gate if it has a word.
    fn start(id: u64, epoch: u64, word: Option<&'static str>) -> Self {
        let id = NodeId(id);
        let listen = SocketAddr::from(([127, 0, 0, 1], 0));
        let mut config = Config::new(id, listen, BTreeMap::new(), epoch);
        config.min_backoff = Duration::from_millis(5);
        config.max_backoff = Duration::from_millis(20);
        let gate = Arc::new(SameWord::default());
        let Some(word) = word else {
            let (tcp, sockets) = tcp::tcp(config).expect("a port is free");
            return Self { id, tcp, gate, task: tokio::spawn(sockets) };
        };
        *gate.word.lock() = word;
        let (tcp, sockets) = tcp::gated(Tokio, config, gate.clone()).expect("a port is free");
        Self { id, tcp, gate, task: tokio::spawn(sockets) }
    }

    fn dial(&self, peer: &Self) {
        self.tcp.set_peer(peer.id, peer.tcp.local_address());
    }

    /// Sends frames to `peer` until one arrives.
    async fn reaches(&self, peer: &Self) {
        for _ in 0..1000 {
            self.tcp.send(peer.id, "ping".into()).await;
            if let Ok(received) = timeout(Duration::from_millis(20), peer.tcp.recv()).await {
                assert_eq!(received, Ok((self.id, "ping".into())));
                return;
            }
        }
        panic!("{} does not reach {}", self.id, peer.id);
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn until(holds: impl Fn() -> bool) {
    for _ in 0..2000 {
        if holds() {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("the condition never holds");
}
