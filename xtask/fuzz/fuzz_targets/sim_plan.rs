//! Reads any text as a plan. The result is an error or a plan, which must be the same after it is
//! written and read again.

#![no_main]

use libfuzzer_sys::fuzz_target;
use quorate_sim::Plan;

fuzz_target!(|text: &str| {
    if let Ok(plan) = Plan::from_json(text) {
        assert_eq!(Plan::from_json(&plan.to_json()), Ok(plan));
    }
});
