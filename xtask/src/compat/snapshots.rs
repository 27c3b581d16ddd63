//! Makes the nodes of a released cluster take snapshots. No release has a setting for that, so this
//! writes filler until the log is long enough.

use std::time::Duration;

use quorate_harness::wait;

use super::cluster::Cluster;
use super::contents::KV_FILLER;
use super::entry_point::{KV, Kind, REPLICA};

/// Returns once every running node has a snapshot of the keys so far. Leaves no further key.
pub(super) fn provoke(cluster: &Cluster<'_>) -> Result<(), String> {
    match cluster.entry_point.kind {
        Kind::Raft => fill_until_status_has_snapshot(cluster),
        Kind::Hosted => fill_until_first_segment_is_removed(cluster),
        // Their `fill` returns after a split.
        Kind::Shards => cluster.insist(&["fill"]).map(drop),
        Kind::Database | Kind::Local => Ok(()),
    }
}

fn fill_until_status_has_snapshot(cluster: &Cluster<'_>) -> Result<(), String> {
    let is_kv = cluster.entry_point == KV;
    let fill: &[&str] = if is_kv {
        &["load", "--clients=1", "--keys=1", "--writes=4", "--value-bytes=250000"]
    } else {
        &["fill"]
    };

    let committed = cluster.commit_index()?;
    let mut fills = 0;
    for node in cluster.nodes() {
        while cluster.wait_for(node, "answers", |_| true)?.snapshot_index < committed {
            if fills == FILLS_MAX {
                return Err(format!("n{node} takes no snapshot"));
            }
            cluster.insist(fill)?;
            fills += 1;
        }
    }

    if is_kv {
        cluster.insist(&["delete", KV_FILLER])?;
    }
    Ok(())
}

/// A hosted core reports no snapshots, but it removes a segment only if later records replace it.
fn fill_until_first_segment_is_removed(cluster: &Cluster<'_>) -> Result<(), String> {
    let log = if cluster.entry_point == REPLICA { "log" } else { "." };
    let has_first_segment =
        |node: &u64| cluster.part_data(*node).join(log).join(FIRST_SEGMENT).exists();

    for _ in 0..FILLS_MAX {
        for node in cluster.nodes() {
            cluster.retry(|| cluster.request(node, &["fill"]))?;
        }
        if !cluster.nodes().iter().any(has_first_segment) {
            return Ok(());
        }
        wait::pause(PAUSE);
    }
    Err("a node keeps the first segment of its log".to_owned())
}

const FIRST_SEGMENT: &str = "00000000000000000001.wal";

/// Several times as many as any entry point needs.
const FILLS_MAX: usize = 1000;

/// A hosted core may remove segments only every 10 s. Without a pause, its log would grow
/// needlessly meanwhile.
const PAUSE: Duration = Duration::from_secs(1);
