//! The subcommands that stand in for `nodetool`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Buf as _;
use quorate_core::NodeId;
use quorate_systems::{Failure, say};
use tokio::time::sleep;

use crate::admin::{Caller, Overview, Request};
use crate::arguments::Tool;
use crate::metadata::{Metadata, Phase, Removal};
use crate::ring::{BUCKET_BITS, BUCKETS};

pub(crate) async fn run(tool: &Tool) -> Result<(), Failure> {
    let caller = Caller::new(tool.at().tls().as_ref())?;
    let host = &tool.at().host;
    let request = match *tool {
        Tool::Status(_) => Request::Status,
        Tool::Cancel(_) => Request::Cancel,
        Tool::Decommission { node, .. } => Request::Decommission(node),
        Tool::Removenode { node, accept_data_loss, .. } => {
            Request::Remove(Removal { id: node, accepts_loss: accept_data_loss })
        }
    };

    let overview = caller.ask(host, &request).await??;
    match *tool {
        Tool::Status(_) | Tool::Cancel(_) => show(&overview),
        Tool::Decommission { node, .. } | Tool::Removenode { node, .. } => {
            wait_for_removal(node, &caller, host, overview).await
        }
    }
}

fn show(overview: &Overview) -> Result<(), Failure> {
    let Overview { metadata, up, remarks } = overview;
    let buckets = count_buckets(metadata)?;
    say(format_args!("--  {:<4}  {:<21}  {:<21}  owns", "id", "clients", "peers"));
    for (id, member) in &metadata.members {
        let liveness = if up.contains(id) { 'U' } else { 'D' };
        let phase = match member.phase {
            Phase::Joining => 'J',
            Phase::Normal => 'N',
            Phase::Leaving | Phase::Dead => 'L',
        };
        let percent = (buckets.get(id).unwrap_or(&0) * 100 + BUCKETS / 2) / BUCKETS;
        say(format_args!(
            "{liveness}{phase}  {:<4x}  {:<21}  {:<21}  {percent:>3}%",
            id.0, member.addresses.clients, member.addresses.peers
        ));
    }

    for remark in remarks {
        say(remark);
    }
    Ok(())
}

/// Returns the buckets of each node, for the greatest replication factor in the schema.
fn count_buckets(metadata: &Metadata) -> Result<BTreeMap<NodeId, u64>, Failure> {
    let factor = metadata.schema.keyspaces().map(|(_, it)| it.factor()).max().unwrap_or(1);
    let mut buckets = BTreeMap::new();
    let mut end = BUCKETS;
    for (mut first_key, replicas) in metadata.ranges(factor)?.into_iter().rev() {
        let start = first_key.try_get_u64().unwrap_or(0) >> BUCKET_BITS;
        for id in replicas {
            *buckets.entry(id).or_default() += end - start;
        }
        end = start;
    }
    Ok(buckets)
}

async fn wait_for_removal(
    id: NodeId,
    caller: &Caller,
    host: &str,
    mut overview: Overview,
) -> Result<(), Failure> {
    let mut printed = Vec::new();
    loop {
        let metadata = &overview.metadata;
        if metadata.has_left(id)? {
            say(format_args!("{id} has left the cluster"));
            return Ok(());
        }

        for remark in overview.remarks.iter().filter(|it| !printed.contains(*it)) {
            say(remark);
        }
        printed.clone_from(&overview.remarks);
        sleep(POLL_INTERVAL).await;
        overview = ask_any(caller, host, metadata).await?;
    }
}

/// Falls back on the other members, because `host` may be the node that leaves.
async fn ask_any(caller: &Caller, host: &str, known: &Metadata) -> Result<Overview, Failure> {
    let others = known.members.values().map(|member| member.addresses.clients.to_string());
    for host in [host.to_owned()].into_iter().chain(others) {
        if let Ok(Ok(overview)) = caller.ask(&host, &Request::Status).await {
            let lineage = &overview.metadata.lineage;
            if lineage.head == known.lineage.head || lineage.follows(known.lineage.head) {
                return Ok(overview);
            }
        }
    }
    Err("no node answers; the move continues once they run: see `status`".into())
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
