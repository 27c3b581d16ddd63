//! Checks that the directories of a released system open with today's.
//!
//! The module `releases` in the tests of each system implements [`Subject`] with the client of that
//! system. Tests that need a [`Release`] are ignored, because only `cargo xtask compat` builds one.

mod load;
mod release;
mod stored;
mod subject;

use std::path::{Path, PathBuf};

pub(crate) use self::load::Load;
pub use self::release::Release;
pub use self::stored::Stored;
pub(crate) use self::subject::{Nodes, TIMEOUT_SECONDS, attempt, insist};
pub use self::subject::{Subject, Target};
use crate::{Cluster, Failure, Ports};

/// Opens the stored directory of each release with today's program.
///
/// # Errors
///
/// If a directory is missing, does not open, or has other contents than the release has returned.
pub fn open_stored<S: Subject>() -> Result<(), Failure> {
    for stored in Stored::all(S::PACKAGE) {
        let mut cluster = Cluster::found(S::PROGRAM, 0, &[])?;
        cluster.add(1, Ports::reserve(2)?);
        stored.unpack(&cluster.directory(1))?;

        cluster.start(1, S::ARGUMENTS)?;
        expect_whole::<S>(&Nodes::of(&cluster, 1), &stored.contents()?)?;
    }

    for stored in Stored::all_stopped(S::PACKAGE) {
        let mut cluster = at_fixed_ports::<S>(S::PROGRAM.as_ref())?;
        stored.unpack(&root_of(&cluster))?;
        cluster.restart_all(S::ARGUMENTS)?;
        expect_whole::<S>(&Nodes::of(&cluster, 3), &stored.contents()?)?;
    }
    Ok(())
}

/// Lets `release` write the missing directories for [`open_stored`]: that of a killed node with a
/// snapshot, and those of three nodes that were stopped cleanly.
///
/// # Errors
///
/// If the released program fails, or the files cannot be written.
pub fn record<S: Subject>(release: &Release) -> Result<(), Failure> {
    let program = release.program(S::PROGRAM);
    let killed = Stored::new(S::PACKAGE, release.commit());
    if !killed.exists() {
        let mut cluster = Cluster::found(&program, 1, S::ARGUMENTS)?;
        let contents = populate::<S>(&cluster, 1)?;
        cluster.kill(1);
        killed.pack(&cluster.directory(1), &contents)?;
    }

    let stopped = Stored::stopped(S::PACKAGE, release.commit());
    if !stopped.exists() {
        let mut cluster = at_fixed_ports::<S>(&program)?;
        cluster.restart_all(S::ARGUMENTS)?;
        let contents = populate::<S>(&cluster, 3)?;
        for id in 1..=3 {
            if !cluster.stop(id) {
                return Err(format!("n{id} has not stopped cleanly: {}", cluster.log(id)).into());
            }
        }
        stopped.pack(&root_of(&cluster), &contents)?;
    }
    Ok(())
}

/// Returns three nodes that do not run yet.
fn at_fixed_ports<S: Subject>(program: &Path) -> Result<Cluster, Failure> {
    let mut cluster = Cluster::found(program, 0, &[])?;
    for (id, first) in (1..=3).zip((S::FIRST_PORT..).step_by(3)) {
        cluster.add(id, Ports::after(first, 2)?);
    }
    Ok(cluster)
}

fn root_of(cluster: &Cluster) -> PathBuf {
    cluster.directory(1).with_file_name("")
}

/// Writes items before and after a snapshot. Returns the contents on which all nodes agree.
fn populate<S: Subject>(cluster: &Cluster, count: u64) -> Result<String, Failure> {
    let nodes = Nodes::of(cluster, count);
    let first = nodes.target(1);
    insist(async || S::create(first).await)?;
    for item in 0..ITEMS / 2 {
        insist(async || S::write(first, item).await)?;
    }

    // The filler makes a directory large, so only a single node gets it.
    if S::HAS_SNAPSHOTS && count == 1 {
        fill_until_snapshots::<S>(cluster, &nodes)?;
    }

    for item in ITEMS / 2..ITEMS {
        insist(async || S::write(first, item).await)?;
    }
    insist(async || S::vary(first).await)?;

    let contents = nodes.expect_items::<S>(1, &Vec::from_iter(0..ITEMS))?;
    nodes.expect_contents::<S>(&contents)?;
    Ok(contents)
}

/// Checks that the nodes have exactly these `contents`, and that they accept a further write.
fn expect_whole<S: Subject>(nodes: &Nodes, contents: &str) -> Result<(), Failure> {
    nodes.expect_contents::<S>(contents)?;

    insist(async || S::write(nodes.target(1), ITEMS).await)?;
    for id in nodes.ids() {
        nodes.expect_items::<S>(id, &Vec::from_iter(0..=ITEMS))?;
    }
    Ok(())
}

/// Once a `Node` has removed its first segment, the earliest writes are only in a snapshot.
fn fill_until_snapshots<S: Subject>(cluster: &Cluster, nodes: &Nodes) -> Result<(), Failure> {
    let has_first_segment = |id| cluster.directory(id).join("00000000000000000001.wal").exists();
    for _ in 0..FILLS_MAX {
        insist(async || S::fill(nodes.target(1)).await)?;
        if !nodes.ids().any(has_first_segment) {
            return Ok(());
        }
    }
    Err("a node keeps the first segment of its log".into())
}

const ITEMS: u32 = 20;

/// A `Node` frees its first segment after about 200 fills.
const FILLS_MAX: usize = 2000;
