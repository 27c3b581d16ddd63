//! `Some` around a value that is written as nil.

use serde_json::Value::{self as Json, Null};

use super::*;
use crate::headers::Headers;

type Nested = Option<Option<u8>>;

values! {
    struct Marker;

    struct Wrapped(Option<u8>);

    struct Patch {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        value: Option<Json>,
    }

    #[serde(tag = "type")]
    enum Tagged {
        Set { absent: Nested, cleared: Nested, json: Option<Json>, unit: Option<()> },
    }

    struct Doubled {
        #[serde(deserialize_with = "always_some")]
        value: Option<Option<Json>>,
    }

    struct Old {
        last: Nested,
    }

    struct New<T> {
        #[serde(default)]
        added: T,
        last: Nested,
    }
}

fn always_some<'de, D: serde::Deserializer<'de>, T: Deserialize<'de>>(
    value: D,
) -> Result<Option<T>, D::Error> {
    T::deserialize(value).map(Some)
}

#[track_caller]
fn assert_kept<T: Value + Send>(value: &T) {
    let command = encode(value).unwrap();
    assert_eq!(&decode_command::<T>(&command, no_migration).unwrap(), value);
    assert_eq!(&decode_reply::<T>(&command).unwrap(), value);
    assert_eq!(try_command::<T>(&command, no_migration).unwrap(), None);
    let state = snapshot(value).unwrap();
    assert_eq!(&decode_state::<T>(&state, no_migration).unwrap(), value);
    assert_eq!(decode_answer::<T>(&encode_answer(value).unwrap()).as_ref(), Some(value));
}

#[test]
fn commands_states_and_answers_keep_each_some() {
    assert_kept(&(Some(Null), Some(()), Some(None::<u8>)));
    assert_kept(&vec![None, Some(None), Some(Some(None)), Some(Some(Some(())))]);
    assert_kept(&(Marker, (), Null, None::<()>, Some(Wrapped(None)), None::<()>));
    assert_kept(&[Patch { value: None }, Patch { value: Some(Null) }]);
    assert_kept(&Tagged::Set {
        absent: None,
        cleared: Some(None),
        json: Some(Null),
        unit: Some(()),
    });
    assert_kept(&Doubled { value: Some(None) });
}

#[test]
fn the_list_keeps_its_bytes_and_precedes_the_released_form() {
    let value = (None::<u8>, Some(Some(())), Some(7));
    let bytes = encode(&value).unwrap();
    let list = b"\xc1\x04\x02\0\0\0\x01\0\0\0\x01\0\0\0";
    assert_eq!(bytes, [&list[..], &released_bytes(&value)].concat());
    assert_eq!(without_lists(&bytes), released_bytes(&value));

    for end in 0..bytes.len() {
        assert!(decode_state::<Json>(&bytes[..end], no_migration).is_err(), "{end}");
    }
}

#[test]
fn an_older_program_counts_the_nils_that_it_skips() {
    let answer = New { added: vec![None, Some(())], last: Some(None) };
    let bytes = encode(&answer).unwrap();
    assert_eq!(decode_reply::<Old>(&bytes).unwrap(), Old { last: Some(None) });

    let command = encode(&New { added: Some(()), last: None }).unwrap();
    let error = try_command::<Old>(&command, no_migration).unwrap_err();
    assert!(error.to_string().contains("added"), "{error}");
}

#[test]
fn a_type_that_has_lost_an_option_needs_a_migration() {
    let state = snapshot(&Some(None::<u8>)).unwrap();
    assert!(decode_state::<Option<u8>>(&state, no_migration).is_err());
    assert_eq!(decode_state::<Option<u8>>(&state, |_| Some(None)).unwrap(), None);
}

#[test]
fn a_list_of_any_depth_fits_a_small_stack() {
    let headers = Headers { somes: &vec![[0; 4]; 100_000], ..Headers::default() };
    let bytes = [headers.encode(), vec![0xc0]].concat();
    assert_eq!(on_stack(256 << 10, || decode_reply::<Json>(&bytes)).unwrap(), Null);
}

#[test]
fn a_field_that_adds_its_own_some_costs_the_others_none() {
    let entry = |key: u8| {
        let doubled = Doubled { value: Some(key.is_multiple_of(2).then_some(Null)) };
        (key, (Patch { value: Some(Null) }, doubled, Some(None::<u8>)))
    };
    assert_kept(&Vec::from_iter((0..9).map(entry)));
    #[expect(clippy::disallowed_types, reason = "its order varies")]
    assert_kept(&(0..9).map(entry).collect::<std::collections::HashMap<_, _>>());
}
