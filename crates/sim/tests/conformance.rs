//! A stored plan with every fault, knob and family, and a recording with every kind of event. Users
//! keep such files, so these never change.

use std::time::Duration;

use quorate_sim::{Plan, Recording};
use serde_json::Value;

#[test]
fn a_stored_plan_is_read_and_written_with_the_same_names_and_units() {
    let plan = check(STORED);
    assert_eq!(plan.time, Duration::from_micros(9));
    assert_eq!(plan.faults[0].to_string(), "at 100ns for 50ns: crash n2");
}

#[test]
fn the_other_delays_and_wanders_keep_their_names() {
    let replacements = [
        (r#"{"const": {"nanos": 12}}"#, r#"{"pareto": {"min_nanos": 12}}"#),
        (r#""still""#, r#"{"linear": {"ppb": 1}}"#),
        (r#""still""#, r#"{"periodic": {"swing_nanos": 1, "period_nanos": 2}}"#),
        (r#""still""#, r#"{"irregular": {"swing_nanos": 1, "every_nanos": 2}}"#),
    ];
    for (old, new) in replacements {
        assert_ne!(check(&STORED.replace(old, new)), check(STORED));
    }
}

#[test]
fn a_stored_recording_is_read_and_written_with_the_same_lines() {
    let stored = include_str!("vectors/recording_1.jsonl");
    let recording = Recording::read(stored.as_bytes()).expect("the recording is valid");
    let mut written = Vec::new();
    recording.write(&mut written).expect("a vector has room");
    assert_eq!(String::from_utf8_lossy(&written), stored);
}

#[track_caller]
fn check(text: &str) -> Plan {
    let json = |text: &str| serde_json::from_str::<Value>(text).expect("it is JSON");
    let plan = Plan::from_json(text).expect("the plan is valid");
    assert_eq!(json(&plan.to_json()), json(text));
    plan
}

const STORED: &str = include_str!("vectors/plan_1.json");
