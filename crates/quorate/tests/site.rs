//! Directories and addresses for nodes with real sockets, disks and threads.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::{
    Client, ClientConfig, Config, Node, NodeId, Query, Reason, StateMachine, Status, WriteError,
};
use quorate_harness::Ports;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

/// The words that were written, in order.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Words(pub(crate) Vec<String>);

impl StateMachine for Words {
    type Command = String;
    type Answer = usize;

    fn apply(&mut self, word: String) -> usize {
        self.0.push(word);
        self.0.len()
    }
}

/// The number of words. It is ready once there are at least so many.
#[derive(Deserialize, Serialize)]
pub(crate) struct Count(pub(crate) usize);

impl Query<Words> for Count {
    const NAME: &str = "count";
    type Answer = usize;

    fn run(self, words: &Words) -> usize {
        words.0.len()
    }

    fn is_ready(&self, words: &Words) -> bool {
        words.0.len() >= self.0
    }
}

/// Defines a state: the sum of the numbers that `$apply` makes of its commands.
macro_rules! sum {
    ($name:ident, $command:ty, $apply:expr) => {
        #[derive(Clone, Default, Deserialize, Serialize)]
        struct $name(u64);

        impl StateMachine for $name {
            type Command = $command;
            type Answer = u64;

            fn apply(&mut self, command: $command) -> u64 {
                let apply: fn($command) -> u64 = $apply;
                self.0 += apply(command);
                self.0
            }
        }
    };
}

pub(crate) use sum;

/// A directory, an address for peers and one for clients, for each of the nodes 1 to 6.
pub(crate) struct Site {
    root: TempDir,
    ports: Ports,
}

impl Site {
    pub(crate) fn new() -> Self {
        let root = tempfile::tempdir().expect("there is a place for a directory");
        Self { root, ports: Ports::for_test(12) }
    }

    pub(crate) fn address(&self, id: u64) -> String {
        self.ports.addresses()[usize::try_from(id - 1).expect("it is small")].to_string()
    }

    pub(crate) fn client_address(&self, id: u64) -> String {
        self.address(id + 6)
    }

    pub(crate) fn client_config(&self, ids: &[u64]) -> ClientConfig {
        let mut config = ClientConfig::new(ids.iter().map(|id| self.client_address(*id)));
        config.timeout = PATIENCE / 2;
        config
    }

    pub(crate) fn client<S>(&self, ids: &[u64]) -> Client<S> {
        Client::new(self.client_config(ids)).expect("the addresses are valid")
    }

    /// Starts a node that answers clients, and serves [`Count`].
    pub(crate) async fn serve(&self, mut config: Config) -> Node<Words> {
        config.client_address = Some(self.client_address(config.node.0));
        let node = start(config).await;
        node.serve::<Count>();
        node
    }

    /// Like `start_three`, for nodes that answer clients.
    pub(crate) async fn serve_three(&self) -> [Node<Words>; 3] {
        let serve = |id| self.serve(self.config(id));
        let nodes = [serve(1).await, serve(2).await, serve(3).await];
        for node in &nodes {
            until_voter(node).await;
        }
        nodes
    }

    pub(crate) fn path(&self, name: impl ToString) -> PathBuf {
        self.root.path().join(name.to_string())
    }

    /// Returns the directory of the part that `start` opens at the node `id`.
    pub(crate) fn part(&self, id: u64) -> PathBuf {
        self.path(id).join("main")
    }

    /// Returns the configuration of a founder among the nodes 1 to 3.
    pub(crate) fn config(&self, id: u64) -> Config {
        self.config_among(id, &[1, 2, 3])
    }

    /// Returns the configuration of a node with these peers.
    pub(crate) fn config_among(&self, id: u64, peers: &[u64]) -> Config {
        let peers = peers.iter().map(|id| (NodeId(*id), self.address(*id)));
        let mut config = Config::new(NodeId(id), self.path(id), peers);
        config.election_timeout = Duration::from_millis(400)..Duration::from_millis(800);
        config.heartbeat_interval = Duration::from_millis(50);
        config.request_timeout = PATIENCE;
        config
    }

    pub(crate) async fn start<S: StateMachine>(&self, id: u64) -> Node<S> {
        start(self.config(id)).await
    }

    /// Starts the nodes 1 to 3, and waits until all of them vote.
    pub(crate) async fn start_three<S: StateMachine>(&self) -> [Node<S>; 3] {
        let nodes = [self.start(1).await, self.start(2).await, self.start(3).await];
        for node in &nodes {
            until_voter(node).await;
        }
        nodes
    }

    pub(crate) fn empty(&self, id: u64) {
        fs::remove_dir_all(self.path(id)).expect("the directory is there");
    }
}

pub(crate) async fn start<S: StateMachine>(config: Config) -> Node<S> {
    Node::start(config).await.expect("the node can start")
}

pub(crate) async fn stop_all<S: StateMachine>(nodes: &[Node<S>]) {
    futures::future::join_all(nodes.iter().map(Node::stop)).await;
}

/// Returns the words at `node`, by a linearizable read.
pub(crate) async fn words(node: &Node<Words>) -> String {
    node.read(|words| words.0.join(" ")).await.expect("there is a leader")
}

pub(crate) async fn write(node: &Node<Words>, word: &str) {
    node.write(word.to_owned()).await.expect("there is a leader");
}

/// Waits until the status of `node` has a property, and returns that status.
pub(crate) async fn until<S: StateMachine>(
    node: &Node<S>,
    holds: impl Fn(&Status) -> bool,
) -> Status {
    let end = tokio::time::Instant::now() + PATIENCE;
    loop {
        let status = node.status().await.expect("the node runs");
        if holds(&status) {
            return status;
        }
        assert!(tokio::time::Instant::now() < end, "the status never changes: {status:#?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(crate) async fn until_voter<S: StateMachine>(node: &Node<S>) -> Status {
    until(node, |Status { raft, membership, .. }| {
        let can_vote = !raft.is_log_lost && !raft.is_in_doubt;
        raft.leader.is_some() && can_vote && membership.voters.contains(&raft.id)
    })
    .await
}

/// Waits until `node` has a problem with `peer` whose reason `matches`.
pub(crate) async fn until_problem<S: StateMachine>(
    node: &Node<S>,
    peer: u64,
    matches: impl Fn(&Reason) -> bool,
) -> Status {
    until(node, |status| {
        status.peer_problems.iter().any(|it| it.node == NodeId(peer) && matches(&it.reason))
    })
    .await
}

/// Moves the leadership to the running voter `to`. Repeats the call if a stall has made the target
/// silent, or its election late.
pub(crate) async fn transfer<S: StateMachine>(node: &Node<S>, to: u64) {
    let is_transient = |error: &WriteError| {
        matches!(error, WriteError::NotTransferred { .. } | WriteError::Unknown)
    };
    repeat_while(is_transient, || node.transfer(Some(NodeId(to)))).await;
}

/// Makes a removal or a demotion that leaves a running majority. Repeats it if a stall has delayed
/// the replies of that majority.
pub(crate) async fn with_majority<F>(change: impl Fn() -> F)
where
    F: Future<Output = Result<(), WriteError>>,
{
    repeat_while(|error| matches!(error, WriteError::NoMajority { .. }), change).await;
}

async fn repeat_while<F>(is_transient: impl Fn(&WriteError) -> bool, change: impl Fn() -> F)
where
    F: Future<Output = Result<(), WriteError>>,
{
    let end = tokio::time::Instant::now() + PATIENCE;
    while let Err(error) = ends(change()).await {
        assert!(is_transient(&error) && tokio::time::Instant::now() < end, "{error}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Fails the test if `future` never ends.
pub(crate) async fn ends<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("the future ends")
}

/// Returns the name and the content of each file below a directory.
pub(crate) fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = fs::read_dir(directory).expect("the directory is there");
    let paths = entries.map(|entry| entry.expect("it can be listed").path());
    let mut found = BTreeMap::new();
    for path in paths {
        if path.is_dir() {
            found.append(&mut files(&path));
        } else {
            found.insert(path.clone(), fs::read(path).expect("it can be read"));
        }
    }
    found
}

/// Ends tests that would otherwise hang.
const PATIENCE: Duration = Duration::from_secs(60);
