//! How nodes without a log start.

use quorate::quorate_consensus::raft::Record;
use quorate::quorate_core::{Output, Protocol as _, Storage as _};
use quorate::simulated::{Limits, Options, Relay};
use quorate::{NodeId, Reason, StopError, recover_alone};
use quorate_raft_store::RaftStore;

use crate::conformance::store;
use crate::lockstep::{Cluster, Empty};

#[test]
fn a_new_cluster_waits_for_all_founders() {
    let mut cluster = <Cluster>::default();
    cluster.start(1, &[1, 2, 3]);
    cluster.start(2, &[1, 2, 3]);
    cluster.run();
    assert!(!cluster.has_started(1) && !cluster.has_started(2));
    cluster.start(3, &[1, 2, 3]);
    cluster.run();
    assert!((1..=3).all(|id| cluster.leader(id).is_some()));
}

#[test]
fn nodes_with_other_founders_do_not_found_a_cluster() {
    let mut cluster = <Cluster>::default();
    cluster.start(1, &[1, 2]);
    cluster.start(2, &[1, 2, 3]);
    cluster.start(3, &[1, 2, 3]);
    cluster.run();
    assert!((1..=3).all(|id| !cluster.has_started(id)));
}

#[test]
fn a_founder_that_returns_without_its_log_founds_no_second_cluster() {
    let mut cluster = <Cluster>::default();
    cluster.start(1, &[1]);
    cluster.run();
    assert_eq!(cluster.leader(1), Some(NodeId(1)));
    for id in [2, 3] {
        cluster.start(id, &[]);
        let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it is there");
        drop(application.change(relay, cluster.now, NodeId(id), true));
        cluster.run();
    }
    cluster.start(1, &[1]);
    cluster.run();
    let raft = cluster.relay(1).raft().expect("the others have answered");
    assert_eq!(raft.membership().voters.len(), 3);
    assert_eq!(raft.status().leader, cluster.leader(2));
}

#[test]
fn a_node_without_a_log_waits_for_all_others() {
    let founders = [1, 2, 3, 4, 5];
    let mut cluster = <Cluster>::of(&founders);
    let other = cluster.nodes.remove(&NodeId(2));
    cluster.start(3, &founders);
    cluster.run();
    assert!(!cluster.has_started(3), "node 2 may know in which terms node 3 has voted");
    cluster.nodes.extend(other.map(|node| (NodeId(2), node)));
    cluster.run();
    assert!(cluster.leader(3).is_some());
}

#[test]
fn a_node_without_a_log_does_not_vote_in_terms_that_others_know() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(3).expect("there is a leader");
    let lost = if leader == NodeId(3) { 2 } else { 3 };
    let term = cluster.relay(leader.0).raft().map(|raft| raft.status().term);
    cluster.start(lost, &[1, 2, 3]);
    while !cluster.has_started(lost) {
        cluster.run_once();
    }
    let status = cluster.relay(lost).raft().expect("it has started").status();
    assert_eq!((Some(status.term), status.vote), (term, Some(NodeId(lost))));
    assert!(status.is_log_lost);
}

#[test]
fn a_node_that_is_removed_before_it_starts_learns_it() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    let follower = NodeId(1 + leader.0 % 3);
    let change = |cluster: &mut Cluster, is_added| {
        let (relay, application) = cluster.nodes.get_mut(&leader).expect("it is there");
        drop(application.change(relay, cluster.now, NodeId(4), is_added));
        cluster.run();
    };
    change(&mut cluster, true);
    // This node does not hear that node 4 is removed.
    let old = cluster.nodes.remove(&follower).expect("it is there");
    change(&mut cluster, false);
    cluster.nodes.remove(&leader);
    cluster.nodes.insert(follower, old);
    cluster.start(4, &[]);
    while !cluster.has_started(4) {
        cluster.run_once();
    }
    (0..4).for_each(|_| cluster.run());
    let (_, application) = cluster.nodes.get_mut(&NodeId(4)).expect("it is there");
    assert!(matches!(application.ended(), Some(Err(StopError::Removed))));
}

#[test]
fn an_answer_waits_until_the_node_has_written_what_it_says() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    cluster.start(4, &[]);
    let (mut newcomer, _) = cluster.nodes.remove(&NodeId(4)).expect("it was started");
    let question = std::iter::from_fn(|| newcomer.poll_output()).find_map(|output| match output {
        Output::Send { to, message } if to == leader => Some(message),
        _ => None,
    });
    let now = cluster.now;
    let (relay, application) = cluster.nodes.get_mut(&leader).expect("it is there");
    drop(application.write(relay, now, &()));
    let outputs =
        |relay: &mut Relay| std::iter::from_fn(|| relay.poll_output()).collect::<Vec<_>>();
    let written = outputs(relay).into_iter().find_map(|output| match output {
        Output::Persist { write, .. } => Some(write),
        _ => None,
    });
    let answers = |relay: &mut Relay| {
        let is_answer = |it: &_| matches!(it, Output::Send { to: NodeId(4), .. });
        outputs(relay).iter().filter(|it| is_answer(it)).count()
    };
    relay.handle_message(now, NodeId(4), question.expect("it asks all nodes"));
    assert_eq!(answers(relay), 0);
    relay.handle_persisted(now, written.expect("the leader writes the entry"));
    assert_eq!(answers(relay), 1);
}

#[test]
fn a_member_that_does_not_vote_learns_that_it_is_removed() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    let change = |cluster: &mut Cluster, is_added| {
        let (relay, application) = cluster.nodes.get_mut(&leader).expect("it is there");
        drop(application.change(relay, cluster.now, NodeId(4), is_added));
    };
    cluster.start(4, &[]);
    cluster.run();
    change(&mut cluster, true);
    let is_learner = |cluster: &Cluster| {
        let raft = cluster.relay(4).raft().expect("it waits to be added");
        raft.membership().learners.contains(&NodeId(4)) && raft.status().leader.is_some()
    };
    while !is_learner(&cluster) {
        cluster.run_once();
    }
    let learner = cluster.nodes.remove(&NodeId(4)).expect("it was started");
    change(&mut cluster, false);
    cluster.run();
    cluster.nodes.insert(NodeId(4), learner);
    (0..4).for_each(|_| cluster.run());
    let (_, application) = cluster.nodes.get_mut(&NodeId(4)).expect("it is there");
    assert!(matches!(application.ended(), Some(Err(StopError::Removed))));
}

#[test]
fn the_identity_stays_when_its_first_record_is_compacted() {
    let limits = Limits { min_log_bytes: 0, kept_bytes: 0, ..Limits::default() };
    let options = Options { limits, ..Options::default() };
    let mut cluster = <Cluster>::default();
    cluster.start_with(1, &[1], options.clone());
    cluster.run();
    let identity = cluster.relay(1).status().identity;
    let label = cluster.disks[&NodeId(1)].records[0].clone();
    for _ in 0..3 {
        cluster.restart_with(1, options.clone());
        cluster.run();
        cluster.write(1, &());
    }
    assert!(!cluster.disks[&NodeId(1)].records.contains(&label));
    assert_eq!(cluster.restart_as::<Empty>().relay(1).status().identity, identity);
}

#[test]
fn a_founder_that_crashed_before_its_first_hard_state_is_empty() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    cluster.write(1, &());
    // The label, and the founders.
    cluster.disks.get_mut(&NodeId(2)).expect("it was started").records.truncate(2);
    cluster.restart_with(2, Options::default());
    assert!(!cluster.has_started(2));
    cluster.run();
    let cluster = cluster.restart_as::<Empty>();
    assert_eq!(cluster.relay(2).status().identity, cluster.relay(1).status().identity);
}

/// The newest snapshot of the leader is from before the recovery, and has the former identity.
#[tokio::test]
async fn a_snapshot_from_before_a_recovery_never_changes_a_stored_identity() {
    let limits = Limits { min_log_bytes: 0, kept_bytes: 0, ..Limits::default() };
    let mut cluster = <Cluster>::default();
    cluster.start_with(1, &[1], Options { limits, ..Options::default() });
    cluster.run();
    cluster.write(1, &());
    let former = cluster.relay(1).status().identity;
    let disk = cluster.disks.get_mut(&NodeId(1)).expect("it was started");
    disk.records = recovered(std::mem::take(&mut disk.records)).await;
    cluster.restart_with(1, Options::default());
    cluster.start(2, &[]);
    cluster.run();
    let identity = cluster.relay(1).status().identity;
    assert_ne!(identity, former);

    // After a restart, the first snapshot of the second node makes its label obsolete.
    cluster.restart_with(2, Options::default());
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it is there");
    drop(application.change(relay, cluster.now, NodeId(2), true));
    while cluster.relay(2).status().raft.snapshot_index.0 == 0 {
        cluster.run_once();
    }
    let mut cluster = cluster.restart_as::<Empty>();
    assert_eq!(cluster.relay(2).status().identity, identity);
    cluster.run();
    assert_eq!(cluster.restart_as::<Empty>().relay(2).status().identity, identity);
}

/// Returns the `records` of the first node after `recover_alone`.
async fn recovered(records: Vec<Record>) -> Vec<Record> {
    let data = tempfile::tempdir().expect("there is a place");
    store(data.path(), records).await;
    recover_alone(&quorate::Config::new(NodeId(1), data.path(), [(NodeId(1), "db-1:7100")]))
        .expect("it has data");
    let opened = RaftStore::open(data.path(), quorate_wal::Config::default());
    opened.expect("it is closed").0.replay().collect::<Result<_, _>>().expect("it is whole")
}

#[test]
fn a_node_that_was_never_added_is_bound_to_no_cluster() {
    let mut cluster = <Cluster>::of(&[1]);
    cluster.start(2, &[]);
    cluster.run();
    let first = cluster.relay(2).status().identity;
    cluster.nodes.remove(&NodeId(2));
    cluster.start(1, &[1]);
    cluster.run();
    cluster.restart_with(2, Options::default());
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it is there");
    let mut added = application.change(relay, cluster.now, NodeId(2), true);
    cluster.run();
    assert_eq!(added.try_recv(), Ok(Some(Ok(()))));
    let second = cluster.restart_as::<Empty>().relay(2).status().identity;
    assert!(first.is_some() && second.is_some() && first != second);
}

#[test]
fn a_leader_names_a_follower_that_was_restored_from_a_copy() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    let follower = NodeId(1 + leader.0 % 3);
    let copy = cluster.disks[&follower].records.clone();
    cluster.write(leader.0, &());
    assert_eq!(cluster.relay(leader.0).status().peer_problems, []);
    cluster.disks.get_mut(&follower).expect("it was started").records = copy;
    cluster.restart_with(follower.0, Options::default());
    cluster.run();
    let problems = cluster.relay(leader.0).status().peer_problems;
    assert_eq!((problems[0].node, &problems[0].reason), (follower, &Reason::LogWentBack));
}

#[test]
fn an_empty_voter_waits_until_the_others_have_stored_its_number() {
    let mut options = Options::default();
    options.notes.directories = Some(quorate::simulated::DirectoryNumbers::default());
    let mut cluster = <Cluster>::default();
    for id in 1..=3 {
        cluster.start_with(id, &[1, 2, 3], options.clone());
    }
    cluster.run();
    cluster.start_with(3, &[1, 2, 3], options);
    for id in [3, 1, 2].map(NodeId) {
        cluster.run();
        assert!(!cluster.has_started(3), "{id} has not stored the number");
        let due = cluster.disks.get_mut(&id).and_then(|disk| disk.due_numbers.take());
        let (relay, _) = cluster.nodes.get_mut(&id).expect("it runs");
        relay.handle_directories_stored(due.expect("the node knows the number"));
    }
    cluster.run();
    assert!(cluster.leader(3).is_some());
}

#[test]
fn a_number_that_only_a_silent_peer_has_stops_no_later_start() {
    let at = |start_millis| {
        let mut options = Options::default();
        options.notes.directories = Some(quorate::simulated::DirectoryNumbers::default());
        options.notes.start_millis = start_millis;
        options
    };
    let store_at = |cluster: &mut Cluster, id| {
        cluster.run();
        let due = cluster.disks.get_mut(&NodeId(id)).and_then(|disk| disk.due_numbers.take());
        let (relay, _) = cluster.nodes.get_mut(&NodeId(id)).expect("it runs");
        relay.handle_directories_stored(due.expect("the node knows a new number"));
    };
    // Only the third founder stores numbers.
    let mut cluster = <Cluster>::default();
    for (id, options) in [(1, Options::default()), (2, Options::default()), (3, at(1))] {
        cluster.start_with(id, &[1, 2, 3], options);
    }
    cluster.run();
    let add_fourth = |cluster: &mut Cluster, start_millis| {
        cluster.start_with(4, &[], at(start_millis));
        store_at(cluster, 4);
        let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
        drop(application.add_reader(relay, cluster.now, NodeId(4)));
    };
    for start_millis in [100, 150] {
        add_fourth(&mut cluster, start_millis);
        store_at(&mut cluster, 3);
    }
    let silent = cluster.nodes.remove(&NodeId(3)).expect("it runs");
    add_fourth(&mut cluster, 200);
    cluster.nodes.insert(NodeId(3), silent);
    cluster.run();
    assert!(cluster.has_started(4) && cluster.ended(4).is_none());
}
