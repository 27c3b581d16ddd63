//! Checks the services that each system gets from its host: founding, TLS, members and backups.
//!
//! The scenarios use the [`Subject`] of a system to write and read its data.

mod administrator;
mod certificates;

use std::fs;

use quorate::TlsConfig;
use quorate::host::Init;
use quorate_harness::wait;

pub use self::administrator::Administrator;
pub use self::certificates::Certificates;
use crate::releases::{Load, Nodes, Subject, TIMEOUT_SECONDS, attempt, insist};
use crate::{Cluster, Failure, Ports};

/// Starts three empty nodes as on a network, first with `--join` at one of them.
///
/// # Errors
///
/// If they found a cluster despite `--join`, or without `quorate init` although they `need_init`.
pub fn found_on_a_network<S: Subject>(need_init: bool) -> Result<(), Failure> {
    let mut cluster = Cluster::found(S::PROGRAM, 0, &[])?;
    // The system resolves this to 127.0.0.1, but a host takes it for the name of another machine.
    cluster.peer_host = "127.1";
    for id in 1..=3 {
        cluster.add(id, Ports::reserve(2)?);
    }
    cluster.start(3, &[S::ARGUMENTS, &["--join"]].concat())?;
    cluster.start(2, S::ARGUMENTS)?;
    cluster.start(1, S::ARGUMENTS)?;
    expect_line(&cluster, 1, 0, "n3 is set to only join")?;

    cluster.start(3, S::ARGUMENTS)?;
    if need_init {
        expect_line(&cluster, 3, 0, "`quorate init`")?;
        let init = insist(async || Administrator::connect(&cluster, 2, None).await?.init().await)?;
        if init != Init::Founded {
            return Err("the nodes have founded a cluster by themselves".into());
        }
    }
    write_first_item::<S>(&cluster).map(drop)
}

/// Runs three nodes with TLS, and lets a peer and administrators with wrong certificates call them.
///
/// # Errors
///
/// If the cluster does not serve, or a wrong caller is accepted or not logged.
pub fn refuse_wrong_certificates<S: Subject>() -> Result<(), Failure> {
    let certificates = Certificates::issue()?;
    let forged = Certificates::forge(&certificates)?;
    let [arguments, forged_arguments] =
        [&certificates, &forged].map(|it| [S::ARGUMENTS, &it.arguments()].concat());
    let mut cluster = Cluster::found(S::PROGRAM, 3, &arguments)?;
    let nodes = write_first_item::<S>(&cluster)?;
    expect_hosts(&cluster, 1, Some(&certificates.client("reader")), &[1, 2, 3])?;

    for (tls, line) in [
        (None, "connection refused"),
        (Some(forged.client("admin")), "connection refused"),
        (Some(certificates.client("reader")), "lacks the right `admin`"),
    ] {
        let known_bytes = cluster.log(1).len();
        let removal = attempt(async || {
            Administrator::connect(&cluster, 1, tls.as_ref()).await?.remove(3).await
        });
        if removal.is_ok() {
            return Err(format!("a node was removed with {tls:?}").into());
        }
        expect_line(&cluster, 1, known_bytes, line)?;
    }

    let known_bytes = cluster.log(1).len();
    cluster.start(3, &forged_arguments)?;
    expect_line(&cluster, 1, known_bytes, "connection refused")?;
    insist(async || S::write(nodes.target(1), 1).await)?;
    if expect_now(&cluster, 1, Some(&certificates.client("reader")), &[1, 2, 3]).is_ok() {
        return Err("the node with the wrong certificate is reached".into());
    }

    cluster.start(3, &arguments)?;
    nodes.expect_items::<S>(3, &[0, 1])?;
    Ok(())
}

/// Under TLS, adds a fourth node, lets the first remove itself, and kills the second.
///
/// # Errors
///
/// If a change fails, or the remaining nodes lack a write.
pub fn grow_and_shrink<S: Subject>() -> Result<(), Failure> {
    let certificates = Certificates::issue()?;
    let arguments = [S::ARGUMENTS, &certificates.arguments()].concat();
    let tls = certificates.client("admin");
    let mut cluster = Cluster::found(S::PROGRAM, 3, &arguments)?;
    write_first_item::<S>(&cluster)?;
    expect_hosts(&cluster, 1, Some(&tls), &[1, 2, 3])?;

    // The flags of the first three nodes never name the fourth.
    cluster.add(4, Ports::reserve(2)?);
    cluster.start(4, &[&arguments[..], &["--join"]].concat())?;
    attempt(async || {
        Administrator::connect(&cluster, 2, Some(&tls)).await?.add(&cluster, 4).await
    })?;
    expect_hosts(&cluster, 3, Some(&tls), &[1, 2, 3, 4])?;

    // The node ends, but must answer first.
    attempt(async || Administrator::connect(&cluster, 1, Some(&tls)).await?.remove(1).await)?;
    let code =
        wait::until(TIMEOUT_SECONDS, || cluster.exit_code(1).ok_or_else(|| "n1 runs".to_owned()))?;
    if code != 0 {
        return Err(format!("the removed node has ended with {code}: {}", cluster.log(1)).into());
    }
    expect_hosts(&cluster, 4, Some(&tls), &[2, 3, 4])?;

    // The fourth node is now a part of the only majority.
    cluster.kill(2);
    let mut nodes = Nodes::of(&cluster, 4);
    nodes.redirect(1, 4);
    insist(async || S::write(nodes.target(4), 1).await)?;
    cluster.start(2, &arguments)?;
    nodes.expect_items::<S>(4, &[0, 1])?;
    Ok(())
}

/// Takes a backup under writes, deletes the cluster, and restores it at other addresses.
///
/// # Errors
///
/// If a write from before the backup is lost, or a wrong restore is accepted.
pub fn back_up_and_restore<S: Subject>() -> Result<(), Failure> {
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("backup");
    let arguments = [S::ARGUMENTS, &["--restore", file.to_str().ok_or("no UTF-8")?]].concat();

    let (acknowledged, backup) = back_up_under_load::<S>()?;
    let mut flipped = backup.clone();
    flipped[backup.len() / 2] ^= 1;
    let mut cluster = Cluster::found(S::PROGRAM, 0, &[])?;
    for id in 1..=3 {
        cluster.add(id, Ports::reserve(2)?);
    }
    for corrupt in [&backup[..backup.len() - 1], &flipped, b""] {
        fs::write(&file, corrupt)?;
        expect_refusal(cluster.start(1, &arguments), "cannot restore")?;
        if cluster.directory(1).exists() {
            return Err("a corrupt backup has left a directory".into());
        }
    }

    // The others would be a majority for an empty cluster.
    fs::write(&file, backup)?;
    for id in [3, 2, 1] {
        cluster.start(id, &arguments)?;
    }
    expect_hosts(&cluster, 1, None, &[1, 2, 3])?;
    let nodes = Nodes::of(&cluster, 3);
    for id in nodes.ids() {
        nodes.expect_items::<S>(id, &acknowledged)?;
    }
    expect_refusal(cluster.start(1, &arguments), "leave out --restore")?;
    cluster.start(1, S::ARGUMENTS)?;
    insist(async || S::write(nodes.target(1), LATER_ITEM).await)?;

    // With the forgotten flag and a new disk, the first node must not serve the backup again.
    cluster.kill(1);
    fs::remove_dir_all(cluster.directory(1))?;
    cluster.start(1, &arguments)?;
    expect_line(&cluster, 1, 0, "has admitted another directory")?;
    if attempt(async || S::write(nodes.target(1), LATER_ITEM - 1).await).is_ok() {
        return Err("the held node has acknowledged a write".into());
    }
    nodes.expect_items::<S>(2, &[LATER_ITEM])?;
    Ok(())
}

/// Returns the items that were acknowledged before the backup, and its bytes.
fn back_up_under_load<S: Subject>() -> Result<(Vec<u32>, Vec<u8>), Failure> {
    let cluster = Cluster::found(S::PROGRAM, 3, S::ARGUMENTS)?;
    let load = Load::new(Nodes::of(&cluster, 3));
    load.run_during::<S, _>(|| {
        load.wait_for_writes()?;
        let acknowledged = load.acknowledged();
        let backup =
            insist(async || Administrator::connect(&cluster, 2, None).await?.backup().await);
        Ok((acknowledged, backup?))
    })
}

fn write_first_item<S: Subject>(cluster: &Cluster) -> Result<Nodes, Failure> {
    let nodes = Nodes::of(cluster, 3);
    insist(async || S::create(nodes.target(1)).await)?;
    insist(async || S::write(nodes.target(1), 0).await)?;
    Ok(nodes)
}

/// Waits until the node `id` knows exactly these `hosts`, and all their parts are ready.
fn expect_hosts(
    cluster: &Cluster,
    id: u64,
    tls: Option<&TlsConfig>,
    hosts: &[u64],
) -> Result<(), String> {
    wait::until(TIMEOUT_SECONDS, || expect_now(cluster, id, tls, hosts))
}

fn expect_now(
    cluster: &Cluster,
    id: u64,
    tls: Option<&TlsConfig>,
    hosts: &[u64],
) -> Result<(), String> {
    let statuses =
        attempt(async || Administrator::connect(cluster, id, tls).await?.statuses().await)?;
    if !statuses.keys().map(|node| node.0).eq(hosts.iter().copied()) {
        return Err(format!("the hosts are {:?}", statuses.keys()));
    }

    for status in statuses.into_values() {
        let status = status?;
        let is_settled = status.parts.iter().all(|part| {
            part.is_ready && part.warnings.is_empty() && part.members.len() == hosts.len()
        });
        if status.parts.is_empty() || !is_settled {
            return Err(status.to_string());
        }
    }
    Ok(())
}

/// Waits for a line with `text`, after the first `known_bytes` of the log of the node `id`.
fn expect_line(cluster: &Cluster, id: u64, known_bytes: usize, text: &str) -> Result<(), String> {
    wait::until(TIMEOUT_SECONDS, || match &cluster.log(id)[known_bytes..] {
        lines if lines.contains(text) => Ok(()),
        lines => Err(format!("n{id} has not logged `{text}`:\n{lines}")),
    })
}

fn expect_refusal(start: Result<(), Failure>, text: &str) -> Result<(), String> {
    match start {
        Err(error) if error.to_string().contains(text) => Ok(()),
        other => Err(format!("expected `{text}`, found {other:?}")),
    }
}

/// An item that the load does not reach.
const LATER_ITEM: u32 = 99_999;
