//! The accidents that strike a part and spare its host, or the reverse.

use std::fs;

use super::damage::expect_refill;
use super::trial::Trial;
use crate::compat::files;
use crate::compat::program::PART;

pub(super) fn emptied_part(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.cluster.kill(3);
    files::remove_directory(&trial.handle_data(3))?;
    trial.start_nodes(&[3])?;
    expect_refill(trial)
}

/// The part has volumes of its own, which no host has mounted. `bootstrap` was never unset.
pub(super) fn unmounted_parts(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.kill_all_when_idle();
    for node in 1..=3 {
        trial.take_snapshot_when_stopped(node)?;
        files::remove_directory(&trial.handle_data(node))?;
    }
    trial.bootstrap()?;
    trial.expect_all_held("no reachable host has its data")?;

    trial.cluster.kill_all();
    for node in 1..=3 {
        files::remove_directory(&trial.handle_data(node))?;
        files::copy(&trial.snapshot(node).join(PART), &trial.handle_data(node))?;
    }
    trial.start_nodes(&[1, 2, 3])?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the parts are held, and work once their volumes are back".to_owned())
}

/// Only the directory of the part is carried over to a new machine.
pub(super) fn only_part(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    trial.take_snapshot_when_stopped(3)?;
    files::remove_directory(&trial.cluster.data(3))?;
    files::create_directory(&trial.cluster.data(3))?;
    let part = trial.snapshot(3).join(PART);
    fs::rename(&part, trial.handle_data(3)).map_err(|error| files::describe(&part, &error))?;

    trial.start_nodes(&[3])?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    trial.expect_report(3, &[&format!("2 of 2 other hosts\n{PART}: ready")])?;
    Ok("the host joins its peers, and the part keeps its data".to_owned())
}
