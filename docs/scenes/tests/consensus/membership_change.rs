//! A cluster grows from three voters to five. A partition comes before all nodes know that.

use quorate_book::{Picture, Stage, assert_stated, contrast};
use quorate_consensus::raft::Change;
use quorate_core::NodeId;

use super::{Cluster, append_text, cluster, commits, leads, role_text, start};

#[test]
fn changes_through_the_log_allow_only_one_majority() {
    let titles = ["Members are edited in each file", "Members change through the log"];
    contrast("membership-change", titles, scene);
}

fn scene(uses_log: bool) -> Picture {
    let mut cluster = if uses_log { grown_by_log() } else { grown_by_files() };
    cluster.message_text = append_text;
    cluster.event_text = role_text;
    cluster.begin(&["n1", "n2", "n3", "n4", "n5"]);
    for node in 1..=3 {
        let count = cluster.node(node).membership().nodes().count();
        cluster.sequence.note(&format!("n{node}"), format!("{count} voters"));
    }
    cluster.partition(&[1, 2]);
    cluster.sequence.fault("n1 and n2 are cut off");
    cluster.run(5000);

    let mut sides = 0;
    for (side, command) in [(1..=2, "x=1"), (3..=5, "x=2")] {
        let Some(leader) = side.into_iter().find(|node| leads(&cluster, *node)) else { continue };
        let index =
            cluster.with(leader, |raft, now| raft.propose(now, command.into())).unwrap().index;
        assert!(commits(&mut cluster, leader, index));
        cluster.sequence.note(&format!("n{leader}"), format!("entry {index} is {command}"));
        sides += 1;
    }
    cluster.sequence.mark(sides == 1);
    cluster.sequence.finish(sides == 1, format!("sides that commit writes: {sides}"))
}

fn grown_by_files() -> Cluster {
    Stage::new(5, |NodeId(node)| {
        let voters: &[u64] = if node <= 2 { &[1, 2, 3] } else { &[1, 2, 3, 4, 5] };
        start(node, voters, |_| {})
    })
}

/// Each change needs a majority of the former voters, so only one of them can miss it.
fn grown_by_log() -> Cluster {
    let mut cluster = cluster(|_| {});
    cluster.partition(&[2]);
    for node in [4, 5] {
        add(&mut cluster, node);
    }
    cluster
}

fn add(cluster: &mut Cluster, node: u64) {
    cluster.begin(&[]);
    cluster.nodes.insert(NodeId(node), start(node, &[], |_| {}));
    cluster.with(1, |raft, now| raft.change_membership(now, Change::Add(NodeId(node)))).unwrap();
    assert!(cluster.run_until(5000, |it| it.node(1).membership().is_voter(NodeId(node))));
    cluster.run(10);
}

#[test]
fn the_page_states_the_cost() {
    let mut cluster = cluster(|_| {});
    add(&mut cluster, 4);
    assert_stated("membership-change", &cluster.cost.to_string());
}
