//! Runs the entry point as a part of a host.

use std::fs::{self, File};
use std::sync::OnceLock;

use quorate::Host;

use crate::adapter::Result;
use crate::arguments::Arguments;

/// Starts the host of this process, after a recovery or a restore if the arguments ask for one.
pub(crate) async fn start(arguments: &Arguments) -> Result {
    let config = arguments.config();
    if arguments.accept_lost_records {
        let name = match &arguments.entry_points[..] {
            [first, _, ..] => first,
            _ => &arguments.part_name,
        };
        Host::builder(config.clone()).recover(None, &[name])?;
    }
    if arguments.recover {
        Host::builder(config.clone()).recover(Some(arguments.node()), &[])?;
    }
    if let Some(backup) = &arguments.restore {
        Host::builder(config.clone()).restore(File::open(backup)?, &[])?;
    }
    if arguments.only_restore {
        return Ok(());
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
        (Some(host), ["add", id, address]) => Ok(Some(host.add(id.parse()?, address).await?)),
        _ => Ok(None),
    }
}

static HOST: OnceLock<Host> = OnceLock::new();
