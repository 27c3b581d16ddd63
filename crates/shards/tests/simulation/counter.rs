//! A counter for each key. Its value grows with the count, so ranges split throughout a run.

use std::cell::Cell;
use std::fmt;
use std::panic::resume_unwind;

use quorate::{Data, DiskMachine, OnDisk, Query};
use quorate_sim::Draw;
use quorate_sim::check::{Keyed, Model};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) struct Counter;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Operation {
    pub(super) key: &'static [u8],
    pub(super) is_write: bool,
}

/// A property of a write by which it fails on some nodes.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) enum Flaw {
    /// Only the new program reads it.
    New(NewField),
    PanicsInOldProgram,
    Panics,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(transparent)]
pub(super) struct NewField(pub(super) u8);

thread_local! {
/// Whether the node that is being simulated runs the old program.
pub(super) static IS_OLD: Cell<bool> = const { Cell::new(false) };
}

impl<'de> Deserialize<'de> for NewField {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = u8::deserialize(deserializer)?;
        if IS_OLD.get() { Err(serde::de::Error::custom("unknown")) } else { Ok(Self(value)) }
    }
}

impl DiskMachine for Counter {
    type Command = Option<Flaw>;
    type Answer = usize;

    fn apply(data: &mut Data, flaw: Option<Flaw>) -> usize {
        let count = Self.run(data) + 1;
        data.put([255], [TAG, &vec![0; count]].concat());

        // These panics print nothing, and leave a change that must be undone.
        match flaw {
            Some(Flaw::Panics) => resume_unwind(Box::new(POISON)),
            Some(Flaw::PanicsInOldProgram) if IS_OLD.get() => resume_unwind(Box::new("old")),
            _ => count,
        }
    }
}

impl Query<OnDisk<Self>> for Counter {
    const NAME: &str = "count";
    type Answer = usize;

    /// The sum would include the data of a neighbor, if a key could see it.
    fn run(self, data: &Data) -> usize {
        data.iter().map(|(_, value)| value.len() - TAG.len()).sum()
    }
}

impl Operation {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        let key = KEYS[usize::try_from(draw.below(KEYS.len() as u64)).unwrap()];
        Self { key, is_write: draw.below(3) > 0 }
    }
}

impl Model for Counter {
    type State = usize;
    type Operation = Operation;
    type Return = usize;

    fn initial(&self) -> usize {
        0
    }

    fn step(
        &self,
        count: &usize,
        operation: &Operation,
        returned: Option<&usize>,
    ) -> Option<usize> {
        let after = count + usize::from(operation.is_write);
        returned.is_none_or(|it| *it == after).then_some(after)
    }

    fn is_read(&self, operation: &Operation, _: Option<&usize>) -> bool {
        !operation.is_write
    }
}

impl Keyed for Counter {
    type Key = &'static [u8];

    fn key<'a>(&self, operation: &'a Operation) -> &'a Self::Key {
        &operation.key
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", if self.is_write { "add" } else { "read" }, self.key.escape_ascii())
    }
}

pub(super) const TAG: &[u8] = b"count";
/// Keys that begin with each other, and with the bytes of the escaping.
pub(super) const KEYS: [&[u8]; 10] =
    [&[], &[0], &[0, 0], &[0, 1], &[0, 255], &[1], &[1, 0, 1], b"a", &[255], &[255, 255]];
pub(super) const POISON: &str = "poison";
