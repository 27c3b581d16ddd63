//! A check for users' tests.

use bytes::BytesMut;
use quorate_consensus::Index;
use quorate_core::Wire as _;

use crate::codec;
use crate::engine::protocol::entry::Entry;
use crate::engine::protocol::requests::{Group, Key, Request};
use crate::engine::state::follow::Followers;
use crate::engine::state::machine::StateMachine;
use crate::engine::state::machine::erased::downcast;
use crate::engine::state::replicated::{Effect, Outcome, Replicated};

/// Checks that `commands` have the same effect on every node. Call it in a test, with commands of
/// every kind.
///
/// Applies them to two copies of the state. One of them is like a node that receives each command
/// from another node, and that restarts from a snapshot before each command. The answers and states
/// must be equal.
///
/// Two states are equal if they are encoded as the same bytes. A `HashMap` has another order in
/// each copy: use a `BTreeMap`. Takes O(n) time for each command if the state has n bytes.
///
/// # Panics
///
/// At the first difference, and if a command or the state does not round-trip.
///
/// # Examples
///
/// ```
/// use quorate::{StateMachine, assert_deterministic};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Default, Deserialize, Serialize)]
/// struct Counter {
///     // With `#[serde(skip)]`, a snapshot would lose this field, and the check would panic.
///     total: u64,
/// }
///
/// impl StateMachine for Counter {
///     type Command = u64;
///     type Answer = u64;
///
///     fn apply(&mut self, amount: u64) -> u64 {
///         self.total += amount;
///         self.total
///     }
/// }
///
/// assert_deterministic::<Counter>([1, 2, 3]);
/// ```
pub fn assert_deterministic<S: StateMachine>(commands: impl IntoIterator<Item = S::Command>) {
    let mut state = S::default();
    let mut other = Replicated::in_memory(S::default());
    for (number, command) in (1_u64..).zip(commands) {
        let fail = |what: &str, why: &dyn std::error::Error| -> ! {
            panic!("command {number}: {what}: {why}")
        };
        let written = codec::encode(&command)
            .unwrap_or_else(|error| fail("the command does not round-trip through serde", &error));
        let request = Request { group: Group::Node, sender: 0, number };
        let key = Key { request, oldest: number };
        let mut entry = BytesMut::new();
        Entry::Write(key, written).encode(&mut entry);

        let answer = encoded(number, "answer", &state.apply(command));
        let snapshot = other
            .encode_in_any_form::<S>()
            .unwrap_or_else(|error| fail("the state does not round-trip through serde", &error));
        other = Replicated::decode::<S>(snapshot)
            .unwrap_or_else(|error| fail("the state cannot be deserialized", &error));
        let applied = other
            .apply(Index(1), entry.freeze(), &mut Followers::new())
            .unwrap_or_else(|error| fail("the command cannot be deserialized", &error));
        let Effect::Answer(_, Outcome::Answer(other_answer)) = applied else {
            unreachable!("each command is a new request")
        };
        assert!(
            answer == encoded(number, "answer", &downcast::<S::Answer>(other_answer)),
            "command {number}: the answers of two nodes differ"
        );
        assert!(
            encoded(number, "state", &state) == encoded(number, "state", other.state.get::<S>()),
            "command {number}: the states of two nodes differ"
        );
    }
}

fn encoded(number: u64, what: &str, value: &impl serde::Serialize) -> Vec<u8> {
    rmp_serde::to_vec_named(value)
        .unwrap_or_else(|error| panic!("command {number}: the {what} cannot be written: {error}"))
}
