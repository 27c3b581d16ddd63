//! The leader crashes, and a client writes three seconds later.

use std::time::Duration;

use quorate_book::{Picture, Stage, assert_stated, contrast};
use quorate_consensus::raft::{Body, Message, Raft, VoteKind};
use quorate_core::NodeId;

use super::{append_text, cluster, commits, leads, propose, start};

#[test]
fn only_an_election_replaces_a_crashed_leader() {
    contrast("leader-and-followers", ["A fixed leader", "An elected leader"], scene);
}

fn scene(elects: bool) -> Picture {
    let mut cluster = cluster(|config| {
        if !elects {
            config.election_timeout = DAY..2 * DAY;
        }
    });
    cluster.message_text =
        |it| matches!(it.body, Body::Heartbeat { .. }).then(|| "heartbeat".into());
    cluster.run(150);
    cluster.nodes.remove(&NodeId(1));
    cluster.sequence.fault("n1 crashes");
    cluster.message_text = election_text;
    cluster.run(2850);

    let leader = [2, 3].into_iter().find(|node| leads(&cluster, *node));
    let mut is_written = false;
    if let Some(leader) = leader {
        let index = propose(&mut cluster, leader, "x=1");
        is_written = commits(&mut cluster, leader, index);
        cluster.sequence.arrow(&format!("n{leader}"), "client", "ok");
    } else {
        cluster.sequence.lost("client", "n1", "x=1");
    }
    cluster.sequence.mark(is_written);
    let outcome = if is_written { "succeeds" } else { "fails" };
    cluster.sequence.finish(is_written, format!("two of three nodes run, and the write {outcome}"))
}

fn election_text(message: &Message) -> Option<String> {
    match message.body {
        Body::VoteRequest { kind: VoteKind::PreVote, .. } => Some("pre-vote?".to_owned()),
        Body::VoteRequest { .. } => Some(format!("vote in term {}?", message.term)),
        Body::Vote { granted, .. } => Some(if granted { "yes" } else { "no" }.to_owned()),
        _ => append_text(message),
    }
}

#[test]
fn the_page_states_the_cost() {
    let mut cluster = Stage::new(3, |node| start(node.0, &[1, 2, 3], |_| {}));
    cluster.run(1);
    cluster.begin(&[]);
    cluster.with(1, Raft::campaign);
    cluster.run(100);
    assert_stated("leader-and-followers", &cluster.cost.to_string());
    cluster.begin(&[]);
    cluster.run(150);
    assert_stated("leader-and-followers", &format!("{} every 150 ms", cluster.cost));
}

const DAY: Duration = Duration::from_secs(24 * 3600);
