//! Three consumers read six partitions, and one of them crashes.

use std::collections::BTreeMap;

use quorate_book::{Bars, Color, Picture, assert_stated, contrast};
use quorate_partitioning::group::GroupAssignment;
use quorate_partitioning::{Claim, NodeId, Subscriber, Topic, TopicId, TopicPartition, assign};

#[test]
fn the_survivors_read_the_partitions_of_a_crashed_consumer() {
    contrast(
        "consumer-groups",
        ["Each consumer has fixed partitions", "The group rebalances"],
        scene,
    );
}

fn scene(rebalances: bool) -> Picture {
    let mut bars = Bars::new("offset, and the consumer that reads it", END.into());
    let mut committed = BTreeMap::new();
    let mut assignment = rebalance(&GroupAssignment::default(), &ALL);
    for (members, end) in [(&ALL[..], CRASH), (&SURVIVORS[..], END)] {
        if rebalances {
            assignment = rebalance(&assignment, members);
        }
        for (partition, member) in owners(&assignment, members) {
            let first = committed.insert(partition, end).unwrap_or(0);
            let color = if SURVIVORS.contains(&member) { Color::Blue } else { Color::Orange };
            bars.bar(&row(partition), color, first.into()..end.into(), member);
        }
    }
    let mut unread = 0;
    for (partition, offset) in committed.into_iter().filter(|(_, offset)| *offset < END) {
        bars.bar(&row(partition), Color::Red, offset.into()..END.into(), "unread");
        unread += END - offset;
    }
    bars.finish(unread == 0, format!("n3 crashes at {CRASH}; {unread} messages stay unread"))
}

#[test]
fn the_page_states_the_cost() {
    let first = rebalance(&GroupAssignment::default(), &ALL);
    let before = owners(&first, &ALL);
    let after = owners(&rebalance(&first, &SURVIVORS), &SURVIVORS);
    let moved = before.iter().filter(|(partition, owner)| after[partition] != **owner).count();
    assert_stated("consumer-groups", &format!("{moved} of {} partitions move", before.len()));
}

fn rebalance(before: &GroupAssignment, members: &[NodeId]) -> GroupAssignment {
    let subscriber = |&id: &NodeId| Subscriber {
        id,
        topics: vec![TOPIC.id],
        claims: before.of(id).iter().map(|&partition| Claim { partition, generation: 1 }).collect(),
    };
    assign(&[TOPIC], &members.iter().map(subscriber).collect::<Vec<_>>())
}

fn owners(assignment: &GroupAssignment, members: &[NodeId]) -> BTreeMap<TopicPartition, NodeId> {
    let mut owners = BTreeMap::new();
    for &member in members {
        for &partition in assignment.of(member) {
            assert_eq!(owners.insert(partition, member), None, "{partition} has two owners");
        }
    }
    owners
}

fn row(partition: TopicPartition) -> String {
    partition.partition.to_string()
}

const TOPIC: Topic = Topic { id: TopicId(1), partitions: 6 };
const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
const SURVIVORS: [NodeId; 2] = [NodeId(1), NodeId(2)];

/// The end of each partition when n3 crashes, and when the scene ends.
const CRASH: u32 = 40;
const END: u32 = 100;
