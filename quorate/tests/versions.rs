//! A cluster that the release 6f20824 has founded begins to use version 2 of the formats.

use std::time::Duration;

use quorate::simulated::{Application, Options, RemoteClient};
use quorate::{ClientError, Node, NodeId, Reason, StateMachine, WriteError};
use serde::{Deserialize, Serialize};

use crate::conformance::{read, store};
use crate::lockstep::Cluster;
use crate::site::{Site, Words, ends, start, stop_all};

/// Returns three nodes with a computed identity, to which older nodes could belong.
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
fn the_first_remote_write_needs_a_new_answer_of_every_member() {
    let mut cluster = upgraded_cluster();
    // Node 3 has answered before, and may have been downgraded since.
    cluster.nodes.remove(&NodeId(3));
    cluster.run();
    let refused = write_remote(&mut cluster, 1);
    assert!(
        matches!(refused, Err(ClientError::NotUpgraded { node: NodeId(3), .. })),
        "{refused:?}"
    );

    cluster.restart_with(3, Options::default());
    cluster.run();
    let count = write_remote(&mut cluster, 2).expect("all members answer");

    // The log remembers the version.
    cluster.nodes.remove(&NodeId(3));
    cluster.restart_with(1, Options::default());
    cluster.run();
    assert_eq!(write_remote(&mut cluster, 3), Ok(count + 1));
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
fn the_first_remote_write_waits_for_a_member_that_has_just_been_added() {
    write_remote(&mut cluster_with_a_new_member(), 1).expect("all members answer");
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

#[test]
fn after_a_remote_write_a_node_is_added_only_once_it_has_answered() {
    let mut cluster = upgraded_cluster();
    write_remote(&mut cluster, 1).expect("all members answer");
    add(&mut cluster, 4);
    let status = cluster.relay(1).status();
    assert!(!status.membership.contains(NodeId(4)));
    let problems: Vec<_> = status.peer_problems.iter().map(|it| (it.node, &it.reason)).collect();
    assert_eq!(problems, [(NodeId(4), &Reason::Silent)]);

    cluster.start(4, &[]);
    cluster.run();
    assert!(cluster.relay(1).status().membership.voters.contains(&NodeId(4)));
}

#[test]
fn an_addition_that_waits_for_an_answer_can_be_taken_back() {
    let mut cluster = upgraded_cluster();
    write_remote(&mut cluster, 1).expect("all members answer");
    add(&mut cluster, 4);
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
    assert!(Application::<Words>::can_remove(relay, NodeId(4)));
    let mut removed = application.change(relay, cluster.now, NodeId(4), false);
    cluster.run();
    assert_eq!(removed.try_recv(), Ok(Some(Ok(()))));

    cluster.start(4, &[]);
    cluster.run();
    assert!(!cluster.relay(1).status().membership.contains(NodeId(4)));
}

/// `Words`, of which those in upper case are new commands.
#[derive(Clone, Default, Deserialize, Serialize)]
struct NewerWords(Vec<String>);

impl StateMachine for NewerWords {
    type Command = String;
    type Answer = usize;

    fn apply(&mut self, word: String) -> usize {
        self.0.push(word);
        self.0.len()
    }

    fn needs_version_2(word: &String) -> bool {
        word.starts_with(char::is_uppercase)
    }
}

/// Writes a new command. Repeats it while one of the `running` members is silent, as after a stall.
async fn write_new(node: &Node<NewerWords>, running: &[u64]) -> Result<usize, WriteError> {
    loop {
        match node.write("TEA".to_owned()).await {
            Err(WriteError::NotUpgraded { node: member, reason })
                if running.contains(&member.0) && reason.contains("silent") =>
            {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            result => return result,
        }
    }
}

#[tokio::test]
async fn the_first_new_command_needs_a_new_answer_of_every_member() {
    let site = Site::new();
    store(&site.config(1).data, read("records_1")).await;
    let run = async |id| start::<NewerWords>(site.joiner(id, &[1, 2, 3])).await;
    let nodes = [run(1).await, run(2).await, run(3).await];
    for id in [2, 3] {
        nodes[0].add(NodeId(id), site.address(id)).await.expect("it runs");
    }
    nodes[2].stop().await;
    let refused = ends(write_new(&nodes[0], &[2])).await;
    assert!(matches!(refused, Err(WriteError::NotUpgraded { node: NodeId(3), .. })), "{refused:?}");
    let count = nodes[0].write("tea".to_owned()).await.expect("old commands still work");

    let third = run(3).await;
    assert_eq!(ends(write_new(&nodes[0], &[2, 3])).await, Ok(count + 1));

    // The log tells the version to the other members.
    nodes[1].read(|_| ()).await.expect("there is a leader");
    third.stop().await;
    assert_eq!(nodes[1].write("TEA".to_owned()).await, Ok(count + 2));
    stop_all(&nodes).await;
}
