//! The races between plans and other changes, which processes cannot produce on demand.

use quorate_replication::Generation;

use super::*;

#[test]
fn no_outdated_plan_leaves_a_replica_at_a_leaving_broker() {
    let mut topology = cluster(1);
    let early = topology.plan_drain(&[NodeId(2)]).unwrap();
    create(&mut topology, "late").unwrap();
    assert!(topology.change_broker(NodeId(1), BrokerChange::Drain(early)).is_err());
    assert!(topology.is_staying(NodeId(1)) && topology.due_moves().next().is_none());

    let targets = topology.plan_drain(&[NodeId(2)]).unwrap();
    topology.apply(TopologyChange::DeleteTopic { name: "0".into() }).unwrap();
    topology.change_broker(NodeId(1), BrokerChange::Drain(targets)).unwrap();
    assert!(topology.is_drained(NodeId(1)), "a log without a first leader moves at once");
    assert!(create(&mut topology, "later").is_err());
}

#[test]
fn a_step_of_a_former_plan_is_refused() {
    let mut topology = cluster(1);
    drain(&mut topology, 1, &[2]);
    drain(&mut topology, 2, &[3]);
    let roles = topology.logs[&LogId(1)].roles.clone();
    assert!(topology.propose(LogId(1), roles.with_replicas([1, 2].map(NodeId))).is_err());
    topology.propose(LogId(1), roles.with_replicas([1, 3].map(NodeId))).unwrap();
    assert!(topology.change_broker(NodeId(1), BrokerChange::Remove).is_err());
}

#[test]
fn few_logs_move_at_once_and_a_dead_target_takes_no_turn() {
    let mut topology = cluster(12);
    drain(&mut topology, 1, &[2, 3]);
    topology.down.insert(NodeId(2));
    let targets: Vec<_> = topology.due_moves().map(|log| log.replicas[0]).collect();
    assert_eq!(targets, [NodeId(3); 4]);
}

#[test]
fn the_source_keeps_its_replicas_if_the_destination_leaves() {
    let mut topology = cluster(6);
    topology.phases.insert(NodeId(2), Phase::Joining);
    let targets = topology.plan_balance(&[1, 2].map(NodeId)).unwrap();
    topology.change_broker(NodeId(2), BrokerChange::Fill(targets)).unwrap();
    assert_eq!(topology.due_moves().count(), 3);

    drain(&mut topology, 2, &[1, 3]);
    assert_eq!(topology.due_moves().count(), 0);
}

/// Returns three brokers, of which the first leads all `topics`.
fn cluster(topics: u32) -> Topology {
    let mut topology = Topology::default();
    for id in 1..=3 {
        let clients = "host:1".parse().unwrap();
        let addresses = Addresses { clients, replication: String::new(), rack: None };
        topology.brokers.insert(NodeId(id), addresses);
    }
    for number in 0..topics {
        create(&mut topology, &number.to_string()).unwrap();
    }
    for log in topology.logs.values_mut() {
        Arc::make_mut(log).roles.generation = Generation(1);
    }
    topology
}

fn create(topology: &mut Topology, name: &str) -> Result<(), Refusal> {
    topology.add_logs(name, Settings::new(1), vec![vec![NodeId(1)]])
}

fn drain(topology: &mut Topology, id: u64, others: &[u64]) {
    let others: Vec<_> = others.iter().copied().map(NodeId).collect();
    let targets = topology.plan_drain(&others).unwrap();
    topology.change_broker(NodeId(id), BrokerChange::Drain(targets)).unwrap();
}
