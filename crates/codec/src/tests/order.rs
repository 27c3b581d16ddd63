//! The order of collections in the fingerprint of a state.

#![expect(clippy::disallowed_types, reason = "users have them")]

use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet, LinkedList, VecDeque};

use serde::Serializer;

use super::*;

/// Returns whether the fingerprint depends on the order in which `build` gets its elements.
fn shows_order<T: Serialize>(build: impl Fn(Vec<u8>) -> T) -> bool {
    #[derive(Serialize)]
    struct State<T> {
        field: T,
    }
    let hash = |items: Vec<u8>| state_fingerprint(&State { field: build(items) }).unwrap();
    hash((0..50).collect()) != hash((0..50).rev().collect())
}

#[test]
fn the_order_of_a_list_counts() {
    #[derive(Serialize)]
    struct Newtype(Vec<u8>);

    #[derive(Serialize)]
    enum Variant {
        Newtype(Vec<u8>),
        Struct { items: Vec<u8> },
    }

    #[derive(Serialize)]
    struct Flattened {
        #[serde(flatten)]
        inner: Variant,
    }

    assert_ne!(state_fingerprint(&vec![1, 2]), state_fingerprint(&vec![2, 1]));
    assert!(shows_order(|items| items));
    assert!(shows_order(|items| Vec::from_iter(items.iter().map(u8::to_string))));
    assert!(shows_order(VecDeque::from));
    assert!(shows_order(LinkedList::from_iter));
    assert!(shows_order(Box::<[u8]>::from));
    assert!(shows_order(imbl::Vector::from));
    assert!(shows_order(|items| Some(Box::new(Newtype(items)))));
    assert!(shows_order(|items| serde_json::json!({ "items": items })));
    assert!(shows_order(Variant::Newtype));
    assert!(shows_order(|items| (1, [Variant::Struct { items }])));
    assert!(shows_order(|items| Flattened { inner: Variant::Newtype(items) }));
    assert!(shows_order(|items| BTreeMap::from([(1, items)])));
    assert!(shows_order(|items| imbl::OrdMap::unit(1, items)));
    assert!(shows_order(|items| HashMap::from([(1, vec![items])])));
}

#[test]
fn the_order_of_a_set_is_ignored() {
    assert!(!shows_order(HashSet::<u8>::from_iter));
    assert!(!shows_order(BinaryHeap::from));
    assert!(!shows_order(imbl::HashSet::<u8>::from));
    assert!(!shows_order(|items| vec![HashSet::<u8>::from_iter(items)]));
    assert!(!shows_order(|items| HashMap::<u8, u8>::from_iter(items.iter().map(|it| (*it, 1)))));
}

#[test]
fn the_order_of_a_temporary_list_is_ignored() {
    #[derive(Serialize)]
    struct With(#[serde(serialize_with = "as_lists")] HashSet<u8>);

    fn as_lists<S: Serializer>(set: &HashSet<u8>, to: S) -> Result<S::Ok, S::Error> {
        vec![Vec::from_iter(set.iter().copied())].serialize(to)
    }

    #[derive(Serialize)]
    struct Optional(#[serde(serialize_with = "as_some_list")] HashSet<u8>);

    fn as_some_list<S: Serializer>(set: &HashSet<u8>, to: S) -> Result<S::Ok, S::Error> {
        Some(Vec::from_iter(set.iter().copied())).serialize(to)
    }

    #[derive(Clone, Serialize)]
    #[serde(into = "StoredIndex")]
    struct Index(HashSet<u8>);

    #[derive(Serialize)]
    struct StoredIndex {
        items: Vec<u8>,
    }

    impl From<Index> for StoredIndex {
        fn from(index: Index) -> Self {
            Self { items: Vec::from_iter(index.0) }
        }
    }

    struct ByHand(HashSet<u8>);

    impl Serialize for ByHand {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            to.serialize_newtype_struct("ByHand", &Vec::from_iter(&self.0))
        }
    }

    assert!(!shows_order(|items| With(HashSet::from_iter(items))));
    assert!(!shows_order(|items| Optional(HashSet::from_iter(items))));
    assert!(!shows_order(|items| Index(HashSet::from_iter(items))));
    assert!(!shows_order(|items| ByHand(HashSet::from_iter(items))));
}
