//! Shared test support, including the encoder of release 0.1.0 as a reference.

mod attributes;
mod conformance;
mod depth;
mod explicit;
mod order;
mod refusals;
mod released;
mod somes;
mod streams;
mod upgrades;

use std::fmt::Debug;

use bytes::Bytes;
use rmp_serde::config::BytesMode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::digest;
use crate::node::*;

trait Value: Clone + Debug + PartialEq + Serialize + DeserializeOwned {}

impl<T: Clone + Debug + PartialEq + Serialize + DeserializeOwned> Value for T {}

/// Defines types that are a [`Value`].
macro_rules! values {
    ($($item:item)*) => {$(
        #[derive(Clone, Debug, serde::Deserialize, PartialEq, serde::Serialize)]
        $item
    )*};
}
use values;

/// Encodes as release 0.1.0 did.
fn released_bytes<T: Serialize>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    let serializer = rmp_serde::Serializer::new(&mut bytes).with_struct_map();
    value.serialize(&mut serializer.with_bytes(BytesMode::ForceIterables)).unwrap();
    bytes
}

/// Encodes a state as a node does: in the first form that passes.
fn snapshot<T: Value>(value: &T) -> Result<Bytes, EncodeError> {
    let mut form = Form::default();
    loop {
        match encode_state(value.clone(), form, Bytes::from("head").into()) {
            Ok(spool) => {
                let mut out = spool.read_at(0, usize::MAX).unwrap();
                assert_eq!(out.split_to(4), "head");
                return Ok(out);
            }
            Err(error) => form = form.next().ok_or(error)?,
        }
    }
}

/// Decodes a state from a spool, and checks that a slice gives the same value or error.
fn decode_state<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    migrate: impl Fn(&[u8]) -> Option<T>,
) -> Result<T, DecodeError> {
    let mut spool = Spool::from(Bytes::from("head"));
    spool.push(bytes);
    let streamed = decode_spooled_state(spool, 4, &migrate);
    let whole = crate::node::decode_state(bytes, &migrate);
    let summary =
        |it: &Result<T, DecodeError>| it.as_ref().map(fingerprint).map_err(ToString::to_string);
    assert_eq!(summary(&streamed), summary(&whole));
    streamed
}

fn no_migration<T>(_: &[u8]) -> Option<T> {
    None
}

/// Runs `test` on a thread with this stack.
fn on_stack<R: Send>(bytes: usize, test: impl FnOnce() -> R + Send) -> R {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(bytes).spawn_scoped(scope, test);
        thread.unwrap().join().unwrap()
    })
}

#[test]
fn a_part_of_a_value_and_a_value_with_a_rest_are_refused() {
    let mut bytes = released_bytes(&("name", vec![1_u8, 2], Some(7)));
    let read = |bytes: &[u8]| decode_command::<(String, Vec<u8>, Option<u8>)>(bytes, no_migration);
    assert!(read(&bytes).is_ok());
    for end in 0..bytes.len() {
        assert!(read(&bytes[..end]).is_err(), "{end}");
    }
    bytes.push(0);
    assert!(read(&bytes).unwrap_err().to_string().contains("followed by other bytes"));
    assert!(read(&[0xc1, 9, 0]).unwrap_err().to_string().contains("unknown form 9"));
}

#[test]
fn fingerprints_are_equal_on_all_platforms() {
    #[derive(Serialize)]
    enum Command {
        Put { key: &'static str, value: Vec<u8>, ttl: Option<(i64, f64)> },
    }
    let command = Command::Put { key: "a", value: vec![1, 2], ttl: Some((-1, 0.5)) };
    assert_eq!(fingerprint(&command), Some(1_616_289_312_539_880_311));
}

#[test]
fn fingerprints_ignore_order_and_nothing_else() {
    use std::collections::{BTreeMap, BTreeSet};
    assert_eq!(fingerprint(&vec![2_u8, 1]), fingerprint(&BTreeSet::from([1_u8, 2])));
    assert_eq!(fingerprint(&f64::NAN), fingerprint(&-f64::NAN));
    let all = [
        fingerprint(&0_u8),
        fingerprint(&0_u64),
        fingerprint(&Some(0_u8)),
        fingerprint(&None::<u8>),
        fingerprint(&Some(None::<u8>)),
        fingerprint(&Some(())),
        fingerprint(&(1_u8, 2_u8)),
        fingerprint(&(2_u8, 1_u8)),
        fingerprint(&vec![1_u8, 2]),
        fingerprint(&vec![0_u8, 3]),
        fingerprint(&vec![1_u8, 2, 2, 2]),
        fingerprint(&Bytes::from_static(&[1, 2])),
        fingerprint(&"\x01\x02"),
        fingerprint(&BTreeMap::from([(1, 2), (3, 4)])),
        fingerprint(&BTreeMap::from([(1, 4), (3, 2)])),
        fingerprint(&BTreeMap::from([(1, None::<u8>)])),
        fingerprint(&BTreeMap::<u8, u8>::new()),
    ];
    assert_eq!(all.iter().flatten().collect::<BTreeSet<_>>().len(), all.len());
}

#[test]
fn every_bit_and_the_length_of_a_byte_string_count() {
    let mut hashes = Vec::new();
    for len in 0..50 {
        let mut bytes = vec![0; len];
        hashes.push(digest::hash_bytes(&bytes));
        for bit in 0..8 * len {
            bytes[bit / 8] ^= 1 << (bit % 8);
            hashes.push(digest::hash_bytes(&bytes));
            bytes[bit / 8] = 0;
        }
    }
    assert_eq!(hashes.iter().collect::<std::collections::BTreeSet<_>>().len(), hashes.len());
}

#[test]
fn a_value_that_serializes_differently_each_time_only_needs_to_decode() {
    use std::sync::atomic::{AtomicU64, Ordering};

    #[derive(Clone, Debug, Deserialize, PartialEq)]
    struct Age(u64);

    impl Serialize for Age {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            static CLOCK: AtomicU64 = AtomicU64::new(1);
            to.serialize_u64(CLOCK.fetch_add(1, Ordering::Relaxed))
        }
    }
    assert_eq!(fingerprint(&Age(0)), None);
    let command = encode(&Age(0)).unwrap();
    try_command::<Age>(&command, no_migration).unwrap();
    decode_state::<Age>(&snapshot(&Age(0)).unwrap(), no_migration).unwrap();
}
