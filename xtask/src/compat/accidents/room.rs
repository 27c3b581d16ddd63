//! Disks that are small or full. These cases need the permission to mount a file system.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::PathBuf;
use std::time::Duration;

use quorate_harness::{Mount, wait};

use super::trial::Trial;
use crate::compat::{contents, files};

/// Each node takes more than twice the size of its disk in writes, while its state stays small.
pub(super) fn small_disks(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let Some(_disks) = move_to_small_disks(trial, &[1, 2, 3])? else { return Ok(skipped()) };

    lengthen_logs(trial, 2 * DISK_MEBIBYTES)?;
    trial.expect_all_writes()?;
    Ok(format!("the log fits a disk of {DISK_MEBIBYTES} MiB"))
}

/// Another program fills the disk of n3. The node restarts before that program's file is deleted.
pub(super) fn full_disk(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    // This program keeps overwritten values. Each commit copies up to 8 MiB of them, so a slow run
    // with many commits would fill the small disk by itself.
    let keeps_values = trial.program.entry_point.name == "node-on-redb";
    let mebibytes = if keeps_values { 4 * DISK_MEBIBYTES } else { DISK_MEBIBYTES };
    let Some(_disks) = move_to_disks(trial, &[3], mebibytes)? else { return Ok(skipped()) };
    trial.put("second")?;
    trial.expect_all_writes()?;

    let filler = fill_disk(trial, 3)?;

    // These writes use up the space that the log has reserved. Some need n3, and fail.
    let value = long_value();
    for _ in 0..WRITES_PER_DISK / 4 {
        if trial.cluster.request(1, &["put", "long", &value]).is_err() {
            break;
        }
        trial.acknowledged.insert("long".to_owned(), value.clone());
    }

    trial.cluster.kill(3);
    trial.start_nodes(&[3])?;
    trial.cluster.retry(|| trial.cluster.request(3, &["report"]))?;

    fs::remove_file(&filler).map_err(|error| files::describe(&filler, &error))?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the node starts on the full disk, and catches up once there is room".to_owned())
}

/// The logs have grown on large disks, which another program then fills for good.
pub(super) fn frees_room(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let Some(_disks) = move_to_disks(trial, &[1, 2, 3], 512)? else { return Ok(skipped()) };
    lengthen_logs(trial, 24)?;
    trial.expect_all_writes()?;
    wait::pause(RESERVE_TIME);

    trial.cluster.kill_all();
    for node in 1..=3 {
        fill_disk(trial, node)?;
    }
    trial.start_nodes(&[1, 2, 3])?;
    lengthen_logs(trial, 48)?;
    trial.expect_all_writes()?;
    Ok("the nodes start, shorten their logs, and keep taking writes".to_owned())
}

/// The process of n1 runs out of file handles. Its small disk makes new segments due soon.
pub(super) fn no_handles(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let Some(_disks) = move_to_small_disks(trial, &[1])? else { return Ok(skipped()) };
    trial.put("second")?;
    trial.expect_all_writes()?;

    let report = trial.cluster.request(1, &["use-up-handles"])?;
    let blames_disk = report.contains("disk is full") || report.contains("is_disk_full: true");
    if blames_disk || !report.contains("ulimit -n") {
        return Err(format!("n1 names another cause: {report}"));
    }

    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the node names the file handles, and continues once it has some".to_owned())
}

/// Writes at least so much to each log, and keeps the state small.
fn lengthen_logs(trial: &mut Trial<'_, '_>, mebibytes: u32) -> Result<(), String> {
    let name = trial.program.entry_point.name;
    // These programs keep overwritten values, so they have a request of their own.
    let fill_bytes = match name {
        "node-on-redb" | "consistent-core" | "replica" => Some(512 << 10),
        "work-queue" => Some(250 << 10),
        _ => None,
    };

    for round in 0..=(mebibytes << 20) / fill_bytes.unwrap_or(VALUE_BYTES) {
        if name == "replica" {
            // The primary writes, and each node compacts its own log.
            for node in 1..=3 {
                trial.cluster.retry(|| trial.cluster.request(node, &["fill"]))?;
            }
        } else if fill_bytes.is_some() {
            trial.cluster.insist(&["fill"])?;
        } else {
            let value = format!("{round}{}", long_value());
            contents::put(trial.cluster, &mut trial.acknowledged, "long", &value)?;
        }
    }
    Ok(())
}

/// Fills the disk of `node` with a file that is not its own, and returns that file.
fn fill_disk(trial: &Trial<'_, '_>, node: u64) -> Result<PathBuf, String> {
    let directory = trial.cluster.data(node).join("other-program");
    files::create_directory(&directory)?;
    let filler = directory.join("filler");
    let mut file = File::create(&filler).map_err(|error| files::describe(&filler, &error))?;
    match io::copy(&mut io::repeat(0).take(1 << 30), &mut file) {
        Ok(_) => Err(format!("the disk of n{node} is not full")),
        Err(_) => Ok(filler),
    }
}

pub(super) fn move_to_small_disks(
    trial: &mut Trial<'_, '_>,
    nodes: &[u64],
) -> Result<Option<Vec<Mount>>, String> {
    move_to_disks(trial, nodes, DISK_MEBIBYTES)
}

/// Restarts the `nodes` on disks of their own. Returns `None` if none can be mounted.
fn move_to_disks(
    trial: &mut Trial<'_, '_>,
    nodes: &[u64],
    mebibytes: u32,
) -> Result<Option<Vec<Mount>>, String> {
    let mut disks = Vec::new();
    for &node in nodes {
        trial.take_snapshot_when_stopped(node)?;
        let data = trial.cluster.data(node);
        let Some(disk) = Mount::new(&data, mebibytes) else { return Ok(None) };
        disks.push(disk);
        files::copy(&trial.snapshot(node), &data)?;
        trial.start_nodes(&[node])?;
    }
    Ok(Some(disks))
}

fn long_value() -> String {
    "x".repeat(VALUE_BYTES as usize)
}

fn skipped() -> String {
    "SKIPPED, because no file system can be mounted".to_owned()
}

const DISK_MEBIBYTES: u32 = 32;
const VALUE_BYTES: u32 = 200_000;

/// The number of long values that exceed one disk.
const WRITES_PER_DISK: u32 = (DISK_MEBIBYTES << 20) / VALUE_BYTES + 1;

/// Longer than the interval at which a node adjusts its reserve, which has no signal.
const RESERVE_TIME: Duration = Duration::from_secs(8);
