//! Rebalancing: a consumer group grows from one consumer to three. As few partitions as possible
//! move, and no partition is ever read by two consumers.
//!
//! ```text
//! cargo example partitioning_consumer_group
//! ```

use quorate_partitioning::{Claim, NodeId, Subscriber, Topic, TopicId, TopicPartition, assign};

const TOPIC: Topic = Topic { id: TopicId(1), partitions: 10 };

/// A consumer, and the partitions that it reads.
struct Consumer {
    id: NodeId,
    reads: Vec<TopicPartition>,
}

/// Assigns the partitions to the consumers. A partition that moves is assigned to nobody at first,
/// because its old reader has to stop, and to its new reader in the next round. Returns the number
/// of such partitions.
fn rebalance(group: &mut [Consumer], generation: u64) -> usize {
    // book: consumer-groups
    let claim = |partition: &TopicPartition| Claim { partition: *partition, generation };
    let join = |it: &Consumer| Subscriber {
        id: it.id,
        topics: vec![TOPIC.id],
        claims: it.reads.iter().map(claim).collect(),
    };
    let result = assign(&[TOPIC], &group.iter().map(join).collect::<Vec<_>>());
    for consumer in group.iter_mut() {
        consumer.reads = result.of(consumer.id).to_vec();
    }
    // book: end
    result.transfers().len()
}

fn main() {
    let mut group: Vec<Consumer> = Vec::new();
    let mut generation = 0;
    for (id, expected) in [(1, 0), (2, 5), (3, 3)] {
        group.push(Consumer { id: NodeId(id), reads: Vec::new() });
        generation += 1;
        let moving = rebalance(&mut group, generation);
        let read: usize = group.iter().map(|consumer| consumer.reads.len()).sum();
        println!("n{id} joins: {moving} partitions move, {read} are read without a pause");
        assert_eq!((moving, read), (expected, 10 - expected));

        generation += 1;
        assert_eq!(rebalance(&mut group, generation), 0);
        for consumer in &group {
            let reads: Vec<String> = consumer.reads.iter().map(ToString::to_string).collect();
            println!("  {} reads {}", consumer.id, reads.join(" "));
        }
        let read: usize = group.iter().map(|consumer| consumer.reads.len()).sum();
        assert_eq!(read, 10);
    }
    println!("ok");
}
