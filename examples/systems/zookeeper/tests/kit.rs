//! Clusters and clients for the tests.

use std::time::Duration;

use mini_zookeeper::client::{Client, Event, Response, SYNC, ask};
use mini_zookeeper::wire::{Connect, Request};
use quorate_systems::Cluster;
use tokio::time::{sleep, timeout};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_mini-zookeeper");

/// Timeouts are then between 1 and 10 s.
pub(crate) const SHORT_TICKS: &[&str] = &["--tick-ms", "500"];

pub(crate) const EPHEMERAL: i32 = 1;
pub(crate) const SEQUENTIAL: i32 = 2;
pub(crate) const CONTAINER: i32 = 4;

/// Starts a cluster, and opens a session at its first node.
pub(crate) async fn start(nodes: u64, arguments: &[&str]) -> (Cluster, Client) {
    let cluster = Cluster::found(PROGRAM, nodes, arguments).unwrap();
    let client = open(&cluster, 1).await;
    (cluster, client)
}

/// Opens a session with the longest timeout.
pub(crate) async fn open(cluster: &Cluster, id: u64) -> Client {
    connect(cluster, id, Connect { timeout_ms: 40_000, ..Connect::default() }).await
}

pub(crate) async fn connect(cluster: &Cluster, id: u64, connect: Connect) -> Client {
    eventually(async || Client::connect(cluster.address(id), connect).await.ok()).await
}

pub(crate) async fn leader(cluster: &Cluster) -> u64 {
    eventually(async || {
        for id in 1..=3 {
            if ask(cluster.address(id), "srvr").await.is_ok_and(|it| it.contains("Mode: leader")) {
                return Some(id);
            }
        }
        None
    })
    .await
}

/// Returns a value of the command `mntr`.
pub(crate) async fn metric(cluster: &Cluster, id: u64, name: &str) -> u64 {
    let text = ask(cluster.address(id), "mntr").await.unwrap();
    let value = text.lines().find_map(|line| line.strip_prefix(&format!("zk_{name}\t")));
    value.unwrap().parse().unwrap()
}

/// Repeats `attempt` until it returns a value. The limit only ends a test that hangs.
pub(crate) async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let repeated = async {
        loop {
            if let Some(value) = attempt().await {
                return value;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(Duration::from_secs(60), repeated).await.unwrap()
}

pub(crate) trait Calls {
    /// Returns the response to a request that must succeed.
    async fn ok<'a>(&mut self, request: impl Into<Request<'a>>) -> Response;

    /// Returns the error of a request.
    async fn error<'a>(&mut self, request: impl Into<Request<'a>>) -> i32;

    /// Takes the events of all changes so far, each as its type and its path.
    async fn take_events(&mut self) -> Vec<String>;
}

impl Calls for Client {
    async fn ok<'a>(&mut self, request: impl Into<Request<'a>>) -> Response {
        let request = request.into();
        let response = self.call(request.clone()).await.unwrap();
        assert_eq!(response.error, 0, "{request:?}");
        response
    }

    async fn error<'a>(&mut self, request: impl Into<Request<'a>>) -> i32 {
        self.call(request).await.unwrap().error
    }

    async fn take_events(&mut self) -> Vec<String> {
        self.ok(SYNC).await;
        self.events.drain(..).map(|Event(event, path)| format!("{event:?} {path}")).collect()
    }
}
