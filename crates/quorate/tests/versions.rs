//! A cluster that release 0.1.0 has founded, and the messages of that release.

use std::time::Duration;

use bytes::Bytes;
use quorate::quorate_core::{DecodeError, Wire as _};
use quorate::simulated::{Message, Options, RemoteClient};
use quorate::{ClientError, NodeId, Reason};

use crate::conformance::read;
use crate::lockstep::Cluster;
use crate::site::Words;

/// Returns three nodes with a computed identity.
fn upgraded_cluster() -> Cluster<Words> {
    let mut cluster = Cluster::default();
    cluster.disks.entry(NodeId(1)).or_default().records = read("records_1");
    cluster.restart_with(1, Options::default());
    for id in [2, 3] {
        cluster.start(id, &[]);
        add(&mut cluster, id);
    }
    assert_eq!(cluster.relay(1).status().membership.voters.len(), 3);
    cluster
}

fn add(cluster: &mut Cluster<Words>, id: u64) {
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
    drop(application.change(relay, cluster.now, NodeId(id), true));
    cluster.run();
}

/// Writes a word by a new remote client of node 1.
fn write_remote(cluster: &mut Cluster<Words>, client: u128) -> Result<usize, ClientError> {
    let mut client = RemoteClient::new(client);
    client.write::<Words>(0, &"tea".to_owned(), cluster.now + Duration::from_secs(60));
    while let Some(call) = client.next_call(cluster.now) {
        let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
        let mut running = application.begin_call(relay, cluster.now, NodeId(1), call.clone());
        let reply = (0..1000).find_map(|_| {
            cluster.run_once();
            running.try_reply()
        });
        client.handle_reply(cluster.now, &call, reply);
    }
    client.take_ended::<Words>().pop().expect("the write has ended").1
}

#[test]
fn a_majority_takes_remote_writes_and_new_members() {
    let mut cluster = upgraded_cluster();
    cluster.nodes.remove(&NodeId(3));
    cluster.run();
    let count = write_remote(&mut cluster, 1).expect("a majority runs");

    cluster.start(4, &[]);
    add(&mut cluster, 4);
    cluster.restart_with(1, Options::default());
    cluster.run();
    assert_eq!(write_remote(&mut cluster, 2), Ok(count + 1));
    assert_eq!(cluster.state(4), cluster.state(1));
}

#[test]
fn no_message_of_release_0_1_is_taken_for_one_of_today() {
    // A probe, and the order of Raft to begin an election in term 9.
    let bodies: [&[u8]; 2] = [b"\x81\x04\0\0\0\0\0\0\0", b"\x01\x01\x0b\0\0\x09\0\0\0\0\0\0\0"];
    for body in bodies {
        let mut frame = Bytes::from([&7_u64.to_le_bytes(), body].concat());
        let decoded = Message::decode(&mut frame);
        assert!(matches!(decoded, Err(DecodeError::UnknownKind { .. })), "{decoded:?}");
    }
}

/// Returns a cluster at the moment in which node 2 has become a member. Node 1 has run for longer
/// than an election timeout, and has never probed node 2.
fn cluster_with_a_new_member() -> Cluster<Words> {
    let mut cluster = Cluster::<Words>::default();
    cluster.disks.entry(NodeId(1)).or_default().records = read("records_1");
    cluster.restart_with(1, Options::default());
    cluster.run();

    cluster.start(2, &[]);
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
    drop(application.change(relay, cluster.now, NodeId(2), true));
    let is_added = (0..1000).any(|_| {
        cluster.run_once();
        cluster.relay(1).status().membership.contains(NodeId(2))
    });
    assert!(is_added);
    cluster
}

#[test]
fn a_new_member_is_silent_only_after_it_had_the_time_to_answer() {
    let mut cluster = cluster_with_a_new_member();
    assert_eq!(cluster.relay(1).status().peer_problems, []);

    cluster.nodes.remove(&NodeId(2));
    cluster.run();
    let status = cluster.relay(1).status();
    let problems: Vec<_> = status.peer_problems.iter().map(|it| (it.node, &it.reason)).collect();
    assert_eq!(problems, [(NodeId(2), &Reason::Silent)]);
}
