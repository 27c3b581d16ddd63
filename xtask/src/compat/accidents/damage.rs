//! Directories and logs that are deleted, mixed up, cut or corrupted.

use std::fs::{self, File};
use std::io::{Seek as _, SeekFrom, Write as _};

use super::Defense;
use super::trial::{Trial, segments_in, value_of};
use crate::compat::entry_point::Kind;
use crate::compat::files;

/// Crashes are no accident: no node may be refused or rebuilt after them.
pub(super) fn kills(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    for (round, nodes) in [&[1][..], &[2, 3], &[1, 2, 3], &[3]].into_iter().enumerate() {
        trial.put(&format!("round-{round}"))?;
        for node in nodes {
            trial.cluster.kill(*node);
        }
        trial.start_nodes(nodes)?;
    }

    trial.put("last")?;
    trial.expect_all_writes()?;
    for node in 1..=3 {
        trial.expect_no_report(node, "old copy")?;
    }
    Ok("nothing is lost, and no node is refused".to_owned())
}

pub(super) fn emptied(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.restart_empty(3)?;
    expect_refill(trial)
}

/// Follows n3, which has started without its data, until it works again.
pub(super) fn expect_refill(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    if trial.defense != Defense::Refuse {
        trial.expect_all_writes()?;
        return Ok("the peers rebuild the node".to_owned());
    }

    trial.expect_report(1, &["quorate recover --part"])?;
    accept_loss_of_only_copy(trial)
}

/// Only n1 keeps its directory.
pub(super) fn emptied_two(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.kill_all_when_idle();
    trial.start_nodes(&[1])?;
    trial.restart_empty(2)?;
    trial.restart_empty(3)?;

    match (trial.program.entry_point.kind, trial.defense) {
        (Kind::Raft, _) => {
            trial.expect_report(1, &["quorate recover"])?;
            trial.cluster.kill_all();
            trial.restart_with(1, "--recover")?;
        }
        (Kind::Shards, _) => {
            trial.expect_report(1, &["quorate recover --online"])?;
            return Ok("the cause and the remedy are named".to_owned());
        }
        (_, Defense::Refuse) => {
            trial.expect_report(1, &["quorate recover --part"])?;
            trial.restart_with(2, "--accept-lost-records")?;
            return accept_loss_of_only_copy(trial);
        }
        (_, Defense::Rebuild) => {
            for node in 1..=3 {
                trial.expect_report(node, &["a majority of the voters has empty directories"])?;
            }
            trial.restart_with(2, "--accept-lost-records")?;
            trial.restart_with(3, "--accept-lost-records")?;
        }
        // These copy from the survivor without an operator.
        (_, Defense::Refill | Defense::Merge) => {}
    }

    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the cluster continues from the intact directory".to_owned())
}

/// The whole directory of n3 is deleted while it runs.
pub(super) fn deleted_directory(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    // The node may create a file meanwhile.
    trial.cluster.retry(|| files::remove_directory(&trial.cluster.data(3)))?;
    trial.expect_report(3, &["acknowledges no writes"])?;
    if trial.defense == Defense::Refuse {
        if trial.try_put(1, "doomed") {
            return Err("n3 has voted for a transaction without its log".to_owned());
        }
        return accept_loss_of_only_copy(trial);
    }

    trial.restart_empty(3)?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the node reports it, and the peers rebuild it".to_owned())
}

/// n3 runs for a while without its volume, which is then mounted again.
pub(super) fn wrong_path(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot_when_stopped(3)?;
    trial.restart_empty(3)?;
    if trial.defense == Defense::Refuse {
        trial.expect_report(1, &["quorate recover --part"])?;
    } else {
        trial.put("on-the-wrong-path")?;
        trial.expect_all_writes()?;
    }
    if trial.defense == Defense::Refill {
        // A store shows its contents before its peers count it. After this write, they do.
        trial.cluster.retry(|| trial.cluster.request(3, &["put", "counted", "yes"]))?;
    }

    trial.cluster.kill(3);
    trial.restore_snapshot(3)?;
    trial.start_nodes(&[3])?;
    let mut seen = "the right directory works again";
    if trial.defense == Defense::Refill {
        trial.expect_rebuild(3)?;
        seen = "the former directory is refilled";
    } else if trial.defense == Defense::Rebuild {
        // The wrong directory has taken part, so the right one lacks its votes and writes.
        trial.expect_report(3, &["an empty one", "empty directory", "empty the directory"])?;
        trial.restart_empty(3)?;
        seen = "the former directory is refused, and the peers rebuild an empty one";
    }

    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok(seen.to_owned())
}

pub(super) fn foreign(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot(2)?;
    trial.cluster.kill(3);
    let own = trial.cluster.directory.join("own");
    fs::rename(trial.cluster.data(3), &own).map_err(|error| files::describe(&own, &error))?;
    files::copy(&trial.snapshot(2), &trial.cluster.data(3))?;

    trial.start_nodes(&[3])?;
    trial.expect_report(3, &["has the data of n2", "belongs to `n2"])?;

    files::remove_directory(&trial.cluster.data(3))?;
    files::copy(&own, &trial.cluster.data(3))?;
    trial.start_nodes(&[3])?;
    trial.expect_all_writes()?;
    Ok("the start names the owner, and the right directory works".to_owned())
}

/// A cleanup job deletes the segments of all running nodes.
pub(super) fn deleted_logs(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    // A mark that was never saved is no evidence of a log.
    trial.kill_all_when_idle();
    trial.start_nodes(&[1, 2, 3])?;
    trial.put("second")?;
    trial.expect_all_writes()?;

    for segment in (1..=3).flat_map(|node| segments_in(&trial.cluster.data(node))) {
        fs::remove_file(&segment).map_err(|error| files::describe(&segment, &error))?;
    }
    for node in 1..=3 {
        trial.expect_report(node, &["save the state first"])?;
    }
    if trial.try_put(1, "doomed") {
        return Err("a write to deleted logs was acknowledged".to_owned());
    }
    if ["register", "store"].contains(&trial.program.entry_point.name) {
        // These have no backups, so reads must rescue their values, also after an attempted write.
        trial.try_put(1, "first");
        trial.cluster.retry(|| trial.cluster.request(1, &["contents"]))?;
    }
    let has_backups = trial.program.entry_point.kind == Kind::Raft;
    let backup = has_backups.then(|| trial.take_backup()).transpose()?;

    trial.cluster.kill_all();
    trial.start_nodes(&[1, 2, 3])?;
    for node in 1..=3 {
        let refusals =
            ["has lost its log", "log is missing", "do not belong together", "may have lost"];
        trial.expect_report(node, &refusals)?;
    }

    trial.cluster.kill_all();
    if trial.program.entry_point.name == "node-on-redb" {
        trial.restart_with(2, "--recover")?;
        trial.expect_all_writes()?;
        trial.cluster.kill_all();
    }
    if let Some(backup) = backup {
        files::remove_directory(&trial.cluster.data(1))?;
        trial.restart_with(1, &format!("--restore={backup}"))?;
        trial.expect_all_writes()?;
    }
    Ok("the nodes acknowledge no write, and found no empty cluster".to_owned())
}

/// The last segment is replaced by an older version of itself.
pub(super) fn cut_log(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot(3)?;
    trial.put("second")?;
    trial.expect_all_writes()?;
    trial.kill_all_when_idle();

    // For a replica, this is the log of the entries, and not that of the roles.
    let older = segments_in(&trial.snapshot(3)).into_iter().next().ok_or("n3 has no segment")?;
    let name = older.strip_prefix(trial.snapshot(3)).map_err(|error| error.to_string())?;
    files::copy(&older, &trial.cluster.data(3).join(name))?;
    trial.start_nodes(&[1, 2, 3])?;
    trial.expect_report(3, &["lost records", "lost acknowledged records"])?;

    if trial.defense == Defense::Refuse {
        return accept_loss_of_only_copy(trial);
    }
    trial.restart_empty(3)?;
    trial.expect_all_writes()?;
    Ok("the start is refused, and the peers rebuild an empty directory".to_owned())
}

/// A bit of an old record flips while its node runs.
pub(super) fn corrupt_record(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.put("second")?;
    trial.expect_all_writes()?;

    let value = value_of("first");
    let (path, offset) = trial.cluster.retry(|| {
        for path in segments_in(&trial.cluster.data(3)) {
            let bytes = fs::read(&path).map_err(|error| files::describe(&path, &error))?;
            if let Some(offset) = bytes.windows(value.len()).position(|it| it == value.as_bytes()) {
                return Ok((path, offset as u64));
            }
        }
        Err("no segment of n3 has the first value".to_owned())
    })?;
    let flip = || {
        let mut file = File::options().write(true).open(&path)?;
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(&[value.as_bytes()[0] ^ 1])
    };
    flip().map_err(|error| files::describe(&path, &error))?;

    trial.expect_report(3, &["the log is corrupt"])?;
    trial.restart_empty(3)?;
    trial.expect_all_writes()?;
    Ok("the running node reports it, and the peers rebuild an empty directory".to_owned())
}

/// The cluster was founded with clocks that were 8 hours ahead, and a disk is replaced.
pub(super) fn wrong_clock(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.kill_all_when_idle();
    for node in 1..=3 {
        let path = trial.handle_data(node).join("PEERS");
        let mut moved = String::new();
        for line in files::read(&path)?.lines() {
            let (directory, millis) = line.rsplit_once(' ').ok_or("a line has no time")?;
            let millis: u64 = millis.parse().map_err(|_| "a time is no number")?;
            moved += &format!("{directory} {}\n", millis + 8 * 3_600_000);
        }
        files::write(&path, &moved)?;
    }

    trial.start_nodes(&[1, 2])?;
    trial.restart_empty(3)?;
    trial.expect_all_writes()?;
    Ok("the peers accept the new directory".to_owned())
}

/// Follows the remedy for a participant n3, and checks that transactions work again.
pub(super) fn accept_loss_of_only_copy(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.restart_with(3, "--accept-lost-records")?;
    trial.put("after-the-loss")?;

    // The consent lasts.
    trial.cluster.kill(3);
    trial.start_nodes(&[3])?;
    trial.put("after-the-restart")?;
    Ok("the node is refused until an operator accepts the loss".to_owned())
}
