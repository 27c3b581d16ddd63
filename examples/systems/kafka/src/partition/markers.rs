//! Ends transactions in a partition. The leader follows the decisions in the catalog, and
//! appends them as markers. `quorate_transactions::streams` describes the protocol.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use quorate_replication::Generation;
use quorate_transactions::Decision;
use quorate_transactions::streams::Serial;
use tokio::sync::watch::Receiver;
use tokio::time::timeout;

use super::{Partition, View};
use crate::broker::Broker;
use crate::catalog::{Catalog, Command, Confirmation, LogId, TransactionChange};
use crate::clock::wall_millis;
use crate::errors::{Error, Result};

/// Appends each marker as soon as its transaction is decided.
pub(super) async fn write_all(
    broker: &Broker,
    partition: &Partition,
    mut watch: Receiver<View>,
) -> Infallible {
    loop {
        let has_work = |view: &View| view.leadership.is_ok() && view.last_opened.is_some();
        let Ok(seen) = watch.wait_for(has_work).await.map(|view| *view) else {
            pending::<!>().await
        };

        // A further transaction, or a new generation, changes the list to wait for.
        let is_outdated =
            |view: &View| view.last_opened > seen.last_opened || view.generation != seen.generation;
        let outcome = tokio::select! {
            outcome = write_next(broker, partition) => outcome,
            _ = watch.wait_for(is_outdated) => Ok(()),
        };
        if outcome.is_err() {
            broker.next_tick().await;
        }
    }
}

/// Waits until the markers of all transactions that were decided before this call are committed.
/// Returns the generation in which this replica has led meanwhile.
pub(crate) async fn settle(broker: &Broker, partition: &Partition) -> Result<Generation> {
    let generation = partition.leader_view()?.generation;
    let log = partition.log.id;
    let settling = async {
        let open = partition.lead(|leader, _| Ok(leader.open_transactions())).await?;
        let reading = broker.node.read(move |catalog| decisions(catalog, log, &open));
        let decided = reading.await.map_err(|_| Error::CoordinatorNotAvailable)?;

        let last = partition.lead(move |leader, out| leader.append_markers(out, &decided)).await?;
        partition.wait_for_commit(generation, last).await
    };

    let outcome = timeout(broker.options.failure_timeout(), settling).await;
    outcome.unwrap_or(Err(Error::RequestTimedOut)).map(|_| generation)
}

/// Confirms the markers of this broker's leaders. At the controller, also aborts the overdue
/// transactions. The next tick repeats any change that fails.
pub(crate) async fn finish_transactions(broker: Arc<Broker>) {
    loop {
        broker.next_tick().await;

        let at = wall_millis().cast_unsigned();
        let has_overdue = move |catalog: &Catalog| catalog.transactions.coordinator.has_overdue(at);
        if broker.controller_term().is_some()
            && matches!(broker.node.read_stale(Duration::MAX, has_overdue).await, Ok(true))
        {
            _ = broker.node.write(Command::Transaction(TransactionChange::Expire { at })).await;
        }

        let confirmations = confirmations(&broker).await;
        if !confirmations.is_empty() {
            let change = TransactionChange::Confirm(confirmations);
            _ = broker.node.write(Command::Transaction(change)).await;
        }
    }
}

async fn write_next(broker: &Broker, partition: &Partition) -> Result<()> {
    let log = partition.log.id;
    let open = partition.lead(|leader, _| Ok(leader.open_transactions())).await?;
    if open.is_empty() {
        return pending().await;
    }

    let waiting = broker.node.wait_for(move |catalog| {
        Some(decisions(catalog, log, &open)).filter(|decided| !decided.is_empty())
    });
    let decided = waiting.await.map_err(|_| Error::CoordinatorNotAvailable)?;
    partition.lead(move |leader, output| leader.append_markers(output, &decided)).await?;
    Ok(())
}

fn decisions(catalog: &Catalog, log: LogId, open: &[Serial]) -> Vec<(Serial, Decision)> {
    let coordinator = &catalog.transactions.coordinator;
    open.iter().filter_map(|&serial| Some((serial, coordinator.decision(log.0, serial)?))).collect()
}

async fn confirmations(broker: &Broker) -> Vec<Confirmation> {
    let reading = broker.node.read_stale(Duration::MAX, |catalog| {
        let coordinator = &catalog.transactions.coordinator;
        let share = SERIALS_MAX / coordinator.unconfirmed().count().max(1);
        let mut unconfirmed = Vec::new();
        for (log, serials) in coordinator.unconfirmed() {
            unconfirmed.push((LogId(log), serials.iter().copied().take(share).collect::<Vec<_>>()));
        }
        unconfirmed
    });

    let mut settling = Vec::new();
    for (log, serials) in reading.await.unwrap_or_default() {
        let Some(partition) = broker.partition(log) else { continue };
        settling.push(async move {
            let generation = settle(broker, &partition).await.ok()?;
            Some(Confirmation { log, generation, serials, at: Some(wall_millis().cast_unsigned()) })
        });
    }
    join_all(settling).await.into_iter().flatten().collect()
}

/// This many serials fit into one command of the catalog.
const SERIALS_MAX: usize = 200_000;
