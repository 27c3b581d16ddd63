//! Finishes a take-over or a recovery, before the new leader appends anything.
//!
//! The log may have lost its tail, and new messages reuse those offsets. A group that has committed
//! one of them would skip messages, so its offset is lowered to the end of the log.

use std::collections::BTreeSet;
use std::future::pending;

use tokio::sync::watch::Receiver;

use super::{Partition, View};
use crate::broker::{Broker, unavailable};
use crate::catalog::Command;
use crate::errors::Refusal;

/// Returns only if the replica must be opened again without `holds_commits`.
pub(super) async fn finish_all(broker: &Broker, partition: &Partition, mut watch: Receiver<View>) {
    let mut reported = None;
    loop {
        let Ok(view) = watch.wait_for(|view| view.is_taking_over).await.map(|view| *view) else {
            return pending().await;
        };

        // The replacement of a lost marker would wait for replicas that may never return.
        let settings = partition.log.settings;
        let has_too_few = partition.roles().in_sync.len() < settings.min_in_sync;
        if view.first_open.is_some() && settings.holds_commits && has_too_few {
            return;
        }

        if lower_offsets(broker, partition, &view).await.is_ok() {
            let generation = view.generation;
            partition.call(move |_, sequencer, _| sequencer.finish_take_over(generation)).await;
            continue;
        }

        if reported != Some(view.generation) {
            reported = Some(view.generation);
            broker.report(format_args!("{}: {WAITING}", partition.log));
        }
        broker.next_tick().await;
    }
}

async fn lower_offsets(broker: &Broker, partition: &Partition, view: &View) -> Result<(), Refusal> {
    let log = partition.log.id;
    let end = view.high_water_mark();
    let reading = broker.node.read(move |catalog| {
        let ahead = catalog.groups.iter().filter(|(_, group)| group.is_past(log, end));
        let names = ahead.map(|(name, _)| name).chain(catalog.transactions.groups_past(log, end));
        names.cloned().collect::<BTreeSet<_>>()
    });
    let groups = reading.await.map_err(unavailable)?;
    // The command would change nothing.
    if groups.is_empty() && !broker.topology().take_overs.contains(&log) {
        return Ok(());
    }

    let command = Command::FinishTakeOver { log, generation: view.generation, end };
    broker.node.write(command).await.map_err(unavailable)??;

    for group in groups {
        let log = &partition.log;
        broker
            .report(format_args!("{log}: the group {group:?} was past the end, {end}: {LOWERED}"));
    }
    Ok(())
}

const LOWERED: &str = "its offset is lowered, but a consumer that still runs must seek there";

const WAITING: &str =
    "the take-over waits for the catalog, which needs a majority, and room on this disk";
