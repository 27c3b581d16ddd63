//! Data that release 0.1.0 has written.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;

use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::headers::Headers;

values! {
    #[serde(tag = "type")]
    enum Tagged<T> {
        Blob { data: T },
    }

    #[serde(untagged)]
    enum TextOrBytes {
        Text(String),
        Bytes(Vec<u8>),
    }

    struct Tokens {
        numbers: (Vec<i64>, Vec<u64>),
        text: String,
        bytes: (Vec<u8>, VecDeque<u8>, BTreeSet<u8>),
        extension: Extension,
        unit: Unit,
        #[serde(flatten)]
        rest: BTreeMap<String, u8>,
    }

    #[serde(rename = "_ExtStruct")]
    struct Extension((i8, Bytes));

    struct Unit;
}

fn tokens(signed: Vec<i64>, len: usize) -> Tokens {
    let unsigned = signed.iter().map(|it| it.cast_unsigned()).collect();
    let bytes = vec![200; len];
    Tokens {
        numbers: (signed, unsigned),
        text: "x".repeat(len),
        bytes: (bytes.clone(), bytes.into(), BTreeSet::from([1, 200])),
        extension: Extension((3, Bytes::from("ab"))),
        unit: Unit,
        rest: (0..len).map(|it| (it.to_string(), 1)).collect(),
    }
}

#[test]
fn the_first_form_has_the_bytes_of_the_first_release() {
    let powers = (0..63).map(|bits| 1_i64 << bits);
    let edges: Vec<_> = powers.flat_map(|it| [it - 1, it, -it, -it - 1]).collect();
    for len in [0, 1, 10, 11, 15, 16, 31, 32, 255, 256, 65_535, 65_536] {
        let value = tokens(edges.clone(), len);
        let stored = encode(&value).unwrap();
        assert!(Headers::split(&stored).unwrap().1 == released_bytes(&value), "{len}");
    }
}

proptest! {
    #[test]
    fn no_bytes_make_a_reader_panic(
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..4),
    ) {
        let mut bytes = encode(&tokens(vec![1, -300], 3)).unwrap().to_vec();
        for (position, byte) in changes {
            *position.get_mut(&mut bytes) = byte;
        }
        _ = try_command::<Tokens>(&bytes, no_migration);
        _ = decode_state::<Tokens>(&bytes[2..], no_migration);
    }
}

#[test]
fn snapshots_of_the_first_release_with_bytes_in_serdes_buffer_are_rescued() {
    fn check<T: Value>(state: &T) {
        assert_eq!(&decode_state::<T>(&released_bytes(state), no_migration).unwrap(), state);
    }
    check(&Tagged::Blob { data: vec![1_u8, 200] });
    check(&Tagged::Blob { data: (vec![1_u8, 200], Uuid::from_u128(u128::MAX / 7)) });
    check(&vec![TextOrBytes::Bytes(b"abc".to_vec()), TextOrBytes::Text("abc".into())]);
}

#[test]
fn commands_of_the_first_release_are_read_as_it_read_them() {
    let bytes = released_bytes(&TextOrBytes::Bytes(b"abc".to_vec()));
    assert_eq!(decode_command(&bytes, no_migration).ok(), Some(TextOrBytes::Text("abc".into())));
}

#[test]
fn a_buffered_address_of_the_first_release_needs_a_migration() {
    let state = Tagged::Blob { data: IpAddr::from([192, 0, 2, 1]) };
    let bytes = released_bytes(&state);
    let error = decode_state::<Tagged<IpAddr>>(&bytes, no_migration).unwrap_err().to_string();
    assert!(error.contains("migrate_state"), "{error}");
    assert_eq!(decode_state(&bytes, |_| Some(state.clone())).unwrap(), state);
}
