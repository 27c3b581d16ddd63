//! Starts a new cluster from a snapshot, or from the last member of a former one. One member
//! begins as a cluster of one, and adds the others.

use std::fs::{self, File};
use std::path::Path;
use std::time::Duration;

use futures::future::join_all;
use quorate::{Config, Node, NodeId};
use quorate_coordination::{Failed, Store};
use quorate_systems::{Failure, report, say, with_causes};

use crate::member::Member;
use crate::services::{members, snapshot};

/// Prepares the empty directory of a member.
pub(super) fn prepare(config: &mut Config, file: &Path) -> Result<(), Failure> {
    if config.data.join("NODE").exists() {
        let remedy = "leave out --restore, which is only for the first start of a cluster";
        return Err(format!("{} has data already: {remedy}", config.data.display()).into());
    }
    config.founders.clear();
    if config.peers.keys().next() != Some(&config.node) {
        report(format_args!(
            "member {:x} gets the snapshot from the lowest id, which needs --restore too",
            config.node.0
        ));
        return Ok(());
    }
    restore(config, file).map_err(|error| {
        _ = fs::remove_file(config.data.join(MARK));
        format!("cannot restore {}: {}", file.display(), with_causes(&*error)).into()
    })
}

/// Makes the directory of a stopped member the origin of a new cluster.
pub(super) fn recover(config: &Config) -> Result<(), Failure> {
    let mark = config.data.join(MARK);
    File::create(&mark)?;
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
    report(format_args!("{name}: serves once all --peers have joined with empty directories"));
    let additions = config.peers.iter().map(|(id, address)| async move {
        while let Err(error) = add_peer(member.node(), *id, address).await {
            report(format_args!("{name}: cannot add the member {:x} yet: {error}", id.0));
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    join_all(additions).await;
    if let Err(error) = fs::remove_file(&mark) {
        report(format_args!("cannot remove {}: {error}", mark.display()));
    }
}

async fn add_peer(node: &Node<Store>, id: NodeId, address: &str) -> Result<(), Failed> {
    if !node.status().await?.membership.contains(id) {
        // The note would send clients to the former cluster.
        node.write(members::forget(id)).await??;
    }
    Ok(node.add(id, address).await?)
}

fn restore(config: &Config, file: &Path) -> Result<(), Failure> {
    let backup = snapshot::file::open(File::open(file)?)?;
    fs::create_dir_all(&config.data)?;
    File::create(config.data.join(MARK))?;
    quorate_coordination::restore_with_leases(config, backup)?;
    Ok(())
}

/// This file exists until all members of the restored cluster vote.
const MARK: &str = "ADDING_PEERS";
