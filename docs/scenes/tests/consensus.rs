//! The scenes of the chapter "Agreement among nodes", and the Raft cluster that they share.

mod broadcast;
mod follower_reads;
mod high_water_mark;
mod leader_and_followers;
mod leader_lease;
mod majority_quorum;
mod membership_change;
mod paxos;
mod replicated_log;

use quorate_book::Stage;
use quorate_consensus::raft::{
    Appended, Body, Config, Delivery, Event, Message, Raft, ReadPolicy, Role,
};
use quorate_consensus::{Entry, Index, Instant, Membership, Payload};

pub(crate) type Cluster = Stage<Raft>;

/// Returns three idle nodes, of which n1 leads.
pub(crate) fn cluster(tune: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Stage::new(3, |node| start(node.0, &[1, 2, 3], &tune));
    cluster.with(1, Raft::campaign);
    cluster.run(200);
    assert!(leads(&cluster, 1));
    cluster.message_text = replication_text;
    cluster.event_text = role_text;
    cluster.begin(&["client", "n1", "n2", "n3"]);
    cluster
}

fn start(node: u64, voters: &[u64], tune: impl Fn(&mut Config)) -> Raft {
    let mut config = Config::new(node.into());
    tune(&mut config);
    let voters = Membership::of(voters.iter().copied().map(Into::into));
    Raft::new(config, voters, node, Instant::default()).unwrap()
}

fn leads(cluster: &Cluster, node: u64) -> bool {
    cluster.node(node).status().role == Role::Leader
}

/// Waits until n2 or n3 leads, and has committed an entry of its term. Returns that node.
fn fail_over(cluster: &mut Cluster) -> u64 {
    assert!(cluster.run_until(5000, |it| leads(it, 2) || leads(it, 3)));
    cluster.run(5);
    if leads(cluster, 2) { 2 } else { 3 }
}

/// Sends a command of the client to a leader.
fn propose(cluster: &mut Cluster, node: u64, command: &'static str) -> Index {
    cluster.sequence.arrow("client", &format!("n{node}"), command);
    cluster.with(node, |raft, now| raft.propose(now, command.into())).unwrap().index
}

/// Returns whether `node` commits `index` within 10 ms.
fn commits(cluster: &mut Cluster, node: u64, index: Index) -> bool {
    cluster.run_until(10, |it| it.node(node).status().commit_index >= index)
}

/// Returns the last command that `node` has applied. Each command assigns a value to `x`.
fn state(cluster: &Cluster, node: u64) -> String {
    let mut state = "x=0".to_owned();
    for (_, delivery) in cluster.delivered.iter().filter(|(at, _)| at.0 == node) {
        if let Delivery::Committed(entries) = delivery {
            state = commands(entries).pop().unwrap_or(state);
        }
    }
    state
}

/// Reads by `policy`. Returns `None` if the node refuses, or has no answer within 100 ms.
fn read(cluster: &mut Cluster, node: u64, policy: ReadPolicy) -> Option<String> {
    let id = cluster.with(node, |raft, now| raft.read(now, policy)).ok()?;
    let is_answer = |it: &_| matches!(it, Delivery::Read { read, outcome: Ok(_) } if *read == id);
    let is_answered =
        |it: &Cluster| it.delivered.iter().any(|(at, it)| at.0 == node && is_answer(it));
    cluster.run_until(100, is_answered).then(|| state(cluster, node))
}

fn commands(entries: &[Entry]) -> Vec<String> {
    let command = |entry: &Entry| match &entry.payload {
        Payload::Data(data) => Some(String::from_utf8_lossy(data).into_owned()),
        _ => None,
    };
    entries.iter().filter_map(command).collect()
}

fn append_text(message: &Message) -> Option<String> {
    let Body::Append { entries, .. } = &message.body else { return None };
    let commands = commands(entries);
    (!commands.is_empty()).then(|| format!("append {}", commands.join(", ")))
}

fn replication_text(message: &Message) -> Option<String> {
    match message.body {
        Body::AppendReply { result: Appended::Matched(_), .. } => Some("stored".to_owned()),
        _ => append_text(message),
    }
}

fn role_text(event: &Event) -> Option<String> {
    match event {
        Event::RoleChanged { role: Role::Leader, term } => Some(format!("leads term {term}")),
        _ => None,
    }
}
