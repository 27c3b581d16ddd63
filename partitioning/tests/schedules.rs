//! Schedules of messages, faults and restarts that have revealed mistakes.

use std::time::Duration;

use crate::cluster::Cluster;
use quorate_partitioning::mover::{Config, Message, Order, StartError, Step, Task};
use quorate_partitioning::quorate_core::{Instant, Output, Protocol as _};
use quorate_partitioning::{NodeId, PartitionHost, PartitionId, host};

const PARTITION: PartitionId = PartitionId(0);
const MOVER: NodeId = NodeId(9);
const NOW: Instant = Instant::from_nanos(0);

/// Three hosts, the first of which has the partition, with leases of 3 s.
fn leased() -> Cluster {
    let serve_lease = Some(second(3));
    let retry_after = second(1);
    placed(Config { serve_lease, retry_after, ..Config::new(8) })
}

fn placed(config: Config) -> Cluster {
    let mut cluster = Cluster::new(config, 3);
    let now = cluster.now;
    assert_eq!(cluster.mover().place(now, PARTITION, NodeId(1)), Ok(1));
    cluster.run();
    cluster.wait(second(1));
    cluster
}

const fn second(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn start(cluster: &mut Cluster, to: u64) -> Result<u64, StartError> {
    let now = cluster.now;
    let started = cluster.mover().start(now, PARTITION, NodeId(to));
    cluster.run();
    started
}

fn step(cluster: &mut Cluster) -> Step {
    cluster.mover().place_of(PARTITION).expect("it was placed").step
}

fn writers(cluster: &Cluster) -> Vec<(NodeId, u64)> {
    let epoch = |host: &PartitionHost| host.epoch(cluster.now, PARTITION).ok();
    cluster.hosts.iter().filter_map(|(id, host)| Some((*id, epoch(host)?))).collect()
}

fn is_dropped(cluster: &Cluster, id: u64) -> bool {
    let last = cluster.hosts[&NodeId(id)].last(PARTITION);
    last.is_some_and(|task| matches!(task.order, Order::Drop { .. }))
}

/// Sends `order` to a host whose writes succeed. Returns its messages and deliveries.
fn send(host: &mut PartitionHost, partition: u32, epoch: u64, order: Order) -> Vec<String> {
    let task = Task { partition: PartitionId(partition), epoch, order };
    host.handle_message(NOW, MOVER, Message::Order { term: 1, task });
    let mut outputs = Vec::new();
    while let Some(output) = host.poll_output() {
        match output {
            Output::Persist { write, .. } => host.handle_persisted(NOW, write),
            output => outputs.push(output.to_string()),
        }
    }
    outputs
}

/// Sends `order` to a host whose writes fail.
fn send_to_broken_disk(host: &mut PartitionHost, partition: u32, epoch: u64, order: Order) {
    let task = Task { partition: PartitionId(partition), epoch, order };
    host.handle_message(NOW, MOVER, Message::Order { term: 1, task });
    while host.poll_output().is_some() {}
    host.writes_failed(NOW);
}

#[test]
fn a_host_confirms_only_durable_orders() {
    let mut host = PartitionHost::new(host::Config::new(1), [], 0, NOW);
    send(&mut host, 0, 1, Order::Serve);
    send_to_broken_disk(&mut host, 0, 1, Order::Fence { to: NodeId(2) });
    // The network repeats the first order. The disk still has its record.
    assert!(send(&mut host, 0, 1, Order::Serve).is_empty());
    send_to_broken_disk(&mut host, 0, 3, Order::Copy { source: NodeId(2) });
    assert!(send(&mut host, 0, 1, Order::Fence { to: NodeId(2) }).is_empty());
}

/// The former owner becomes the target of a move, fails to write that, and restarts from its disk.
#[test]
fn no_host_serves_if_its_last_order_was_not_written() {
    let serve_lease = Some(second(3));
    let retry_after = second(5);
    let mut cluster = placed(Config { serve_lease, retry_after, ..Config::new(8) });
    cluster.cut.insert(NodeId(1));
    assert_eq!(start(&mut cluster, 2), Ok(2));
    cluster.wait(second(11));
    assert_eq!(writers(&cluster), [(NodeId(2), 2)]);
    assert_eq!(start(&mut cluster, 1), Ok(3));
    cluster.broken.insert(NodeId(1));
    cluster.cut.clear();
    while !cluster.broken.is_empty() {
        cluster.wait(Duration::from_millis(10));
    }
    cluster.boot(NodeId(1));
    for _ in 0..400 {
        cluster.wait(Duration::from_millis(10));
        assert!(writers(&cluster).len() < 2, "{:?}", writers(&cluster));
    }
}

#[test]
fn a_late_answer_gives_no_lease_after_a_restart() {
    let config = host::Config { serve_lease: Some(second(3)), ..host::Config::new(1) };
    let mut host = PartitionHost::new(config, [], 1, NOW);
    send(&mut host, 0, 1, Order::Serve);
    let mut asked = Vec::new();
    for _ in 0..2 {
        host.handle_message(NOW, MOVER, Message::Greeting { term: 1 });
        while let Some(Output::Send { message: Message::Ask { number }, .. }) = host.poll_output() {
            asked.push(number);
        }
    }
    let later = NOW + second(60);
    let mut host = PartitionHost::new(config, host.records(), 2, later);
    host.handle_message(later, MOVER, Message::Greeting { term: 1 });
    for number in asked {
        host.handle_message(later, MOVER, Message::Renewed { term: 1, number });
    }
    assert!(host.epoch(later, PARTITION).is_err());
}

#[test]
fn a_finish_order_is_delivered_again_after_a_failed_write() {
    let mut host = PartitionHost::new(host::Config::new(2), [], 0, NOW);
    send(&mut host, 0, 2, Order::Copy { source: NodeId(1) });
    let finish = Order::Finish { position: Some(7) };
    let task = Task { partition: PARTITION, epoch: 2, order: finish };
    // The delivery waits for the write of another partition, which then fails.
    let other = Task { partition: PartitionId(1), epoch: 1, order: Order::Serve };
    host.handle_message(NOW, MOVER, Message::Order { term: 1, task: other });
    host.handle_message(NOW, MOVER, Message::Order { term: 1, task });
    while host.poll_output().is_some() {}
    host.writes_failed(NOW);
    assert_eq!(send(&mut host, 0, 2, finish), ["deliver p0@2 finish at 7"]);
}

#[test]
fn a_finish_order_with_a_position_replaces_one_without() {
    let mut host = PartitionHost::new(host::Config::new(2), [], 0, NOW);
    send(&mut host, 0, 2, Order::Copy { source: NodeId(1) });
    for position in [None, Some(7)] {
        let outputs = send(&mut host, 0, 2, Order::Finish { position });
        let last = outputs.last().map(String::as_str).unwrap_or_default();
        assert!(last.starts_with("deliver p0@2 finish"), "{outputs:?}");
        host.reached(NOW, PARTITION, 2);
    }
    assert!(host.last(PARTITION).is_some_and(|it| it.order == Order::Finish { position: Some(7) }));
}

/// With a lease, a copy takes over only if it has every acknowledged write.
#[test]
fn a_lagging_copy_does_not_replace_a_dead_source() {
    let mut cluster = leased();
    cluster.lag = 50;
    cluster.cut.insert(NodeId(1));
    assert_eq!(start(&mut cluster, 2), Ok(2));
    cluster.wait(second(100));
    assert_eq!(writers(&cluster), []);
    cluster.cut.clear();
    cluster.wait(second(10));
    assert_eq!(writers(&cluster), [(NodeId(1), 3)]);
}

#[test]
fn a_copy_without_progress_is_aborted() {
    let mut cluster = leased();
    cluster.lag = 1_000;
    assert_eq!(start(&mut cluster, 2), Ok(2));
    cluster.wait(second(33));
    assert_eq!(writers(&cluster), [(NodeId(1), 3)]);
}

/// The source dies after it has reported the end of its writes.
#[test]
fn a_move_continues_if_the_source_dies_after_the_fence() {
    let mut cluster = leased();
    cluster.stuck.insert(NodeId(2));
    assert_eq!(start(&mut cluster, 2), Ok(2));
    cluster.cut.insert(NodeId(1));
    cluster.wait(second(100));
    assert_eq!(step(&mut cluster), Step::Fencing { to: NodeId(2) });
    cluster.stuck.clear();
    cluster.boot(NodeId(2));
    cluster.wait(second(10));
    assert_eq!(writers(&cluster), [(NodeId(2), 2)]);
}

#[test]
fn the_last_full_copy_is_kept() {
    let mut cluster = leased();
    cluster.cut.insert(NodeId(1));
    assert_eq!(start(&mut cluster, 2), Ok(2));
    cluster.wait(second(6)); // n1 still has all data
    cluster.lag = 1_000_000;
    assert_eq!(start(&mut cluster, 3), Ok(3));
    let now = cluster.now;
    cluster.mover().declare_lost(now, NodeId(2));
    cluster.run();
    cluster.cut.clear();
    cluster.wait(second(60));
    assert!(!is_dropped(&cluster, 1) && !is_dropped(&cluster, 3));
    assert_eq!(writers(&cluster), []);
    // An operator knows that n1 has the most complete data.
    let now = cluster.now;
    assert_eq!(cluster.mover().place(now, PARTITION, NodeId(1)), Ok(5));
    cluster.wait(second(5));
    assert_eq!(writers(&cluster), [(NodeId(1), 5)]);
    assert!(is_dropped(&cluster, 3));
}

#[test]
fn a_returning_node_gets_a_lease_soon() {
    let mut cluster = Cluster::new(Config { serve_lease: Some(second(3)), ..Config::new(41) }, 3);
    let now = cluster.now;
    for partition in (0..41).map(PartitionId) {
        assert_eq!(cluster.mover().place(now, partition, NodeId(1)), Ok(1));
    }
    cluster.wait(second(1));
    cluster.cut.insert(NodeId(1));
    for number in 0..40 {
        let to = NodeId(2 + u64::from(number % 2));
        loop {
            let now = cluster.now;
            match cluster.mover().start(now, PartitionId(number), to) {
                Ok(_) => break,
                Err(_) => cluster.wait(second(1)),
            }
        }
    }
    cluster.wait(second(60));
    cluster.cut.clear();
    cluster.wait(second(2));
    assert_eq!(cluster.hosts[&NodeId(1)].epoch(cluster.now, PartitionId(40)), Ok(1));
}

#[test]
fn a_returning_owner_serves_soon() {
    let mut cluster = placed(Config::new(8));
    cluster.stuck.insert(NodeId(2));
    assert_eq!(start(&mut cluster, 2), Ok(2));
    cluster.cut.insert(NodeId(1));
    cluster.wait(second(100)); // the move is aborted, and n1 must serve again
    cluster.cut.clear();
    cluster.wait(second(1));
    assert_eq!(writers(&cluster), [(NodeId(1), 3)]);
}
