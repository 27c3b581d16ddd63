//! Upgrades a running cluster one node at a time, under writes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{fs, io};

use super::subject::{Nodes, attempt, insist};
use super::{Load, Release, Subject};
use crate::{Cluster, Failure};

/// Replaces three nodes of `release` by today's, while a client writes to all of them in turn.
///
/// # Errors
///
/// If a cluster of both versions stops serving, or an acknowledged write is lost.
pub fn upgrade<S: Subject>(release: &Release) -> Result<(), Failure> {
    under_load::<S>(release, replace_nodes::<S>)
}

/// Like [`upgrade`], for a system whose upgraded nodes refuse requests with `notice` until all are
/// upgraded.
///
/// # Errors
///
/// If a waiting node serves or changes its old files, or an acknowledged write is lost.
pub fn upgrade_with_pause<S: Subject>(release: &Release, notice: &str) -> Result<(), Failure> {
    under_load::<S>(release, |cluster, load| {
        // The release keeps its majority, and the first node can return to it.
        load.wait_for_writes()?;
        upgrade_and_wait::<S>(cluster, load, 1, notice)?;
        load.wait_for_writes()?;
        cluster.set_program(release.program(S::PROGRAM));
        cluster.start(1, S::ARGUMENTS)?;
        load.expect_acknowledged::<S>()?;

        cluster.set_program(S::PROGRAM);
        cluster.start(1, S::ARGUMENTS)?;
        load.wait_for_writes()?;
        upgrade_and_wait::<S>(cluster, load, 2, notice)?;
        cluster.start(3, S::ARGUMENTS)?;
        load.wait_for_writes()?;

        cluster.set_program(release.program(S::PROGRAM));
        if cluster.start(1, S::ARGUMENTS).is_ok() {
            return Err("the release opens a directory that was migrated".into());
        }
        cluster.set_program(S::PROGRAM);
        cluster.start(1, S::ARGUMENTS)
    })
}

fn under_load<S: Subject>(
    release: &Release,
    replace: impl FnOnce(&mut Cluster, &Load) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut cluster = Cluster::found(release.program(S::PROGRAM), 3, S::ARGUMENTS)?;
    let load = Load::new(Nodes::of(&cluster, 3));
    load.run_during::<S, _>(|| replace(&mut cluster, &load))?;
    Ok(load.expect_acknowledged::<S>()?)
}

fn replace_nodes<S: Subject>(cluster: &mut Cluster, load: &Load) -> Result<(), Failure> {
    cluster.set_program(S::PROGRAM);
    for id in load.nodes.ids() {
        load.wait_for_writes()?;
        cluster.start(id, S::ARGUMENTS)?;

        // Writes must pass in both directions between the new node and its peers.
        load.wait_for_writes()?;
        insist(async || S::use_upgrade(load.nodes.target(id), id).await)?;
        insist(async || load.write::<S>(id).await)?;
        load.expect_acknowledged::<S>()?;
    }
    Ok(())
}

fn upgrade_and_wait<S: Subject>(
    cluster: &mut Cluster,
    load: &Load,
    id: u64,
    notice: &str,
) -> Result<(), Failure> {
    cluster.kill(id);
    let before = read_files(&cluster.directory(id))?;
    cluster.set_program(S::PROGRAM);
    cluster.start(id, S::ARGUMENTS)?;

    let outcome = attempt(async || load.write::<S>(id).await);
    if !outcome.as_ref().is_err_and(|refusal| refusal.contains(notice)) {
        return Err(format!("n{id} does not say that it waits: {outcome:?}").into());
    }
    for (path, content) in before {
        if fs::read(&path)? != content {
            return Err(format!("{} has changed", path.display()).into());
        }
    }
    Ok(())
}

fn read_files(directory: &Path) -> io::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(read_files(&path)?);
        } else {
            files.insert(path.clone(), fs::read(path)?);
        }
    }
    Ok(files)
}
