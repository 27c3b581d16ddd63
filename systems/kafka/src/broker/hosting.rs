//! Makes the replicas, the directories and the peers of this broker match the topology.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Broker;
use crate::catalog::{LogId, Topology};
use crate::partition::{Partition, keep_running};

/// Ends after the broker has begun to stop, once all logs are closed.
pub(super) async fn run(broker: Arc<Broker>) {
    let mut tasks = JoinSet::new();
    let mut topology = broker.topology();
    // These topics were deleted while the broker was down.
    for id in stored_logs(&broker).into_iter().filter(|id| is_deleted(&topology, *id)) {
        tasks.spawn(remove_if_deleted(Arc::clone(&broker), id));
    }
    let mut last_started = LogId::default();
    let mut peers = BTreeMap::new();
    loop {
        if peers != topology.brokers {
            peers.clone_from(&topology.brokers);
            for (id, addresses) in &peers {
                broker.network.transport().set_peer(*id, &addresses.replication);
            }
        }
        for log in topology.logs_at(broker.id).filter(|log| log.id > last_started) {
            let running = keep_running(Arc::clone(&broker), Arc::clone(log));
            let removing = remove_if_deleted(Arc::clone(&broker), log.id);
            tasks.spawn(async move {
                running.await;
                removing.await;
            });
        }
        last_started = topology.last_log;
        while tasks.try_join_next().is_some() {}
        tokio::select! {
            () = broker.wait_until(|newest| newest.version > topology.version) => {}
            () = broker.stopping() => break,
        }
        topology = broker.topology();
    }
    while tasks.join_next().await.is_some() {}
}

/// Moves the leaders to other brokers before a planned stop, so that no failover is needed.
pub(super) async fn transfer_all(broker: &Broker) {
    let partitions: Vec<_> = broker.partitions.read().values().cloned().collect();
    let transfer = async |partition: &Arc<Partition>| {
        if partition.resign().await {
            // The successor needs answers of this replica until it leads.
            while partition.working_leader().await.is_none_or(|leader| leader == broker.id) {
                sleep(HAND_OVER_POLL).await;
            }
        }
    };
    _ = timeout(broker.options.failure_timeout(), join_all(partitions.iter().map(transfer))).await;
}

fn stored_logs(broker: &Broker) -> BTreeSet<LogId> {
    // A directory that cannot be read is reported by each replica.
    let entries = fs::read_dir(broker.logs_directory()).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok().map(LogId)).collect()
}

async fn remove_if_deleted(broker: Arc<Broker>, id: LogId) {
    if !is_deleted(&broker.topology(), id) {
        return;
    }
    let directory = broker.directory_of(id);
    if let Ok(Err(error)) = broker.offload_files(move || fs::remove_dir_all(directory)).await
        && error.kind() != ErrorKind::NotFound
    {
        broker.report(format_args!("cannot remove {}: {error}", broker.directory_of(id).display()));
    }
}

fn is_deleted(topology: &Topology, id: LogId) -> bool {
    id <= topology.last_log && !topology.logs.contains_key(&id)
}

const HAND_OVER_POLL: Duration = Duration::from_millis(20);
