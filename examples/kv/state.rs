//! The replicated state: keys with their values.

use bytes::Bytes;
use quorate::{Query, StateMachine};
use serde::{Deserialize, Serialize};

use super::migrate::{self, Clients, Stored};

/// The state that every node holds.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(super) struct Pairs {
    // Nodes compare maps in any order, so only `assert_deterministic` needs them sorted.
    #[cfg_attr(test, serde(serialize_with = "tests::in_order"))]
    pub(super) values: Values,
    /// The clients of the first version, until the first change of this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) clients: Option<Clients>,
    /// The changes that this node has applied since its start, or since it received a snapshot.
    #[serde(skip)]
    pub(super) delivered: u64,
}

/// With 100,000 keys, a change takes half as long as in a `BTreeMap`.
#[expect(clippy::disallowed_types, reason = "no command depends on the order of the keys")]
pub(super) type Values = std::collections::HashMap<Bytes, Bytes, foldhash::fast::RandomState>;

/// An entry of the log.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) enum Command {
    Change(Operation),
    /// Written by the first version.
    Old(Stored),
}

/// A change.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Operation {
    /// Sets a key.
    Put { key: Bytes, value: Bytes },
    /// Removes a key, if it exists.
    Delete { key: Bytes },
    /// Sets a key, if it has the value `old` (compare and set).
    Cas { key: Bytes, old: Bytes, new: Bytes },
}

/// The outcome of a change.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(super) enum Outcome {
    /// The change was applied.
    Done,
    /// The key did not exist. Nothing was changed.
    Missing,
    /// The key had this value and not the expected one. Nothing was changed.
    Differs(Bytes),
}

/// Reads the value of a key.
#[derive(Deserialize, Serialize)]
pub(super) struct Get(pub(super) Bytes);

impl Query<Pairs> for Get {
    const NAME: &str = "get";
    type Answer = Option<Bytes>;

    fn run(self, pairs: &Pairs) -> Option<Bytes> {
        pairs.values.get(&self.0).cloned()
    }
}

/// Reads the number of changes that a node has applied, and the number of keys.
#[derive(Deserialize, Serialize)]
pub(super) struct Counts;

impl Query<Pairs> for Counts {
    const NAME: &str = "counts";
    type Answer = (u64, usize);

    fn run(self, pairs: &Pairs) -> (u64, usize) {
        (pairs.delivered, pairs.values.len())
    }
}

impl StateMachine for Pairs {
    type Command = Command;
    type Answer = Outcome;

    fn apply(&mut self, command: Command) -> Outcome {
        self.delivered += 1;
        match command {
            Command::Change(operation) => {
                // All nodes were stopped for the upgrade, so no old entry follows.
                self.clients = None;
                self.change(operation)
            }
            Command::Old(stored) => self.change_once(stored),
        }
    }

    fn migrate_command(bytes: &[u8]) -> Option<Command> {
        migrate::command(bytes).map(Command::Old)
    }

    fn migrate_state(bytes: &[u8]) -> Option<Self> {
        migrate::state(bytes)
    }
}

impl Pairs {
    pub(super) fn change(&mut self, operation: Operation) -> Outcome {
        match operation {
            Operation::Put { key, value } => {
                self.values.insert(key, value);
            }
            Operation::Delete { key } => {
                self.values.remove(&key);
            }
            Operation::Cas { key, old, new } => match self.values.get_mut(&key) {
                Some(value) if *value == old => *value = new,
                Some(value) => return Outcome::Differs(value.clone()),
                None => return Outcome::Missing,
            },
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use quorate::internal::{decode_value, encode_value};
    use serde::Serializer;
    use serde::de::DeserializeOwned;

    use super::*;

    pub(super) fn in_order<S: Serializer>(values: &Values, to: S) -> Result<S::Ok, S::Error> {
        values.iter().collect::<BTreeMap<_, _>>().serialize(to)
    }

    #[test]
    fn the_state_is_the_same_on_all_nodes_and_after_a_snapshot() {
        let key = Bytes::from("k");
        let cas = |old: &'static str, new: &'static str| Operation::Cas {
            key: key.clone(),
            old: old.into(),
            new: new.into(),
        };
        let put = Operation::Put { key: key.clone(), value: "a".into() };
        let old = Command::Old(Stored { client: 7, number: 1, operation: cas("a", "b") });
        let changes = [cas("a", "b"), put, cas("b", "c"), cas("a", "c")];
        let delete = Operation::Delete { key: key.clone() };
        let changes = changes.into_iter().chain([delete]).map(Command::Change);
        quorate::assert_deterministic::<Pairs>([old.clone(), old].into_iter().chain(changes));
    }

    /// Stored commands and states have these names.
    #[test]
    fn commands_outcomes_states_and_the_query_keep_their_bytes() {
        #[track_caller]
        fn check<T: Serialize + DeserializeOwned + Send>(stored: &[u8]) {
            assert_eq!(encode_value(&decode_value::<T>(stored).unwrap()).unwrap(), stored);
        }
        check::<Command>(b"\x81\xa6Change\x81\xa3Put\x82\xa3key\xc4\x01k\xa5value\xc4\x01v");
        check::<Command>(b"\x81\xa6Change\x81\xa6Delete\x81\xa3key\xc4\x01k");
        check::<Command>(
            b"\x81\xa3Old\x83\xa6client\x07\xa6number\x01\xa9operation\x81\xa3Cas\x83\xa3key\
              \xc4\x01k\xa3old\xc4\x01a\xa3new\xc4\x01b",
        );
        check::<Vec<Outcome>>(b"\x93\xa4Done\xa7Missing\x81\xa7Differs\xc4\x01v");
        check::<Pairs>(b"\x81\xa6values\x81\xc4\x01k\xc4\x01v");
        check::<Pairs>(
            b"\x82\xa6values\x80\xa7clients\x83\xa7applied\x03\xa4last\x81\x07\x83\xa6number\
              \x01\xa7outcome\xa4Done\xa2at\x02\xa5order\x81\x02\x07",
        );
        assert_eq!(Get::NAME, "get");
        check::<Get>(b"\xc4\x01k");
    }
}
