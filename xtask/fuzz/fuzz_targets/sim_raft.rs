//! Runs Raft in the simulator. The input decides which faults happen. Raft must not break a law.

#![no_main]

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use quorate_consensus::raft::Raft;
use quorate_sim::{Plan, Records, Setting};

// The simulation of the tests. This target needs only a part of it.
#[expect(dead_code, reason = "only the tests use all of it")]
#[path = "../../../consensus/tests/simulation/raft.rs"]
mod raft;

fuzz_target!(|bytes: &[u8]| {
    let mut setting = Setting::new(3..=5);
    setting.clients = 4;
    setting.time = Duration::from_secs(5);
    let plan = Plan::from_bytes(bytes, &setting);
    let suite = raft::suite::<Records<Raft>>("sim_raft");
    if let Err(violation) = suite.play(plan) {
        panic!("{violation}");
    }
});
