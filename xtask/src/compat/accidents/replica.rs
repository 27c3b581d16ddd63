//! The accidents that concern only a log with a primary and backups.

use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom, Write as _};

use super::Defense;
use super::trial::{Trial, segments_in, value_of};
use crate::compat::{contents, files};

pub(super) fn only(entry_point: &str, _: Defense) -> bool {
    entry_point == "replica"
}

/// An old copy and a lagging replica begin a second history, while the intact replica is down.
pub(super) fn forked_log(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.cluster.kill(2);
    trial.put("early")?;
    trial.expect_all_writes()?;
    trial.take_snapshot(3)?;
    trial.put("late")?;
    trial.expect_all_writes()?;
    trial.kill_all_when_idle();
    let first_history = trial.acknowledged.clone();

    trial.restore_snapshot(3)?;
    trial.acknowledged.remove("late");
    trial.start_nodes(&[2, 3])?;
    trial.put("forked")?;
    trial.expect_all_writes()?;

    // Without n3 and the memory that n2 has of it, only the logs show the fork.
    trial.kill_all_when_idle();
    trial.forget_claims(2)?;
    trial.start_nodes(&[2, 1])?;
    trial.expect_report(1, &["the log has two histories"])?;
    trial.expect_report(1, &["call `take_over` here"])?;
    trial.cluster.retry(|| trial.cluster.request(1, &["take-over"]))?;

    // n3 returns after the take-over.
    trial.start_nodes(&[3])?;
    trial.expect_report(3, &["quorate recover --part"])?;
    trial.restart_with(3, "--accept-lost-records")?;
    trial.acknowledged = first_history;
    trial.put("last")?;
    trial.expect_all_writes()?;
    for node in [2, 3] {
        trial.expect_report(node, &["they are saved in the file cut-"])?;
    }
    Ok("the intact replica stops, and its take-over saves the other history".to_owned())
}

/// Both histories begin a new generation after the copy, so their entries have equal positions.
pub(super) fn forked_roles(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.kill_all_when_idle();
    trial.take_snapshot_when_stopped(3)?;
    trial.start_nodes(&[1, 3])?;
    trial.put("late")?;
    trial.kill_all_when_idle();
    let first_history = trial.acknowledged.clone();

    trial.restore_snapshot(3)?;
    trial.start_nodes(&[2, 3])?;
    trial.put("forked")?;
    trial.start_nodes(&[1])?;
    trial.expect_report(1, &["`quorate recover`"])?;

    trial.kill_all_when_idle();
    trial.restart_empty(2)?;
    trial.restart_empty(3)?;
    trial.restart_with(1, "--recover")?;
    trial.acknowledged = first_history;
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the witness reports both histories, and the chosen one continues".to_owned())
}

/// n3 loses its last segment, and starts before the only other replica that has those entries.
pub(super) fn last_segment(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.cluster.kill(2);
    let log = trial.handle_data(3).join("log");
    while segments_in(&log).len() < 2 {
        contents::put(trial.cluster, &mut trial.acknowledged, "long", &"x".repeat(200_000))?;
    }
    trial.put("late")?;
    trial.expect_all_writes()?;
    trial.kill_all_when_idle();

    let last = segments_in(&log).pop().ok_or("n3 has no segment")?;
    fs::remove_file(&last).map_err(|error| files::describe(&last, &error))?;
    trial.start_nodes(&[2, 3])?;
    trial.expect_report(3, &["the end of the log is missing"])?;

    // Consent to a loss does not make it lead without those entries.
    trial.restart_with(3, "--accept-lost-records")?;
    trial.expect_report(3, &["the end of the log is missing"])?;

    trial.start_nodes(&[1])?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the replica names the missing end, and waits for the intact one".to_owned())
}

/// A bit of an old entry flips while its node runs.
pub(super) fn corrupt_entry(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.put("second")?;
    trial.expect_all_writes()?;

    let path = segments_in(&trial.handle_data(3).join("log")).pop().ok_or("n3 has no segment")?;
    let bytes = fs::read(&path).map_err(|error| files::describe(&path, &error))?;
    let value = value_of("first");
    let offset = bytes.windows(value.len()).position(|it| it == value.as_bytes());
    let offset = offset.ok_or("n3 lacks the first value")?;
    let flip = || {
        let mut file = File::options().write(true).open(&path)?;
        file.seek(SeekFrom::Start(offset as u64))?;
        file.write_all(&[bytes[offset] ^ 1])
    };
    flip().map_err(|error| files::describe(&path, &error))?;

    trial.expect_report(3, &["corrupt entries were repaired"])?;
    trial.cluster.retry(|| trial.expect_no_report(3, "the log is corrupt"))?;
    trial.cluster.kill(3);
    trial.start_nodes(&[3])?;
    trial.expect_all_writes()?;
    Ok("the running replica mends the entry from its peers".to_owned())
}

/// Two of three directories are emptied.
pub(super) fn last_directory(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.kill_all_when_idle();
    for node in [1, 2] {
        files::remove_directory(&trial.cluster.data(node))?;
    }
    trial.start_nodes(&[1, 2, 3])?;
    trial.expect_report(3, &["`quorate recover`"])?;

    trial.restart_with(3, "--recover")?;
    trial.put("recovered")?;
    trial.expect_all_writes()?;

    // The refilled nodes count again.
    trial.cluster.kill(3);
    trial.put("last")?;
    trial.start_nodes(&[3])?;
    trial.expect_all_writes()?;
    Ok("the status names the recovery, which loses nothing".to_owned())
}

/// The segments of the register are deleted at a stopped node.
pub(super) fn deleted_roles(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.kill_all_when_idle();
    for segment in segments_in(&trial.handle_data(3).join("roles")) {
        fs::remove_file(&segment).map_err(|error| files::describe(&segment, &error))?;
    }
    trial.start_nodes(&[1, 2, 3])?;
    trial.expect_report(3, &["quorate recover --part"])?;

    trial.restart_with(3, "--accept-lost-records")?;
    trial.put("second")?;
    trial.expect_all_writes()?;

    // The consent lasts, and n3 votes again.
    trial.kill_all_when_idle();
    trial.start_nodes(&[2, 3])?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the start is refused, and the peers refill the register after the consent".to_owned())
}
