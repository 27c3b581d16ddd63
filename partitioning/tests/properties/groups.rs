//! Groups whose members join, leave, miss rounds and change their subscriptions.

use std::collections::BTreeMap;

use quorate_partitioning::group::GroupAssignment;
use quorate_partitioning::quorate_core::SplitMix64;
use quorate_partitioning::{
    Claim, PartitionId, Subscriber, Topic, TopicId, TopicPartition, assign,
};

use super::*;

const ROUNDS_MAX: u64 = 3;

type Owned = BTreeSet<TopicPartition>;

/// The subscriptions of a member, and the partitions that it claims with their generation.
#[derive(Clone, Debug, Default)]
struct Member {
    topics: BTreeSet<u32>,
    own: Owned,
    generation: u64,
}

fn join(group: &[(u64, Member)]) -> Vec<Subscriber> {
    let subscriber = |(id, member): &(u64, Member)| {
        let generation = member.generation;
        Subscriber {
            id: NodeId(*id),
            topics: member.topics.iter().copied().map(TopicId).collect(),
            claims: member.own.iter().map(|it| Claim { partition: *it, generation }).collect(),
        }
    };
    group.iter().map(subscriber).collect()
}

/// Checks the result of one call of `assign`.
fn check_round(topics: &[Topic], members: &[Subscriber], result: &GroupAssignment) {
    let mut all: BTreeMap<TopicPartition, NodeId> = BTreeMap::new();
    let owned = members.iter().flat_map(|it| result.of(it.id).iter().map(|own| (*own, it.id)));
    for (partition, id) in owned.clone() {
        assert!(all.insert(partition, id).is_none(), "{partition} is there twice");
    }
    let mut newest: BTreeMap<TopicPartition, (u64, BTreeSet<NodeId>)> = BTreeMap::new();
    for (id, claim) in members.iter().flat_map(|it| it.claims.iter().map(|claim| (it.id, claim))) {
        let (generation, claimants) = newest.entry(claim.partition).or_default();
        if *generation < claim.generation {
            (*generation, *claimants) = (claim.generation, BTreeSet::new());
        }
        if *generation == claim.generation {
            claimants.insert(id);
        }
    }
    for (partition, id) in owned {
        let mut claimants = newest.get(&partition).into_iter().flat_map(|(_, claimants)| claimants);
        assert!(claimants.all(|other| *other == id), "another member still claims {partition}");
    }
    for transfer in result.transfers() {
        assert!(result.revocations(transfer.from).contains(&transfer.partition));
        let other = all.insert(transfer.partition, transfer.to);
        assert!(other.is_none_or(|other| other == transfer.to));
    }
    let wants =
        |id: NodeId, topic| members.iter().any(|it| it.id == id && it.topics.contains(&topic));
    for topic in topics {
        let is_wanted = members.iter().any(|it| it.topics.contains(&topic.id));
        for partition in (0..topic.partitions).map(PartitionId) {
            let owner = all.get(&TopicPartition { topic: topic.id, partition });
            assert!(owner.map_or(!is_wanted, |owner| wants(*owner, topic.id)));
        }
    }
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    all.values().for_each(|owner| *counts.entry(*owner).or_default() += 1);
    let count = |id: NodeId| counts.get(&id).copied().unwrap_or_default();
    for (partition, owner) in &all {
        let could = members.iter().filter(|it| it.topics.contains(&partition.topic));
        assert!(could.into_iter().all(|it| count(*owner) < count(it.id) + 2));
    }
}

fn wanted() -> impl Strategy<Value = BTreeSet<u32>> {
    prop::collection::btree_set(0..5_u32, 1..5)
}

proptest! {
    #[test]
    fn every_partition_of_a_group_has_one_owner(case in group_cases()) {
        group(case);
    }
}

/// The sizes of topics, and the members of each round: id, subscriptions, and whether the member
/// was restarted.
type Rounds = (Vec<u32>, Vec<Vec<(u64, BTreeSet<u32>, bool)>>);

pub(crate) fn group_cases() -> impl Strategy<Value = Rounds> {
    (
        prop::collection::vec(0..12_u32, 1..5),
        prop::collection::vec(
            prop::collection::vec((0..8_u64, wanted(), any::<bool>()), 1..8),
            1..12,
        ),
    )
}

pub(crate) fn group((sizes, rounds): Rounds) {
    let topics: Vec<Topic> =
        (0..).map(TopicId).zip(sizes).map(|(id, partitions)| Topic { id, partitions }).collect();
    let mut all: BTreeMap<u64, Member> = BTreeMap::new();
    for (generation, round) in (1..).zip(rounds) {
        let mut group: BTreeMap<u64, Member> = BTreeMap::new();
        for (id, wanted, is_fresh) in round {
            // A member that missed rounds still claims its old partitions, unless it was restarted.
            let mut member = all.get(&id).cloned().unwrap_or_default();
            if is_fresh {
                member.own.clear();
            }
            member.topics = wanted;
            group.insert(id, member);
        }
        // In the first call, members give up partitions. In later ones, others get them.
        for again in 0..ROUNDS_MAX {
            let members = join(&group.clone().into_iter().collect::<Vec<_>>());
            let result = assign(&topics, &members);
            check_round(&topics, &members, &result);
            assert!(again + 1 < ROUNDS_MAX || result.transfers().is_empty());
            for (id, member) in &mut group {
                member.own = result.of(NodeId(*id)).iter().copied().collect();
                member.generation = ROUNDS_MAX * generation + again;
            }
            let turned: Vec<Subscriber> = members.into_iter().rev().collect();
            assert_eq!(assign(&topics, &turned), result);
        }
        all.extend(group);
    }
}

/// After each change of a large group, its partitions stop moving after at most three calls.
#[test]
fn a_large_group_settles_within_three_rounds() {
    let topics: Vec<Topic> =
        (0..20).map(|id| Topic { id: TopicId(id), partitions: 10 + 7 * id }).collect();
    let mut random = SplitMix64::new(5);
    let mut group: BTreeMap<u64, Member> = BTreeMap::new();
    let mut generation = 0;
    for _ in 0..15 {
        while group.len() < 20 || group.len() < 40 && random.below(3) == 0 {
            let wanted = (0..20).filter(|_| random.below(3) != 0).collect();
            let member = Member { topics: wanted, ..Member::default() };
            group.insert(random.next_u64(), member);
        }
        if random.below(2) == 0 {
            let gone =
                usize::try_from(random.below(group.len() as u64)).expect("the number is small");
            let id = *group.keys().nth(gone).expect("it is below the length");
            group.remove(&id);
        }
        for again in 1.. {
            assert!(again <= ROUNDS_MAX, "partitions still move");
            generation += 1;
            let members = join(&group.clone().into_iter().collect::<Vec<_>>());
            let result = assign(&topics, &members);
            check_round(&topics, &members, &result);
            for (id, member) in &mut group {
                member.own = result.of(NodeId(*id)).iter().copied().collect();
                member.generation = generation;
            }
            if result.transfers().is_empty() {
                break;
            }
        }
    }
}
