//! Starts a new cluster from a backup, or from the last member of a former one. One member begins
//! as a cluster of one, and adds the others.
//!
//! The host does this for its own backups. A snapshot of `etcdctl` is needed only at the first
//! member, so the others cannot confirm it as hosts do, and this module adds them.

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use quorate::coordination::{Failed, Store};
use quorate::{Config, Node, NodeId};
use quorate_systems::{Failure, Site, System, cannot_restore, check_backup, check_recovery, say};
use quorate_wal::data_dir::DataDir;
use tracing::warn;

use crate::Arguments;
use crate::member::{COMMAND_BYTES_MAX, Member, REQUEST_TIMEOUT};
use crate::services::{members, snapshot};

/// The file of `--restore`.
#[derive(Clone, Copy)]
pub(super) enum Backup<'a> {
    /// Of `quorate backup`.
    OfHosts(&'a Path),
    /// Of `etcdctl snapshot save`.
    Snapshot(&'a Path),
}

impl<'a> Backup<'a> {
    /// Reads all of `file`. Only the member with the lowest id must have a snapshot.
    pub(super) fn check(
        file: &'a Path,
        system: System,
        arguments: &Arguments,
    ) -> Result<Self, Failure> {
        if is_of_hosts(file) {
            check_backup(file, system)?;
            return Ok(Self::OfHosts(file));
        }

        let common = &arguments.common;
        let is_first = common.id == common.peers.iter().map(|(id, _)| *id).min();
        if is_first || file.exists() {
            let verify = || Ok::<_, Failure>(quorate::verify_backup(open_snapshot(file)?)?);
            verify().map_err(|error| cannot_restore(file, &*error))?;
        }
        Ok(Self::Snapshot(file))
    }

    /// Prepares the empty directory of a member.
    pub(super) fn restore(self, site: &mut Site) -> Result<(), Failure> {
        let file = match self {
            Self::OfHosts(file) => return site.restore(file),
            Self::Snapshot(file) => file,
        };
        site.check_empty()?;

        let config = &mut site.config;
        config.founders.clear();
        if config.peers.keys().next() != Some(&config.node) {
            let id = config.node.0;
            warn!("member {id:x} gets the snapshot from the lowest id, which needs --restore too");
            return Ok(());
        }
        restore_snapshot(config, file).map_err(|error| {
            _ = fs::remove_file(config.data.join(MARK));
            cannot_restore(file, &*error)
        })
    }
}

/// Makes the directory of a stopped member the origin of a new cluster.
pub(super) async fn recover(config: &Config) -> Result<(), Failure> {
    let mut as_member = config.clone();
    as_member.founders.clear();
    as_member.creates_directory = false;
    as_member.max_command_bytes = COMMAND_BYTES_MAX;
    as_member.request_timeout = REQUEST_TIMEOUT;
    check_recovery::<Store>(&as_member, "member").await?;

    let mark = config.data.join(MARK);
    DataDir::create(&config.data)?.replace(MARK, b"")?;
    quorate::recover_alone(config).inspect_err(|_| _ = fs::remove_file(&mark))?;
    say("recovered: start this member as usual, and the others with --join and empty directories");
    Ok(())
}

/// After a restore or a recovery, waits until all peers vote. A restart continues this.
pub(super) async fn add_peers(member: &Member, config: &Config) {
    let mark = config.data.join(MARK);
    if !mark.exists() {
        return;
    }
    let name = &member.settings.name;
    warn!("{name}: serves once all --peers have joined with empty directories");
    let additions = config.peers.iter().map(|(id, address)| async move {
        while let Err(error) = add_peer(member.node(), *id, address).await {
            warn!("{name}: cannot add the member {:x} yet: {error}", id.0);
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    join_all(additions).await;
    if let Err(error) = fs::remove_file(&mark) {
        warn!("cannot remove {}: {error}", mark.display());
    }
}

async fn add_peer(node: &Node<Store>, id: NodeId, address: &str) -> Result<(), Failed> {
    if !node.status().await?.membership.contains(id) {
        // The note would send clients to the former cluster.
        node.write(members::forget(id)).await??;
    }
    Ok(node.add(id, address).await?)
}

/// Goes by the first bytes, so that a cut backup is reported as one.
fn is_of_hosts(file: &Path) -> bool {
    let mut head = [0; HOSTS_MAGIC.len()];
    File::open(file).and_then(|mut file| file.read_exact(&mut head)).is_ok() && head == *HOSTS_MAGIC
}

fn open_snapshot(file: &Path) -> Result<impl Read + use<>, Failure> {
    Ok(BufReader::new(snapshot::file::open(File::open(file)?)?))
}

fn restore_snapshot(config: &Config, file: &Path) -> Result<(), Failure> {
    let backup = open_snapshot(file)?;
    DataDir::create(&config.data)?.replace(MARK, b"")?;
    quorate::coordination::restore_with_leases(config, backup)?;
    Ok(())
}

/// See `docs/FORMAT.md`.
const HOSTS_MAGIC: &[u8; 7] = b"QRTHBAK";

/// This file exists until all members of the restored cluster vote.
const MARK: &str = "ADDING_PEERS";
