//! The state in the simulations, its model, and the operations of clients.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate::{NodeId, StateMachine};
use quorate_sim::Draw;
use quorate_sim::check::Model;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

/// The state: the number of words that were written, and a digest of them.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct List {
    pub(super) count: u64,
    pub(super) digest: u64,
    /// The long words, which make snapshots large.
    ballast: String,
    /// How often each word of a remote client, `#NUMBER`, was written.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) remote: BTreeMap<u64, u8>,
    /// The replicated time, since 1970.
    #[serde(default)]
    pub(super) time: Duration,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Command {
    Word(String),
    /// The same, in a form that only the new program knows.
    NewWord(#[serde(deserialize_with = "read_if_new")] String),
}

thread_local! {
    /// Whether the node that runs at present has the old program. All nodes of a world share a
    /// thread, and the type of their state.
    pub(super) static IS_OLD: Cell<bool> = const { Cell::new(false) };
}

fn read_if_new<'de, D: Deserializer<'de>>(word: D) -> Result<String, D::Error> {
    if IS_OLD.get() { Err(D::Error::custom("unknown variant")) } else { String::deserialize(word) }
}

impl StateMachine for List {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, command: Command) -> u64 {
        let (Command::Word(word) | Command::NewWord(word)) = command;
        self.count += 1;
        if let Some(Ok(number)) = word.strip_prefix('#').map(str::parse) {
            *self.remote.entry(number).or_default() += 1;
        }
        let mix = |digest: u64, byte: u8| quorate_sim::mix(digest, 0, byte.into());
        self.digest = word.bytes().take(SHORT_BYTES).fold(self.digest, mix);
        if word.len() > SHORT_BYTES {
            self.ballast.push_str(&word);
        }
        self.count
    }

    fn after_time_change(&mut self, time: SystemTime) {
        let time = time.duration_since(UNIX_EPOCH).expect("it is a wall time");
        assert!(time >= self.time, "the replicated time has gone back");
        self.time = time;
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operation {
    Write(String),
    Read,
    Change { node: NodeId, is_added: bool },
}

impl Operation {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        if draw.kind(4) == 0 { Self::Read } else { Self::Write(draw.id().to_string()) }
    }
}

/// The model: the number of words. A word that is written twice makes it too great.
#[derive(Clone, Copy, Debug)]
pub(super) struct Words;

impl Model for Words {
    type State = u64;
    type Operation = Operation;
    type Return = u64;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, count: &u64, operation: &Operation, returned: Option<&u64>) -> Option<u64> {
        if let Operation::Change { .. } = operation {
            return Some(*count);
        }
        let after = count + u64::from(matches!(operation, Operation::Write(_)));
        returned.is_none_or(|it| *it == after).then_some(after)
    }

    fn is_read(&self, operation: &Operation, _: Option<&u64>) -> bool {
        !matches!(operation, Operation::Write(_))
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(word) => write!(f, "write {word:.SHORT_BYTES$}"),
            Self::Read => f.write_str("read"),
            Self::Change { node, is_added: true } => write!(f, "add {node}"),
            Self::Change { node, is_added: false } => write!(f, "remove {node}"),
        }
    }
}

const SHORT_BYTES: usize = 32;
