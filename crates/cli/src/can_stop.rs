//! The command `can-stop`: whether a healthy majority remains without one node.

use std::time::Duration;

use quorate::{ClientConfig, NodeId};
use serde_json::json;
use tokio::time::sleep;

use crate::report::{Outcome, Report};
use crate::status::{Overview, of_one_cluster};

pub(crate) fn report(node: NodeId, objections: &[String]) -> Report {
    let is_good = objections.is_empty();
    let text = if is_good {
        format!("{node} can be stopped")
    } else {
        format!("do not stop {node} now\n{}", objections.join("\n"))
    };
    Report {
        text,
        json: json!({ "node": node, "can_stop": is_good, "reasons": objections }),
        is_good,
    }
}

/// Returns why `node` must keep running.
pub(crate) async fn objection(config: &ClientConfig, node: NodeId) -> Outcome<Option<String>> {
    let before = of_one_cluster(config).await?;
    let newest = before.newest().ok_or("no node answers: see `quorate status`")?;
    if !newest.membership.contains(node) {
        return Err(format!("{node} is not a member").into());
    }

    // One address of hosts suffices, because they answer clients at their addresses for peers.
    let mut config = config.clone();
    let unasked = newest.addresses.iter().filter(|(node, _)| !before.has_answered(**node));
    config.addresses.extend(unasked.map(|(_, address)| address.clone()));

    sleep(OBSERVATION).await;
    let after = of_one_cluster(&config).await?;
    Ok(if newest.shards.is_some() {
        of_ranges(&after, node)
    } else {
        of_one_group(&before, &after, node)
    })
}

fn of_ranges(overview: &Overview, node: NodeId) -> Option<String> {
    let Some(own) = overview.statuses().find(|status| status.raft.id == node) else {
        return Some(format!(
            "{node} does not answer: pass its address, unless it is down already"
        ));
    };
    let critical = own.shards?.critical.filter(|count| *count > 0)?;
    Some(format!(
        "{critical} ranges, counting the catalog, have no healthy majority without it: see \
         `quorate ranges`"
    ))
}

/// A voter is healthy if it has all entries that were committed at the first look.
fn of_one_group(before: &Overview, after: &Overview, node: NodeId) -> Option<String> {
    let Some(leader) = after.leader() else {
        return Some("no leader answers: pass the addresses of all nodes".to_owned());
    };
    let committed = before.newest()?.raft.commit_index;

    let is_healthy = |voter: &&NodeId| {
        let own = after.statuses().find(|status| status.raft.id == **voter);
        if own.is_some_and(|it| it.is_disk_full || it.raft.is_log_lost || it.applied < committed) {
            return false;
        }
        let follower = leader.followers.iter().find(|follower| follower.node == **voter);
        **voter == leader.raft.id
            || follower.is_some_and(|it| it.is_heard && it.match_index >= committed)
    };

    // During a change of the members, both sets need a majority.
    for voters in [&leader.membership.voters, &leader.membership.outgoing] {
        let healthy = voters.iter().filter(|voter| **voter != node).filter(is_healthy).count();
        if voters.contains(&node) && 2 * healthy <= voters.len() {
            return Some(format!(
                "without it, only {healthy} of {} voters are healthy",
                voters.len()
            ));
        }
    }
    None
}

/// With the default timeouts, the nodes notice a failure or a lag within this time.
const OBSERVATION: Duration = Duration::from_millis(2200);
