//! Second clusters: on wrong paths, from another deployment, or from a restore.

use super::Defense;
use super::trial::Trial;
use crate::compat::files;

/// All nodes start without their volumes, as a deployment that needs `init`.
pub(super) fn wrong_paths(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    unmount_all(trial)?;
    for node in 1..=3 {
        trial.restart_with(node, "--needs-init")?;
    }
    trial.expect_all_held("check `data`")?;
    trial.cluster.kill_all();

    for node in 1..=3 {
        trial.restore_snapshot(node)?;
        trial.restart_with(node, "--needs-init")?;
    }
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the nodes wait, and the right paths work".to_owned())
}

/// n3 gets the directory of n3 of a later deployment, which has the same settings.
pub(super) fn other_cluster(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    unmount_all(trial)?;
    let own_writes = std::mem::take(&mut trial.acknowledged);
    trial.bootstrap()?;
    trial.put("foreign")?;
    trial.expect_all_writes()?;
    trial.kill_all_when_idle();

    trial.acknowledged = own_writes;
    trial.restore_snapshot(1)?;
    trial.restore_snapshot(2)?;
    trial.start_nodes(&[1, 2, 3])?;
    for node in [1, 2] {
        let refusals = ["OtherCluster", "belongs to another cluster"];
        trial.expect_report(node, &refusals)?;
    }
    if trial.defense != Defense::Refuse {
        let put_at = |node| trial.cluster.request(node, &["put", "beside", "it"]);
        trial.cluster.retry(|| put_at(1).or_else(|_| put_at(2)))?;
    }

    trial.cluster.kill(3);
    trial.restore_snapshot(3)?;
    trial.start_nodes(&[3])?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    if trial.cluster.insist(&["contents"])?.contains("foreign") {
        return Err("the foreign data have spread".to_owned());
    }
    Ok("the peers refuse the directory, and the right one works".to_owned())
}

/// A node loses its disk, and is restored from a backup while the other nodes work.
pub(super) fn restore(trial: &mut Trial<'_, '_>) -> Result<String, String> {
    let backup = trial.take_backup()?;
    trial.put("late")?;
    trial.cluster.kill(3);
    files::remove_directory(&trial.cluster.data(3))?;
    trial.put("without-it")?;

    trial.restart_with(3, &format!("--restore={backup}"))?;
    trial.expect_report(3, &["another cluster", "stopped: "])?;

    trial.restart_empty(3)?;
    trial.put("last")?;
    trial.expect_all_writes()?;
    Ok("the restored node serves nothing, and the majority keeps its writes".to_owned())
}

/// Stops all nodes, and leaves their directories only as snapshots.
fn unmount_all(trial: &mut Trial<'_, '_>) -> Result<(), String> {
    trial.kill_all_when_idle();
    for node in 1..=3 {
        trial.take_snapshot_when_stopped(node)?;
        files::remove_directory(&trial.cluster.data(node))?;
    }
    Ok(())
}
