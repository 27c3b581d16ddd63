//! Decodes an entry, a snapshot and a message of a node from any bytes. No input may
//! cause a panic. A decoded value must be the same after it is encoded and decoded again.

#![no_main]

use std::collections::BTreeMap;

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use quorate::StateMachine;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Poll(BTreeMap<String, u64>);

impl StateMachine for Poll {
    type Command = String;
    type Answer = u64;

    fn apply(&mut self, name: String) -> u64 {
        let votes = self.0.entry(name).or_default();
        *votes = votes.wrapping_add(1);
        *votes
    }
}

fuzz_target!(|input: &[u8]| {
    _ = quorate::simulated::read_back::<Poll>(&Bytes::copy_from_slice(input));
});
