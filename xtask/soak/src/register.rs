//! The replicated state: a fixed set of registers, so that the live data are bounded.

use std::collections::BTreeMap;
use std::fmt;

use quorate::{Query, StateMachine};
use serde::{Deserialize, Serialize};

/// The state of one key.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Register {
    version: u64,
    value: u64,
    /// Fills logs, snapshots and ranges. It derives from `value`.
    padding: String,
    /// Writes of earlier windows of the history are ignored.
    window: u64,
}

/// The answer to each command and query: the register afterwards.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, Hash, PartialEq, Serialize)]
pub(crate) struct Reading {
    /// The number of writes that have taken effect. It shows a write that was applied twice.
    pub(crate) version: u64,
    pub(crate) value: u64,
    /// Whether the padding does not belong to the value.
    pub(crate) is_corrupt: bool,
}

#[derive(Deserialize, Serialize)]
pub(crate) enum Command {
    /// Sets the value, unless the register has another version than `expected`.
    Write { window: u64, expected: Option<u64>, value: u64, padding: String },
    /// Ends `window`: none of its writes takes effect afterwards. A repeat changes nothing.
    Seal { window: u64 },
}

/// Reads a register of `Shards`.
#[derive(Deserialize, Serialize)]
pub(crate) struct Get;

/// The state of a `Node`, which holds all keys.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Registers(BTreeMap<Key, Register>);

#[derive(Deserialize, Serialize)]
pub(crate) struct KeyedCommand {
    pub(crate) key: Key,
    pub(crate) command: Command,
}

/// Reads a register of a `Node`.
#[derive(Deserialize, Serialize)]
pub(crate) struct GetKey(pub(crate) Key);

pub(crate) type Key = u16;

impl Register {
    fn reading(&self) -> Reading {
        let is_corrupt = self.padding != padding(self.value, self.padding.len());
        Reading { version: self.version, value: self.value, is_corrupt }
    }
}

impl StateMachine for Register {
    type Command = Command;
    type Answer = Reading;

    fn apply(&mut self, command: Command) -> Reading {
        match command {
            Command::Write { window, expected, value, padding } => {
                if window >= self.window && expected.is_none_or(|it| it == self.version) {
                    self.version += 1;
                    self.value = value;
                    self.padding = padding;
                }
            }
            Command::Seal { window } => self.window = self.window.max(window + 1),
        }
        self.reading()
    }
}

impl Query<Register> for Get {
    const NAME: &str = "get";
    type Answer = Reading;

    fn run(self, register: &Register) -> Reading {
        register.reading()
    }
}

impl StateMachine for Registers {
    type Command = KeyedCommand;
    type Answer = Reading;

    fn apply(&mut self, KeyedCommand { key, command }: KeyedCommand) -> Reading {
        self.0.entry(key).or_default().apply(command)
    }
}

impl Query<Registers> for GetKey {
    const NAME: &str = "get";
    type Answer = Reading;

    fn run(self, registers: &Registers) -> Reading {
        registers.0.get(&self.0).map(Register::reading).unwrap_or_default()
    }
}

impl fmt::Display for Reading {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remark = if self.is_corrupt { ", corrupt" } else { "" };
        write!(f, "{} (version {}{remark})", self.value, self.version)
    }
}

/// Returns the padding of `value`, with at most `bytes`.
pub(crate) fn padding(value: u64, bytes: usize) -> String {
    let word = format!("{value:016x}");
    word.repeat(bytes / word.len())
}

pub(crate) const KEYS: Key = 256;

#[cfg(test)]
mod tests {
    use super::*;

    fn write(window: u64, value: u64) -> Command {
        Command::Write { window, expected: None, value, padding: padding(value, 100) }
    }

    #[test]
    fn a_sealed_window_takes_no_write() {
        let mut register = Register::default();
        let written = register.apply(write(0, 7));
        assert_eq!(register.apply(Command::Seal { window: 0 }), written);
        assert_eq!(register.apply(write(0, 8)), written);
        assert_eq!(register.apply(write(1, 9)), Reading { version: 2, value: 9, ..written });
    }

    #[test]
    fn the_padding_of_another_value_is_corrupt() {
        let mut register = Register::default();
        assert!(!register.apply(write(0, 7)).is_corrupt);
        register.padding = padding(8, 100);
        assert!(register.reading().is_corrupt);
    }
}
