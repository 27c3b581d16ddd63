//! The formats of the standard library's types.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use proptest::prelude::*;
use quorate_core::{Bytes, DecodeError, Wire};

#[track_caller]
fn assert_bytes<T: Debug + PartialEq + Wire>(value: &T, expected: &[u8]) {
    assert_eq!(value.to_bytes(), expected);
    assert_eq!(T::from_bytes(value.to_bytes()).as_ref(), Ok(value));
    for length in 0..expected.len() {
        assert!(T::from_bytes(value.to_bytes().slice(..length)).is_err(), "{length} bytes");
    }
}

#[test]
fn all_integers_up_to_64_bits_have_the_same_bytes() {
    let seven = [7, 0, 0, 0, 0, 0, 0, 0];
    assert_bytes(&7, &seven);
    assert_bytes(&7_u16, &seven);
    assert_bytes(&7_u64, &seven);
    assert_bytes(&7_usize, &seven);
    assert_bytes(&7_i8, &seven);
    assert_bytes(&'\u{7}', &seven);
    assert_bytes(&-1_i16, &[0xff; 8]);
    assert_bytes(&-1_i128, &[0xff; 16]);
    assert_bytes(&u128::MAX, &[0xff; 16]);
    assert_bytes(&2.0, &[0, 0, 0, 0, 0, 0, 0, 0x40]);
}

#[test]
fn a_number_that_does_not_fit_its_type_is_refused() {
    let found = 1 << 31;
    assert_eq!(
        i32::from_bytes(found.to_bytes()),
        Err(DecodeError::OutOfRange { field: "i32", found })
    );
    assert!(u32::from_bytes((-1).to_bytes()).is_err());
    assert!(char::from_bytes(0xd800.to_bytes()).is_err());
}

#[test]
fn collections_and_tuples_have_their_documented_bytes() {
    assert_bytes(&[1_u8, 2], &[1, 2]);
    assert_bytes(&vec![1_u8, 2], &[2, 1, 2]);
    assert_bytes(&vec![true, false], &[2, 1, 0]);
    assert_bytes(&BTreeSet::from([true, false]), &[2, 0, 1]);
    assert_bytes(&BTreeMap::from([("a".to_owned(), true)]), &[1, 1, b'a', 1]);
    assert_bytes(&(true, Some(false), (), true), &[1, 1, 0, 1]);
}

proptest! {
    #[test]
    fn each_set_and_each_map_has_one_encoding(bytes in prop::collection::vec(0_u8..3, 0..6)) {
        let bytes = Bytes::from(bytes);
        if let Ok(set) = BTreeSet::<bool>::from_bytes(bytes.clone()) {
            prop_assert_eq!(&set.to_bytes(), &bytes);
        }
        if let Ok(map) = BTreeMap::<bool, bool>::from_bytes(bytes.clone()) {
            prop_assert_eq!(map.to_bytes(), bytes);
        }
    }
}

#[test]
fn repeated_or_unsorted_keys_are_refused() {
    for bytes in [[2, 1, 0], [2, 1, 1]] {
        assert!(BTreeSet::<bool>::from_bytes(Bytes::copy_from_slice(&bytes)).is_err());
        assert!(BTreeMap::<bool, ()>::from_bytes(Bytes::copy_from_slice(&bytes)).is_err());
    }
}
