//! `Running` with a core and a storage that its crate does not know.

use std::time::Duration;

use quorate::crdt::Replicated;
use quorate::host::{Config, StartError};
use quorate::{Node, NodeId, Running, StateMachine};
use quorate_consensus::raft::{self, Raft};
use quorate_consensus::{Index, Membership};
use quorate_harness::Ports;
use quorate_raft_store::RaftStore;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

async fn start_raft(config: Config) -> Result<Running<Raft, ()>, StartError> {
    Running::start_on(
        config,
        "raft",
        |data| Ok(RaftStore::open_marked(data, quorate_wal::Config::default())?.0),
        |boot| {
            let config = raft::Config::new(boot.config.node);
            let founders = Membership::of(boot.config.peers.into_keys());
            let raft = if boot.records.is_empty() {
                Raft::new(config, founders, boot.seed, boot.now)?
            } else {
                Raft::restore(config, boot.records, Default::default(), boot.seed, boot.now)?
            };
            Ok((raft, ()))
        },
    )
    .await
}

#[tokio::test]
async fn a_bare_raft_runs_on_its_own_storage_and_continues_after_a_restart() {
    let root = tempfile::tempdir().unwrap();
    let ports = Ports::for_test(2);
    let config = |id: u64| {
        let peers = (1..).map(NodeId).zip(ports.addresses());
        Config::new(NodeId(id), root.path().join(id.to_string()), peers)
    };
    let mut delivered = Index(0);
    for _ in 0..2 {
        let nodes = tokio::try_join!(start_raft(config(1)), start_raft(config(2))).unwrap();
        // Each new leader commits one entry.
        let before = delivered;
        let progress = async {
            while delivered <= before {
                sleep(Duration::from_millis(10)).await;
                delivered = nodes.0.with(|raft, (), _| raft.status().last_delivered).await.unwrap();
            }
        };
        timeout(Duration::from_secs(60), progress).await.unwrap();
    }
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Nothing;

impl StateMachine for Nothing {
    type Command = ();
    type Answer = ();

    fn apply(&mut self, (): ()) {}
}

#[tokio::test]
async fn a_node_and_a_hosted_core_refuse_each_others_directory() {
    let root = tempfile::tempdir().unwrap();
    let peers = [(NodeId(1), "127.0.0.1:0")];
    let node = |name| {
        Node::<Nothing>::start(quorate::Config::new(NodeId(1), root.path().join(name), peers))
    };
    let hosted = |name| Replicated::start(Config::new(NodeId(1), root.path().join(name), peers));
    node("node").await.unwrap().stop().await;
    hosted("hosted").await.unwrap().stop().await;
    let error = node("hosted").await.unwrap_err().to_string();
    assert!(error.contains("has the data of a `replicated`"), "{error}");
    assert!(matches!(hosted("node").await, Err(StartError::Part { .. })));
}
