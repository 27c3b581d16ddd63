//! Values, deltas, digests and settings in JSON and in binary formats.

use std::fmt::Debug;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_crdt::delta::Digest;
use quorate_crdt::quorate_core::NodeId;
use quorate_crdt::{
    BoundedCounter, CausalLog, Config, Crdt, Delta, GCounter, LwwMap, LwwRegister, MvRegister,
    OrMap, OrSet, PnCounter, ReplicaId, RwSet,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::serde_laws::{assert_refused, check};

#[derive(Clone, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
struct Item {
    sku: u32,
    gift: bool,
}

/// Serde buffers the content of such an enum, and then treats every format as text.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
#[serde(tag = "kind")]
enum Tagged<T> {
    Update { value: T },
}

/// Builds a value from the `steps` of two writers, checks all of its forms, and returns its JSON.
fn check_type<T>(steps: &[u8], seed: u64, write: impl Fn(&mut T, u8)) -> String
where
    T: Crdt + Debug + DeserializeOwned + PartialEq + Send + Serialize,
    Delta<T>: DeserializeOwned + Serialize,
{
    let mut value = T::new(ReplicaId(7));
    let mut other = T::new(ReplicaId(u64::MAX));
    for (number, &step) in steps.iter().enumerate() {
        write(if number % 2 == 0 { &mut value } else { &mut other }, step);
    }
    let delta = other.diff(&value.digest());
    value.merge(&other);

    check(&value, seed, |mut read| {
        write(&mut read, 1);
        read.merge(&value);
        write(&mut read, 0);
    });
    check(&value.digest(), seed, |read| _ = other.diff(&read));
    other.merge(&value);
    check(&delta, seed, |read| _ = other.apply(read));
    assert_exact_in_javascript(&json!((&value, &delta, value.digest())));

    let json = serde_json::to_string(&value).expect("it has round-tripped");
    let tagged = Tagged::Update { value };
    let bytes = quorate_codec::encode(&tagged).expect("it reads back");
    assert_eq!(quorate_codec::decode::<Tagged<T>>(&bytes).expect("it reads back"), tagged);
    json
}

/// Checks each type of value. A step that is a multiple of 3 takes something away.
fn check_all_types(steps: &[u8], seed: u64) -> [String; 10] {
    let item = |step: u8| Item { sku: (step % 2).into(), gift: true };
    let large = |step: u8| i64::MIN / (i64::from(step) + 1);
    [
        check_type::<GCounter>(steps, seed, |it, step| it.add(large(step).unsigned_abs())),
        check_type::<PnCounter>(steps, seed, |it, step| match step % 3 {
            0 => it.reset(),
            _ => it.add(large(step)),
        }),
        check_type::<BoundedCounter>(steps, seed, |it, step| match step % 3 {
            0 => _ = it.transfer(ReplicaId(9), 1),
            _ => it.add(u64::MAX),
        }),
        check_type::<OrSet<Item>>(steps, seed, |it, step| match step % 3 {
            0 => _ = it.remove(&item(step)),
            _ => it.add(item(step)),
        }),
        check_type::<RwSet<u8>>(steps, seed, |it, step| match step % 3 {
            0 => _ = it.remove(&1),
            _ => it.add(step),
        }),
        check_type::<LwwMap<Item, Option<u8>>>(steps, seed, |it, step| match step % 3 {
            0 => it.remove(&item(step)),
            _ => it.set(item(step), None),
        }),
        check_type::<OrMap<String, u8>>(steps, seed, |it, step| match step % 3 {
            0 => _ = it.delete(["a"]),
            _ => {
                it.count(["a", "b"], -1);
                it.add(["a"], step);
                it.write(["c"], step);
            }
        }),
        check_type::<LwwRegister<u8>>(steps, seed, LwwRegister::set),
        check_type::<MvRegister<u8>>(steps, seed, MvRegister::write),
        check_type::<CausalLog<u8>>(steps, seed, CausalLog::append),
    ]
}

fn assert_exact_in_javascript(json: &Value) {
    match json {
        Value::Array(items) => items.iter().for_each(assert_exact_in_javascript),
        Value::Object(fields) => fields.values().for_each(assert_exact_in_javascript),
        Value::Number(number) => {
            assert!(number.as_i64().is_some_and(|it| it.unsigned_abs() < 1 << 53), "{number}");
        }
        _ => {}
    }
}

#[test]
fn the_json_of_each_type_never_changes() {
    let stored: Vec<&str> = include_str!("vectors/values.jsonl").lines().collect();
    assert_eq!(stored, check_all_types(&[1, 2, 3], 0));
}

#[test]
fn the_json_of_a_delta_and_of_a_digest_never_changes() {
    let stored = concat!(
        r#"{"version":1,"type":"GCounter","base":[[8,1,1]],"#,
        r#""dots":[[7,1,2]],"entries":[[null,7,2,5]]}"#,
    );
    let delta: Delta<GCounter> = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&delta).unwrap(), stored);

    let stored = r#"{"version":1,"seen":[[7,1,2]],"live":[[7,2,2]]}"#;
    let digest: Digest = serde_json::from_str(stored).unwrap();
    assert_eq!(serde_json::to_string(&digest).unwrap(), stored);
}

#[test]
fn a_value_that_no_writer_can_have_made_is_refused() {
    let valid =
        r#"{"version":1,"type":"GCounter","base":[],"dots":[[7,1,2]],"entries":[[null,7,2,5]]}"#;
    assert_eq!(serde_json::from_str::<GCounter>(valid).unwrap().value(), 5);

    for (part, replacement, reason) in [
        (":1,", ":2,", "upgrade"),
        ("GCounter", "MvRegister", "of the type GCounter"),
        ("[],", "[[8,1,1]],", "not a whole value"),
        ("[7,1,2]", "[7,2,1]", "corrupt"),
        ("[7,1,2]", "[7,1,1]", "corrupt"),
        ("[7,1,2]", "[7,1,9223372036854775808]", "corrupt"),
        ("5]", "5],[null,7,2,6]", "corrupt"),
        ("5]", "-5]", "out of range"),
        ("5]", r#""170141183460469231731687303715884105727"]"#, "out of range"),
    ] {
        assert_refused::<GCounter>(&valid.replace(part, replacement), reason);
    }
    assert_refused::<Digest>(r#"{"version":1,"seen":[],"live":[[7,1,1]]}"#, "corrupt");
}

#[test]
fn a_set_is_read_after_the_order_of_its_elements_has_changed() {
    let stored = json!(OrSet::from_iter([1, 2, 3]));
    let read: OrSet<std::cmp::Reverse<u8>> = serde_json::from_value(stored).unwrap();
    assert!(read.iter().map(|element| element.0).eq([3, 2, 1]));
}

#[test]
fn settings_have_the_defaults_of_the_constructor() {
    let settings = json!({"node": 1, "members": [1, 2], "sync_interval": "2s"});
    let mut expected = Config::new(NodeId(1), [NodeId(2)]);
    expected.sync_interval = Duration::from_secs(2);
    assert_eq!(serde_json::from_value::<Config>(settings).unwrap(), expected);
    check(&expected, 0, drop);
    assert_eq!(ReplicaId(7).to_string().parse(), Ok(ReplicaId(7)));
}

proptest! {
    #[test]
    fn every_type_round_trips_and_survives_corruption(steps in vec(0..9_u8, 0..8), seed: u64) {
        check_all_types(&steps, seed);
    }
}
