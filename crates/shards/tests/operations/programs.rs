//! Several builds of one application, which keeps a number.

use quorate::{Query, StateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Program {
    Old,
    /// Has a further variant, and a further field in `Add`.
    New,
    /// Has a further field in its state, whose default is not empty.
    WithQuota,
    /// Does not panic at a division by zero.
    Corrected,
    /// Adds one too much.
    Miscounting,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) enum Command {
    Add {
        n: u64,
        #[serde(default)]
        cap: Option<u64>,
    },
    Divide(u64),
    /// Sets the size of the state.
    Pad(usize),
    /// The number reads as 1000 more while the mark is `Some(())`.
    Mark(Option<()>),
    Double,
    /// Stores 50 numbers in the random order of a hash set.
    Shuffle,
}

#[derive(Deserialize, Serialize)]
pub(super) enum OldCommand {
    Add { n: u64 },
    Divide(u64),
    Pad(usize),
}

pub(super) trait Build: StateMachine<Answer = u64> {
    fn number(&self) -> u64;
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct Old<const VARIANT: u8> {
    number: u64,
    padding: String,
}

#[derive(Clone, Default, Deserialize, Serialize)]
pub(super) struct New {
    number: u64,
    padding: String,
    #[serde(default)]
    mark: Option<()>,
    #[serde(default)]
    shuffled: Vec<u8>,
}

#[derive(Clone, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct WithQuota {
    number: u64,
    padding: String,
    quota: u64,
}

#[derive(Deserialize, Serialize)]
pub(super) struct Number;

pub(super) const fn add(n: u64) -> Command {
    Command::Add { n, cap: None }
}

/// Returns `command` in the type of some build.
pub(super) fn convert<T: Serialize + DeserializeOwned + Send>(command: &Command) -> T {
    quorate_codec::decode(&quorate::internal::encode_request(command).unwrap()).unwrap()
}

impl<const VARIANT: u8> StateMachine for Old<VARIANT> {
    type Command = OldCommand;
    type Answer = u64;

    fn apply(&mut self, command: OldCommand) -> u64 {
        match command {
            OldCommand::Add { n } => self.number += n + u64::from(VARIANT == MISCOUNTING),
            OldCommand::Divide(0) if VARIANT == CORRECTED => self.number = 99,
            OldCommand::Divide(by) => self.number /= by,
            OldCommand::Pad(bytes) => self.padding = "x".repeat(bytes),
        }
        self.number
    }
}

impl StateMachine for New {
    type Command = Command;
    type Answer = u64;

    fn apply(&mut self, command: Command) -> u64 {
        match command {
            Command::Add { n, cap } => self.number = (self.number + n).min(cap.unwrap_or(u64::MAX)),
            Command::Divide(by) => self.number /= by,
            Command::Pad(bytes) => self.padding = "x".repeat(bytes),
            Command::Mark(mark) => self.mark = mark,
            Command::Double => self.number *= 2,
            #[expect(clippy::disallowed_types, reason = "this is the mistake of a user")]
            Command::Shuffle => {
                self.shuffled.extend(std::collections::HashSet::<u8>::from_iter(0..50));
            }
        }
        self.number()
    }
}

impl StateMachine for WithQuota {
    type Command = OldCommand;
    type Answer = u64;

    fn apply(&mut self, command: OldCommand) -> u64 {
        self.number = Old::<0> { number: self.number, ..Old::default() }.apply(command);
        self.number
    }
}

impl Default for WithQuota {
    fn default() -> Self {
        Self { number: 0, padding: String::new(), quota: 100 }
    }
}

impl<const VARIANT: u8> Build for Old<VARIANT> {
    fn number(&self) -> u64 {
        self.number
    }
}

impl Build for New {
    fn number(&self) -> u64 {
        self.number + self.mark.map_or(0, |()| 1000)
    }
}

impl Build for WithQuota {
    fn number(&self) -> u64 {
        self.number
    }
}

impl<S: Build> Query<S> for Number {
    const NAME: &str = "number";
    type Answer = u64;

    fn run(self, state: &S) -> u64 {
        state.number()
    }
}

pub(super) const CORRECTED: u8 = 1;
pub(super) const MISCOUNTING: u8 = 2;
