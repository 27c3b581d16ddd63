//! Rings and range maps whose nodes have names.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_partitioning::placement::ZoneId;
use quorate_partitioning::{HashRing, NamedRangeMap, NodeId, PartitionId, RangeId, TopicId};

fn owners<N: Clone>(ring: &HashRing<N>) -> Vec<N> {
    let owner = |number| ring.get(format!("user:{number}")).expect("the ring has nodes").clone();
    (0..10_000).map(owner).collect()
}

#[test]
fn removing_the_first_name_moves_only_its_keys() {
    let mut ring: HashRing = (0..10).map(|number| format!("cache-{number}")).collect();
    let before = owners(&ring);
    assert_eq!(ring.remove("cache-0").as_deref(), Some("cache-0"));

    let moved: Vec<_> = before.iter().zip(owners(&ring)).filter(|(old, new)| *old != new).collect();
    assert!(moved.iter().all(|(old, _)| *old == "cache-0"));
    assert!((800..1_200).contains(&moved.len()), "{}", moved.len());
}

/// The xxHash library of Python has computed these owners, from the documented rule.
#[test]
fn the_owners_of_keys_never_change() {
    assert_eq!(
        owners(&HashRing::from_iter(["a", "b", "c"]))[..30].concat(),
        "aacccbaaaabccbacaaacacbaccacac"
    );
}

#[test]
fn an_integer_has_one_owner_in_all_widths() {
    let ring = HashRing::from_iter(0..10);
    for key in 0..50_u8 {
        let owners = [ring.get(key), ring.get(i64::from(key)), ring.get(usize::from(key))];
        assert_eq!(owners, [ring.get(u128::from(key).to_le_bytes()); 3]);
    }
}

#[test]
fn a_weight_multiplies_the_share_and_a_wrong_one_changes_nothing() {
    let mut ring = HashRing::from_iter(["large", "small"]);
    ring.add_weighted("large", 3).unwrap();
    assert!(!ring.add("large"));
    ring.extend(["large"]);
    for weight in [0, 1_001, u32::MAX] {
        assert!(ring.add_weighted("large", weight).is_err());
    }

    let share = owners(&ring).into_iter().filter(|owner| *owner == "large").count();
    assert!((7_000..8_000).contains(&share), "{share}");
}

#[test]
fn too_many_nodes_leave_the_ring_unchanged() {
    let mut ring = HashRing::from_iter([7]);
    assert!(catch_unwind(AssertUnwindSafe(|| ring.extend(0..104_858))).is_err());
    assert_eq!(ring, HashRing::from_iter([7]));
}

#[test]
fn a_ring_may_be_empty_or_smaller_than_the_number_of_replicas() {
    let address: SocketAddr = "127.0.0.1:6379".parse().unwrap();
    let mut ring = HashRing::from_iter([address, address]);
    assert!(ring.replicas("key", usize::MAX).eq([&address]));

    assert_eq!(ring.remove(address), Some(address));
    assert_eq!(ring.remove(address), None);
    assert_eq!((ring.get("key"), ring.replicas("key", 3).len()), (None, 0));
}

#[test]
fn names_with_one_id_are_two_nodes_of_a_ring_and_an_error_in_a_range_map() {
    let [one, other] = ["node-47b7801aaba95", "node-f5123b48b6c4d"];
    assert_eq!(BTreeSet::from_iter(owners(&HashRing::from_iter([one, other]))).len(), 2);

    let mut ranges = NamedRangeMap::new();
    let collision = ranges.assign("a", [one, other]).unwrap_err();
    ranges.assign("a", [other]).unwrap();
    let before = ranges.clone();
    assert_eq!(ranges.assign("m", ["third", one]), Err(collision));
    assert_eq!(ranges, before);
}

#[test]
fn ids_read_their_own_text() {
    assert_eq!(PartitionId(7).to_string().parse(), Ok(PartitionId(7)));
    assert_eq!(RangeId(7).to_string().parse(), Ok(RangeId(7)));
    assert_eq!(TopicId(7).to_string().parse(), Ok(TopicId(7)));
    assert_eq!(ZoneId(7).to_string().parse(), Ok(ZoneId(7)));
    assert!("4294967296".parse::<ZoneId>().is_err());
}

proptest! {
    #[test]
    fn a_ring_does_not_depend_on_its_history(changes in vec(("[a-e]", any::<bool>()), 0..12)) {
        let mut ring = HashRing::new();
        let mut names = BTreeSet::new();
        for (name, is_added) in changes {
            if is_added {
                prop_assert_eq!(ring.add(name.clone()), names.insert(name));
            } else {
                prop_assert_eq!(ring.remove(&name), names.take(&name));
            }
        }
        prop_assert_eq!(ring, names.into_iter().rev().collect());
    }

    #[test]
    fn a_key_belongs_to_the_last_start_before_it(
        changes in vec(("[a-d]?", proptest::option::of("[x-z]")), 0..16),
    ) {
        let mut ranges = NamedRangeMap::new();
        let mut starts = BTreeMap::new();
        for (start, node) in &changes {
            if let Some(node) = node {
                ranges.assign(start, [node, node]).unwrap();
                starts.insert(start.as_str(), node.as_str());
            } else {
                let removed = if start.is_empty() { None } else { starts.remove(start.as_str()) };
                prop_assert_eq!(ranges.remove(start), removed.is_some());
            }
        }

        for key in ["", "a", "ab", "b", "c", "d", "z"] {
            let expected = starts.range(..=key).next_back().map(|(_, node)| *node);
            prop_assert_eq!(ranges.get(key), expected);
            prop_assert!(ranges.replicas(key).eq(expected));
        }
        for name in ["x", "y", "z"] {
            let has_range = starts.values().any(|node| *node == name);
            prop_assert_eq!(ranges.name(NodeId::from_name(name)).is_some(), has_range);
        }
    }
}
