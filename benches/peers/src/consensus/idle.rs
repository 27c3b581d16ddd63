//! Idle groups, which only send heartbeats.

use std::time::{Duration, Instant};

use super::{Cluster as _, ours, raft};
use crate::report::Row;

/// Runs `count` groups of three nodes for ten seconds of virtual time. Leaders send a heartbeat
/// every 300 ms.
pub fn row(count: u32) -> Row {
    eprintln!("consensus: idle groups");
    let mut groups: Vec<ours::Nodes> = (0..count).map(|_| ours::Nodes::elect(1, 0)).collect();
    let start = Instant::now();
    groups.iter_mut().for_each(|group| group.idle(TIME));
    let ours = start.elapsed().as_secs_f64() * 1e3;
    drop(groups);
    let mut groups: Vec<raft::Nodes> = (0..count).map(|_| raft::Nodes::elect(1, 0)).collect();
    let start = Instant::now();
    for _ in 0..TIME.as_millis() / 100 {
        groups.iter_mut().for_each(raft::Nodes::tick);
    }
    Row {
        family: "consensus",
        row: format!("{count} idle groups, 10 s"),
        peer: "raft",
        version: "0.7.0",
        unit: "ms",
        ours,
        peer_value: start.elapsed().as_secs_f64() * 1e3,
        spread: None,
        target: Some(20.0),
        note: "ours uses deadlines, theirs a tick every 100 ms; both send the same heartbeats"
            .into(),
    }
}

const TIME: Duration = Duration::from_secs(10);
