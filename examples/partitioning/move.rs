//! Fixed Partitions: a partition moves from n1 to n2 while a client writes to it. The mover on n9
//! is killed during the move, and its successor continues from the records. Each printed line
//! begins with the node that accepts writes at that moment.
//!
//! ```text
//! cargo example partitioning_move
//! ```

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;

use quorate_partitioning::mover::{self, Message, Order, Record, Step, Task};
use quorate_partitioning::quorate_core::{Instant, Output, Protocol as _};
use quorate_partitioning::{Mover, NodeId, PartitionHost, PartitionId, host};

const PARTITION: PartitionId = PartitionId(0);
const MOVER: NodeId = NodeId(9);
const NOW: Instant = Instant::from_nanos(0); // no step of this example takes time

/// The host of the partition on each node, and the writes that the node has.
type Nodes = BTreeMap<NodeId, (PartitionHost, Vec<usize>)>;

/// Starts a mover. In production, the store of the records must first reject writes of older terms.
fn start(term: u64, records: &[Record]) -> Result<Mover, mover::ConfigError> {
    Mover::new(mover::Config::new(1), term, [1, 2].map(NodeId), records.to_vec(), NOW)
}

/// Makes a write at the node that accepts writes, if there is one, and prints an output of `node`.
fn write_and_print(node: NodeId, output: &str, nodes: &mut Nodes, acknowledged: &mut usize) {
    let accepts_writes = |host: &PartitionHost| host.epoch(NOW, PARTITION).is_ok();
    let mut writers = nodes.iter_mut().filter(|(_, (host, _))| accepts_writes(host));
    let writer = writers.next().map_or("  ".to_owned(), |(id, (_, writes))| {
        writes.push(*acknowledged);
        *acknowledged += 1;
        id.to_string()
    });
    assert!(writers.next().is_none(), "two nodes accept writes");
    println!("{writer} | {node} {output}");
}

fn main() -> Result<(), Box<dyn Error>> {
    let node =
        |id| (NodeId(id), (PartitionHost::new(host::Config::new(1), [], id, NOW), Vec::new()));
    let mut nodes: Nodes = [1, 2].map(node).into();
    let mut mover = start(1, &[])?;
    let mut killed = false;
    let mut records = Vec::new();
    let mut acknowledged = 0;
    let mut messages: VecDeque<(NodeId, NodeId, Message)> = VecDeque::new();
    mover.place(NOW, PARTITION, NodeId(1))?;
    loop {
        while let Some(output) = mover.poll_output() {
            write_and_print(MOVER, &output.to_string(), &mut nodes, &mut acknowledged);
            match output {
                Output::Send { to, message } => messages.push_back((MOVER, to, message)),
                Output::Persist { write, record } => {
                    records.push(record);
                    mover.handle_persisted(NOW, write);
                }
                Output::Deliver(it) if !killed && matches!(it.place.step, Step::Fencing { .. }) => {
                    println!("   | the mover is killed, and a new one starts");
                    mover = start(2, &records)?;
                    killed = true;
                    mover.handle_timeout(NOW);
                }
                Output::Deliver(_) | Output::Event(_) => {}
            }
        }
        for id in [NodeId(1), NodeId(2)] {
            while let Some(output) = nodes.get_mut(&id).and_then(|(host, _)| host.poll_output()) {
                write_and_print(id, &output.to_string(), &mut nodes, &mut acknowledged);
                let source = nodes[&NodeId(1)].1.clone();
                let Some((host, writes)) = nodes.get_mut(&id) else { continue };
                match output {
                    Output::Send { to, message } => messages.push_back((id, to, message)),
                    Output::Persist { write, .. } => host.handle_persisted(NOW, write),
                    Output::Deliver(Task { partition, epoch, order }) => match order {
                        Order::Copy { .. } => host.copied(NOW, partition, epoch, 0),
                        Order::Fence { .. } => {
                            host.drained(NOW, partition, epoch, writes.len() as u64);
                        }
                        Order::Finish { .. } => {
                            *writes = source;
                            host.reached(NOW, partition, epoch);
                        }
                        Order::Serve | Order::Drop { .. } => {}
                    },
                }
            }
        }
        match messages.pop_front() {
            Some((from, MOVER, message)) => mover.handle_message(NOW, from, message),
            Some((from, to, message)) => {
                nodes
                    .get_mut(&to)
                    .expect("there are two nodes")
                    .0
                    .handle_message(NOW, from, message);
            }
            // No messages are left: first when n1 serves the partition, and the move can start.
            // Then when n2 serves it, and a second move to n2 is rejected.
            None if mover.start(NOW, PARTITION, NodeId(2)).is_ok() => {}
            None => break,
        }
    }
    assert!((0..acknowledged).eq(nodes[&NodeId(2)].1.iter().copied()));
    println!("no acknowledged write lost: n2 has all {acknowledged}");
    Ok(())
}
