//! States that are equal on all nodes, and mistakes that make them differ.

use std::cell::Cell;
use std::collections::BTreeMap;

use quorate::{StateMachine, assert_deterministic};
use serde::{Deserialize, Serialize};

/// Defines a state with a `u64` as command, and its `apply`.
macro_rules! state {
    ($name:ident { $($(#[$meta:meta])* $field:ident: $type:ty),* }, $apply:expr) => {
        #[derive(Clone, Default, Deserialize, Serialize)]
        struct $name { $($(#[$meta])* $field: $type),* }

        impl StateMachine for $name {
            type Command = u64;
            type Answer = u64;

            fn apply(&mut self, command: u64) -> u64 {
                let apply: fn(&mut Self, u64) -> u64 = $apply;
                apply(self, command)
            }
        }
    };
}

state!(Sums { sums: BTreeMap<u64, u64>, bytes: Vec<u8> }, |it, command| {
    it.bytes.push(command.to_le_bytes()[0]);
    let sum = it.sums.entry(command % 3).or_default();
    *sum += command;
    *sum
});

#[test]
fn a_correct_state_passes() {
    assert_deterministic::<Sums>(0..100);
}

state!(Counted { sum: u64 }, |it, command| {
    thread_local!(static CALLS: Cell<u64> = const { Cell::new(0) });
    it.sum += command + CALLS.replace(CALLS.get() + 1);
    0
});

#[test]
#[should_panic(expected = "command 1: the states of two nodes differ")]
fn a_state_that_depends_on_the_process_is_found() {
    assert_deterministic::<Counted>(0..3);
}

state!(
    Skipped {
        #[serde(skip)]
        last: u64
    },
    |it, command| { std::mem::replace(&mut it.last, command) }
);

#[test]
#[should_panic(expected = "command 2: the answers of two nodes differ")]
fn a_field_that_a_snapshot_lacks_is_found() {
    assert_deterministic::<Skipped>(1..4);
}

state!(Nested { last: Option<Option<u64>> }, |it, command| {
    it.last = Some((command != 2).then_some(command));
    0
});

#[test]
fn an_option_in_an_option_outlasts_a_snapshot() {
    #[derive(Clone, Default, Deserialize, Serialize)]
    struct Wrapper(Nested);

    impl StateMachine for Wrapper {
        type Command = u64;
        type Answer = bool;

        fn apply(&mut self, command: u64) -> bool {
            let had_a_value = self.0.last.is_some();
            self.0.apply(command);
            had_a_value
        }
    }
    assert_deterministic::<Wrapper>(1..5);
}

#[expect(clippy::disallowed_types, reason = "this is the mistake")]
mod hashed {
    use std::collections::HashMap;

    use super::*;

    state!(Hashed { names: HashMap<u64, u64> }, |it, command| {
        it.names.insert(command, command);
        0
    });

    #[test]
    #[should_panic(expected = "the states of two nodes differ")]
    fn a_hash_map_is_found() {
        assert_deterministic::<Hashed>(0..100);
    }
}
