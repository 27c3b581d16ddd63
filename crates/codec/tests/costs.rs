//! The memory with which states are encoded and decoded.
#![cfg(test)]

use allocation_counter::measure;
use quorate_codec::node::{Form, Spool, decode_spooled_state, encode_state};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};

#[derive(Clone, Deserialize, PartialEq, Serialize)]
#[serde(tag = "kind")]
enum Tagged {
    Text { text: String },
}

#[derive(Clone, Deserialize, PartialEq, Serialize)]
struct UnknownLength(#[serde(serialize_with = "without_length")] Vec<String>);

fn without_length<S: Serializer>(texts: &[String], to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(texts.iter().filter(|_| true))
}

#[track_caller]
fn assert_bounded<T: Clone + PartialEq + Serialize + DeserializeOwned>(state: &T) {
    let directory = tempfile::tempdir().unwrap();
    let one_copy = measure(|| drop(state.clone())).bytes_max;
    let round_trip = measure(|| {
        let spool = Spool::new(Some(directory.path().to_owned()));
        let spool = encode_state(state.clone(), Form::default(), spool).unwrap();
        assert!(spool.bytes() > 8 << 20);
        assert!(decode_spooled_state::<T>(spool, 0, |_| None).unwrap() == *state);
    });
    let extra = round_trip.bytes_max - one_copy;
    assert!(extra < 3 << 20, "{extra} bytes");
}

#[test]
#[ignore = "campaign"]
fn a_state_needs_one_copy_and_a_few_blocks() {
    let text = "a".repeat(8 << 10);
    assert_bounded(&vec![text.clone(); 1024]);
    assert_bounded(&vec![text.clone().into_bytes(); 1024]);
    assert_bounded(&UnknownLength(vec![text.clone(); 1024]));
    assert_bounded(&vec![Tagged::Text { text }; 1024]);
}
