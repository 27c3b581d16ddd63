//! The commands that change the members or the leader.

use std::convert::Infallible;
use std::io::{self, Write as _};
use std::time::Duration;

use quorate::quorate_consensus::raft::PeerState;
use quorate::{Client, ClientConfig, ClientError, NodeId, Reason};
use serde_json::json;
use tokio::time::sleep;

use crate::report::{Outcome, Report, printable, spinner};
use crate::status::{Nodes, Overview, of_one_cluster};

pub(crate) async fn add(config: &ClientConfig, node: NodeId, address: &str) -> Outcome {
    let before = of_one_cluster(config).await?;
    let remark = remark_on_move(&before, node, address);
    let is_moved = !remark.is_empty();
    let is_sharded = before.newest().is_some_and(|status| status.shards.is_some());
    if is_moved && !is_sharded && is_reader(&before, node) {
        let advice = "move it with `add-reader`; `add` then makes it a voter";
        return Err(format!("{node} is a read replica with another address: {advice}").into());
    }
    let client = Client::<()>::new(config.clone())?;
    let added = repeat(async || client.add(node, address).await);
    with_progress(config, node, added).await?;

    let effect =
        if is_sharded { "has joined, and gets its share of the replicas" } else { "votes" };
    Ok(Report::good(format!("{node} {effect}{remark}"), json!({ "node": node, "role": "voter" })))
}

pub(crate) async fn add_reader(config: &ClientConfig, node: NodeId, address: &str) -> Outcome {
    let remark = remark_on_move(&of_one_cluster(config).await?, node, address);
    let client = Client::<()>::new(config.clone())?;
    let added = repeat(async || client.add_reader(node, address).await);
    with_progress(config, node, added).await?;
    let text = format!("{node} is a read replica, and is ready once it has the state{remark}");
    Ok(Report::good(text, json!({ "node": node, "role": "reader" })))
}

pub(crate) async fn remove(config: &ClientConfig, node: NodeId, is_forced: bool) -> Outcome {
    of_one_cluster(config).await?;
    let client = Client::<()>::new(config.clone())?;
    let removed = async {
        let result =
            if is_forced { client.force_remove(node).await } else { client.remove(node).await };
        match result {
            Err(error @ ClientError::NoMajority { .. }) => {
                Err(format!("{error} with --force").into())
            }
            // The removed node may have had the call, and ended before its reply.
            Err(ClientError::Unknown) => wait_until_gone(config, node).await,
            result => Ok(result?),
        }
    };
    with_progress(config, node, removed).await?;
    Ok(Report::good(format!("{node} is removed"), json!({ "node": node, "role": null })))
}

pub(crate) async fn transfer(config: &ClientConfig, to: Option<NodeId>) -> Outcome {
    let client = Client::<()>::new(config.clone())?;
    of_one_cluster(config).await?;
    match client.transfer(to).await {
        Err(ClientError::Unknown) => return Err(UNKNOWN.into()),
        result => result?,
    }
    let leader = match to {
        Some(_) => to,
        None => Nodes::new(config)?.overview().await.newest().and_then(|it| it.raft.leader),
    };
    let text = match leader {
        Some(leader) => format!("{leader} leads"),
        None => "the leadership has moved".to_owned(),
    };
    Ok(Report::good(text, json!({ "leader": leader })))
}

/// Returns a line if `address` replaces that of a member. The node may move there later, so a wrong
/// address cannot be told from a right one.
fn remark_on_move(before: &Overview, node: NodeId, address: &str) -> String {
    let member = before.newest().filter(|status| status.membership.contains(node));
    match member.and_then(|status| status.addresses.get(&node)) {
        Some(former) if former != address => {
            format!("\nits address is now {address}, and no longer {former}; it was not checked")
        }
        _ => String::new(),
    }
}

fn is_reader(overview: &Overview, node: NodeId) -> bool {
    let membership = overview.newest().map(|status| &status.membership);
    membership.is_some_and(|it| it.learners.contains(&node) && !it.promote.contains(&node))
}

/// Repeats a change that is safe to repeat, if its node has ended meanwhile.
async fn repeat(change: impl AsyncFn() -> Result<(), ClientError>) -> Outcome<()> {
    for attempt in 0..ATTEMPTS_MAX {
        match change().await {
            Err(ClientError::Unknown) => {}
            // An earlier attempt may be in the log.
            Err(error) if attempt > 0 => return Err(format!("{error}; {UNKNOWN}").into()),
            // The message of the library advises a forced removal.
            Err(ClientError::NoMajority { absent }) => {
                let absent: Vec<String> = absent.iter().map(NodeId::to_string).collect();
                let advice = format!("start or remove {} first", absent.join(", "));
                return Err(format!("the cluster would lose its majority: {advice}").into());
            }
            result => return Ok(result?),
        }
    }
    Err(UNKNOWN.into())
}

async fn wait_until_gone(config: &ClientConfig, node: NodeId) -> Outcome<()> {
    let nodes = Nodes::new(config)?;
    for _ in 0..ATTEMPTS_MAX {
        sleep(POLL_INTERVAL).await;
        let overview = nodes.overview().await;
        let known = overview.newest().filter(|status| status.raft.leader.is_some());
        if known.is_some_and(|it| !it.membership.is_empty() && !it.membership.contains(node)) {
            return Ok(());
        }
    }
    Err(UNKNOWN.into())
}

/// Awaits a `change` of `node`, which has no time limit, and shows meanwhile what it waits for.
async fn with_progress(
    config: &ClientConfig,
    node: NodeId,
    change: impl Future<Output = Outcome<()>>,
) -> Outcome<()> {
    let nodes = Nodes::new(config)?;
    tokio::select! {
        result = change => result,
        never = show_progress(&nodes, node) => match never {},
    }
}

async fn show_progress(nodes: &Nodes, node: NodeId) -> Infallible {
    let spinner = spinner(format!("changing {node}"));
    loop {
        sleep(POLL_INTERVAL).await;
        let message = printable(&progress_of(&nodes.overview().await, node));
        // Without a terminal, each new message becomes a line of the log.
        if spinner.is_hidden() && message != spinner.message() {
            _ = writeln!(io::stderr(), "{message}");
        }
        spinner.set_message(message);
    }
}

fn progress_of(overview: &Overview, node: NodeId) -> String {
    let Some(newest) = overview.newest() else { return "waiting: no node answers".to_owned() };
    // The remedy for an empty caller is the change that is running.
    let mut problems = newest.peer_problems.iter().filter(|it| it.reason != Reason::EmptyCaller);
    if let Some(problem) = problems.find(|problem| problem.node == node) {
        return format!("waiting: {problem}");
    }
    if let Some(counts) = newest.shards {
        let own = overview.statuses().find(|it| it.raft.id == node).and_then(|it| it.shards);
        let held =
            own.map(|it| format!("{node} has {} replicas; ", it.replicas)).unwrap_or_default();
        let warning = newest.warnings.first().map(|it| format!("; {it}")).unwrap_or_default();
        return format!("{held}{} ranges are changing{warning}", counts.changing);
    }
    match newest.followers.iter().find(|follower| follower.node == node) {
        Some(follower) if matches!(follower.state, PeerState::Snapshot(_)) => {
            format!("{node} receives a snapshot")
        }
        Some(follower) => {
            format!("{node} has {} of {} entries", follower.match_index, newest.raft.last_index)
        }
        None if newest.raft.leader.is_none() => "waiting: there is no leader".to_owned(),
        None => format!("changing {node}"),
    }
}

const ATTEMPTS_MAX: u32 = 5;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

const UNKNOWN: &str = "the change may still happen: check `quorate status`, and repeat it";
