//! Errors of invalid calls, and the counters of ignored messages.

use std::convert::Infallible;
use std::num::NonZeroU32;
use std::time::Duration;

use quorate_partitioning::host::{self, Refusal};
use quorate_partitioning::mover::{
    self, CancelError, ConfigError, Message, Order, StartError, Task,
};
use quorate_partitioning::placement::Weight;
use quorate_partitioning::quorate_core::{Instant, Output, Protocol};
use quorate_partitioning::{
    BuildError, ChangeError, JumpNodes, LoadFactor, Maglev, Memento, MoveLimit, Mover, Node,
    NodeId, PartitionHost, PartitionId, RemoveError, Rendezvous, Ring, TableSize, Xxh3,
};

#[test]
fn invalid_rings_are_rejected() {
    let build = |points, nodes: &[Node]| {
        Ring::hashed(points).nodes(nodes.iter().copied()).build().expect_err("the input is invalid")
    };
    let one = Node::new(1);
    assert_eq!(build(160, &[]), BuildError::NoCapacity);
    assert_eq!(build(160, &[one.with_weight(0)]), BuildError::NoCapacity);
    assert_eq!(build(160, &[one, one]), BuildError::DuplicateNode { id: NodeId(1) });
    let heavy = build(160, &[one.with_weight(1_000_001)]);
    assert_eq!(heavy.to_string(), "n1 has the weight 1000001, but the maximum is 1000000");
    let many = build(160, &[one.with_weight(1_000_000)]);
    assert_eq!(many.to_string(), "points: 160000000 is not between 1 and 16777216");
    let none = build(0, &[one]);
    assert_eq!(none.to_string(), "points for each node: 0 is not between 1 and 16777216");
    let unreplicated = Ring::allocated(16, 0).node(one).build().expect_err("there is no replica");
    assert_eq!(unreplicated.to_string(), "replicas: 0 is not between 1 and 255");
    let given = Ring::hashed(1).tokens(one, [5]).build();
    assert_eq!(given, Err(BuildError::Tokens { id: NodeId(1), found: 1 }));
    let missing = Ring::with_tokens().node(one).build();
    assert_eq!(missing, Err(BuildError::Tokens { id: NodeId(1), found: 0 }));
}

#[test]
fn invalid_changes_leave_a_ring_unchanged() {
    let ring = Ring::hashed(10).node(Node::new(1)).build().expect("the ring is valid");
    let unknown = ChangeError::UnknownNode { id: NodeId(2) };
    assert_eq!(ring.without_node(NodeId(2)), Err(unknown));
    assert_eq!(ring.with_weight(NodeId(2), Weight::ONE), Err(unknown));
    assert_eq!(ring.without_node(NodeId(1)), Err(BuildError::NoCapacity.into()));
    assert_eq!(ring.with_weight(NodeId(1), Weight(0)), Err(BuildError::NoCapacity.into()));
    let twice = BuildError::DuplicateNode { id: NodeId(1) };
    assert_eq!(ring.with_node(Node::new(1)), Err(twice.into()));
}

#[test]
fn tables_need_a_prime_size_and_enough_entries() {
    assert_eq!(TableSize::new(65_536), Err(BuildError::NotPrime { size: 65_536 }));
    assert!(TableSize::new(1).is_err() && TableSize::new(u32::MAX).is_err());
    let nodes: Vec<Node> = (1..=8).map(Node::new).collect();
    let size = TableSize::new(7).expect("the size is a prime number");
    let many = Maglev::new(Xxh3, &nodes, size).expect_err("eight do not fit");
    assert_eq!(many.to_string(), "nodes of a table: 8 is not between 1 and 7");
}

#[test]
fn other_invalid_placements_are_rejected() {
    assert_eq!(Rendezvous::new(Xxh3, []), Err(BuildError::NoCapacity));
    let nodes = [Node::new(1), Node::new(2).with_weight(3)];
    let differ = BuildError::WeightsDiffer { id: NodeId(2), weight: Weight(3) };
    assert_eq!(JumpNodes::new(Xxh3, nodes), Err(differ));
    assert!(LoadFactor::new(999).is_err() && LoadFactor::new(1_000).is_ok());
    let mut buckets = Memento::new(NonZeroU32::MIN);
    assert_eq!(buckets.remove(1), Err(RemoveError::Unknown));
    assert_eq!(buckets.remove(0), Err(RemoveError::Last));
}

/// Returns a mover of two nodes and four partitions, all of which are at the first node.
fn mover() -> Mover {
    let limit = MoveLimit { per_node: 2, total: 2 };
    let config = mover::Config { limit, ..mover::Config::new(4) };
    let mut mover =
        Mover::new(config, 1, [NodeId(1), NodeId(2)], [], NOW).expect("the settings are valid");
    for partition in (0..4).map(PartitionId) {
        assert_eq!(mover.place(NOW, partition, NodeId(1)), Ok(1));
    }
    persist(&mut mover);
    for partition in (0..4).map(PartitionId) {
        let task = Task { partition, epoch: 1, order: Order::Serve };
        let report = Message::Report { task, progress: None };
        mover.handle_message(NOW, NodeId(1), report);
    }
    persist(&mut mover);
    mover
}

/// Makes all records durable, and returns all messages.
fn persist<P: Protocol<Query = Infallible>>(core: &mut P) -> Vec<P::Message> {
    let mut messages = Vec::new();
    while let Some(output) = core.poll_output() {
        match output {
            Output::Send { message, .. } => messages.push(message),
            Output::Persist { write, .. } => core.handle_persisted(NOW, write),
            Output::Deliver(_) | Output::Event(_) => {}
        }
    }
    messages
}

const NOW: Instant = Instant::from_nanos(0);

#[test]
fn refused_commands_change_nothing() {
    let mut mover = mover();
    let before = mover.clone();
    let mut start = |partition, node| mover.start(NOW, PartitionId(partition), NodeId(node));
    assert_eq!(start(4, 2), Err(StartError::UnknownPartition));
    assert_eq!(start(0, 3), Err(StartError::UnknownTarget));
    assert_eq!(start(0, 1), Err(StartError::SourceIsTarget));
    assert_eq!(mover.place(NOW, PartitionId(0), NodeId(2)), Err(StartError::Moving));
    assert_eq!(mover.cancel(NOW, PartitionId(0)), Err(CancelError::NotMoving));
    assert_eq!(mover, before);

    assert_eq!(mover.start(NOW, PartitionId(0), NodeId(2)), Ok(2));
    assert_eq!(mover.start(NOW, PartitionId(0), NodeId(2)), Err(StartError::Moving));
    assert_eq!(mover.start(NOW, PartitionId(1), NodeId(2)), Ok(2));
    assert_eq!(mover.start(NOW, PartitionId(2), NodeId(2)), Err(StartError::Full));

    // A new node can be a target. A lost node cannot, and its partitions must be placed again.
    mover.set_hosts([1, 2, 3].map(NodeId));
    mover.declare_lost(NOW, NodeId(1));
    assert_eq!(mover.lost().count(), 0);
    persist(&mut mover);
    assert!(mover.lost().eq([NodeId(1)]));
    assert_eq!(mover.start(NOW, PartitionId(3), NodeId(3)), Err(StartError::OwnerLost));
    assert_eq!(mover.place(NOW, PartitionId(3), NodeId(1)), Err(StartError::UnknownTarget));
    assert_eq!(mover.place(NOW, PartitionId(3), NodeId(3)), Ok(2));

    mover.handle_message(NOW, NodeId(2), Message::Deposed { term: 2 });
    assert_eq!(mover.start(NOW, PartitionId(3), NodeId(2)), Err(StartError::Deposed));
    assert_eq!(mover.cancel(NOW, PartitionId(3)), Err(CancelError::Deposed));

    let again = |term, config| Mover::new(config, term, [NodeId(1)], before.records(), NOW);
    let config = mover::Config::new(4);
    let old = again(1, config).expect_err("it is as old");
    assert_eq!(old.to_string(), "term 1 is not greater than term 1 in the records");
    let hasty = again(2, mover::Config { fence_timeout: Duration::ZERO, ..config });
    assert_eq!(hasty.err(), Some(ConfigError::Zero { field: "fence_timeout" }));
    assert!(again(2, config).is_ok_and(|it| it.places().eq(before.places())));
}

#[test]
fn movers_count_ignored_messages() {
    let mut mover = mover();
    let order = Order::Drop { owner: NodeId(1) };
    let task = Task { partition: PartitionId(0), epoch: 1, order };
    let report = Message::Report { task, progress: None };
    mover.handle_message(NOW, NodeId(1), report); // there was no such order
    mover.handle_message(NOW, NodeId(3), report); // n3 is not a host
    mover.handle_message(NOW, NodeId(1), Message::Greeting { term: 1 });
    assert!(persist(&mut mover).is_empty());
    let stats = mover.stats();
    assert_eq!((stats.ignored_stale, stats.ignored_strangers, stats.ignored_nonsense), (1, 1, 1));
}

fn order(term: u64, epoch: u64, order: Order) -> Message {
    Message::Order { term, task: Task { partition: PartitionId(0), epoch, order } }
}

#[test]
fn hosts_count_ignored_messages() {
    let config = host::Config { max_outputs: 2, ..host::Config::new(1) };
    let mut host = PartitionHost::new(config, [], 0, NOW);
    let controller = NodeId(9);
    let mut handle = |from, message| {
        host.handle_message(NOW, from, message);
        (persist(&mut host), host.epoch(NOW, PartitionId(0)).ok())
    };
    handle(controller, order(2, 3, Order::Serve));
    assert_eq!(handle(controller, order(1, 5, Order::Serve)).0, [Message::Deposed { term: 2 }]);
    assert_eq!(handle(NodeId(8), order(2, 5, Order::Serve)), (vec![], Some(3)));
    assert_eq!(handle(controller, order(2, 2, Order::Serve)), (vec![], Some(3)));
    assert_eq!(handle(controller, order(2, 3, Order::Copy { source: NodeId(1) })).1, Some(3));
    assert_eq!(handle(controller, Message::Ask { number: 1 }), (vec![], Some(3)));
    let stats = host.stats();
    assert_eq!((stats.ignored_deposed, stats.ignored_strangers), (1, 1));
    assert_eq!((stats.ignored_stale, stats.ignored_nonsense), (2, 1));

    // The driver takes no outputs, while the mover sends more and more orders.
    for epoch in 4..100 {
        host.handle_message(NOW, controller, order(2, epoch, Order::Serve));
    }
    assert!(90 < host.stats().dropped_over_limit);
}

/// The mover repeats an order until the host reports it. Here, the writes of the host never
/// complete.
#[test]
fn a_host_serves_durable_partitions_while_its_disk_hangs() {
    let config = host::Config { max_outputs: 8, ..host::Config::new(2) };
    let mut host = PartitionHost::new(config, [], 0, NOW);
    let controller = NodeId(9);
    host.handle_message(NOW, controller, order(1, 1, Order::Serve));
    persist(&mut host);
    let task = Task { partition: PartitionId(1), epoch: 1, order: Order::Serve };
    for _ in 0..100 {
        host.handle_message(NOW, controller, Message::Order { term: 1, task });
        host.handle_message(NOW, NodeId(8), order(0, 1, Order::Serve));
        while host.poll_output().is_some() {}
    }
    assert_eq!(host.stats().dropped_over_limit, 0);
    assert_eq!(host.check(NOW, PartitionId(0), 1), Ok(()));
}

/// After a failed write, the host waits until the mover repeats the order.
#[test]
fn a_failed_write_does_not_count_until_the_order_is_repeated() {
    let mut host = PartitionHost::new(host::Config::new(2), [], 0, NOW);
    let controller = NodeId(9);
    host.handle_message(NOW, controller, order(1, 1, Order::Serve));
    while host.poll_output().is_some() {}
    host.writes_failed(NOW);
    assert_eq!(host.check(NOW, PartitionId(0), 1), Err(Refusal::NotReady));
    assert!(host.poll_output().is_none(), "it reported an order that is not durable");

    host.handle_message(NOW, controller, order(1, 1, Order::Serve));
    assert_eq!(host.check(NOW, PartitionId(0), 1), Err(Refusal::NotReady));
    assert_eq!(persist(&mut host).len(), 1);
    assert_eq!(host.check(NOW, PartitionId(0), 1), Ok(()));
    let again = PartitionHost::new(host::Config::new(2), host.records(), 1, NOW);
    assert_eq!(again.check(NOW, PartitionId(0), 1), Ok(()));
}

#[cfg(feature = "serde")]
#[test]
fn nodes_and_lists_survive_json() {
    let node = Node::new(1).in_zone(2);
    let text = serde_json::to_string(&node).expect("a node can be written as JSON");
    assert_eq!(serde_json::from_str::<Node>(&text).expect("it was written here"), node);
    let list: quorate_partitioning::placement::PreferenceList =
        serde_json::from_str("[3, 1, 3]").expect("the value is a list");
    assert_eq!(*list, [NodeId(3), NodeId(1)]);
}
