//! Real nodes in one process, on loopback.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::{ClientConfig, Config, Machine, NodeId, Query, StartError, StateMachine};
use quorate_harness::Ports;
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

/// A text, to which commands append. An empty command clears it, and "poison" panics.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Text(String);

#[derive(Deserialize, Serialize)]
pub(super) struct Length;

pub(super) struct Cluster<S: Machine = Text> {
    pub(super) nodes: BTreeMap<usize, Shards<S>>,
    pub(super) layout: Layout,
    /// Runs after each start of a node.
    prepare: fn(&Shards<S>),
    founders: usize,
    ports: Ports,
    directory: TempDir,
}

impl StateMachine for Text {
    type Command = String;
    type Answer = usize;

    fn apply(&mut self, more: String) -> usize {
        assert!(more != "poison", "no poison");
        if more.is_empty() {
            self.0.clear();
        }
        self.0.push_str(&more);
        self.0.len()
    }
}

impl Query<Text> for Length {
    const NAME: &str = "length";
    type Answer = usize;

    fn run(self, text: &Text) -> usize {
        text.0.len()
    }
}

impl Cluster {
    pub(super) async fn new(founders: usize, layout: Layout) -> Self {
        Self::of(founders, layout, Shards::serve::<Length>).await
    }
}

impl<S: Machine> Cluster<S> {
    pub(super) async fn of(founders: usize, layout: Layout, prepare: fn(&Shards<S>)) -> Self {
        let ports = Ports::for_test(16);
        let mut cluster = Self {
            nodes: BTreeMap::new(),
            layout,
            prepare,
            founders,
            ports,
            directory: TempDir::new().unwrap(),
        };
        for node in 1..=founders {
            cluster.start(node).await.unwrap();
        }
        for node in cluster.nodes.values() {
            node.settle().await.unwrap();
        }
        cluster
    }

    pub(super) async fn start(&mut self, node: usize) -> Result<(), StartError> {
        self.start_with(self.config(node)).await
    }

    pub(super) async fn start_with(&mut self, config: Config) -> Result<(), StartError> {
        let node = usize::try_from(config.node.0).unwrap();
        let shards = Shards::start(config, self.layout, Redb::new()).await?;
        (self.prepare)(&shards);
        self.nodes.insert(node, shards);
        Ok(())
    }

    pub(super) async fn add(&mut self, node: usize) {
        self.start(node).await.unwrap();
        self.nodes[&1].add(NodeId(node as u64), self.ports.addresses()[node]).await.unwrap();
    }

    pub(super) async fn stop(&mut self, node: usize) {
        self.nodes.remove(&node).unwrap().stop().await;
    }

    pub(super) fn config(&self, node: usize) -> Config {
        let addresses = self.ports.addresses();
        let peers = (1..=self.founders).chain([node]).map(|it| (NodeId(it as u64), addresses[it]));
        let mut config =
            Config::new(NodeId(node as u64), self.directory.path().join(node.to_string()), peers);
        config.client_address = Some(addresses[8 + node].to_string());
        config.election_timeout = Duration::from_millis(500)..Duration::from_secs(1);
        config.heartbeat_interval = Duration::from_millis(60);
        config.request_timeout = Duration::from_secs(60);
        config.max_range_bytes = 20_000;
        config.max_range_rate = 5;
        config
    }

    pub(super) fn client_config(&self) -> ClientConfig {
        let mut config =
            ClientConfig::new(self.nodes.keys().map(|node| self.ports.addresses()[8 + node]));
        config.timeout = Duration::from_secs(60);
        config
    }
}

/// Runs `test` as a task, which needs its futures to be `Send`, and ends it if it hangs.
pub(super) fn run(test: impl Future<Output = ()> + Send + 'static) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let bounded = async { tokio::time::timeout(Duration::from_secs(150), test).await };
    runtime.block_on(runtime.spawn(bounded)).unwrap().expect("the test hangs");
}

pub(super) async fn pause() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}
