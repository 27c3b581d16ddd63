//! States that span many blocks of a spool.

use std::collections::BTreeMap;

use serde::{Deserializer, Serializer};

use super::*;

#[test]
fn headers_of_unknown_lengths_are_filled_in_any_block() {
    values! {
        struct Tree {
            bytes: Vec<u8>,
            #[serde(serialize_with = "without_length")]
            children: Vec<Self>,
            #[serde(flatten)]
            rest: BTreeMap<String, u8>,
        }
    }
    fn without_length<S: Serializer>(trees: &[Tree], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(trees.iter().filter(|_| true))
    }
    let tree = |size, children| Tree {
        bytes: (0..size).collect(),
        children,
        rest: (0..size).map(|key| (key.to_string(), key)).collect(),
    };
    for size in 0..50 {
        let leaves = (0..size).map(|size| tree(size, Vec::new())).collect();
        let state = tree(size, vec![tree(1, leaves)]);
        let bytes = snapshot(&state).unwrap();
        assert_eq!(bytes[2..], released_bytes(&state));
        assert_eq!(bytes, encode(&state).unwrap());
        assert_eq!(decode_state::<Tree>(&bytes, no_migration).unwrap(), state);
    }
}

#[test]
fn a_state_that_borrows_texts_is_read_from_a_slice() {
    values! {
        enum Name {
            Fails(#[serde(deserialize_with = "borrow")] String),
            Defaults(#[serde(deserialize_with = "borrow_or_default")] String),
            Panics(#[serde(deserialize_with = "borrow_or_panic")] String),
        }
    }
    fn borrow<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        <&str>::deserialize(from).map(str::to_owned)
    }
    fn borrow_or_default<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        Ok(borrow(from).unwrap_or_default())
    }
    fn borrow_or_panic<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        Ok(borrow(from).unwrap())
    }
    for variant in [Name::Fails, Name::Defaults, Name::Panics] {
        let state = variant("tea".to_owned());
        let bytes = snapshot(&state).unwrap();
        assert_eq!(decode_state::<Name>(&bytes, no_migration).unwrap(), state);
    }
}

#[test]
fn a_part_of_a_state_and_a_state_with_a_rest_are_refused() {
    let whole = released_bytes(&vec!["tea"; 20]);
    let longer = [&whole[..], &[0]].concat();
    for end in 0..=longer.len() {
        let result = decode_state::<Vec<String>>(&longer[..end], no_migration);
        assert_eq!(result.is_ok(), end == whole.len(), "{end}");
    }
}
