//! The commands `ranges` and `skip --range`, for a sharded cluster.

use bytesize::ByteSize;
use quorate::{ClientError, Index, NodeId};
use quorate_shards::{Client, HaltedReplica, RangeId, RangeStatus};
use serde_json::{Value, json};

use crate::arguments::Cluster;
use crate::hosts::Hosts;
use crate::report::{Outcome, Report, table};
use crate::status::or_dash;

/// Returns a client of the sharded part at the addresses.
pub(crate) async fn sharded(cluster: &Cluster) -> Outcome<Client<()>> {
    let config = Hosts::connect(cluster).await?.sharded_part().await?;
    Ok(Client::new(config)?)
}

pub(crate) async fn list(client: Client<()>) -> Outcome {
    let ranges = client.range_statuses().await?;

    let headings = ["RANGE", "NODES", "LEADER", "SIZE", "REQUESTS/S", "LAG", "STATE", "FIRST KEY"];
    let mut rows = vec![headings.map(str::to_owned)];
    rows.extend(ranges.iter().map(row_of));

    let mut lines = vec![table(&rows)];
    for RangeStatus { range, halted, .. } in &ranges {
        lines.extend(halted.iter().map(|replica| describe_halt(range.id, replica)));
    }

    let is_good = ranges.iter().all(|range| range.degraded.is_empty() && range.halted.is_empty());
    let json = json!({ "ranges": Vec::from_iter(ranges.iter().map(json_of)) });
    Ok(Report { text: lines.join("\n"), json, is_good })
}

pub(crate) async fn skip(client: Client<()>, range: u64, index: u64, is_forced: bool) -> Outcome {
    let skipped = if is_forced {
        client.force_skip(RangeId(range), Index(index)).await
    } else {
        client.skip(RangeId(range), Index(index)).await
    };
    let hanging = match skipped {
        Err(ClientError::Unknown) => return Err(NOT_YET.into()),
        result => result?,
    };
    let text = if hanging.is_empty() {
        format!("range {range} has passed entry {index}")
    } else {
        format!("the skip is noted: kill and start {}, where `apply` hangs", names(&hanging))
    };
    Ok(Report::good(text, json!({ "range": range, "index": index, "restart": hanging })))
}

fn row_of(status: &RangeStatus) -> [String; 8] {
    let state = if !status.halted.is_empty() {
        "halted".to_owned()
    } else if !status.degraded.is_empty() {
        format!("degraded:{}", names(&status.degraded))
    } else if status.leader.is_none() {
        "no leader known".to_owned()
    } else if status.range.is_changing {
        "changing".to_owned()
    } else {
        "ok".to_owned()
    };

    let start = &status.range.keys.start;
    let (shown, rest) = start.split_at(start.len().min(KEY_BYTES_SHOWN));
    [
        status.range.id.0.to_string(),
        names(&status.range.nodes),
        or_dash(status.leader),
        or_dash(status.bytes.map(ByteSize)),
        status.load.to_string(),
        status.lag.to_string(),
        state,
        format!("\"{}\"{}", escaped(shown), if rest.is_empty() { "" } else { ".." }),
    ]
}

fn describe_halt(range: RangeId, replica: &HaltedReplica) -> String {
    let HaltedReplica { node, index, key, reason, .. } = replica;
    let key = key.as_deref().map(|key| format!(", key \"{}\"", escaped(key))).unwrap_or_default();
    format!("range {} on {node}, entry {index}{key}: {}", range.0, reason.replace('\n', " "))
}

fn json_of(status: &RangeStatus) -> Value {
    let halted = status.halted.iter().map(|HaltedReplica { node, index, key, reason, .. }| {
        let key = key.as_deref().map(escaped);
        json!({ "node": node, "index": index, "key": key, "reason": reason })
    });
    json!({
        "range": status.range.id.0,
        "start": escaped(&status.range.keys.start),
        "end": status.range.keys.end.as_deref().map(escaped),
        "nodes": status.range.nodes,
        "is_changing": status.range.is_changing,
        "leader": status.leader,
        "bytes": status.bytes,
        "load": status.load,
        "lag": status.lag,
        "degraded": status.degraded,
        "halted": Vec::from_iter(halted),
    })
}

fn escaped(key: &[u8]) -> String {
    key.escape_ascii().to_string()
}

fn names(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::to_string)).join(",")
}

const KEY_BYTES_SHOWN: usize = 32;

const NOT_YET: &str = "the range has not continued yet. It needs a majority of its nodes, or waits \
                       for a snapshot from a replica that applied the entry: see `quorate ranges`";
