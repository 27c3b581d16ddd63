//! The program of a child process: one member of a cluster.

use std::num::NonZeroU32;
use std::path::Path;
use std::time::Duration;
use std::{fs, future};

use quorate::crdt::Replicated;
use quorate::{Config, Host, Node, StopError, Tuning};
use quorate_redb::Redb;
use quorate_shards::{Layout, Shards};

use crate::register::{Get, GetKey, Register, Registers};
use crate::{Outcome, Target, heap, tally};

/// Runs a member. Succeeds only if the cluster removes it.
pub(crate) async fn run(target: Target, settings: &Path) -> Outcome<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    heap::publish(settings.with_extension("heap"))?;

    let stopped = match target {
        Target::Node => {
            let mut config = Config::from_file(settings)?;
            tune_node(&mut config);
            let node = Node::start(config).await?;
            node.serve::<GetKey>();
            watch_node(&node).await
        }
        Target::Shards => {
            let mut config = Config::from_file(settings)?;
            tune_shards(&mut config);
            let shards = Shards::<Register>::start(config, Layout::ordered(), store()).await?;
            shards.serve::<Get>();
            shards.stopped().await
        }
        Target::Host => run_host(settings).await?,
    };
    match stopped {
        Err(StopError::Removed) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(()) => Err("the node has stopped without a cause".into()),
    }
}

/// Ends with the first part that fails. The inner result says why a part with Raft has stopped. A
/// removed host never returns, because its operator must stop it.
async fn run_host(settings: &Path) -> Outcome<Result<(), StopError>> {
    let address = fs::read_to_string(settings.with_extension(TALLY_EXTENSION))?.parse()?;
    let host = Host::start(Config::from_file(settings)?).await?;

    // Clients may call a part while the next one replays its log.
    let node = Node::on_with(&host, NODE_PART, tune_node).await?;
    node.serve::<GetKey>();
    let layout = Layout::ordered();
    let shards =
        Shards::<Register>::on_with(&host, SHARDS_PART, layout, store(), tune_shards).await?;
    shards.serve::<Get>();
    let tally = Replicated::on(&host, "tally").await?;

    let stopped = tokio::select! {
        stopped = watch_node(&node) => stopped,
        stopped = shards.stopped() => stopped,
        Err(error) = tally.stopped() => return Err(error.into()),
        Err(error) = tally::serve(address, tally.clone()) => return Err(error),
    };
    if matches!(stopped, Err(StopError::Removed)) {
        future::pending::<()>().await;
    }
    Ok(stopped)
}

async fn watch_node(node: &Node<Registers>) -> Result<(), StopError> {
    let limit_clients = async {
        while node.set_max_clients(MAX_CLIENTS).await.is_err() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::select! {
        stopped = node.stopped() => stopped,
        () = limit_clients => node.stopped().await,
    }
}

const fn tune_node(config: &mut Tuning) {
    config.check_interval = CHECK_INTERVAL;
}

const fn tune_shards(config: &mut Tuning) {
    config.max_range_bytes = MAX_RANGE_BYTES;
    config.replace_after = REPLACE_AFTER;
}

fn store() -> Redb {
    Redb::new().with_cache_bytes(STORE_CACHE_BYTES)
}

pub(crate) const NODE_PART: &str = "node";

pub(crate) const SHARDS_PART: &str = "shards";

/// The extension of a file beside the settings of a host. It has the address of the tally.
pub(crate) const TALLY_EXTENSION: &str = "tally";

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
