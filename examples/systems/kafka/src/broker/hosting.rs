//! Makes the replicas, the directories and the peers of this broker match the topology.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_replication::quorate_wal::Directory;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::Broker;
use crate::catalog::LogId;
use crate::partition::{Partition, keep_running};

/// Ends after the broker has begun to stop, once all logs are closed.
pub(super) async fn run(broker: Arc<Broker>) {
    let mut tasks = JoinSet::new();
    let mut topology = broker.topology();
    // Each directory has one task, so a replica that returns waits for the deletion of its files.
    let mut hosted = BTreeSet::new();
    // These replicas may have moved, or been deleted, while the broker was down. A directory that
    // cannot be read is reported by each replica.
    let mut stored = stored_logs(&broker.logs_directory()).unwrap_or_default();
    stored.retain(|id| *id <= topology.last_log);
    let trash = broker.data.join(TRASH);
    // A crash may have interrupted a deletion.
    _ = broker.offload_files(move || fs::remove_dir_all(trash)).await;

    let mut peers = BTreeMap::new();
    loop {
        if peers != topology.brokers {
            for id in peers.keys().filter(|id| !topology.brokers.contains_key(id)) {
                broker.part.remove_peer(broker.network.transport(), *id);
            }
            peers.clone_from(&topology.brokers);
            for (id, addresses) in &peers {
                broker.part.set_peer(broker.network.transport(), *id, &addresses.replication);
            }
        }

        for id in topology.logs_at(broker.id).map(|log| log.id).chain(std::mem::take(&mut stored)) {
            if hosted.insert(id) {
                tasks.spawn(host(Arc::clone(&broker), id));
            }
        }
        tokio::select! {
            biased;
            () = broker.stopping() => break,
            Some(Ok(id)) = tasks.join_next() => {
                hosted.remove(&id);
            }
            () = broker.wait_until(|newest| newest.version > topology.version) => {}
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

pub(super) fn stored_logs(directory: &Path) -> io::Result<BTreeSet<LogId>> {
    let mut logs = BTreeSet::new();
    for entry in fs::read_dir(directory)? {
        logs.extend(entry?.file_name().to_string_lossy().parse().map(LogId));
    }
    Ok(logs)
}

/// Runs the replica `id` while it belongs here, and then deletes it. Returns `id`.
async fn host(broker: Arc<Broker>, id: LogId) -> LogId {
    if let Some(log) = broker.topology().log_at(broker.id, id).cloned() {
        keep_running(Arc::clone(&broker), log).await;
    }

    // The replica may have moved back, and have learned that from its peers before the catalog.
    let refreshing = async {
        while broker.topology().logs.contains_key(&id) && broker.refresh().await.is_err() {
            broker.next_tick().await;
        }
    };
    tokio::select! {
        biased;
        () = broker.stopping() => return id,
        () = refreshing => {}
    }

    if broker.topology().log_at(broker.id, id).is_none() {
        remove_directory(&broker, id).await;
    }
    id
}

async fn remove_directory(broker: &Broker, id: LogId) {
    let directory = broker.directory_of(id);
    let trash = broker.data.join(TRASH);
    let remove = move || {
        // A replica that returns must not find half of its files. But a full disk may refuse the
        // renaming, and needs the deletion most.
        let renamed = trash.join(id.0.to_string());
        match Directory::new(&trash).and_then(|_| fs::rename(&directory, &renamed)) {
            Ok(()) => {
                // Else a power failure could undo the renaming, but not the deletions.
                _ = File::open(directory.parent().unwrap_or(&trash)).and_then(|it| it.sync_all());
                fs::remove_dir_all(renamed)
            }
            Err(_) => fs::remove_dir_all(directory),
        }
    };
    if let Ok(Err(error)) = broker.offload_files(remove).await
        && error.kind() != ErrorKind::NotFound
    {
        broker.report(format_args!("cannot remove {}: {error}", broker.directory_of(id).display()));
    }
}

const TRASH: &str = "deleted-logs";
const HAND_OVER_POLL: Duration = Duration::from_millis(20);
