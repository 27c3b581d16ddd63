//! A replaced mover returns after its successor has finished, and continues. The store does not
//! refuse its writes.

use std::time::Duration;

use quorate_core::SplitMix64;
use quorate_partitioning::mover::Config;
use quorate_partitioning::{NodeId, PartitionHost, PartitionId};

use crate::cluster::Cluster;

/// Returns the trace of the run, or an error if the old mover changed the owner of a partition.
pub(crate) fn run(seed: u64) -> Result<String, String> {
    let mut random = SplitMix64::new(seed);
    let mut any = |end: u64| random.below(end);
    let partitions = (0..4).map(PartitionId);
    let mut cluster = Cluster::new(Config::new(4), 3);
    let now = cluster.now;
    for partition in partitions.clone() {
        cluster.mover().place(now, partition, NodeId(1 + any(3))).expect("it was not placed yet");
    }
    cluster.run();

    let former = NodeId(101);
    cluster.cut.insert(former);
    cluster.take_over();
    for _ in 0..12 {
        let partition = PartitionId(u32::try_from(any(4)).expect("the number is small"));
        let to = 1 + any(3);
        // The partition may be at its target already.
        if cluster.mover().start(now, partition, NodeId(to)).is_ok() {
            cluster.run();
        }
    }
    let expected: Vec<_> = partitions.clone().map(|it| writers(&cluster, it)).collect();
    (1..=3).filter(|_| any(2) == 0).for_each(|id| cluster.boot(NodeId(id)));

    cluster.cut.clear();
    cluster.forked.insert(former);
    for _ in 0..8 {
        let partition = PartitionId(u32::try_from(any(4)).expect("the number is small"));
        let to = 1 + any(3);
        let mover = cluster.movers.get_mut(&former).expect("it is still there");
        if mover.start(now, partition, NodeId(to)).is_err() {
            let _ = mover.cancel(now, partition);
        }
        cluster.wait(Duration::from_millis(300));
    }
    for (partition, expected) in partitions.zip(expected) {
        let writers = writers(&cluster, partition);
        if writers != expected {
            return Err(format!("{partition} is served by {writers:?}, not by {expected:?}"));
        }
    }
    Ok(cluster.trace)
}

/// Returns the nodes that accept writes of `partition`, each with its epoch.
fn writers(cluster: &Cluster, partition: PartitionId) -> Vec<(NodeId, u64)> {
    let epoch = |host: &PartitionHost| host.epoch(cluster.now, partition).ok();
    cluster.hosts.iter().filter_map(|(id, host)| Some((*id, epoch(host)?))).collect()
}
