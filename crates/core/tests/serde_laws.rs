//! The laws of serde forms. The tests of other crates include this file too.

use std::fmt::Debug;

use quorate_core::SplitMix64;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Checks that `value` round-trips in JSON and in postcard, and that corrupt input never panics.
///
/// Some corruption leaves a valid value. Each such value must round-trip too, and is then passed
/// to `exercise`, which should use it in every way that could panic.
pub(crate) fn check<T>(value: &T, seed: u64, mut exercise: impl FnMut(T))
where
    T: Debug + DeserializeOwned + PartialEq + Serialize,
{
    assert_round_trips(value);
    let json = serde_json::to_value(value).expect("it has round-tripped");
    let bytes = postcard::to_vec(value).expect("it has round-tripped");
    let mut random = SplitMix64::new(seed);

    let cut = position(bytes.len(), &mut random);
    assert!(postcard::from_bytes::<T>(&bytes[..cut]).is_err(), "{cut} bytes of {value:?}");

    for _ in 0..CORRUPTIONS {
        let mut json = json.clone();
        corrupt(&mut json, &mut random);
        let mut bytes = bytes.clone();
        let at = position(bytes.len(), &mut random);
        bytes[at] = random.next_u64().to_le_bytes()[0];

        let accepted = [serde_json::from_value(json).ok(), postcard::from_bytes(&bytes).ok()];
        for value in accepted.into_iter().flatten() {
            assert_round_trips(&value);
            exercise(value);
        }
    }
}

/// Checks that reading `json` fails with a message that contains `reason`.
#[track_caller]
pub(crate) fn assert_refused<T: Debug + DeserializeOwned>(json: &str, reason: &str) {
    let error = serde_json::from_str::<T>(json).expect_err(json).to_string();
    assert!(error.contains(reason), "{json}: {error}");
}

fn assert_round_trips<T: Debug + DeserializeOwned + PartialEq + Serialize>(value: &T) {
    let json = serde_json::to_string(value).expect("JSON can hold it");
    assert_eq!(serde_json::from_str::<T>(&json).expect(&json), *value);

    let bytes = postcard::to_vec(value).expect("postcard can hold it");
    assert_eq!(postcard::from_bytes::<T>(&bytes).expect(&json), *value);
}

/// Replaces one leaf by an extreme value, or removes, repeats or reorders the items of one list.
fn corrupt(json: &mut Value, random: &mut SplitMix64) {
    match json {
        Value::Array(items) if !items.is_empty() => {
            let at = position(items.len(), random);
            match random.below(10) {
                0 => drop(items.remove(at)),
                1 => items.push(items[at].clone()),
                2 => items.swap(0, at),
                _ => corrupt(&mut items[at], random),
            }
        }
        Value::Object(fields) if !fields.is_empty() => {
            let at = position(fields.len(), random);
            corrupt(fields.values_mut().nth(at).expect("it is a position"), random);
        }
        leaf => {
            let huge = i128::MAX.to_string();
            let extremes = json!([0, 1, 2, -1, u32::MAX, u64::MAX, huge, "", "0s", null]);
            *leaf = extremes[position(10, random)].clone();
        }
    }
}

fn position(length: usize, random: &mut SplitMix64) -> usize {
    usize::try_from(random.below(length as u64)).expect("it is below a length")
}

/// The number of corrupt copies of each value, in each format.
const CORRUPTIONS: usize = 4;
