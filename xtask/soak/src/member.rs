//! The program of a child process: one member of a cluster.

use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;

use quorate::{Config, Node, StopError};
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};

use crate::register::{Get, GetKey, Register, Registers};
use crate::{Outcome, Target, heap};

/// Runs a member. Succeeds only if the cluster removes it.
pub(crate) async fn run(target: Target, settings: &Path) -> Outcome<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    heap::publish(settings.with_extension("heap"))?;
    let config = Config::from_file(settings)?;
    let stopped = match target {
        Target::Node => run_node(config).await?,
        Target::Shards => run_shards(config).await?,
    };
    match stopped {
        Err(StopError::Removed) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(()) => Err("the node has stopped without a cause".into()),
    }
}

async fn run_node(mut config: Config) -> Outcome<Result<(), StopError>> {
    config.check_interval = CHECK_INTERVAL;
    let node = Node::<Registers>::start(config).await?;
    node.serve::<GetKey>();
    let limit_clients = async {
        while node.set_max_clients(MAX_CLIENTS).await.is_err() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        stopped = node.stopped() => Ok(stopped),
        () = limit_clients => Ok(node.stopped().await),
    }
}

async fn run_shards(mut config: Config) -> Outcome<Result<(), StopError>> {
    config.max_range_bytes = MAX_RANGE_BYTES;
    config.replace_after = REPLACE_AFTER;
    let store = Redb::new().with_cache_bytes(STORE_CACHE_BYTES);
    let shards = Shards::<Register>::start(config, Layout::ordered(), store).await?;
    shards.serve::<Get>();
    Ok(shards.stopped().await)
}

/// The table of clients is full early, so that its growth is no leak and its eviction is tested.
const MAX_CLIENTS: NonZeroU32 = NonZeroU32::new(64).expect("it is not 0");

/// Nodes compare their states many times in a run.
const CHECK_INTERVAL: Duration = Duration::from_secs(20);

/// A range holds about ten of the keys with long values.
const MAX_RANGE_BYTES: usize = 256 << 10;

/// The cache is full early, so that its growth is no leak.
const STORE_CACHE_BYTES: usize = 2 << 20;

/// About half of the outages last longer, and so cause moves.
const REPLACE_AFTER: Duration = Duration::from_secs(4);
