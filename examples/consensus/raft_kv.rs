//! Replicated Log: a replicated map with writes through Raft, linearizable reads at any node, a
//! snapshot, and a restart from the snapshot.
//!
//! Run with `cargo example consensus_raft_kv`.
//!
//! To use this example outside the repository, also copy `examples/shared/cluster.rs`.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::Duration;

use quorate_consensus::raft::{Config, Delivery, ReadPolicy};
use quorate_consensus::{Membership, NodeId, Payload};
use quorate_examples::cluster::Cluster;

/// The replicated state of each node.
type Map = BTreeMap<String, String>;

fn main() -> Result<(), Box<dyn Error>> {
    let founders = Membership::of((1..=3).map(NodeId));
    let mut cluster = Cluster::default();
    for id in founders.nodes() {
        let mut config = Config::new(id);
        config.trailing_entries = 0;
        cluster.start(config, &founders);
    }
    let mut maps = BTreeMap::from([1, 2, 3].map(|id| (NodeId(id), Map::new())));
    cluster.wait(Duration::from_secs(3));
    let leader = cluster.leader().ok_or("there is no leader")?;

    for change in ["x=1", "y=2", "x=3"] {
        cluster.with(leader, |raft, now| raft.propose(now, change.into()))?;
    }
    cluster.settle();
    // Any node can answer a linearizable read, after it has applied all entries committed so far.
    let reader = NodeId(1 + leader.0 % 3);
    cluster.with(reader, |raft, now| raft.read(now, ReadPolicy::Index))?;
    cluster.settle();
    apply(&mut cluster, &mut maps);
    println!("{reader} reads x={}", maps[&reader]["x"]);
    assert_eq!(maps[&reader]["x"], "3");

    // A snapshot of the map replaces the log of this node. A restart begins with the snapshot.
    let state: String =
        maps[&reader].iter().map(|(key, value)| format!("{key}={value}\n")).collect();
    let status = cluster.with(reader, |raft, now| {
        raft.begin_snapshot(raft.status().last_delivered)?;
        raft.write_snapshot(now, state.into(), true)?;
        Ok::<_, quorate_consensus::raft::SnapshotError>(raft.status())
    })?;
    println!("{reader} no longer needs the entries up to {}", status.start_index);
    cluster.settle();
    maps.insert(reader, Map::new());
    cluster.restart(reader);
    cluster.settle();
    apply(&mut cluster, &mut maps);
    println!("{reader} has {:?} after a restart", maps[&reader]);
    assert_eq!(maps[&reader], maps[&leader]);
    Ok(())
}

/// Applies the deliveries of each node to its map.
fn apply(cluster: &mut Cluster, maps: &mut BTreeMap<NodeId, Map>) {
    while let Some((id, delivery)) = cluster.delivered.pop_front() {
        let map = maps.entry(id).or_default();
        match delivery {
            Delivery::Committed(entries) => {
                for entry in entries {
                    if let Payload::Data(data) = entry.payload {
                        insert(map, &data);
                    }
                }
            }
            // The snapshot is small, and is delivered in one piece.
            Delivery::Snapshot { data, .. } => insert(map, &data),
            Delivery::Read { .. } | Delivery::Transferred { .. } => {}
        }
    }
}

fn insert(map: &mut Map, changes: &[u8]) {
    for line in String::from_utf8_lossy(changes).lines() {
        if let Some((key, value)) = line.split_once('=') {
            map.insert(key.to_owned(), value.to_owned());
        }
    }
}
