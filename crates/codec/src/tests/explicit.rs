//! A new field that holds `Some` of an empty value, read by a program from before that field.

use std::collections::BTreeMap;

use super::*;

values! {
    struct New<T> {
        amount: u8,
        limit: Option<T>,
    }

    struct Old {
        amount: u8,
    }

    struct Aliased {
        amount: u8,
        #[serde(alias = "limit")]
        ceiling: Option<u8>,
    }

    #[serde(tag = "op")]
    enum Tagged<T> {
        Pay(T),
    }

    #[serde(untagged)]
    enum Untagged<T> {
        Pay(T),
    }

    struct Flattened<T> {
        #[serde(flatten)]
        payment: T,
    }

    enum Nested<T> {
        Batch { known: New<u8>, payments: BTreeMap<(u8, u8), Vec<T>> },
    }

    #[serde(tag = "op")]
    enum Either<A, B> {
        Pay(A),
        Refund(B),
    }

    struct Pair<A, B> {
        first: A,
        second: B,
    }

    struct Cents(u64);

    struct Marker;
}

/// Asserts that `R` reads `value`, or that each reader fails and names the field `limit`.
#[track_caller]
fn assert_read_by<R: Value>(value: &impl Value, is_readable: bool) {
    let command = encode(value).unwrap();
    let results = [
        decode_command::<R>(&command, no_migration).map(drop),
        try_command::<R>(&command, no_migration).map(drop),
        decode_request::<R>(&command).map(drop),
        decode_state::<R>(&snapshot(value).unwrap(), no_migration).map(drop),
    ];
    for result in results {
        match result {
            Ok(()) => assert!(is_readable, "{value:?} was read"),
            Err(error) => {
                let names_field = error.to_string().contains("limit` is unknown");
                assert!(!is_readable && names_field, "{value:?}: {error}");
            }
        }
    }
}

/// Checks the payment by itself, below other maps, and in each kind of serde's buffer.
#[track_caller]
fn assert_read_anywhere_by<R: Value>(payment: &impl Value, is_readable: bool) {
    assert_read_by::<R>(payment, is_readable);
    assert_read_by::<Tagged<R>>(&Tagged::Pay(payment.clone()), is_readable);
    assert_read_by::<Untagged<R>>(&Untagged::Pay(payment.clone()), is_readable);
    assert_read_by::<Flattened<R>>(&Flattened { payment: payment.clone() }, is_readable);

    // A known field with the same name and value must neither hide nor cause a failure.
    let nested = Nested::Batch {
        known: New { amount: 0, limit: Some(0) },
        payments: BTreeMap::from([((1, 2), vec![payment.clone(); 2])]),
    };
    assert_read_by::<Nested<R>>(&nested, is_readable);
    assert_read_by::<Untagged<Nested<R>>>(&Untagged::Pay(nested), is_readable);
}

#[test]
fn some_of_an_empty_value_never_counts_as_an_absent_field() {
    fn check(limit: impl Value) {
        assert_read_anywhere_by::<Old>(&New { amount: 5, limit: Some(limit) }, false);
    }
    check(0_u64);
    check(false);
    check(String::new());
    check(0.0);
    check(Vec::<u8>::new());
    check(BTreeMap::<u8, u8>::new());
    check(Cents(0));
    check(Marker);
    check(None::<u8>);
}

#[test]
fn none_in_an_unknown_field_is_ignored() {
    assert_read_anywhere_by::<Old>(&New { amount: 5, limit: None::<u64> }, true);
}

#[test]
fn an_explicit_field_may_have_an_alias() {
    assert_read_anywhere_by::<Aliased>(&New { amount: 5, limit: Some(0_u64) }, true);
}

#[test]
fn a_known_field_does_not_hide_an_unknown_one_of_the_same_name() {
    let new = || New { amount: 5, limit: Some(0_u8) };
    let pair = Pair { first: new(), second: new() };
    assert_read_by::<Pair<Aliased, Old>>(&pair, false);
    assert_read_by::<Pair<Aliased, Aliased>>(&pair, true);

    for known in [1, 100] {
        let mut list = vec![Either::Pay(new()); known];
        list.push(Either::Refund(new()));
        assert_read_by::<Vec<Either<New<u8>, Old>>>(&list, false);
        assert_read_by::<Vec<Either<Aliased, Aliased>>>(&list, true);
    }
    let map = BTreeMap::from_iter((0..100).map(|key| (key.to_string(), new())));
    assert_read_by::<BTreeMap<String, Aliased>>(&map, true);
}

#[test]
fn the_list_keeps_its_bytes_and_precedes_the_other_headers() {
    let value = Tagged::Pay(New { amount: 5, limit: Some(()) });
    let headers = b"\xc1\x05\x01\0\0\0\x02\0\0\0\xc1\x04\x01\0\0\0\0\0\0\0\xc1\0";
    let stored = [&headers[..], &released_bytes(&value)].concat();
    assert_eq!(encode(&value).unwrap(), stored);
    assert_eq!(snapshot(&value).unwrap(), stored);

    for end in 0..=stored.len() {
        let read = decode_state(&stored[..end], no_migration).ok();
        assert_eq!(read.as_ref(), (end == stored.len()).then_some(&value), "{end}");
    }
}
