//! Multi-Raft: three nodes run 200 groups, each node on one log. Idle groups sleep.
//!
//! Run with `cargo example consensus_multi_raft`.

use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use quorate_consensus::groups::{self, Groups, ReplicaId};
use quorate_consensus::raft::{Config, Raft};
use quorate_consensus::{Index, Membership, NodeId};
use quorate_raft_store::GroupStore;
use quorate_transport::{Driver, Handle, Network, Timer as _, Tokio, drive};

type Node = Handle<Groups, ()>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let directory = tempfile::tempdir()?;
    let network = Network::new();
    let mut nodes = Vec::new();
    let mut stores = Vec::new();
    for node in 1..=3 {
        let path = directory.path().join(node.to_string());
        let (store, _) = GroupStore::open(path, Default::default())?;
        nodes.push(start(node, store.clone(), &network)?);
        stores.push(store);
    }
    wait_for_sleep(&nodes).await?;
    println!("{GROUPS} groups have elected their leaders, and sleep");

    let syncs_before = stores[0].wal().stats().syncs;
    let mut writes = 0;
    for node in &nodes {
        let propose = node.with(|groups, _, now| {
            let replicas = Vec::from_iter(groups.iter().map(|(replica, _)| replica));
            // Followers refuse the proposal.
            let propose = |replica| groups.get_mut(now, replica)?.propose(now, "x=1".into()).ok();
            replicas.into_iter().filter_map(propose).count()
        });
        writes += propose?.await?;
    }
    wait_for_sleep(&nodes).await?;
    let syncs = stores[0].wal().stats().syncs - syncs_before;
    println!("{writes} groups have committed a write, with {syncs} syncs on n1");
    Ok(())
}

fn start(node: u32, store: GroupStore, network: &Network) -> Result<Node, Box<dyn Error>> {
    let seed = || RandomState::new().hash_one(node);
    let now = Tokio.now();
    // book: multi-raft
    let mut groups = Groups::new(groups::Config::new(node), seed(), now);
    for number in 0..GROUPS {
        let config = Config::new(ReplicaId { node, number }.member());
        let members = [1, 2, 3].map(|node| ReplicaId { node, number }.member());
        let raft = match store.restore(config.clone(), Index::ZERO, seed(), now)? {
            Some(raft) => raft,
            None => Raft::new(config, Membership::of(members), seed(), now)?,
        };
        groups.insert(now, raft);
    }
    // An `Application` in place of `()` would get the committed entries.
    let (driver, handle) = Driver::new(groups, (), 16);
    tokio::spawn(drive(driver, network.join(NodeId(node.into())), store, Tokio));
    // book: end
    Ok(handle)
}

/// A group sleeps only when all of its entries are committed.
async fn wait_for_sleep(nodes: &[Node]) -> Result<(), Box<dyn Error>> {
    for node in nodes {
        loop {
            tokio::time::sleep(Duration::from_millis(50)).await;
            let stats = node.with(|groups, _, _| groups.stats())?.await?;
            if stats.sleeping == stats.replicas {
                break;
            }
        }
    }
    Ok(())
}

const GROUPS: u32 = 200;
