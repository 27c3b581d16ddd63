//! Checks the promises of placements with random nodes and keys, and compares results with those of
//! simple algorithms.

use std::collections::{BTreeMap, BTreeSet};
use std::num::{NonZeroU32, NonZeroUsize};

use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use quorate_partitioning::hash::KeyHash;
use quorate_partitioning::placement::Weight;
use quorate_partitioning::quorate_core::{SplitMix64, Wire as _};
use quorate_partitioning::{
    Bounded, BuildError, ChangeError, HotKeys, JumpNodes, LoadFactor, Maglev, Memento, Node,
    NodeId, Partitioner as _, Placement, Rendezvous, Ring, StickyPartition, TableSize, Xxh3, jump,
};

pub(crate) mod groups;
pub(crate) mod plans;
pub(crate) mod ranges;

/// A hash with only 256 tokens, so that many points are equal.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
struct Narrow;

impl KeyHash for Narrow {
    const NAME: &'static str = "narrow";

    fn hash(&self, key: &[u8]) -> u64 {
        Xxh3.hash(key) & 0xff << 56
    }
}

/// Nodes with different weights and zones. At least one has a weight above 0.
fn nodes() -> impl Strategy<Value = Vec<Node>> {
    let node = (0..3_u32, prop::option::of(0..4_u32));
    prop::collection::btree_map(1..20_u64, node, 1..9).prop_map(|nodes| {
        let mut nodes: Vec<Node> = nodes
            .into_iter()
            .map(|(id, (weight, zone))| {
                let node = Node::new(id).with_weight(weight);
                zone.map_or(node, |zone| node.in_zone(zone))
            })
            .collect();
        nodes[0].weight = Weight(nodes[0].weight.0.max(1));
        nodes
    })
}

fn keys() -> impl Iterator<Item = [u8; 4]> {
    (0..300_u32).map(u32::to_be_bytes)
}

/// Returns the tokens of all points, and their neighbors.
fn edges<H: KeyHash>(rings: &[&Ring<H>]) -> BTreeSet<u64> {
    let points = rings.iter().flat_map(|ring| ring.tokens().map(|(token, _)| token));
    let near = points.flat_map(|point| [point.wrapping_sub(1), point, point.wrapping_add(1)]);
    near.chain([0, u64::MAX]).collect()
}

/// Returns the preference list of `token` by its definition: the first node of each zone, and then
/// the others, in the order of their points.
fn expected_list<H: KeyHash>(ring: &Ring<H>, token: u64, count: usize) -> Vec<NodeId> {
    let points: Vec<(u64, NodeId)> = ring.tokens().collect();
    let after = points.iter().filter(|point| token <= point.0);
    let clockwise = after.chain(points.iter().filter(|point| point.0 < token));
    let mut nodes: Vec<NodeId> = Vec::new();
    for (_, id) in clockwise {
        if !nodes.contains(id) {
            nodes.push(*id);
        }
    }
    let zone_of = |id: NodeId| {
        let node = ring.nodes().iter().find(|node| node.id == id).expect("it has a point");
        (node.zone, node.zone.is_none().then_some(id))
    };
    let mut zones = BTreeSet::new();
    let (new, skipped): (Vec<_>, Vec<_>) = nodes.iter().partition(|id| zones.insert(zone_of(**id)));
    new.into_iter().chain(skipped).take(count).collect()
}

proptest! {
    #[test]
    fn a_ring_depends_only_on_its_nodes(case in ring_history_cases()) {
        ring_history(case);
    }

    #[test]
    fn preference_lists_equal_those_of_a_simple_walk(nodes in nodes(), count in 0..10_usize) {
        let ring = Ring::hashed(4).hash(Narrow).nodes(nodes).build().expect("the ring is valid");
        for token in edges(&[&ring]) {
            let list = ring.preference_list_at(token, count);
            prop_assert_eq!(&*list, expected_list(&ring, token, count));
            prop_assert!(count == 0 || list[0] == ring.owner_at(token));
        }
    }

    #[test]
    fn a_diff_has_all_tokens_that_move(one in nodes(), other in nodes(), replicas in 1..6_usize) {
        let build = |nodes| Ring::hashed(4).hash(Narrow).nodes(nodes).build().expect("a ring");
        let from = build(one);
        let to = build(other);
        let moves: Vec<_> = from.diff(&to, replicas).collect();
        for token in edges(&[&from, &to]) {
            let old = from.preference_list_at(token, replicas);
            let new = to.preference_list_at(token, replicas);
            let mut coming: Vec<_> = new.iter().filter(|id| !old.contains(id)).collect();
            coming.sort();
            let here = moves.iter().filter(|moved| moved.range.contains(token));
            let mut found: Vec<_> = here.clone().map(|moved| &moved.to).collect();
            found.sort();
            prop_assert_eq!(found, coming, "{}", token);
            prop_assert!(here.clone().all(|moved| old.contains(&moved.from)));
        }
    }

    #[test]
    fn only_keys_of_the_changed_node_move(nodes in nodes(), weight in 1..4_u32) {
        let node = Node::new(99).with_weight(weight);
        let ring = Ring::hashed(20).nodes(nodes.clone()).build().expect("the ring is valid");
        check_move(&ring, &ring.with_node(node).expect("it is new"));
        let with = nodes.iter().copied().chain([node]);
        let few = Rendezvous::new(Xxh3, nodes.clone()).expect("the nodes are valid");
        check_move(&few, &Rendezvous::new(Xxh3, with).expect("the nodes are valid"));
        let equal = nodes.iter().map(|node| Node::new(node.id));
        let mut jump = JumpNodes::new(Xxh3, equal).expect("the nodes are valid");
        for leaves in nodes.iter().map(|node| node.id) {
            let before = jump.clone();
            jump.add(Node::new(99)).expect("it is new");
            check_move(&before, &jump);
            // If any node is removed, only its keys move.
            let before = jump.clone();
            jump.remove(leaves).expect("the node exists");
            for key in keys() {
                let old = before.owner(&key);
                let new = jump.owner(&key);
                assert!(old == new || old == leaves, "{old} -> {new}");
                assert_ne!(new, leaves);
            }
            jump.add(Node::new(leaves)).expect("it is gone");
            jump.remove(NodeId(99)).expect("the node exists");
        }
    }

    #[test]
    fn the_order_of_nodes_does_not_matter(case in any_order_cases()) {
        any_order(case);
    }

    #[test]
    fn preference_lists_have_different_nodes(nodes in nodes(), count in 1..12_usize) {
        let holders = nodes.iter().filter(|node| !node.is_draining()).count();
        let size = TableSize::new(211).expect("the size is a prime number");
        let equal = nodes.iter().map(|node| Node::new(node.id));
        let placements: [(usize, Box<dyn Placement>); 4] = [
            (holders, Box::new(Ring::allocated(4, 3).nodes(nodes.clone()).build().expect("ring"))),
            (holders, Box::new(Maglev::new(Xxh3, &nodes, size).expect("the nodes are valid"))),
            (holders, Box::new(Rendezvous::new(Xxh3, nodes.clone()).expect("the nodes are valid"))),
            (nodes.len(), Box::new(JumpNodes::new(Xxh3, equal).expect("the nodes are valid"))),
        ];
        for (holders, placement) in placements {
            for key in keys().take(50) {
                let list = placement.preference_list(&key, count);
                prop_assert_eq!(list.len(), count.min(holders));
                prop_assert_eq!(list.iter().collect::<BTreeSet<_>>().len(), list.len());
                prop_assert_eq!(list[0], placement.owner(&key));
                prop_assert_eq!(list[0], placement.candidate(&key, 0));
            }
        }
    }

    #[test]
    fn restored_buckets_get_back_their_tokens(
        size in 1..40_u32,
        leave in prop::collection::vec(0..40_u32, 0..40),
    ) {
        let mut buckets = Memento::new(NonZeroU32::new(size).expect("the number is not 0"));
        let drawn = (0..50).map(|it| Xxh3.hash(&[it]));
        let tokens = [0, 1, 1 << 63, u64::MAX].into_iter().chain(drawn);
        let mut before = vec![buckets.clone()];
        for bucket in leave {
            if buckets.remove(bucket).is_ok() {
                prop_assert!(!buckets.contains(bucket));
                before.push(buckets.clone());
            }
            for token in tokens.clone() {
                prop_assert!(buckets.contains(buckets.bucket(token)));
            }
        }
        while let Some(last) = before.pop() {
            for token in tokens.clone() {
                prop_assert_eq!(buckets.bucket(token), last.bucket(token));
            }
            if !before.is_empty() {
                buckets.restore();
            }
        }
    }

    #[test]
    fn no_node_exceeds_its_limit(case in bounds_cases()) {
        bounds(case);
    }

    #[test]
    fn hot_keys_are_never_missed(
        keys in prop::collection::vec(0..20_u8, 1..400),
        capacity in 1..12_usize,
    ) {
        let mut hot = HotKeys::new(NonZeroUsize::new(capacity).expect("the number is not 0"));
        let mut counts: BTreeMap<u8, u64> = BTreeMap::new();
        for key in &keys {
            hot.observe(&[*key]);
            *counts.entry(*key).or_default() += 1;
        }
        let part = keys.len() as u64 / capacity as u64;
        let top: BTreeMap<u8, _> = hot.top().map(|it| (it.key[0], it)).collect();
        prop_assert!(top.len() <= capacity);
        for (key, count) in counts {
            match top.get(&key) {
                Some(it) => prop_assert!(
                    count <= it.count && it.count - it.error <= count && it.error <= part
                ),
                None => prop_assert!(count <= part, "{} came {} times", key, count),
            }
        }
        hot.decay();
        let halved = top.into_values().filter(|it| 1 < it.count).map(|it| (it.key, it.count / 2));
        prop_assert!(hot.top().map(|it| (it.key, it.count)).collect::<BTreeMap<_, _>>().into_iter()
            .eq(halved));
    }

    #[test]
    fn only_valid_bytes_decode_to_a_ring(
        nodes in nodes(),
        kind in 0..3_u8,
        at in any::<prop::sample::Index>(),
    ) {
        let builder = match kind {
            0 => Ring::hashed(3).nodes(nodes),
            1 => Ring::allocated(2, 3).nodes(nodes),
            _ => nodes.iter().fold(Ring::with_tokens(), |ring, node| {
                ring.tokens(*node, [node.id.0, u64::MAX - node.id.0])
            }),
        };
        let ring = builder.build().expect("the ring is valid");
        let mut bytes = BytesMut::new();
        ring.encode(&mut bytes);
        let bytes = bytes.freeze();
        prop_assert_eq!(&Ring::decode(&mut bytes.clone()), &Ok(ring));
        let cut = at.index(bytes.len());
        prop_assert!(Ring::<Xxh3>::decode(&mut bytes.slice(..cut)).is_err());
        prop_assert!(Ring::<Narrow>::decode(&mut bytes.clone()).is_err());
        let mut flipped = bytes.to_vec();
        flipped[cut] ^= 1 << (cut % 8);
        prop_assert!(Ring::<Xxh3>::decode(&mut Bytes::from(flipped)).is_err(), "byte {}", cut);
    }
}

/// The algorithm of the paper, unchanged.
#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "the paper defines it this way"
)]
fn jump_of_the_paper(mut token: u64, buckets: NonZeroU32) -> u32 {
    let mut bucket = 0;
    let mut next = 0;
    while next < u64::from(buckets.get()) {
        bucket = next;
        token = token.wrapping_mul(JUMP_STEP).wrapping_add(1);
        next = ((bucket + 1) as f64 * ((1_u64 << 31) as f64 / ((token >> 33) + 1) as f64)) as u64;
    }
    bucket as u32
}

const JUMP_STEP: u64 = 2_862_933_555_777_941_757;

#[test]
fn jump_equals_the_algorithm_of_the_paper() {
    let check = |token, buckets: u32| {
        let buckets = NonZeroU32::new(buckets).expect("the number is not 0");
        assert_eq!(jump(token, buckets), jump_of_the_paper(token, buckets), "{token} {buckets}");
    };
    let mut random = SplitMix64::new(3);
    for _ in 0..200_000 {
        let token = random.next_u64();
        let buckets = random.next_u64();
        check(token, u32::try_from(buckets >> 32 >> (buckets & 31)).expect("32 bits").max(1));
    }
    // In floating-point numbers, 49 * (2^31 / 49) is less than 2^31, and is rounded down. Tokens
    // with this case are rare. Find some by computing backwards from the second step, which follows
    // bucket 48.
    let inverse =
        (0..6).fold(1_u64, |it, _| it.wrapping_mul(2_u64.wrapping_sub(JUMP_STEP.wrapping_mul(it))));
    let back = |token: u64| token.wrapping_sub(1).wrapping_mul(inverse);
    let mut missed = 0;
    for shift in 0..25 {
        let part = 49_u64 << shift;
        for low in 0..20_000 {
            let first = back((part - 1) << 33 | low);
            if (1 << 31) / ((first >> 33) + 1) == 48 {
                let exact = u32::try_from(49 * (1 << 31) / part).expect("it is below 2^32");
                check(back(first), exact);
                check(back(first), u32::MAX);
                let buckets = NonZeroU32::new(exact).expect("the number is not 0");
                missed += u32::from(jump_of_the_paper(back(first), buckets) != 48);
            }
        }
    }
    assert!(0 < missed, "no token is rounded down");
}

#[test]
fn a_sticky_partition_changes_only_on_roll() {
    let mut sticky = StickyPartition::new(1);
    let partitions = NonZeroU32::new(100).expect("the number is not 0");
    let mut drawn = BTreeSet::new();
    for _ in 0..50 {
        let partition = sticky.partition(b"", partitions);
        assert_eq!(sticky.partition(b"", partitions), partition);
        drawn.insert(partition);
        sticky.roll();
    }
    assert!(30 < drawn.len(), "{drawn:?}");
}

/// Checks that some keys have moved, and all of them to node 99.
fn check_move(before: &impl Placement, after: &impl Placement) {
    let moved = keys().filter(|key| before.owner(key) != after.owner(key));
    let count = moved.inspect(|key| assert_eq!(after.owner(key), NodeId(99))).count();
    assert!(0 < count, "a node with weight gets something");
}

/// The first nodes, the changes of nodes, and a rotation of the list of nodes at the end.
type RingHistory = (Vec<Node>, Vec<(u64, Option<u32>)>, prop::sample::Index);

pub(crate) fn ring_history_cases() -> impl Strategy<Value = RingHistory> {
    (
        nodes(),
        prop::collection::vec((1..20_u64, prop::option::of(0..4_u32)), 0..20),
        any::<prop::sample::Index>(),
    )
}

pub(crate) fn ring_history((nodes, changes, turn): RingHistory) {
    let build =
        |nodes| Ring::hashed(5).hash(Narrow).nodes(nodes).build().expect("the ring is valid");
    let mut ring = build(nodes);
    for (id, weight) in changes {
        let is_there = ring.nodes().iter().any(|node| node.id.0 == id);
        let changed = match weight {
            Some(weight) if is_there => ring.with_weight(NodeId(id), Weight(weight)),
            Some(weight) => ring.with_node(Node::new(id).with_weight(weight)),
            None => ring.without_node(NodeId(id)),
        };
        match changed {
            Ok(changed) => ring = changed,
            Err(ChangeError::UnknownNode { .. }) => assert!(!is_there),
            Err(error) => assert_eq!(error, BuildError::NoCapacity.into()),
        }
    }
    let mut nodes = ring.nodes().to_vec();
    let by = turn.index(nodes.len());
    nodes.rotate_left(by);
    assert_eq!(&ring, &build(nodes));
    assert_eq!(ring.ownership().map(|(_, owned)| owned).sum::<u128>(), 1 << 64);
}

pub(crate) fn any_order_cases() -> impl Strategy<Value = (Vec<Node>, prop::sample::Index)> {
    (nodes(), any::<prop::sample::Index>())
}

pub(crate) fn any_order((nodes, by): (Vec<Node>, prop::sample::Index)) {
    let mut turned = nodes.clone();
    turned.rotate_left(by.index(nodes.len()));
    let size = TableSize::new(211).expect("the size is a prime number");
    assert_eq!(Maglev::new(Xxh3, &nodes, size), Maglev::new(Xxh3, &turned, size));
    assert_eq!(Rendezvous::new(Xxh3, nodes.clone()), Rendezvous::new(Xxh3, turned.clone()));
    let equal = |nodes: &[Node]| {
        JumpNodes::new(Xxh3, nodes.iter().map(|node| Node::new(node.id)).collect::<Vec<_>>())
    };
    assert_eq!(equal(&nodes), equal(&turned));
}

/// The nodes before and after a change, a load factor, and keys, each of which takes or releases a
/// slot.
type Loads = (Vec<Node>, Vec<Node>, u32, Vec<(u8, bool)>);

pub(crate) fn bounds_cases() -> impl Strategy<Value = Loads> {
    (
        nodes(),
        nodes(),
        1_000..2_000_u32,
        prop::collection::vec((any::<u8>(), prop::bool::weighted(0.7)), 1..200),
    )
}

pub(crate) fn bounds((first, then, factor, steps): Loads) {
    let ring = |nodes| Ring::hashed(3).nodes(nodes).build().expect("the ring is valid");
    let mut bounded = Bounded::new(ring(first), LoadFactor::new(factor).expect("in range"));
    let mut slots = Vec::new();
    for (at, (key, takes)) in steps.iter().enumerate() {
        if at == steps.len() / 2 {
            bounded.replace(ring(then.clone()));
        }
        if !takes && !slots.is_empty() {
            bounded.release(slots.swap_remove(usize::from(*key) % slots.len()));
            continue;
        }
        let before: BTreeMap<NodeId, u64> = bounded.loads().collect();
        let slot = bounded.acquire(&[*key]);
        let nodes = bounded.placement().nodes();
        let weights: u64 = nodes.iter().map(|node| u64::from(node.weight.0)).sum();
        let node = nodes.iter().find(|node| node.id == slot.node()).expect("the node exists");
        let total: u64 = before.values().sum::<u64>() + 1;
        let part = u64::from(factor) * total * u64::from(node.weight.0);
        assert!(before[&node.id] < part.div_ceil(1_000 * weights), "{before:?}");
        slots.push(slot);
    }
    slots.into_iter().for_each(|slot| bounded.release(slot));
    assert!(bounded.loads().all(|(_, held)| held == 0));
}
