//! Directories that are restored from snapshots of their volumes, or cloned.

use std::fs;

use quorate_harness::wait;

use super::Defense;
use super::damage::accept_loss_of_only_copy;
use super::trial::{IDLE_TIME, Trial};
use crate::compat::cluster::CLONE;
use crate::compat::contents::Contents;
use crate::compat::entry_point::Kind;
use crate::compat::files;

pub(super) fn beside_running_peers(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot(3)?;
    trial.put("second")?;
    trial.expect_all_writes()?;
    // A node that is down makes a quorum depend on n3.
    if trial.defense != Defense::Refuse {
        trial.cluster.kill(2);
        trial.put("third")?;
        trial.start_nodes(&[2])?;
        trial.expect_all_writes()?;
    }

    trial.cluster.kill(3);
    trial.restore_snapshot(3)?;
    trial.start_nodes(&[3])?;
    if trial.defense == Defense::Refuse {
        trial.expect_report(3, &[OLD_COPY])?;
        if trial.try_put(3, "refused") || trial.cluster.request(3, &["contents"]).is_ok() {
            return Err("n3 works with its old copy".to_owned());
        }
        return accept_loss_of_only_copy(trial);
    }
    repair(trial, 3)?;

    // The repaired node counts again.
    trial.cluster.kill(2);
    trial.put("fourth")?;
    Ok("the node is repaired, and nothing is lost".to_owned())
}

/// The old copy and a node that lacks a write are a majority. That node has seen a later run.
pub(super) fn in_a_majority(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot_and_restart(3)?;
    trial.put("second")?;
    trial.expect_all_writes()?;
    trial.kill_all_when_idle();
    trial.start_nodes(&[1, 3])?;
    trial.put("late")?;

    trial.cluster.kill_all();
    trial.restore_snapshot(3)?;
    trial.start_nodes(&[3, 2])?;
    trial.expect_report(3, &["n2 has seen a later state"])?;
    if trial.try_put(2, "forked") {
        return Err("the old copy has helped to acknowledge a write".to_owned());
    }

    trial.start_nodes(&[1])?;
    repair(trial, 3)?;
    Ok("the old copy is refused, and nothing is lost".to_owned())
}

/// No running node has seen more than the old copy, so a second history begins.
pub(super) fn unwitnessed(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let first_history = fork_without_n1(trial)?;
    trial.start_nodes(&[1])?;
    trial.expect_report(3, &["acknowledged writes may be missing"])?;
    if trial.defense == Defense::Refill {
        return Ok("the loss is reported once the witness returns".to_owned());
    }
    choose_a_history(trial, first_history)
}

/// Like `unwitnessed`, but the old copy is down when the witness returns.
pub(super) fn absent(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let first_history = fork_without_n1(trial)?;
    trial.kill_all_when_idle();
    trial.start_nodes(&[2, 1])?;
    trial.expect_report(1, &["n3 has run with an old copy"])?;
    choose_a_history(trial, first_history)
}

/// Lets n2 continue with an old copy of n3. Returns the writes of the first history, which n1 has.
fn fork_without_n1(trial: &mut Trial<'_, '_>) -> Result<Contents, String> {
    trial.cluster.kill(2);
    trial.take_snapshot(3)?;

    // n3 has a run that no peer sees.
    trial.cluster.kill_all();
    trial.start_nodes(&[3])?;
    trial.report(3)?;
    trial.cluster.kill(3);

    trial.start_nodes(&[1, 3])?;
    trial.put("late")?;
    trial.kill_all_when_idle();
    let first_history = trial.acknowledged.clone();

    trial.restore_snapshot(3)?;
    trial.start_nodes(&[2, 3])?;
    trial.put("forked")?;
    Ok(first_history)
}

/// Follows the remedy that n1 names after a fork.
fn choose_a_history(trial: &mut Trial<'_, '_>, first_history: Contents) -> Result<String, String> {
    // The witness must keep its history, however long it meets the other one.
    trial.expect_report(1, &["two histories"])?;
    trial.kill_all_when_idle();
    match trial.program.entry_point.kind {
        Kind::Raft => {
            trial.restart_with(1, "--recover")?;
            trial.acknowledged = first_history;
        }
        Kind::Shards => {
            delete_histories(trial)?;
            trial.start_nodes(&[2, 3])?;
            trial.restart_empty(1)?;
            trial.acknowledged.remove("late");
        }
        _ if trial.program.entry_point.name == "replica" => {
            trial.restart_empty(2)?;
            trial.restart_empty(3)?;
            trial.restart_with(1, "--recover")?;
            trial.acknowledged = first_history;
        }
        _ => {
            files::remove_directory(&trial.cluster.data(2))?;
            files::remove_directory(&trial.cluster.data(3))?;
            for node in 1..=3 {
                trial.restart_with(node, "--accept-lost-records")?;
            }
            trial.acknowledged = first_history;
        }
    }
    trial.expect_all_writes()?;
    Ok("the witness reports both histories, and the chosen one continues".to_owned())
}

/// All nodes are restored, from snapshots of different moments. That of n3 is the newest.
pub(super) fn everywhere(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot_and_restart(1)?;
    trial.take_snapshot_and_restart(2)?;
    let in_all_snapshots = trial.acknowledged.clone();
    trial.put("second")?;
    trial.expect_all_writes()?;

    trial.kill_all_when_idle();
    trial.restore_snapshot(1)?;
    trial.restore_snapshot(2)?;
    trial.start_nodes(&[3, 1, 2])?;
    for node in [1, 2] {
        trial.expect_report(node, &["has seen a later state"])?;
    }
    trial.expect_no_report(3, "has seen a later state")?;

    match trial.program.entry_point.kind {
        Kind::Raft => {
            trial.expect_report(1, &["quorate recover"])?;
            trial.cluster.kill_all();
            trial.restart_with(3, "--recover")?;
        }
        Kind::Shards => {
            trial.expect_report(1, &["delete the file HISTORY"])?;
            trial.cluster.kill_all();
            delete_histories(trial)?;
            trial.start_nodes(&[1, 2, 3])?;
            trial.acknowledged = in_all_snapshots;
        }
        _ if trial.program.entry_point.name == "register" => {
            // The two old copies are a majority, and must wait for the newest value.
            trial.kill_all_when_idle();
            trial.restart_with(1, "--accept-lost-records")?;
            trial.restart_with(2, "--accept-lost-records")?;
            trial.expect_report(1, &["reaches 1 of 2"])?;
            if trial.try_put(1, "hasty") {
                return Err("the old copies have overwritten the newest value".to_owned());
            }
            trial.start_nodes(&[3])?;
        }
        _ => {
            trial.expect_report(1, &["quorate recover --part"])?;
            trial.restart_with(1, "--accept-lost-records")?;
            trial.restart_with(2, "--accept-lost-records")?;
            trial.acknowledged = in_all_snapshots;
        }
    }
    trial.put("after-the-remedy")?;
    trial.expect_all_writes()?;
    Ok("the cluster waits, and the named remedy continues it".to_owned())
}

/// A copy of n3 starts at another address, while n3 runs.
pub(super) fn clone(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot_and_restart(3)?;
    trial.put("second")?;
    trial.expect_all_writes()?;

    files::copy(&trial.snapshot(3), &trial.cluster.data(CLONE))?;
    trial.cluster.start_clone(3, trial.program)?;
    trial.expect_report(CLONE, &[OLD_COPY])?;
    wait::throughout(3, || trial.expect_report(CLONE, &["so this node takes no part"]))?;
    trial.cluster.kill(CLONE);

    if trial.defense != Defense::Refuse {
        trial.cluster.kill(2);
    }
    trial.put("third")?;
    trial.expect_no_report(3, OLD_COPY)?;
    Ok("the clone is refused, and its original keeps working".to_owned())
}

/// Like `clone`, but n3 has written nothing since the copy, so no claim tells the two apart.
pub(super) fn idle_clone(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    wait::pause(IDLE_TIME);
    trial.take_snapshot(3)?;
    files::copy(&trial.snapshot(3), &trial.cluster.data(CLONE))?;
    trial.cluster.start_clone(3, trial.program)?;
    trial.expect_report(CLONE, &["a clone"])?;
    trial.cluster.kill(CLONE);

    trial.put("second")?;
    trial.expect_all_writes()?;
    trial.expect_no_report(3, OLD_COPY)?;
    Ok("the clone is refused, and its original keeps working".to_owned())
}

/// Follows the remedy for the old copy at `node`, and checks that all nodes have all writes.
fn repair(trial: &mut Trial<'_, '_>, node: u64) -> Result<(), String> {
    match trial.defense {
        Defense::Rebuild | Defense::Refill => trial.expect_rebuild(node)?,
        Defense::Refuse => {
            trial.expect_report(node, &["quorate recover --part"])?;
            trial.restart_with(node, "--accept-lost-records")?;
        }
        Defense::Merge => {}
    }
    trial.expect_all_writes()
}

fn delete_histories(trial: &Trial<'_, '_>) -> Result<(), String> {
    for path in [1, 2, 3].map(|node| trial.handle_data(node).join("HISTORY")) {
        fs::remove_file(&path).map_err(|error| files::describe(&path, &error))?;
    }
    Ok(())
}

const OLD_COPY: &str = "is an old copy or a clone";
