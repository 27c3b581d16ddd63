//! The faults of a demo whose cluster has one leader.

use crate::{Cluster, Failure};

/// Kills the leader, suspends the next one, and then kills all three nodes. Each fault is undone.
///
/// `leader` returns the id of the leader. `show_progress` gets the description of each step, which
/// calls the nodes `noun`, and returns once the clients have made progress.
///
/// # Errors
///
/// If a node does not start again.
pub async fn cause_leader_faults(
    cluster: &mut Cluster,
    noun: &str,
    leader: impl AsyncFn() -> u64,
    show_progress: impl AsyncFn(&str),
) -> Result<(), Failure> {
    let killed = leader().await;
    cluster.kill(killed);
    show_progress(&format!("kill -9 n{killed}, the leader")).await;
    cluster.start(killed, &[])?;
    show_progress(&format!("restart n{killed}")).await;

    let suspended = leader().await;
    cluster.suspend(suspended);
    show_progress(&format!("SIGSTOP n{suspended}, the leader")).await;
    cluster.resume(suspended);
    show_progress(&format!("SIGCONT n{suspended}")).await;

    cluster.restart_all(&[])?;
    show_progress(&format!("kill -9 all {noun}, and restart them")).await;
    Ok(())
}
