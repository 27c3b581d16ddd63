//! A stored plan with every fault, knob and family. Users keep plans as regression tests, so the
//! file never changes.

use std::time::Duration;

use quorate_sim::Plan;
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

#[track_caller]
fn check(text: &str) -> Plan {
    let json = |text: &str| serde_json::from_str::<Value>(text).expect("it is JSON");
    let plan = Plan::from_json(text).expect("the plan is valid");
    assert_eq!(json(&plan.to_json()), json(text));
    plan
}

const STORED: &str = include_str!("vectors/plan_1.json");
