//! All serde forms in JSON and in a binary format, the text form of timestamps, and settings.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_clocks::{
    CausalContext, Dot, DottedVersion, DvvSet, Generation, GenerationClock, HybridClockBuilder,
    IntervalTreeClock, LamportClock, NodeId, RevisionStore, Stamp, Timestamp, VectorClock,
    VersionVector, VersionedStore,
};
use serde::{Deserialize, Serialize};

use crate::serde_laws::{assert_refused, check};

#[derive(Debug, Deserialize, PartialEq, Serialize)]
struct Times(#[serde(with = "quorate_clocks::as_text")] Vec<Timestamp>);

#[derive(Debug, Deserialize, PartialEq, Serialize)]
struct Edited(#[serde(with = "quorate_clocks::as_text")] Option<Stamp>);

#[test]
fn the_text_form_keeps_consecutive_timestamps_apart_and_reads_the_released_form() {
    let stamp = |count| Timestamp::from_parts(1_800_000_000_000, count).unwrap();
    let times = Times((0..100).map(stamp).collect());

    let texts: BTreeSet<String> = serde_json::from_value(serde_json::json!(times)).unwrap();
    assert_eq!(texts.len(), 100);
    assert!(texts.contains("1800000000000.99"));

    assert_eq!(serde_json::from_value::<Times>(serde_json::json!(times.0)).unwrap(), times);
    assert_eq!(postcard::to_vec(&times), postcard::to_vec(&times.0));
    assert_refused::<Times>("[1800000000000.1]", "a timestamp");
}

#[test]
fn a_stamp_keeps_its_text() {
    let edited = Edited(Some(Stamp { time: Timestamp::from_u64(0x1_0003), by: NodeId(2) }));
    let stored = r#"{"time":"1.3","by":2}"#;
    assert_eq!(serde_json::to_string(&edited).unwrap(), stored);
    assert_eq!(serde_json::from_str::<Edited>(stored).unwrap(), edited);
}

#[test]
fn the_settings_of_a_hybrid_clock_are_checked_and_take_effect() {
    assert_refused::<HybridClockBuilder>(r#"{"max_ahead": "100ms"}"#, "above max_skew");

    let builder: HybridClockBuilder = serde_json::from_str(r#"{"max_ahead": "2h"}"#).unwrap();
    let clock = builder.build().unwrap();
    let in_an_hour = Timestamp::from_parts(clock.now().unwrap().millis() + 3_600_000, 0).unwrap();
    assert_eq!(clock.observe(in_an_hour), Ok(()));
}

#[test]
fn a_state_that_would_repeat_a_number_is_refused() {
    assert_refused::<GenerationClock>(r#"{"current": 5, "newest": 4}"#, "corrupt");
    let store =
        r#"{"chains": {"a": [[5, [1, 5, 1]]]}, "changes": [], "current": 4, "compacted": 0}"#;
    assert_refused::<RevisionStore<String, u8>>(store, "after `current`");
}

proptest! {
    #[test]
    fn times_round_trip(number: u64, seed: u64) {
        let time = Timestamp::from_u64(number);
        check(&(time, Times(vec![time]), Edited(Some(Stamp { time, by: NodeId(1) }))), seed, drop);
        check(&LamportClock::new(number), seed, |mut clock| _ = clock.tick());
        check(&IntervalTreeClock::seed(), seed, drop);
        check(&GenerationClock::new(Generation(number)), seed, |mut clock| {
            assert!(clock.advance().ok().is_none_or(|next| next > clock.current()));
        });
    }

    #[test]
    fn causal_histories_round_trip(events in vec(("[a-c]", 1..9_u64), 1..8), seed: u64) {
        let dots = || events.iter().cloned().map(|(by, counter)| Dot { by, counter });
        let context: CausalContext<String> = dots().collect();
        check(&context, seed, |mut read| read.union(&context));

        let vector: VersionVector<String> = events.iter().cloned().collect();
        check(&VectorClock::from(vector.clone()), seed, |mut read| _ = read.tick("a".into()));
        check(&DottedVersion::new(dots().next().unwrap(), vector.clone()), seed, drop);

        let mut siblings = DvvSet::default();
        siblings.update(&vector, 7_u8, "a".into()).unwrap();
        check(&siblings, seed, |mut read| _ = read.update(&vector, 8, "a".into()));
    }

    #[test]
    fn stores_round_trip(writes in vec((0..3_u8, any::<Option<u8>>()), 0..9), seed: u64) {
        let mut versioned = VersionedStore::default();
        let mut revisions = RevisionStore::default();
        for (at, (key, value)) in (1..).map(Timestamp::from_u64).zip(writes) {
            let mut batch = revisions.begin();
            if let Some(value) = value {
                versioned.put_at(key, at, value).unwrap();
                batch.put(key, value);
            } else {
                versioned.delete_at(key, at).unwrap();
                batch.delete(key);
            }
            batch.commit().unwrap();
        }
        versioned.collect(Timestamp::from_u64(seed % 9));

        check(&versioned, seed, |mut read| _ = read.collect(Timestamp::MAX));
        check(&revisions, seed, |mut read| {
            let mut batch = read.begin();
            batch.put(0, 0);
            _ = batch.commit();
            _ = read.compact(read.current());
        });
    }
}
