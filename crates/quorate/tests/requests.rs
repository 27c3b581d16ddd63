//! Requests whose messages are lost.

use quorate::quorate_consensus::raft::ReadPolicy;
use quorate::simulated::Application;
use quorate::{NodeId, WriteError};

use crate::lockstep::{Cluster, Empty};
use crate::site::Words;

#[test]
fn a_lost_request_is_sent_again_to_the_same_leader() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    let term = cluster.relay(leader.0).raft().map(|raft| raft.status().term);
    let writer = NodeId(if leader == NodeId(1) { 2 } else { 1 });
    let now = cluster.now;
    let (relay, application) = cluster.nodes.get_mut(&writer).expect("it is there");
    let mut answer = application.write(relay, now, &());
    // The leader receives nothing for ten milliseconds.
    let absent = cluster.nodes.remove(&leader);
    cluster.run_once();
    cluster.nodes.extend(absent.map(|node| (leader, node)));
    cluster.run();
    assert!(matches!(answer.try_recv(), Ok(Some(Ok(())))));
    assert_eq!(cluster.relay(leader.0).raft().map(|raft| raft.status().term), term);
}

#[test]
fn a_request_that_was_sent_ends_as_unknown() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    let writer = NodeId(if leader == NodeId(1) { 2 } else { 1 });
    let now = cluster.now;
    let write = |cluster: &mut Cluster| {
        let (relay, application) = cluster.nodes.get_mut(&writer).expect("it is there");
        application.write(relay, now, &())
    };
    let mut sent = write(&mut cluster);
    // Its message leaves the node, and the others never return.
    cluster.nodes.retain(|id, _| *id == writer);
    cluster.run();
    let mut unsent = write(&mut cluster);
    cluster.run();
    cluster.run();
    assert_eq!(sent.try_recv(), Ok(Some(Err(WriteError::Unknown))));
    assert_eq!(unsent.try_recv(), Ok(Some(Err(WriteError::NoLeader))));
}

#[test]
fn a_stopping_node_waits_for_its_reads() {
    let mut cluster = <Cluster>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    let reader = NodeId(if leader == NodeId(1) { 2 } else { 1 });
    let now = cluster.now;
    let (relay, application) = cluster.nodes.get_mut(&reader).expect("it is there");
    let mut read = application.read(relay, now, ReadPolicy::Index);
    Application::<Empty>::stop(relay, now);
    cluster.run();
    let (_, application) = cluster.nodes.get_mut(&reader).expect("it is there");
    assert!(matches!(application.ended(), Some(Ok(()))));
    assert!(matches!(read.try_recv(), Ok(Some(Ok(_)))));
}

#[test]
fn a_short_request_overtakes_long_ones() {
    let mut cluster = Cluster::<Words>::of(&[1, 2, 3]);
    let leader = cluster.leader(1).expect("there is a leader");
    for writer in [leader, NodeId(1 + leader.0 % 3)] {
        let before = cluster.state(leader.0).0.len();
        let now = cluster.now;
        let (relay, application) = cluster.nodes.get_mut(&writer).expect("it is there");
        for _ in 0..20 {
            drop(application.write(relay, now, &"x".repeat(900_000)));
        }
        cluster.run_once();
        cluster.write(writer.0, &"short".to_owned());
        cluster.run();
        let words = &cluster.state(leader.0).0[before..];
        let position = words.iter().position(|word| word == "short");
        assert!(words.len() == 21 && position.is_some_and(|it| it <= 10), "{position:?}");
    }
}
