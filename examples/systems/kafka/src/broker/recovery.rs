//! `--recover`: makes the directory of one survivor the origin of a new cluster.
//!
//! ```text
//! logs-OLD --> logs-recovering --> recover_alone --> Command::Recover --> logs-NEW
//! ```
//!
//! No broker starts while the logs have the middle name, and each step can be repeated.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate::{Node, NodeId, StartError};
use quorate_replication::quorate_wal::Directory;
use quorate_systems::{Failure, Site, check_recovery, say};

use super::hosting::stored_logs;
use super::logs_directory;
use super::startup::open_catalog;
use crate::catalog::{Catalog, Command, LogId, Topology};
use crate::errors::message_of;

pub(crate) async fn recover(mut site: Site) -> Result<(), Failure> {
    let data = site.data.clone();
    let staged = data.join(STAGED);
    let mut former = None;
    if !staged.exists() {
        let logs = match check_recovery(&mut site, "broker", open_catalog).await? {
            Some(identity) => logs_directory(&data, identity.0),
            None => only_logs_directory(&data)?,
        };
        Directory::new(&logs)?;
        rename(&data, &logs, &staged)?;
        former = Some(logs);
    }

    if let Err(error) = quorate::recover_alone(&site.repair_config()) {
        // These errors precede any change, so the broker can still return to its cluster.
        if let (StartError::NoData { .. } | StartError::Open { .. }, Some(logs)) = (&error, former)
        {
            rename(&data, &staged, &logs)?;
        }
        return Err(error.into());
    }

    let stored = stored_logs(&staged)?;
    let host = site.start_host().await?;
    let identity = recover_catalog(&open_catalog(&host).await?, host.node(), stored).await;
    host.stop().await;
    rename(&data, &staged, &logs_directory(&data, identity?))?;
    say("recovered: start this broker without --recover, and then the others with empty \
         directories and --join --bootstrap HOST:PORT");
    Ok(())
}

pub(super) fn check_finished(data: &Path) -> Result<(), Failure> {
    if data.join(STAGED).exists() {
        let data = data.display();
        return Err(format!("the recovery of {data} has not finished: run --recover again").into());
    }
    Ok(())
}

fn only_logs_directory(data: &Path) -> Result<PathBuf, Failure> {
    let mut found = Vec::new();
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("logs-") {
            found.push(entry.path());
        }
    }

    let data = data.display();
    match &found[..] {
        [only] => Ok(only.clone()),
        [] => Err(format!("{data} has no partitions: {AT_THE_SURVIVOR}").into()),
        _ => Err(format!("{data} has several directories logs-*: move the older ones away").into()),
    }
}

/// Prints what may be lost, and returns the new identity.
async fn recover_catalog(
    node: &Node<Catalog>,
    survivor: NodeId,
    stored: BTreeSet<LogId>,
) -> Result<u64, Failure> {
    let topology = |catalog: &Catalog| Arc::<Topology>::clone(&catalog.topology);
    let before = node.read(topology).await?;
    let answer = node.write(Command::Recover { survivor, stored: stored.clone() }).await?;
    if let Some(message) = message_of(&answer) {
        return Err(message.to_string().into());
    }

    for (id, log) in &node.read(topology).await?.logs {
        let remark = match before.logs.get(id) {
            None => "has the messages of a partition whose name is lost",
            Some(_) if !stored.contains(id) => NO_COPY,
            Some(old) if !old.roles.in_sync.contains(&survivor) => {
                "was not in sync here, and may lack messages"
            }
            Some(_) => continue,
        };
        say(format_args!("{log} (directory {}) {remark}", id.0));
    }
    Ok(node.status().await?.identity.ok_or("the cluster has no identity")?.0)
}

fn rename(data: &Path, from: &Path, to: &Path) -> Result<(), Failure> {
    let failed = |error: io::Error| format!("cannot rename {}: {error}", from.display()).into();
    fs::rename(from, to).and_then(|()| File::open(data)?.sync_all()).map_err(failed)
}

pub(super) const REMEDY: &str = "if most brokers have lost their directories for good, stop all \
    brokers, and run the one with the newest data once with --recover";

const AT_THE_SURVIVOR: &str = "run --recover at the broker that still has its data";
const STAGED: &str = "logs-recovering";
const NO_COPY: &str = "has no copy here, and stays without a leader. Once its broker has \
    rejoined, restart it with --take-over. To keep the messages, first put an old copy of that \
    directory in place of the one in its new logs-*";
