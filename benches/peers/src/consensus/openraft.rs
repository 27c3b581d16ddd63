//! `openraft`: the nodes call each other, and have their logs in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use openraft::{BasicNode, Config, Raft, SnapshotPolicy};

use crate::adapters::openraft::{Log, Machine, Network, Nodes, Types};

/// Starts three nodes, and returns the leader.
pub async fn elect() -> Raft<Types> {
    let config = Config {
        heartbeat_interval: 150,
        election_timeout_min: 1000,
        election_timeout_max: 2000,
        max_payload_entries: 1024,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    };
    let config = Arc::new(config.validate().expect("the configuration is valid"));
    let nodes = Nodes::default();
    for id in 1..=3 {
        let log = Log::default();
        let machine = Machine::default();
        let node = Raft::new(id, Arc::clone(&config), Network(Arc::clone(&nodes)), log, machine);
        let node = node.await.expect("the node starts");
        nodes.lock().expect("no thread panics while it holds the lock").insert(id, node);
    }
    let first = nodes.lock().expect("no thread panics while it holds the lock")[&1].clone();
    let members: BTreeMap<u64, BasicNode> = (1..=3).map(|id| (id, BasicNode::default())).collect();
    first.initialize(members).await.expect("the node is new");
    let elected = first.wait(None).current_leader(1, "node 1 is the only candidate").await;
    elected.expect("there is no time limit");
    first
}
