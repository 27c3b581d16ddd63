//! The commands `found`, `recover` and `skip`, which change the directory of a stopped node.

use std::time::Duration;

use futures::future::join_all;
use quorate::{Config, Index, found_alone, recover_alone, skip_entry};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::report::{Outcome, Report, spinner};

pub(crate) fn found(config: &Config) -> Outcome {
    found_alone(config)?;
    Ok(alone(config))
}

pub(crate) async fn recover(config: &Config, is_forced: bool, code: Option<&str>) -> Outcome {
    if quorate::internal::is_sharded(config)? {
        return crate::recovery::alone(config, is_forced, code).await;
    }

    if !is_forced {
        check_peers_stopped(config).await?;
    }
    let _spinner = spinner("reading the log".to_owned());
    recover_alone(config)?;
    Ok(alone(config))
}

pub(crate) fn skip(config: &Config, index: u64) -> Outcome {
    let _spinner = spinner("reading the log".to_owned());
    skip_entry(config, Index(index))?;
    let text = format!("{} skips entry {index} once you have run this on most voters", config.node);
    Ok(Report::good(text, json_of(config)))
}

/// Fails if another node accepts a connection. Its cluster may work, and have newer writes.
pub(crate) async fn check_peers_stopped(config: &Config) -> Outcome<()> {
    let peers = config.peers.iter().filter(|(node, _)| **node != config.node);
    let probes = peers.map(async |(node, addresses)| answers(addresses).await.then_some(node));
    let running: Vec<String> =
        join_all(probes).await.into_iter().flatten().map(ToString::to_string).collect();

    if running.is_empty() {
        return Ok(());
    }
    let reason = format!(
        "these nodes still answer: {}. If their cluster works, start {} with an empty directory, \
         and they rebuild it. Otherwise stop them first, or pass --force",
        running.join(", "),
        config.node
    );
    Err(reason.into())
}

/// `addresses` may be a list with commas.
async fn answers(addresses: &str) -> bool {
    let connect =
        |address: &str| timeout(CONNECT_TIMEOUT, TcpStream::connect(address.trim().to_owned()));
    let outcomes = join_all(addresses.split(',').map(connect)).await;
    outcomes.iter().any(|outcome| matches!(outcome, Ok(Ok(_))))
}

fn alone(config: &Config) -> Report {
    let directory = config.data.display();
    let text = format!("{} in {directory} is a cluster of one. {NEXT_STEPS}", config.node);
    Report::good(text, json_of(config))
}

fn json_of(config: &Config) -> Value {
    json!({ "node": config.node, "directory": config.data.to_string_lossy() })
}

pub(crate) const NEXT_STEPS: &str =
    "Start it, start the others with empty directories and `founders = []`, and `add` them";

/// Enough for a lookup and a slow link. A machine that is gone costs this time.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
