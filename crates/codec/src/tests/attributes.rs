//! Every attribute of serde with the usual types, as a command, an answer and a state.

#![expect(clippy::disallowed_types, reason = "users have them")]

use std::collections::{BTreeMap, BinaryHeap, HashMap, HashSet};
use std::net::IpAddr;

use chrono::{DateTime, NaiveDate, Utc};
use serde_json::json;
use serde_json::value::RawValue;
use uuid::Uuid;

use super::*;
use crate::headers::Headers;

values! {
    #[serde(rename_all = "camelCase", deny_unknown_fields, rename = "Renamed")]
    #[serde(bound = "T: Value")]
    struct Fields<T> {
        #[serde(rename = "first", alias = "former")]
        renamed_field: T,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        optional_field: Option<Box<Transparent<T>>>,
        #[serde(skip)]
        skipped: u8,
        #[serde(with = "in_list")]
        custom: T,
        external: Vec<External<T>>,
        converted: Converted<T>,
    }

    #[serde(transparent)]
    struct Transparent<T>(T);

    #[serde(from = "(T,)", into = "(T,)", bound = "T: Value")]
    struct Converted<T>(T);

    #[serde(rename_all = "kebab-case", rename_all_fields = "UPPERCASE")]
    enum External<T> {
        Newtype(T),
        Tuple(T, u8),
        Struct { payload: T },
        #[serde(other)]
        Unit,
    }

    #[serde(tag = "t", content = "c")]
    enum Adjacent<T> {
        Struct { payload: T },
    }

    #[serde(tag = "type")]
    enum Internal<T> {
        Struct { payload: T },
    }

    #[serde(untagged)]
    enum Untagged<T> {
        Struct { payload: T },
    }

    struct Flattened<T> {
        id: u8,
        #[serde(flatten)]
        inner: Inner<T>,
    }

    struct Inner<T> {
        payload: T,
    }

    /// The attributes that send a value through serde's buffer.
    struct Buffered<T> {
        internal: Internal<T>,
        untagged: Untagged<T>,
        flattened: Flattened<T>,
    }

    /// Types that round-trip in every form. They share one value to save compile time.
    struct Easy {
        time: DateTime<Utc>,
        date: NaiveDate,
        json: serde_json::Value,
        map: HashMap<(u8, String), i64>,
        set: HashSet<u32>,
        bytes: Bytes,
        scalars: (bool, char, f32, f64, i8, u64, [u8; 2]),
    }
}

impl<T> From<(T,)> for Converted<T> {
    fn from((value,): (T,)) -> Self {
        Self(value)
    }
}

impl<T> From<Converted<T>> for (T,) {
    fn from(value: Converted<T>) -> Self {
        (value.0,)
    }
}

mod in_list {
    use serde::{Deserializer, Serializer};

    use super::*;

    pub(super) fn serialize<T: Value, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
        [value].serialize(to)
    }

    pub(super) fn deserialize<'de, T: Value, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
        <[T; 1]>::deserialize(from).map(|[value]| value)
    }
}

fn unbuffered<T: Value>(value: &T) -> (Fields<T>, Adjacent<T>) {
    let copy = || value.clone();
    let fields = Fields {
        renamed_field: copy(),
        optional_field: Some(Box::new(Transparent(copy()))),
        skipped: 0,
        custom: copy(),
        external: vec![
            External::Newtype(copy()),
            External::Tuple(copy(), 1),
            External::Struct { payload: copy() },
            External::Unit,
        ],
        converted: Converted(copy()),
    };
    (fields, Adjacent::Struct { payload: copy() })
}

fn buffered<T: Value>(value: &T) -> Buffered<T> {
    Buffered {
        internal: Internal::Struct { payload: value.clone() },
        untagged: Untagged::Struct { payload: value.clone() },
        flattened: Flattened { id: 1, inner: Inner { payload: value.clone() } },
    }
}

fn easy() -> Easy {
    let time = DateTime::from_timestamp(1_700_000_000, 123_456_789).unwrap();
    Easy {
        time,
        date: time.date_naive(),
        json: json!({"a": [1, -2, 0.5, null, "x"], "b": {"c": true, "d": u64::MAX}, "e": null}),
        map: (0..20).map(|it| ((it, format!("k{it}")), -i64::from(it))).collect(),
        set: (0..300).collect(),
        bytes: Bytes::from_static(b"abc"),
        scalars: (true, 'x', 0.1, -0.0, -100, 7, [1, 200]),
    }
}

/// The requirements for storing a value.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Needs {
    /// It has the bytes of plain MessagePack.
    Nothing,
    /// Plain MessagePack reads it, if bytes are written as arrays.
    Arrays,
    /// It has a form that the prefix must name.
    Prefix,
}

#[track_caller]
fn assert_stored<T: Value>(value: &T, needs: Needs) {
    let command = encode(value).unwrap();
    let state = snapshot(value).unwrap();
    assert_eq!(&decode_command::<T>(&command, no_migration).unwrap(), value);
    assert_eq!(&decode_state::<T>(&state, no_migration).unwrap(), value);
    try_command::<T>(&command, no_migration).unwrap();
    assert_eq!(decode_answer::<T>(&encode_answer(value).unwrap()).as_ref(), Some(value));

    for stored in [command, state] {
        let (headers, data) = Headers::split(&stored).unwrap();
        assert_eq!(headers.form.is_some_and(Form::is_human_readable), needs == Needs::Prefix);
        assert_eq!(data == released_bytes(value), needs == Needs::Nothing);
    }

    let expected = (needs == Needs::Nothing).then_some(value);
    // An answer that release 0.1.0 has stored is never handed out as another value.
    assert_eq!(decode_answer::<T>(&released_bytes(value)).as_ref(), expected);
}

const ID: Uuid = Uuid::from_u128(0x0123_4567_89ab_cdef_0123_4567_89ab_cdef);

fn address() -> IpAddr {
    IpAddr::from([192, 0, 2, 1])
}

#[test]
fn usual_types_keep_their_released_bytes_outside_of_serdes_buffer() {
    let all = (easy(), vec![200_u8; 40], address(), ID, u128::MAX, i128::MIN);
    assert_stored(&unbuffered(&all), Needs::Nothing);
}

#[test]
fn usual_types_read_back_from_serdes_buffer() {
    assert_stored(&buffered(&(easy(), ID)), Needs::Nothing);
    assert_stored(&buffered(&(vec![200_u8; 40], ID)), Needs::Arrays);
    assert_stored(&buffered(&(address(), vec![1_u8], ID, easy())), Needs::Prefix);
}

#[test]
fn an_untagged_enum_keeps_bytes_apart_from_text() {
    values! {
        #[serde(untagged)]
        enum TextOr<T> {
            Text(String),
            Bytes(T),
        }
    }
    assert_stored(&TextOr::<Vec<u8>>::Text("abc".into()), Needs::Nothing);
    assert_stored(&TextOr::Bytes(b"abc".to_vec()), Needs::Arrays);
    assert_stored(&TextOr::Bytes(Bytes::from("abc")), Needs::Prefix);
}

#[test]
fn a_struct_with_a_tag_is_stored_with_a_prefix() {
    values! {
        #[serde(tag = "type")]
        struct Tagged {
            id: u8,
        }
    }
    let bytes = encode(&Tagged { id: 1 }).unwrap();
    assert_eq!(bytes[..2], [0xc1, 0]);
    assert_eq!(snapshot(&Tagged { id: 1 }).unwrap(), bytes);
    assert_eq!(decode_command(&bytes, no_migration).ok(), Some(Tagged { id: 1 }));
}

#[test]
fn only_values_in_serdes_buffer_get_a_prefix() {
    let plain = Inner { payload: 1_u8 };
    assert_eq!(encode(&plain).unwrap(), released_bytes(&plain));
    let tagged = Internal::Struct { payload: 1_u8 };
    let expected = [&[0xc1, 0], &released_bytes(&tagged)[..]].concat();
    assert_eq!(encode(&tagged).unwrap(), expected);
    assert_eq!(snapshot(&tagged).unwrap(), expected);
}

#[test]
fn a_wide_integer_in_serdes_buffer_is_refused_by_its_name() {
    let value = Flattened { id: 1, inner: Inner { payload: 7_u128 } };
    for error in [encode(&value), snapshot(&value)] {
        let error = error.unwrap_err().to_string();
        assert!(error.contains("`payload`") && error.contains("128-bit"), "{error}");
    }
}

#[test]
fn a_unit_struct_is_kept_in_an_untagged_enum() {
    values! {
        struct Marker;

        #[serde(untagged)]
        enum Limit {
            Count(u8),
            Unlimited(Marker),
        }
    }
    assert_stored(&Limit::Unlimited(Marker), Needs::Prefix);
    let others = (Marker, Some(Marker), None::<Marker>, Some(None::<u8>), ID, address());
    assert_stored(&(Limit::Unlimited(Marker), others.clone(), buffered(&others)), Needs::Prefix);
}

#[test]
fn raw_json_is_kept() {
    #[derive(Clone, Debug, Deserialize, Serialize)]
    struct Event {
        body: Box<RawValue>,
        others: Vec<Option<Box<RawValue>>>,
    }
    impl PartialEq for Event {
        fn eq(&self, other: &Self) -> bool {
            format!("{self:?}") == format!("{other:?}")
        }
    }
    let raw = |text: &str| RawValue::from_string(text.to_owned()).unwrap();
    let event =
        Event { body: raw(r#"{"b": 1.50, "a": []}"#), others: vec![Some(raw("null")), None] };
    assert_stored(&event, Needs::Nothing);
}

#[test]
fn harmless_changes_are_accepted() {
    #[derive(Debug, Deserialize, Serialize)]
    struct State {
        #[serde(skip)]
        cache: u8,
        nested: Option<Option<u8>>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        omitted: Option<Option<u8>>,
        unit: Option<()>,
        heap: BinaryHeap<u8>,
        nan: (f32, f64),
        #[serde(flatten)]
        rest: BTreeMap<String, f64>,
    }
    let state = || State {
        cache: 1,
        nested: Some(None),
        omitted: Some(None),
        unit: Some(()),
        heap: (0..50).collect(),
        nan: (f32::NAN, -f64::NAN),
        rest: (0..20).map(|it| (format!("k{it}"), f64::NAN)).collect(),
    };
    let spool = encode_state(state(), Form::default(), Spool::default()).unwrap();
    let out = spool.read_at(0, usize::MAX).unwrap();
    assert!(out.ends_with(&released_bytes(&state())));
    let read: State = decode_state(&out, no_migration).unwrap();
    assert!(read.cache == 0 && read.nan.1.is_nan(), "{read:?}");
    assert_eq!((read.nested, read.omitted, read.unit), (Some(None), Some(None), Some(())));
    assert_eq!(encode(&state()).unwrap(), out);
    try_command::<State>(&out, no_migration).unwrap();
}
