//! Majority Quorum with zones: every commit is in two data centers. When the smaller one is lost,
//! writes wait until the operator lowers the number of zones.
//!
//! Run with `cargo run --example consensus_zones`.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use quorate_consensus::raft::Config;
use quorate_consensus::{Index, Membership, NodeId};
use quorate_examples::cluster::Cluster;

fn main() -> Result<(), Box<dyn Error>> {
    let zones = BTreeMap::from([(LEADER, WEST), (NodeId(2), WEST), (NodeId(3), EAST)]);
    let founders = Membership::of(zones.keys().copied());
    let mut cluster = Cluster::default();
    for id in founders.nodes() {
        let mut config = Config::new(id);
        config.zones = zones.clone();
        config.min_zones = 2;
        cluster.start(config, &founders);
    }
    cluster.with(LEADER, |raft, now| raft.campaign(now));
    cluster.settle();

    let first = cluster.with(LEADER, |raft, now| raft.propose(now, "x=1".into()))?;
    assert!(report("both zones work", &mut cluster, first));

    cluster.remove(NodeId(3));
    let second = cluster.with(LEADER, |raft, now| raft.propose(now, "x=2".into()))?;
    assert!(!report("the east is lost", &mut cluster, second));

    // The next leader uses its own values, so all nodes get them.
    for id in [LEADER, NodeId(2)] {
        cluster.with(id, |raft, now| raft.set_zones(now, zones.clone(), 1))?;
    }
    assert!(report("min_zones is 1", &mut cluster, second));
    Ok(())
}

/// Waits for five seconds. Prints and returns whether the entry at `index` is then committed.
fn report(situation: &str, cluster: &mut Cluster, index: Index) -> bool {
    cluster.wait(Duration::from_secs(5));
    assert_eq!(cluster.leader(), Some(LEADER), "a leader needs no second zone");
    let is_committed = index <= cluster.with(LEADER, |raft, _| raft.status().commit_index);
    let state = if is_committed { "is committed" } else { "waits" };
    println!("{situation:<18}{LEADER} leads, entry {index} {state}");
    is_committed
}

const LEADER: NodeId = NodeId(1);
const WEST: u32 = 1;
const EAST: u32 = 2;
