//! Starts a new cluster from a backup, or from the last member of a former one. One member begins
//! as a cluster of one, and adds the others.
//!
//! The host does this for its own backups. A snapshot of `etcdctl` is needed only at the first
//! member, so the others cannot confirm it as hosts do, and this module adds them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use quorate::coordination::{ConsistentCore, Failed, Store};
use quorate::host::Founding;
use quorate::{Host, Node, NodeId};
use quorate_systems::{Failure, Site, System, cannot_restore, check_backup, check_recovery, say};
use quorate_wal::data_dir::DataDir;
use tracing::warn;

use crate::Arguments;
use crate::member::{Member, PART};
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
        config.founding = Founding::Never;
        if config.peers.keys().next() != Some(&config.node) {
            let id = config.node.0;
            warn!("member {id:x} gets the snapshot from the lowest id, which needs --restore too");
            return Ok(());
        }
        restore_snapshot(site, file).map_err(|error| {
            _ = fs::remove_file(site.data.join(MARK));
            cannot_restore(file, &*error)
        })
    }
}

/// Makes the directory of a stopped member the origin of a new cluster.
pub(super) async fn recover(site: &mut Site) -> Result<(), Failure> {
    let open = async |host: &Host| Ok(ConsistentCore::on(host, PART).await?.node().clone());
    check_recovery(site, "member", open).await?;

    let mark = site.data.join(MARK);
    DataDir::create(&site.data)?.replace(MARK, b"")?;
    quorate::recover_alone(&site.repair_config()).inspect_err(|_| _ = fs::remove_file(&mark))?;
    say("recovered: start this member as usual, and the others with --join and empty directories");
    Ok(())
}

/// After a restore or a recovery, waits until all peers vote. A restart continues this.
pub(super) async fn add_peers(member: &Member, data: &Path, peers: &BTreeMap<NodeId, String>) {
    let mark = data.join(MARK);
    if !mark.exists() {
        return;
    }
    let name = &member.settings.name;
    warn!("{name}: serves once all --peers have joined with empty directories");
    let additions = peers.iter().map(|(id, address)| async move {
        while let Err(error) = add_peer(member.node(), *id, address).await {
            let reason = member.node().health().await.reason.unwrap_or_else(|| error.to_string());
            warn!("{name}: cannot add the member {:x} yet: {reason}", id.0);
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

fn restore_snapshot(site: &Site, file: &Path) -> Result<(), Failure> {
    let backup = open_snapshot(file)?;
    DataDir::create(&site.data)?.replace(MARK, b"")?;
    quorate::coordination::restore_with_leases(&site.repair_config(), backup)?;
    Ok(())
}

/// See `docs/FORMAT.md`.
const HOSTS_MAGIC: &[u8; 7] = b"QRTHBAK";

/// This file exists until all members of the restored cluster vote.
const MARK: &str = "ADDING_PEERS";
