//! A state whose content follows from the number of its writes, so that each read checks all of it.

use std::collections::BTreeMap;
use std::fmt;

use quorate::{Bytes, Data, DiskMachine};
use quorate_core::SplitMix64;
use quorate_sim::Draw;
use quorate_sim::check::Model;

/// Each write sets or deletes the next of `SLOTS` keys, and counts itself.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ring;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Operation {
    Write,
    Read,
}

impl DiskMachine for Ring {
    type Command = ();
    type Answer = u64;

    fn apply(data: &mut Data, (): ()) -> u64 {
        let count = count(data) + 1;
        data.put(COUNT, count.to_be_bytes());
        match value_of(count) {
            Some(value) => data.put(key_of(count), value),
            None => data.delete(key_of(count)),
        }
        count
    }
}

/// Returns the number of writes, after a comparison of each way to read with a `BTreeMap`.
pub(super) fn checked_count(data: &Data) -> u64 {
    let count = count(data);
    let mut model = BTreeMap::new();
    for write in count.saturating_sub(SLOTS) + 1..=count {
        model.extend(value_of(write).map(|value| (key_of(write), value)));
        model.insert(COUNT.into(), count.to_be_bytes().to_vec().into());
    }
    let mut random = SplitMix64::new(count);
    let [first, end] = [(); 2].map(|()| key_of(random.next_u64()));
    assert_eq!(data.get(&first).as_ref(), model.get(&first), "after {count} writes");
    let (mut pairs, is_within): (_, &dyn Fn(&Bytes) -> bool) = match random.below(4) {
        0 => (data.iter(), &|_| true),
        1 => (data.range_from(&first), &|key| *key >= first),
        2 => (data.range(&first, &end), &|key| (&first..&end).contains(&key)),
        _ => (data.with_prefix(&first), &|key| key.starts_with(&first)),
    };
    let mut expected = model.into_iter().filter(|(key, _)| is_within(key));
    for _ in 0..SLOTS + 2 {
        if random.below(2) == 0 {
            assert_eq!(pairs.next(), expected.next(), "after {count} writes");
        } else {
            assert_eq!(pairs.next_back(), expected.next_back(), "after {count} writes");
        }
    }
    count
}

fn count(data: &Data) -> u64 {
    data.get(COUNT).map_or(0, |count| u64::from_be_bytes(count[..].try_into().unwrap()))
}

/// The keys are all sequences of up to three bytes from 0, 1 and 255.
fn key_of(write: u64) -> Bytes {
    let mut rest = usize::try_from(write % SLOTS).unwrap();
    let mut key = Vec::new();
    while rest > 0 {
        key.push([0, 1, 255][(rest - 1) % 3]);
        rest = (rest - 1) / 3;
    }
    key.into()
}

fn value_of(write: u64) -> Option<Bytes> {
    let [kind, ..] = SplitMix64::new(write).next_u64().to_le_bytes();
    let repeats = [0, 1, 1, 3, 20].get(usize::from(kind % 8))?;
    Some(write.to_le_bytes().repeat(*repeats).into())
}

impl Operation {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        if draw.kind(4) == 0 { Self::Read } else { Self::Write }
    }
}

impl Model for Ring {
    type State = u64;
    type Operation = Operation;
    type Return = u64;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, count: &u64, operation: &Operation, returned: Option<&u64>) -> Option<u64> {
        let after = count + u64::from(*operation == Operation::Write);
        returned.is_none_or(|it| *it == after).then_some(after)
    }

    fn is_read(&self, operation: &Operation, _: Option<&u64>) -> bool {
        *operation == Operation::Read
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Self::Write { "write" } else { "read" })
    }
}

const SLOTS: u64 = 40;
const COUNT: &str = "count";
