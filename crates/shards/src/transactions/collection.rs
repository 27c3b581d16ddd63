//! Collects old versions in the background.

use std::time::Duration;

use futures::future::{AbortHandle, FutureExt as _, abortable};
use quorate_clocks::Timestamp;
use quorate_consensus::raft::Role;
use quorate_core::{Runtime as _, Timer as _};
use quorate_transactions::percolator::{ClientId, Collector, Error};

use super::access::Access;
use super::driver::{Driver, to_error};
use super::{Rows, TransactionsConfig};
use crate::Shards;

/// Ends its task when it is dropped, so that the task does not keep the node running.
#[derive(Debug)]
pub(super) struct Collection(AbortHandle);

impl Collection {
    pub(super) fn spawn(shards: Shards<Rows>, driver: Driver, config: TransactionsConfig) -> Self {
        let runtime = driver.runtime().clone();
        let (task, handle) = abortable(async move {
            loop {
                driver.runtime().sleep((config.retention / 2).max(INTERVAL_MIN)).await;
                let Ok(status) = shards.status().await else { return };
                // Concurrent passes are safe, but one is enough. The next pass repeats a failed
                // one.
                if status.raft.role == Role::Leader {
                    _ = collect(&driver, &config).await;
                }
            }
        });
        runtime.spawn(task.map(drop));
        Self(handle)
    }
}

impl Drop for Collection {
    fn drop(&mut self) {
        self.0.abort();
    }
}

pub(super) async fn collect(
    driver: &Driver,
    config: &TransactionsConfig,
) -> Result<Timestamp, Error> {
    let shards = driver.access.shards().map_err(|error| to_error(&error))?;
    let driver = Driver { access: Access::Placed(shards.clone()), ..driver.clone() };
    let number = driver.runtime().random();
    let mut collector = Collector::begin(
        config.client_config(&driver.access),
        ClientId(number),
        driver.runtime().now(),
        config.retention,
    );

    let horizon = driver.run(&mut collector, Collector::poll_answer).await?;
    driver.time.publish_horizon(horizon).await.map_err(|error| to_error(&error))?;
    Ok(horizon)
}

const INTERVAL_MIN: Duration = Duration::from_millis(100);
