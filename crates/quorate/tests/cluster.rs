//! Three nodes in one process, with real sockets, disks and threads.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate::{Config, Node, NodeId, StartError, StateMachine, host, recover_alone};
use quorate_harness::Ports;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

/// How many votes each name has.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Poll(BTreeMap<String, u64>);

impl StateMachine for Poll {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, name: String) -> u64 {
        let votes = self.0.entry(name).or_default();
        *votes += 1;
        *votes
    }
}

#[tokio::test]
async fn votes_are_on_disk_after_a_restart() {
    let (folder, _ports, peers) = place(3);
    for expected in 1..=2 {
        let nodes = start_all(folder.path(), &peers).await;
        let votes = nodes[0].write("tea".to_owned()).await.expect("there is a leader");
        assert_eq!(votes, expected);
        let seen = nodes[2].read(|poll| poll.0["tea"]).await.expect("there is a leader");
        assert_eq!(seen, expected);
        for node in &nodes {
            node.stop().await;
        }
    }
}

#[tokio::test]
async fn one_of_three_folders_becomes_a_new_cluster() {
    let (folder, _ports, peers) = place(3);
    let nodes = start_all(folder.path(), &peers).await;
    assert_eq!(nodes[0].write("tea".to_owned()).await, Ok(1));
    assert!(nodes[1].read(|poll| poll.0["tea"]).await.is_ok());
    let mut config = config(NodeId(2), folder.path(), &peers);
    let running = recover_alone(&config).expect_err("the node is running");
    assert!(matches!(running, StartError::Host(host::StartError::InUse { .. })), "{running}");
    for node in &nodes {
        node.stop().await;
    }
    recover_alone(&config).expect("the node has stopped");
    let alone = Node::<Poll>::start(config.clone()).await.expect("the port is free");
    assert_eq!(alone.write("tea".to_owned()).await, Ok(2));

    // A new machine takes the place of node 3.
    config.node = NodeId(3);
    config.data = folder.path().join("new");
    let empty = recover_alone(&config).expect_err("there is nothing to recover");
    assert!(matches!(empty, StartError::NoData { .. }), "{empty}");
    // It may be restarted before it is added.
    let other = Node::<Poll>::start(config.clone()).await.expect("the port is free");
    tokio::time::sleep(Duration::from_millis(500)).await;
    other.stop().await;
    let other = Node::<Poll>::start(config.clone()).await.expect("the port is free");
    alone.add(NodeId(3), &config.peers[&NodeId(3)]).await.expect("the node runs");
    assert_eq!(other.read(|poll| poll.0["tea"]).await, Ok(2));
    let voters = other.status().await.expect("the node runs").membership.voters;
    assert_eq!(voters.into_iter().collect::<Vec<_>>(), [NodeId(2), NodeId(3)]);
}

/// A node that waits for others has no data that could be recovered.
#[tokio::test]
async fn a_folder_that_was_never_filled_is_not_recovered() {
    let (folder, _ports, peers) = place(3);
    let config = config(NodeId(1), folder.path(), &peers);
    let node = Node::<Poll>::start(config.clone()).await.expect("the port is free");
    node.stop().await;
    let empty = recover_alone(&config).expect_err("the others were never started");
    assert!(matches!(empty, StartError::NoData { .. }), "{empty}");
}

/// Callers repeat `add` for a node that does not start.
#[tokio::test]
async fn abandoned_changes_of_members_leave_room_for_other_requests() {
    let (folder, _ports, peers) = place(2);
    let mut config = config(NodeId(1), folder.path(), &peers[..1]);
    config.max_requests = 1;
    let node = Node::<Poll>::start(config).await.expect("the port is free");
    assert_eq!(node.write("tea".to_owned()).await, Ok(1));
    for _ in 0..3 {
        let added = node.add(NodeId(2), &peers[1].1);
        let ended = tokio::time::timeout(Duration::from_millis(500), added).await;
        assert!(ended.is_err(), "node 2 is not running: {ended:?}");
    }
    assert_eq!(node.write("tea".to_owned()).await, Ok(2));
}

/// Returns an empty folder, and addresses for `count` nodes.
fn place(count: usize) -> (TempDir, Ports, Vec<(NodeId, String)>) {
    let folder = tempfile::tempdir().expect("there is a place for a folder");
    let ports = Ports::for_test(count);
    let addresses = ports.addresses().iter().map(ToString::to_string);
    let peers = (1..).map(NodeId).zip(addresses).collect();
    (folder, ports, peers)
}

async fn start_all(folder: &Path, peers: &[(NodeId, String)]) -> Vec<Node<Poll>> {
    let mut nodes = Vec::new();
    for (id, _) in peers {
        let config = config(*id, folder, peers);
        nodes.push(Node::start(config).await.expect("the ports are free"));
    }
    nodes
}

fn config(id: NodeId, folder: &Path, peers: &[(NodeId, String)]) -> Config {
    let mut config = Config::new(id, folder.join(id.to_string()), peers.to_vec());
    config.election_timeout = Duration::from_millis(200)..Duration::from_millis(400);
    config.heartbeat_interval = Duration::from_millis(50);
    config.request_timeout = Duration::from_secs(60);
    config
}
