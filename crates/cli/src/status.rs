//! The status of a part with Raft: the answers of all its nodes in one table.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use bytesize::ByteSize;
use futures::future::join_all;
use quorate::quorate_consensus::raft::{PeerState, Role};
use quorate::{
    Client, ClientConfig, ClientError, ConfigError, Health, NodeId, PeerProblem, Reason, Status,
};
use serde_json::{Value, json};

use crate::report::{Outcome, Report, group, table};

/// A client for each address, so that every node answers for itself.
pub(crate) struct Nodes(Vec<(String, Client<()>)>);

/// The answer at one address.
pub(crate) struct Answer<T> {
    pub(crate) address: String,
    pub(crate) result: Result<T, ClientError>,
}

/// The answers at all addresses.
pub(crate) struct Overview(Vec<Answer<Status>>);

pub(crate) async fn run(config: &ClientConfig) -> Outcome {
    let nodes = Nodes::new(config)?;
    let (overview, healths) = futures::join!(nodes.overview(), nodes.ask(Client::health));
    let mut problems = overview.problems();
    problems
        .extend(overview.0.iter().zip(&healths).filter_map(|(it, health)| busy_state(it, health)));
    let mut text = overview.summary() + "\n";
    if overview.statuses().next().is_some() {
        text += &format!("\n{}", table(&overview.rows()));
    }
    if let Some(rows) = overview.rows_of_shards() {
        text += &format!("\n{}", table(&rows));
    }
    text += &format!("\n{}", problems.join("\n"));
    if overview.statuses().any(|status| !status.other_programs.is_empty()) {
        text =
            text.trim_end().to_owned() + "\n\nthe members run different versions, as in an upgrade";
    }
    if let Some(time) = overview.oldest_directory() {
        let time = humantime::format_rfc3339_seconds(time);
        text = format!("{}\n\nthe oldest directory began empty at {time}", text.trim_end());
    }
    let json = json!({
        // A text, because many readers of JSON round large numbers.
        "cluster": overview.newest().and_then(|it| it.identity).map(|id| id.to_string()),
        "leader": overview.leader().map(|leader| leader.raft.id),
        "problems": problems,
        "nodes": overview.0.iter().map(json_of).collect::<Vec<_>>(),
    });
    Ok(Report { text, json, is_good: problems.is_empty() })
}

/// Returns the answers of the nodes, unless they belong to several clusters. A command would then
/// reach one of these by chance.
pub(crate) async fn of_one_cluster(config: &ClientConfig) -> Outcome<Overview> {
    let mut hasty = config.clone();
    hasty.timeout = config.timeout.min(SURVEY_WITHIN);
    let overview = Nodes::new(&hasty)?.overview().await;
    if overview.has_several_clusters() {
        return Err(
            "the addresses belong to several clusters: see `quorate status`, and pass the \
                    --addresses of one"
                .into(),
        );
    }
    Ok(overview)
}

impl Nodes {
    pub(crate) fn new(config: &ClientConfig) -> Result<Self, ConfigError> {
        // This refuses an empty list.
        Client::<()>::new(config.clone())?;
        let client_of = |address: &String| {
            let mut config = config.clone();
            config.addresses = vec![address.clone()];
            Ok((address.trim().to_owned(), Client::new(config)?))
        };
        config.addresses.iter().map(client_of).collect::<Result<_, _>>().map(Self)
    }

    /// Sends one request to all addresses at once.
    pub(crate) async fn ask<T>(
        &self,
        request: impl AsyncFn(&Client<()>) -> Result<T, ClientError>,
    ) -> Vec<Answer<T>> {
        let request = &request;
        let answers = self.0.iter().map(|(address, client)| async move {
            Answer { address: address.clone(), result: request(client).await }
        });
        join_all(answers).await
    }

    pub(crate) async fn overview(&self) -> Overview {
        Overview(self.ask(Client::status).await)
    }
}

impl<T> Answer<T> {
    /// Returns the error with its address.
    pub(crate) fn error(&self) -> Option<String> {
        match self.result.as_ref().err()? {
            error @ ClientError::Unreachable { .. } => Some(error.to_string()),
            error => Some(format!("{}: {error}", self.address)),
        }
    }
}

impl Overview {
    pub(crate) fn statuses(&self) -> impl Iterator<Item = &Status> {
        self.0.iter().filter_map(|answer| answer.result.as_ref().ok())
    }

    /// Returns the status of the leader, unless another node knows a later term.
    pub(crate) fn leader(&self) -> Option<&Status> {
        self.newest().filter(|status| status.raft.role == Role::Leader)
    }

    /// Returns the status that knows most about the cluster.
    pub(crate) fn newest(&self) -> Option<&Status> {
        self.statuses().max_by_key(|Status { raft, .. }| {
            (raft.term, raft.role == Role::Leader, raft.commit_index)
        })
    }

    /// Returns the time of the founding, until the directories of all founders were replaced.
    fn oldest_directory(&self) -> Option<SystemTime> {
        // `None < Some`: a directory without a time may be the oldest one.
        let oldest = self.statuses().map(|status| status.created_at).min()??;
        // The format has four digits for the year.
        let seconds = oldest.duration_since(SystemTime::UNIX_EPOCH).ok()?.as_secs();
        (seconds < 1 << 37).then_some(oldest)
    }

    fn summary(&self) -> String {
        let Some(newest) = self.newest() else { return "no node has sent its status".to_owned() };
        let Some(identity) = newest.identity else {
            return "no node has found its cluster".to_owned();
        };
        let leader = match newest.raft.leader {
            Some(leader) => format!("{leader} leads"),
            None => "there is no leader".to_owned(),
        };
        let heading = format!("cluster {identity}, term {}: {leader}", newest.raft.term);
        if newest.raft.leader.is_some() && self.leader().is_none() {
            // Without the answer of the leader, voters that were not asked would count as failed.
            return format!("{heading}, according to {}", newest.raft.id);
        }
        let voters = &newest.membership.voters;
        // The leader also hears voters whose addresses this command lacks.
        let is_heard = |node| newest.followers.iter().any(|it| it.node == node && it.is_heard);
        let answers = |node: &&NodeId| self.has_answered(**node) || is_heard(**node);
        let answering = voters.iter().filter(answers).count();
        format!("{heading}, and {answering} of {} voters answer", voters.len())
    }

    fn rows(&self) -> Vec<[String; 7]> {
        let mut rows: Vec<(NodeId, [String; 7])> = Vec::new();
        for Answer { address, result } in &self.0 {
            let Ok(status) = result else { continue };
            rows.push((status.raft.id, self.row_of(address, status)));
        }
        if let Some(newest) = self.newest() {
            for node in newest.membership.nodes().filter(|node| !self.has_answered(*node)) {
                rows.push((node, row_of_absent(node, newest)));
            }
        }
        rows.sort();
        let headings = ["NODE", "ADDRESS", "ROLE", "APPLIED", "LAG", "DISK", "CERTIFICATE"];
        [headings.map(str::to_owned)].into_iter().chain(rows.into_iter().map(|it| it.1)).collect()
    }

    fn row_of(&self, address: &str, status: &Status) -> [String; 7] {
        let of_cluster = self.statuses().filter(|other| other.identity == status.identity);
        let committed = of_cluster.map(|other| other.raft.commit_index.0).max().unwrap_or(0);
        let of_ranges = status.shards.map_or(0, |counts| counts.lag);
        let lag = status
            .identity
            .map(|_| committed.saturating_sub(status.applied.0).saturating_add(of_ranges));
        [
            status.raft.id.to_string(),
            address.to_owned(),
            role_of(status),
            status.applied.to_string(),
            or_dash(lag),
            ByteSize(status.disk_bytes).to_string(),
            or_dash(status.certificate_expires_at.map(time_until)),
        ]
    }

    /// Returns each problem once, after the nodes that name it.
    fn problems(&self) -> Vec<String> {
        let mut problems = Vec::new();
        for status in self.statuses() {
            let of_peers = status.peer_problems.iter().filter(|it| !self.is_due_to_full_disk(it));
            for problem in of_peers.map(ToString::to_string).chain(own_problems(status)) {
                problems.push((status.raft.id, problem));
            }
        }
        let mut lines = Vec::new();
        if self.has_several_clusters() {
            for status in self.statuses() {
                let identity = status.identity.map(|id| format!("belongs to the cluster {id}"));
                lines.extend(identity.map(|text| format!("{}: {text}", status.raft.id)));
            }
        }
        lines.extend(group(problems));
        lines.extend(self.0.iter().filter_map(Answer::error));
        lines
    }

    /// Returns the ranges as each node counts them, if the cluster is sharded.
    fn rows_of_shards(&self) -> Option<Vec<[String; 6]>> {
        let headings = ["NODE", "RANGES", "CHANGING", "REPLICAS", "LEADING", "SLEEPING"];
        let mut rows = vec![headings.map(str::to_owned)];
        for status in self.statuses() {
            let it = status.shards?;
            let cells: [&dyn ToString; 6] = [
                &status.raft.id,
                &it.ranges,
                &it.changing,
                &it.replicas,
                &it.leaders,
                &it.sleeping,
            ];
            rows.push(cells.map(ToString::to_string));
        }
        (rows.len() > 1).then_some(rows)
    }

    fn has_several_clusters(&self) -> bool {
        self.statuses().filter_map(|status| status.identity).collect::<BTreeSet<_>>().len() > 1
    }

    /// Returns whether `problem` only shows that its node waits for room on its disk.
    fn is_due_to_full_disk(&self, problem: &PeerProblem) -> bool {
        let is_full = |status: &Status| status.raft.id == problem.node && status.is_disk_full;
        problem.reason == Reason::Silent && self.statuses().any(is_full)
    }

    pub(crate) fn has_answered(&self, node: NodeId) -> bool {
        self.statuses().any(|status| status.raft.id == node)
    }
}

/// Returns the row of a member that has not answered this command, as `newest` knows it.
fn row_of_absent(node: NodeId, newest: &Status) -> [String; 7] {
    let follower = newest.followers.iter().find(|follower| follower.node == node);
    let role = match follower {
        Some(follower) if !follower.is_heard => "no answer",
        Some(follower) if matches!(follower.state, PeerState::Snapshot(_)) => "catching up",
        Some(_) if newest.membership.is_voter(node) => "follower",
        Some(_) if newest.shards.is_some() => "member",
        Some(_) => "reader",
        None if newest.raft.leader == Some(node) => "leader",
        None => "unknown",
    };
    // A leader knows nothing about the log of a member that it has never heard.
    let known = follower.filter(|follower| follower.match_index.0 > 0);
    let lag = known.map(|it| newest.raft.commit_index.0.saturating_sub(it.match_index.0));
    let dash = || "-".to_owned();
    [node.to_string(), dash(), role.to_owned(), dash(), or_dash(lag), dash(), dash()]
}

fn role_of(Status { raft, identity, membership, shards, .. }: &Status) -> String {
    let role = match raft.role {
        _ if identity.is_none() => "empty",
        _ if raft.is_in_doubt => "in doubt",
        _ if raft.is_log_lost || membership.promote.contains(&raft.id) => "catching up",
        _ if !membership.contains(raft.id) => "no member",
        // The node has no vote in the catalog, but replicas like any other.
        Role::Follower if !membership.is_voter(raft.id) && shards.is_some() => "member",
        Role::Follower if !membership.is_voter(raft.id) => "reader",
        role => return role.to_string(),
    };
    role.to_owned()
}

fn own_problems(status: &Status) -> Vec<String> {
    let mut problems = status.warnings.clone();
    problems.extend(status.snapshot_error.iter().map(|why| format!("snapshots fail: {why}")));
    if status.is_disk_full {
        problems.push("the disk is full".to_owned());
    }
    let counts = status.shards.unwrap_or_default();
    if counts.degraded > 0 {
        problems.push(format!("{} ranges have a replica that is down or behind", counts.degraded));
    }
    if counts.leaderless > 0 {
        problems.push(format!("{} replicas know no leader", counts.leaderless));
    }
    if !status.waits_for.is_empty() {
        let nodes: Vec<String> = status.waits_for.iter().map(NodeId::to_string).collect();
        problems.push(format!("is inactive until it hears from {}", nodes.join(", ")));
    } else if status.raft.leader.is_none() {
        problems.push("no leader is known".to_owned());
    }
    problems
}

/// Returns a line for a node that answers no reads while committed entries wait for its state.
fn busy_state(status: &Answer<Status>, health: &Answer<Health>) -> Option<String> {
    let Status { raft, applied, .. } = status.result.as_ref().ok()?;
    let is_ready = health.result.as_ref().ok()?.is_ready;
    if is_ready || *applied >= raft.commit_index {
        return None;
    }
    Some(format!(
        "{}: is not ready, and works on entry {}; if this persists, `apply` or a query hangs",
        raft.id,
        applied.next()
    ))
}

fn json_of(answer: &Answer<Status>) -> Value {
    match &answer.result {
        Ok(status) => {
            json!({ "address": answer.address, "status": serde_json::to_value(status).ok() })
        }
        Err(error) => json!({ "address": answer.address, "error": error.to_string() }),
    }
}

#[expect(clippy::disallowed_methods, reason = "certificates expire in real time")]
fn time_until(expiry: SystemTime) -> String {
    match expiry.duration_since(SystemTime::now()).map(|left| left.as_secs() / 3600) {
        Ok(hours @ ..48) => format!("{hours} h"),
        Ok(hours) => format!("{} days", hours / 24),
        Err(_) => "expired".to_owned(),
    }
}

pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A node that hangs delays each command by this time.
const SURVEY_WITHIN: Duration = Duration::from_secs(4);
