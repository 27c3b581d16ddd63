//! Disks that are small or full. These cases need the permission to mount a file system.

use std::fs::{self, File};
use std::io::{self, Read as _};

use quorate_harness::Mount;

use super::trial::Trial;
use crate::compat::{contents, files};

/// Each node takes more than twice the size of its disk in writes, all to one key.
pub(super) fn small_disks(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let Some(_disks) = move_to_small_disks(trial, &[1, 2, 3])? else { return Ok(skipped()) };

    for round in 0..WRITES_PER_DISK * 2 {
        let value = format!("{round}{}", long_value());
        contents::put(trial.cluster, &mut trial.acknowledged, "long", &value)?;
    }
    trial.expect_all_writes()?;
    Ok(format!("the log fits a disk of {DISK_MEBIBYTES} MiB"))
}

/// Another program fills the disk of n3. The node restarts before that program's file is deleted.
pub(super) fn full_disk(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let Some(_disks) = move_to_small_disks(trial, &[3])? else { return Ok(skipped()) };
    trial.put("second")?;
    trial.expect_all_writes()?;

    let filler = trial.cluster.data(3).join("filler");
    let mut file = File::create(&filler).map_err(|error| files::describe(&filler, &error))?;
    let mut zeros = io::repeat(0).take(u64::from(DISK_MEBIBYTES) << 20);
    if io::copy(&mut zeros, &mut file).is_ok() {
        return Err("the disk of n3 is not full".to_owned());
    }
    drop(file);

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

    let mut seen = "the node starts on the full disk, and catches up once there is room";
    let has_store_on_disk = trial.program.entry_point.name == "node-on-redb";
    if has_store_on_disk {
        seen = "the node may stop, and catches up after a restart with room";
        trial.cluster.kill(3);
    }
    fs::remove_file(&filler).map_err(|error| files::describe(&filler, &error))?;
    if has_store_on_disk {
        trial.start_nodes(&[3])?;
    }

    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok(seen.to_owned())
}

/// Restarts the `nodes` on disks of their own. Returns `None` if none can be mounted.
fn move_to_small_disks(
    trial: &mut Trial<'_, '_>,
    nodes: &[u64],
) -> Result<Option<Vec<Mount>>, String> {
    let mut disks = Vec::new();
    for &node in nodes {
        trial.take_snapshot_when_stopped(node)?;
        let data = trial.cluster.data(node);
        let Some(disk) = Mount::new(&data, DISK_MEBIBYTES) else { return Ok(None) };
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
