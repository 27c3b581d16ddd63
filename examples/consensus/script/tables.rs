//! Prints the state of nodes, as the commands `state`, `reads`, `log` and `progress` do.

use std::error::Error;
use std::fmt::Write as _;

use quorate_consensus::raft::{PeerState, Raft, ReadError, ReadPolicy};
use quorate_consensus::{NodeId, Payload};

use super::node::Node;
use super::words::{Words, duration, index};

/// `n1 leader term=2 vote=n1 leader=n1 commit=11 applied=11 last=2/11 voter`
pub(super) fn state(node: &Node) -> String {
    let Some(raft) = &node.raft else { return format!("{} down\n", node.config.id) };
    let it = raft.status();
    let name = |node: Option<NodeId>| node.map_or_else(|| "-".to_owned(), |node| node.to_string());
    let last_term = raft.term_at(it.last_index).unwrap_or_default();
    let members = raft.membership();
    let part = if members.witnesses.contains(&it.id) {
        "witness"
    } else if members.is_voter(it.id) {
        "voter"
    } else if members.contains(it.id) {
        "learner"
    } else {
        "none"
    };
    format!(
        "{} {} term={} vote={} leader={} commit={} applied={} last={last_term}/{} {part}\n",
        it.id,
        it.role,
        it.term,
        name(it.vote),
        name(it.leader),
        it.commit_index,
        it.last_delivered,
        it.last_index,
    )
}

/// `1 index=11`, `2 waiting`, `3 failed not_leader`
pub(super) fn reads(node: &Node) -> String {
    let mut text = String::new();
    for (read, outcome) in &node.reads {
        _ = match outcome {
            None => writeln!(text, "{} waiting", read.0),
            Some(Ok(index)) => writeln!(text, "{} index={index}", read.0),
            Some(Err(error)) => writeln!(text, "{} failed {}", read.0, code(*error)),
        };
    }
    text
}

const fn code(error: ReadError) -> &'static str {
    match error {
        ReadError::NotLeader { .. } => "not_leader",
        ReadError::Full { .. } => "full",
        ReadError::TooOld { .. } => "too_old",
        ReadError::TimedOut => "timed_out",
        _ => "unknown",
    }
}

/// `2/11 "text"`, `2/12 membership voters=n1,n2`, `1/10 ""`
pub(super) fn log(node: &Node) -> String {
    let mut text = String::new();
    for entry in node.log() {
        _ = write!(text, "{}/{} ", entry.term, entry.index);
        _ = match &entry.payload {
            Payload::Data(data) => writeln!(text, "\"{}\"", data.escape_ascii()),
            Payload::Membership(membership) => writeln!(text, "membership {membership}"),
            _ => writeln!(text, "\"\""),
        };
    }
    if text.is_empty()
        && let Some(raft) = &node.raft
    {
        let it = raft.status();
        text = format!("empty first={} last={}\n", it.start_index.next(), it.last_index);
    }
    text
}

/// `n2 replicate match=11 next=12`, then `paused`, `learner`, `inflight=2`, `snapshot=11`
pub(super) fn progress(raft: &Raft) -> String {
    let mut text = String::new();
    for it in raft.peers() {
        let (state, snapshot) = match it.state {
            PeerState::Probe => ("probe", None),
            PeerState::Replicate => ("replicate", None),
            PeerState::Snapshot(index) => ("snapshot", Some(index)),
        };
        _ = write!(text, "{} {state} match={} next={}", it.node, it.match_index, it.next_index);
        text += if it.is_paused { " paused" } else { "" };
        text += if raft.membership().learners.contains(&it.node) { " learner" } else { "" };
        if 0 < it.inflight {
            _ = write!(text, " inflight={}", it.inflight);
        }
        if let Some(index) = snapshot {
            _ = write!(text, " snapshot={index}");
        }
        text.push('\n');
    }
    text
}

/// `index`, `lease`, `at_least=12` or `stale=300ms`
pub(super) fn policy(words: &Words) -> Result<ReadPolicy, Box<dyn Error>> {
    if let Some(at_least) = words.key("at_least") {
        return Ok(ReadPolicy::AtLeast(index(&at_least)?));
    }
    if let Some(max_age) = words.key("stale") {
        return Ok(ReadPolicy::Stale { max_age: duration(max_age)?, max_lag: u64::MAX });
    }
    match words.next().as_deref() {
        None | Some("index") => Ok(ReadPolicy::Index),
        Some("lease") => Ok(ReadPolicy::Lease),
        Some(other) => Err(format!("{other} is none of index, lease, at_least and stale").into()),
    }
}
