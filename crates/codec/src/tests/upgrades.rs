//! Values that one version of an application writes and another version reads.

#![expect(clippy::disallowed_types, reason = "users have them")]

use std::collections::{BTreeMap, HashSet};

use serde_json::{Value as Json, json};

use super::*;

/// Returns the bytes that another version would write, without and with a prefix.
fn written(value: &Json) -> [Vec<u8>; 2] {
    let bytes = released_bytes(value);
    [bytes.clone(), [&[0xc1, 0], &bytes[..]].concat()]
}

#[track_caller]
fn assert_no_loss<T: Value>(value: &Json) {
    for bytes in written(value) {
        try_command::<T>(&bytes, no_migration).unwrap();
        decode_state::<T>(&bytes, no_migration).unwrap();
    }
}

/// Asserts that the compatibility check fails, and that prefixed data is rejected.
#[track_caller]
fn assert_lost<T: Value>(value: &Json, path: &str) {
    let [plain, prefixed] = written(value);
    let results = [
        try_command::<T>(&plain, no_migration).map(drop),
        try_command::<T>(&prefixed, no_migration).map(drop),
        decode_command::<T>(&prefixed, no_migration).map(drop),
        decode_state::<T>(&prefixed, no_migration).map(drop),
    ];
    for result in results {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(path) && !error.contains("secret"), "{error}");
    }
}

/// Asserts that the compatibility check fails, but that stored data can still be decoded.
#[track_caller]
fn assert_converted<T: Value>(value: &Json) {
    for bytes in written(value) {
        assert!(try_command::<T>(&bytes, no_migration).is_err());
        decode_state::<T>(&bytes, no_migration).unwrap();
    }
}

values! {
    #[derive(Eq, Hash)]
    struct Order {
        #[serde(alias = "cost")]
        price: u64,
        #[serde(default, alias = "things")]
        items: Vec<Item>,
        #[serde(default = "thirty")]
        days: u8,
    }

    #[derive(Eq, Hash)]
    struct Item {
        color: Color,
    }

    #[derive(Eq, Hash)]
    enum Color {
        #[serde(alias = "Red")]
        Crimson,
        #[serde(other)]
        Other,
    }

    #[serde(tag = "op")]
    enum Tagged {
        #[serde(alias = "Purchase")]
        Buy(Order),
        #[serde(other)]
        Other,
    }

    #[serde(untagged)]
    enum Untagged {
        Buy(Order),
    }

    struct Flattened {
        #[serde(flatten)]
        order: Order,
    }
}

const fn thirty() -> u8 {
    30
}

/// Calls `$check` for an order by itself and in each kind of serde's buffer.
macro_rules! everywhere {
    ($check:ident($order:expr $(, $path:expr)?)) => {{
        let mut order = $order;
        $check::<Order>(&order $(, $path)?);
        $check::<Untagged>(&order $(, $path)?);
        $check::<Flattened>(&order $(, $path)?);
        order["op"] = json!("Buy");
        $check::<Tagged>(&order $(, $path)?);
    }};
}

#[test]
fn an_unknown_field_that_is_empty_is_ignored() {
    for empty in [json!(null), json!(false), json!(0), json!(0.0), json!(""), json!([]), json!({})]
    {
        everywhere!(assert_no_loss(json!({"price": 100, "note": empty})));
    }
}

#[test]
fn an_unknown_field_that_is_not_empty_is_never_dropped() {
    // 30 is also the default of a field that the writer does not have.
    for full in [json!(30), json!(true), json!("secret"), json!([0]), json!({"secret": 0})] {
        everywhere!(assert_lost(json!({"price": 100, "discount": full}), "`discount`"));
    }
    let items = json!([{"color": "Crimson"}, {"color": "Crimson", "size": 2}]);
    everywhere!(assert_lost(json!({"price": 100, "items": items}), "`items.size`"));
    everywhere!(assert_lost(json!({"price": 100, "things": items}), "size`"));
    let orders = json!({"secret": {"op": "Buy", "price": 1, "discount": 30}});
    assert_lost::<BTreeMap<String, Tagged>>(&orders, "`*.discount`");
}

#[test]
fn without_a_prefix_only_serdes_buffer_drops_fields_as_in_the_first_release() {
    let [bytes, _] = written(&json!({"op": "Buy", "price": 100, "discount": 30}));
    assert!(decode_command::<Tagged>(&bytes, no_migration).is_ok());
    assert!(decode_command::<Order>(&bytes, no_migration).is_err());
    assert_eq!(decode_answer::<Tagged>(&bytes), None);
}

#[test]
fn aliases_wider_numbers_and_new_fields_are_no_loss() {
    everywhere!(assert_no_loss(json!({"cost": 100, "things": [{"color": "Red"}]})));
    assert_no_loss::<Tagged>(&json!({"op": "Purchase", "price": 100}));
    assert_no_loss::<(u128, i128, f64, Vec<u128>)>(&json!([7, -7, 7, [1, 300]]));
    let orders: Vec<_> = (1..200).map(|cost| json!({"cost": cost})).collect();
    assert_no_loss::<HashSet<Order>>(&json!(orders));
    let colors: BTreeMap<_, _> = (0..200).map(|key| (key.to_string(), "Red")).collect();
    assert_no_loss::<BTreeMap<String, Color>>(&json!(colors));
    try_command::<Vec<u16>>(&released_bytes(&vec![1_u8, 200]), no_migration).unwrap();
    try_command::<f64>(&released_bytes(&0.1_f32), no_migration).unwrap();
}

#[test]
fn a_variant_that_is_read_as_other_fails_the_trial() {
    assert_lost::<Tagged>(&json!({"op": "Refund"}), "`op`");
    assert_lost::<Untagged>(&json!({"price": 1, "items": [{"color": "Blue"}]}), "`items.color`");
    let [bytes, _] = written(&json!({"color": "Blue"}));
    assert!(try_command::<Item>(&bytes, no_migration).is_err());
}

#[test]
fn a_conversion_fails_the_trial_and_reads_stored_data() {
    values! {
        #[serde(tag = "op")]
        enum Command {
            Scale { factor: f32 },
            Name {
                #[serde(deserialize_with = "lowercase")]
                name: String,
            },
        }
    }
    fn lowercase<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        Ok(String::deserialize(from)?.to_lowercase())
    }
    assert_converted::<Command>(&json!({"op": "Scale", "factor": 0.1}));
    assert_converted::<Command>(&json!({"op": "Name", "name": "Ada"}));
}

#[test]
fn a_migration_gets_the_messagepack_and_comes_before_ignoring_an_empty_field() {
    let migrated = Order { price: 1, items: vec![], days: 1 };
    for discount in [0, 30] {
        let order = json!({"price": 100, "discount": discount});
        let migrate = |data: &[u8]| (data == released_bytes(&order)).then(|| migrated.clone());
        for bytes in written(&order) {
            assert_eq!(decode_command(&bytes, migrate).unwrap(), migrated);
            assert_eq!(decode_state(&bytes, migrate).unwrap(), migrated);
            try_command(&bytes, migrate).unwrap();
        }
    }
    let [bytes, _] = written(&json!({"price": 100}));
    assert_eq!(decode_command(&bytes, |_| Some(migrated)).unwrap().price, 100);
}
