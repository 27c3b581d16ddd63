//! The checks after each fault.

use futures::future::try_join_all;
use quorate::{NodeId, Right};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::history::{MAX_STEPS, Operation};
use crate::load::Load;
use crate::register::{Command, KEYS, Reading};
use crate::{Outcome, Target};

/// Waits until the cluster has recovered, and ends the window of the history. Fails unless each
/// key accepts a write, the window is linearizable, and all replicas reach its last state.
pub(crate) async fn run(cluster: &mut Cluster, load: &Load) -> Outcome<()> {
    cluster.await_health().await?;
    load.plan.lock().addresses = cluster.client_addresses(&cluster.members());
    load.plan.lock().tallies = cluster.tally_addresses();
    await_progress(cluster, load).await?;

    let _paused = load.gate.write().await;
    let window = load.window.lock().number;
    let seal = |key| load.resident.write(key, Command::Seal { window });
    let seal_all = async |_: &Cluster| Ok(try_join_all((0..KEYS).map(seal)).await?);
    let called = load.now();
    let sealed = cluster.retry("a write of each key", seal_all).await?;
    load.record_all(Operation::Read, called..load.now(), &sealed);
    load.end_window(&sealed).check(MAX_STEPS)?;

    for node in cluster.members() {
        let compare = async |cluster: &Cluster| compare_replicas(cluster, node, &sealed).await;
        cluster.retry("equal replicas", compare).await?;
    }
    if cluster.site.target == Target::Host {
        let check = async |cluster: &Cluster| load.tally.check(&cluster.tally_addresses()).await;
        cluster.retry("an exact tally", check).await?;
    }
    Ok(())
}

async fn await_progress(cluster: &mut Cluster, load: &Load) -> Outcome<()> {
    let before = *load.counts.lock();
    let count = async |_: &Cluster| {
        let now = *load.counts.lock();
        let reads = now.reads - before.reads;
        let writes = now.writes - before.writes;
        if reads.min(writes) < PROGRESS_OPERATIONS {
            return Err(format!("{reads} reads and {writes} writes were answered").into());
        }
        Ok(())
    };
    cluster.retry("the progress of the clients", count).await
}

async fn compare_replicas(cluster: &Cluster, node: NodeId, sealed: &[Reading]) -> Outcome<()> {
    let config = cluster.site.client_config(Right::Reader, &cluster.client_addresses(&[node]));
    let client = Client::new(cluster.site.target, config)?;
    let readings = try_join_all((0..KEYS).map(|key| client.read_replica(key))).await?;
    for (key, (found, expected)) in readings.iter().zip(sealed).enumerate() {
        if found != expected {
            return Err(format!("at {node}, key {key} holds {found}, and not {expected}").into());
        }
    }
    Ok(())
}

/// So many reads, and so many writes, must be answered after each fault.
const PROGRESS_OPERATIONS: u64 = 50;
