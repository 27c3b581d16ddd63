//! The workloads: the operations of clients, and the checks of their histories.

mod counter;
mod echo;
mod kafka;
mod lin_kv;
mod set;
mod txn;
mod unique;

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use quorate_core::SplitMix64;
use serde_json::Value as Json;

use super::message::Body;
use super::network::{UnknownName, below, shuffle, unknown};
use super::report::{Judged, Verdict};
use crate::History;
use crate::check::transactions::ConsistencyModel;
use crate::history::{Value, Vocabulary, Words, lines};

/// The kind of service that a node program implements.
///
/// | workload | operations | check |
/// |---|---|---|
/// | `echo` | `echo` | each reply has the text of its request |
/// | `unique-ids` | `generate` | no id is returned twice |
/// | `broadcast` | `broadcast`, `read` | final reads have all acknowledged values |
/// | `g-set` | `add`, `read` | the same |
/// | `g-counter`, `pn-counter` | `add`, `read` | final reads return a possible sum |
/// | `lin-kv` | `read`, `write`, `cas` | [`Linearizable`](crate::check::Linearizable), by key |
/// | `kafka` | `send`, `poll`, `commit_offsets`, `list_committed_offsets` | [`log`] |
/// | `txn-list-append`, `txn-rw-register` | `txn` | [`transactions`] |
///
/// [`log`]: crate::check::log
/// [`transactions`]: crate::check::transactions
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Workload {
    /// Returns the text of each request.
    Echo,
    /// Generates unique ids.
    UniqueIds,
    /// Distributes numbers to all nodes.
    Broadcast,
    /// A set that only grows.
    GSet,
    /// A counter that only grows.
    GCounter,
    /// A counter that grows and shrinks.
    PnCounter,
    /// Linearizable registers with read, write and compare-and-set.
    LinKv,
    /// Logs with offsets that clients commit.
    Kafka,
    /// Transactions that read lists and append to them.
    TxnListAppend,
    /// Transactions that read registers and write them.
    TxnRwRegister,
}

impl Workload {
    /// All workloads, in the order in which they are usually solved.
    pub const ALL: [Self; 10] = [
        Self::Echo,
        Self::UniqueIds,
        Self::Broadcast,
        Self::GSet,
        Self::GCounter,
        Self::PnCounter,
        Self::LinKv,
        Self::Kafka,
        Self::TxnListAppend,
        Self::TxnRwRegister,
    ];

    /// Returns the name, such as `lin-kv`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Echo => "echo",
            Self::UniqueIds => "unique-ids",
            Self::Broadcast => "broadcast",
            Self::GSet => "g-set",
            Self::GCounter => "g-counter",
            Self::PnCounter => "pn-counter",
            Self::LinKv => "lin-kv",
            Self::Kafka => "kafka",
            Self::TxnListAppend => "txn-list-append",
            Self::TxnRwRegister => "txn-rw-register",
        }
    }

    /// Makes the generator of operations and the check. Transactions are checked against `model`.
    pub(super) fn work(self, model: ConsistencyModel) -> Box<dyn Work> {
        match self {
            Self::Echo => Box::new(echo::Echo::default()),
            Self::UniqueIds => Box::new(unique::UniqueIds),
            Self::Broadcast => Box::new(set::Elements::broadcast()),
            Self::GSet => Box::new(set::Elements::g_set()),
            Self::GCounter => Box::new(counter::Adds::growing()),
            Self::PnCounter => Box::new(counter::Adds::both_ways()),
            Self::LinKv => Box::new(lin_kv::Registers::default()),
            Self::Kafka => Box::new(kafka::Logs::default()),
            Self::TxnListAppend => Box::new(txn::Transactions::list_append(model)),
            Self::TxnRwRegister => Box::new(txn::Transactions::rw_register(model)),
        }
    }
}

impl FromStr for Workload {
    type Err = UnknownName;

    fn from_str(name: &str) -> Result<Self, UnknownName> {
        let expected = "echo, unique-ids, broadcast, g-set, g-counter, pn-counter, lin-kv, kafka, \
            txn-list-append or txn-rw-register";
        Self::ALL.into_iter().find(|it| it.name() == name).ok_or_else(|| unknown(expected, name))
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The history, in the form that is written to a file.
pub(super) type Seen = History<Words, Value>;

/// The position of the last final read of each node in the history.
pub(super) type Finals = BTreeMap<usize, usize>;

/// The operations and the check of one workload.
pub(super) trait Work {
    /// Draws the next operation of a client. The operations of one client never overlap.
    fn next(&mut self, client: usize, draw: &mut SplitMix64) -> Words;

    /// Returns the request for an operation.
    fn request(&self, words: &Words) -> Body;

    /// Returns the result in a reply of the right type. `client` started the operation.
    ///
    /// # Errors
    ///
    /// The expected content of the reply.
    fn returned(
        &mut self,
        client: usize,
        words: &Words,
        body: &Body,
    ) -> Result<Value, &'static str>;

    /// Returns the result for the error `code` if this workload treats it as a success.
    fn returned_by_error(&self, _words: &Words, _code: u64) -> Option<Value> {
        None
    }

    /// Returns the next final operation for a node, or `None` if there is none. `before` is the
    /// result of the previous one, if there was one.
    fn last(&self, _client: usize, _before: Option<&Value>) -> Option<Words> {
        None
    }

    /// Returns whether an operation only reads.
    fn is_read(&self, words: &Words) -> bool {
        words.f == "read"
    }

    /// Counts the data that a reply adds to the history. Returns the reason if it is too much.
    fn excess(&mut self, _client: usize, _value: &Value, _is_last: bool) -> Option<String> {
        None
    }

    /// Checks the history and the final reads.
    fn judge(&self, seen: &Seen, finals: &Finals) -> Judged;
}

/// The vocabulary of all workloads, which leaves words unchanged.
pub(super) struct Plain;

impl Vocabulary for Plain {
    type Operation = Words;
    type Return = Value;

    fn operation(&self, words: Words) -> Result<Words, &'static str> {
        Ok(words)
    }

    fn returned(&self, _: &Words, value: Value) -> Result<Value, &'static str> {
        Ok(value)
    }

    fn words(&self, words: &Words) -> Words {
        words.clone()
    }

    fn value(&self, _: &Words, value: &Value) -> Value {
        value.clone()
    }
}

/// Returns `true` for exactly half of its calls, so that short runs have the same mix of operations
/// as long ones.
#[derive(Debug, Default)]
struct Half {
    second: Option<bool>,
}

impl Half {
    fn next(&mut self, draw: &mut SplitMix64) -> bool {
        if let Some(second) = self.second.take() {
            return second;
        }
        let mut pair = [true, false];
        shuffle(&mut pair, draw);
        self.second = Some(pair[1]);
        pair[0]
    }
}

/// A few keys that are in use at the same time. Each one is replaced after a number of operations,
/// which keeps the history of each key short enough to check.
#[derive(Debug)]
struct Keys {
    /// The keys in use, with the number of operations that are left for each.
    open: Vec<(i64, u32)>,
    next: i64,
    uses: u32,
}

impl Keys {
    fn new(open: usize, uses: u32) -> Self {
        let next = i64::try_from(open).unwrap_or(i64::MAX);
        Self { open: (0..next).map(|key| (key, uses)).collect(), next, uses }
    }

    fn next(&mut self, draw: &mut SplitMix64) -> i64 {
        let index = below(draw, self.open.len());
        let (key, left) = &mut self.open[index];
        let drawn = *key;
        *left -= 1;
        if *left == 0 {
            (*key, *left) = (self.next, self.uses);
            self.next += 1;
        }
        drawn
    }
}

/// Converts a value of a message to one of a history. Values without an equivalent become text.
fn value_of(json: &Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(it) => Value::Bool(*it),
        Json::Number(it) => it.as_i64().map_or_else(|| Value::from(&*it.to_string()), Value::from),
        Json::String(it) => Value::from(&**it),
        Json::Array(items) => Value::list(items.iter().map(value_of)),
        Json::Object(_) => Value::from(&*json.to_string()),
    }
}

/// Converts a value of a history to one of a message.
fn json_of(value: &Value) -> Json {
    match value {
        Value::Null => Json::Null,
        Value::Bool(it) => Json::from(*it),
        Value::Integer(it) => Json::from(*it),
        Value::Text(it) => Json::from(&**it),
        Value::List(items) => items.iter().map(json_of).collect(),
    }
}

/// Returns the items of a list, or none if the value is not a list.
fn items(value: &Value) -> &[Value] {
    match value {
        Value::List(items) => items,
        _ => &[],
    }
}

/// Returns the history as it is written to the file, so that checking the file gives the same
/// result.
fn written<V>(vocabulary: &V, seen: &Seen) -> Vec<u8>
where
    V: Vocabulary<Operation = Words, Return = Value>,
{
    let mut file = Vec::new();
    lines::write(vocabulary, seen, &mut file).expect("writing to a vector cannot fail");
    file
}

/// Makes an invalid verdict with the first line of `invalid`, and notes with the others.
fn invalid(text: &str) -> Judged {
    let first = text.lines().next().unwrap_or_default();
    let judged = Judged::invalid(first.to_owned());
    text.lines().skip(1).fold(judged, |judged, line| judged.note(line.to_owned()))
}
