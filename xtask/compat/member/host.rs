//! Runs the entry point as a part of a host, which no release has.

use std::fs::{self, File};
use std::sync::OnceLock;

use quorate::{Host, HostConfig};

use crate::adapter::Result;
use crate::arguments::Arguments;

/// Starts the host of this process, after a recovery or a restore if the arguments ask for one.
pub(crate) async fn start(arguments: &Arguments) -> Result {
    let mut config = HostConfig::new(arguments.node(), &arguments.data, arguments.peers());
    config.bootstrap = arguments.bootstrap;
    let part = config.parts.entry(PART.to_owned()).or_default();
    part.accept_lost_records = arguments.accept_lost_records;
    part.data.clone_from(&arguments.part_data);
    part.former_peers = arguments.former_peers.iter().cloned().collect();

    if arguments.recover {
        Host::builder(config.clone()).recover(Some(arguments.node()), &[])?;
    }
    if let Some(backup) = &arguments.restore {
        Host::builder(config.clone()).restore(File::open(backup)?, &[])?;
    }
    HOST.set(Host::start(config).await?).map_err(|_| "a host runs already".into())
}

pub(crate) fn running() -> Option<&'static Host> {
    HOST.get()
}

/// Answers the requests that an operator sends to the host, and not to a handle.
pub(crate) async fn answer(words: &[&str]) -> Result<Option<String>> {
    match (running(), words) {
        (Some(host), ["report"]) => Ok(Some(host.status().await.to_string())),
        (Some(host), ["backup", path @ ..]) => {
            let mut backup = Vec::new();
            host.backup(&mut backup).await?;
            fs::write(path.join(" "), backup)?;
            Ok(Some(String::new()))
        }
        _ => Ok(None),
    }
}

static HOST: OnceLock<Host> = OnceLock::new();

pub(crate) const PART: &str = "table";
