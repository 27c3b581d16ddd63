//! Accidents with directories. Each one must be noticed, and ends with the remedy of the manual.

use std::fs::{self, File};
use std::io::{Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

use quorate::NodeId;
use quorate_harness::copy_directory;

use crate::Outcome;
use crate::cluster::Cluster;
use crate::site::segments_in;

/// Starts `node` on an old copy of its directory, and waits until its peers have rebuilt it.
pub(crate) async fn roll_back(cluster: &mut Cluster, node: NodeId) -> Outcome<()> {
    let site = cluster.site.clone();
    let copy = site.root.join("data/copy");
    cluster.kill(&[node])?;
    copy_directory(&site.data(node), &copy)?;

    // Run once more, so that the peers remember a later state than the copy has.
    cluster.start(node)?;
    cluster.await_health().await?;
    cluster.kill(&[node])?;
    fs::remove_dir_all(site.data(node))?;
    fs::rename(copy, site.data(node))?;

    // A part that detects the rollback stops. Its next start moves its files aside.
    let logs = site.raft_directories(node).into_iter();
    let set_aside = Vec::from_iter(logs.map(|directory| directory.join("set-aside-1")));
    let mut process = cluster.spawn(node)?;
    let supervise = async |cluster: &Cluster| {
        // After any other end, the wait runs out.
        if process.try_wait()?.is_some() && has_ended_with(cluster, node, "is an old copy") {
            process = cluster.spawn(node)?;
        }
        if let Some(missing) = set_aside.iter().find(|directory| !directory.exists()) {
            return Err(format!("there is no {}", missing.display()).into());
        }
        cluster.check_health(node).await
    };
    cluster.retry("the rebuild of an old copy", supervise).await?;
    cluster.adopt(node, process);

    for directory in set_aside {
        fs::remove_dir_all(directory)?;
    }
    Ok(())
}

/// Deletes the log in `directory` while `node` runs, as a cleanup job does.
pub(crate) async fn delete_log(
    cluster: &mut Cluster,
    node: NodeId,
    directory: &Path,
) -> Outcome<()> {
    let process = cluster.release(node);
    let output_offset = cluster.processes.log(node.0).len();
    for segment in segments_in(directory)? {
        // The node may have deleted its oldest segment meanwhile.
        _ = fs::remove_file(segment);
    }
    await_report(cluster, node, output_offset, "acknowledges no writes").await?;

    drop(process);
    fs::remove_dir_all(directory)?;
    cluster.start(node)
}

/// Flips a bit of an old record in `directory` while `node` is stopped.
pub(crate) async fn corrupt_log(
    cluster: &mut Cluster,
    node: NodeId,
    directory: &Path,
) -> Outcome<()> {
    cluster.kill(&[node])?;
    let output_offset = cluster.processes.log(node.0).len();
    let oldest = segments_in(directory)?.into_iter().min().ok_or("the log has no segment")?;
    flip_bit(&oldest)?;

    let process = cluster.spawn(node)?;
    await_report(cluster, node, output_offset, "corrupt").await?;

    drop(process);
    fs::remove_dir_all(directory)?;
    cluster.start(node)
}

/// Starts two members on each other's directories. Both must refuse.
pub(crate) async fn swap_directories(cluster: &mut Cluster, nodes: [NodeId; 2]) -> Outcome<()> {
    let site = cluster.site.clone();
    let swap = || {
        let spare = site.root.join("data/spare");
        fs::rename(site.data(nodes[0]), &spare)?;
        fs::rename(site.data(nodes[1]), site.data(nodes[0]))?;
        fs::rename(spare, site.data(nodes[1]))
    };
    cluster.kill(&nodes)?;
    swap()?;

    for node in nodes {
        let mut process = cluster.spawn(node)?;
        let ending = async |_: &Cluster| Ok(process.try_wait()?.ok_or("it still runs")?);
        let status = cluster.retry("the refusal of a foreign directory", ending).await?;
        let names_owner = has_ended_with(cluster, node, "has the data of")
            || has_ended_with(cluster, node, "belongs to");
        if status.success() || !names_owner {
            return Err(cluster.ended(node, status));
        }
    }

    swap()?;
    nodes.into_iter().try_for_each(|node| cluster.start(node))
}

/// Waits until the output of `node` has `phrase` after `output_offset`.
async fn await_report(
    cluster: &mut Cluster,
    node: NodeId,
    output_offset: usize,
    phrase: &str,
) -> Outcome<()> {
    let search = async |cluster: &Cluster| {
        let output = cluster.processes.log(node.0);
        let has_reported = output.get(output_offset..).is_some_and(|new| new.contains(phrase));
        if has_reported { Ok(()) } else { Err(format!("{node} has not said `{phrase}`").into()) }
    };
    cluster.retry("the report of an accident", search).await
}

fn has_ended_with(cluster: &Cluster, node: NodeId, phrase: &str) -> bool {
    let output = cluster.processes.log(node.0);
    output.lines().rfind(|line| line.contains("FAILED")).is_some_and(|it| it.contains(phrase))
}

fn flip_bit(segment: &Path) -> Outcome<()> {
    let mut file = File::options().read(true).write(true).open(segment)?;
    let mut byte = [0];
    file.seek(SeekFrom::Start(CORRUPT_OFFSET))?;
    file.read_exact(&mut byte)?;

    file.seek(SeekFrom::Start(CORRUPT_OFFSET))?;
    Ok(file.write_all(&[byte[0] ^ 1])?)
}

/// After the header of a segment, and within its first records.
const CORRUPT_OFFSET: u64 = 100;
