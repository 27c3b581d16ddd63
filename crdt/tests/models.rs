//! The rules for the meaning of each value: see `oracle`.

use quorate_crdt::quorate_core::SplitMix64;
use quorate_crdt::{
    BoundedCounter, CausalLog, GCounter, LwwMap, LwwRegister, MvRegister, OrMap, OrSet, PnCounter,
    ReplicaId, RwSet, Timestamp,
};

use crate::oracle::{Events, Model, sorted};

/// A change of a set.
#[derive(Clone, Debug)]
pub(crate) enum SetChange {
    Add(u64),
    Remove(u64),
    Clear,
}

impl SetChange {
    fn random(random: &mut SplitMix64) -> Self {
        match random.below(10) {
            0..5 => Self::Add(random.below(3)),
            5..9 => Self::Remove(random.below(3)),
            _ => Self::Clear,
        }
    }

    fn element(&self) -> Option<u64> {
        match self {
            Self::Add(element) | Self::Remove(element) => Some(*element),
            Self::Clear => None,
        }
    }
}

pub(crate) struct Set;

impl Model for Set {
    type Value = OrSet<u64>;
    type Change = SetChange;

    fn change(random: &mut SplitMix64) -> SetChange {
        SetChange::random(random)
    }

    fn play(value: &mut OrSet<u64>, change: &SetChange) -> bool {
        match change {
            SetChange::Add(element) => value.add(*element),
            SetChange::Remove(element) => _ = value.remove(element),
            SetChange::Clear => value.clear(),
        }
        true
    }

    fn read(value: &OrSet<u64>) -> String {
        assert_eq!(value.len(), value.iter().count());
        format!("{:?}", value.iter().collect::<Vec<_>>())
    }

    /// An element is present if some add was not seen by a removal.
    fn expect(events: &Events<'_, SetChange>) -> String {
        let present = events.iter().filter_map(|(at, event)| {
            let SetChange::Add(element) = event.change else { return None };
            let removes = |later: &SetChange| match later {
                SetChange::Add(_) => false,
                SetChange::Remove(it) => *it == element,
                SetChange::Clear => true,
            };
            (!events.was_seen_by(at, removes)).then_some(element)
        });
        format!("{:?}", sorted(present))
    }
}

pub(crate) struct RemoveWins;

impl Model for RemoveWins {
    type Value = RwSet<u64>;
    type Change = SetChange;

    fn change(random: &mut SplitMix64) -> SetChange {
        match SetChange::random(random) {
            SetChange::Clear => SetChange::Remove(1),
            other => other,
        }
    }

    fn play(value: &mut RwSet<u64>, change: &SetChange) -> bool {
        match change {
            SetChange::Add(element) => value.add(*element),
            SetChange::Remove(element) => _ = value.remove(element),
            SetChange::Clear => return false,
        }
        true
    }

    fn read(value: &RwSet<u64>) -> String {
        format!("{:?}", value.iter().collect::<Vec<_>>())
    }

    /// An element is present if there are events, and all that no later event had seen are adds.
    fn expect(events: &Events<'_, SetChange>) -> String {
        let last = |element| {
            let of_element = events.iter().filter(move |it| it.1.change.element() == element);
            of_element.filter(move |(at, _)| !events.was_seen_by(*at, |it| it.element() == element))
        };
        let is_present = |element: &u64| {
            let mut last = last(Some(*element)).peekable();
            last.peek().is_some() && last.all(|(_, it)| matches!(it.change, SetChange::Add(_)))
        };
        format!("{:?}", (0..3).filter(is_present).collect::<Vec<_>>())
    }
}

pub(crate) struct Growing;

impl Model for Growing {
    type Value = GCounter;
    type Change = u64;

    fn change(random: &mut SplitMix64) -> u64 {
        random.below(5)
    }

    fn play(value: &mut GCounter, change: &u64) -> bool {
        value.add(*change);
        true
    }

    fn read(value: &GCounter) -> String {
        value.value().to_string()
    }

    fn expect(events: &Events<'_, u64>) -> String {
        events.iter().map(|(_, event)| event.change).sum::<u64>().to_string()
    }
}

pub(crate) struct Counter;

impl Model for Counter {
    type Value = PnCounter;
    /// `None` resets.
    type Change = Option<i64>;

    fn change(random: &mut SplitMix64) -> Option<i64> {
        (0 < random.below(4)).then(|| random.below(20).cast_signed() - 8)
    }

    fn play(value: &mut PnCounter, change: &Option<i64>) -> bool {
        match change {
            Some(amount) => value.add(*amount),
            None => value.reset(),
        }
        true
    }

    fn read(value: &PnCounter) -> String {
        value.value().to_string()
    }

    /// The value is the sum of the additions that no reset had seen.
    fn expect(events: &Events<'_, Option<i64>>) -> String {
        let left = events.iter().filter(|(at, _)| !events.was_seen_by(*at, Option::is_none));
        left.filter_map(|(_, event)| event.change).sum::<i64>().to_string()
    }
}

/// A change of a quota.
#[derive(Clone, Debug)]
pub(crate) enum QuotaChange {
    Add(u64),
    Subtract(u64),
    Transfer(u64, u64),
}

pub(crate) struct Quota;

impl Model for Quota {
    type Value = BoundedCounter;
    type Change = QuotaChange;

    fn change(random: &mut SplitMix64) -> QuotaChange {
        let amount = random.below(8);
        match random.below(3) {
            0 => QuotaChange::Add(amount),
            1 => QuotaChange::Subtract(amount),
            _ => QuotaChange::Transfer(1 + random.below(3), amount),
        }
    }

    fn play(value: &mut BoundedCounter, change: &QuotaChange) -> bool {
        let have = value.rights();
        let (done, need) = match change {
            QuotaChange::Add(amount) => {
                value.add(*amount);
                return true;
            }
            QuotaChange::Subtract(amount) => (value.subtract(*amount), *amount),
            QuotaChange::Transfer(to, amount) => (value.transfer(ReplicaId(*to), *amount), *amount),
        };
        assert_eq!(done.is_ok(), u128::from(need) <= have);
        done.is_ok()
    }

    fn read(value: &BoundedCounter) -> String {
        value.value().to_string()
    }

    /// The value is the sum, which is never negative at any replica.
    fn expect(events: &Events<'_, QuotaChange>) -> String {
        let sum = events.iter().map(|(_, event)| match event.change {
            QuotaChange::Add(amount) => amount.cast_signed(),
            QuotaChange::Subtract(amount) => -amount.cast_signed(),
            QuotaChange::Transfer(..) => 0,
        });
        let sum = sum.sum::<i64>();
        assert!(0 <= sum, "{sum}");
        sum.to_string()
    }
}

pub(crate) struct Register;

impl Model for Register {
    type Value = MvRegister<u64>;
    type Change = u64;

    fn change(random: &mut SplitMix64) -> u64 {
        random.below(100)
    }

    fn play(value: &mut MvRegister<u64>, change: &u64) -> bool {
        value.write(*change);
        true
    }

    fn read(value: &MvRegister<u64>) -> String {
        format!("{:?}", value.values().collect::<Vec<_>>())
    }

    /// The values are those that no later write had seen.
    fn expect(events: &Events<'_, u64>) -> String {
        let last = events.iter().filter(|(at, _)| !events.was_seen_by(*at, |_| true));
        format!("{:?}", sorted(last.map(|(_, event)| event.change)))
    }
}

/// A write at a time, in one of three keys. `None` deletes.
#[derive(Clone, Debug)]
pub(crate) struct TimedWrite {
    pub(crate) key: u64,
    pub(crate) value: Option<u64>,
    pub(crate) time: Timestamp,
}

impl TimedWrite {
    fn random(random: &mut SplitMix64) -> Self {
        let time = Timestamp::from_parts(random.below(30), 0).expect("it is small");
        let value = (0 < random.below(3)).then(|| random.below(100));
        Self { key: random.below(3), value, time }
    }
}

/// Returns the greatest stamp among the writes that no later write had seen.
fn latest(events: &Events<'_, TimedWrite>, is_of_key: impl Fn(&TimedWrite) -> bool) -> Option<u64> {
    let writes = events.iter().filter(|(_, event)| is_of_key(&event.change));
    let last = writes.filter(|(at, _)| !events.was_seen_by(*at, &is_of_key));
    last.max_by_key(|(_, event)| (event.change.time, event.by))?.1.change.value
}

pub(crate) struct Latest;

impl Model for Latest {
    type Value = LwwRegister<u64>;
    type Change = TimedWrite;

    fn change(random: &mut SplitMix64) -> TimedWrite {
        let write = TimedWrite::random(random);
        TimedWrite { value: Some(write.value.unwrap_or(0)), ..write }
    }

    fn play(value: &mut LwwRegister<u64>, change: &TimedWrite) -> bool {
        value.write(change.value.unwrap_or_default(), change.time).is_ok()
    }

    fn read(value: &LwwRegister<u64>) -> String {
        format!("{:?}", value.value())
    }

    fn expect(events: &Events<'_, TimedWrite>) -> String {
        format!("{:?}", latest(events, |_| true))
    }
}

pub(crate) struct LatestOfKeys;

impl Model for LatestOfKeys {
    type Value = LwwMap<u64, u64>;
    type Change = TimedWrite;

    fn change(random: &mut SplitMix64) -> TimedWrite {
        TimedWrite::random(random)
    }

    fn play(
        value: &mut LwwMap<u64, u64>,
        TimedWrite { key, value: new, time }: &TimedWrite,
    ) -> bool {
        match new {
            Some(new) => value.put(*key, *new, *time),
            None => value.delete(key, *time),
        }
        .is_ok()
    }

    fn read(value: &LwwMap<u64, u64>) -> String {
        (0..3).for_each(|key| {
            assert_eq!(value.get(&key), value.iter().find(|it| *it.0 == key).map(|it| it.1));
        });
        format!("{:?}", value.iter().collect::<Vec<_>>())
    }

    fn expect(events: &Events<'_, TimedWrite>) -> String {
        let values = (0..3).filter_map(|key| Some((key, latest(events, |it| it.key == key)?)));
        format!("{:?}", values.collect::<Vec<_>>())
    }
}

/// A change of a document.
#[derive(Clone, Debug)]
pub(crate) enum DocumentChange {
    Add(&'static [&'static str], u64),
    Remove(&'static [&'static str], u64),
    Count(&'static [&'static str], i64),
    Write(&'static [&'static str], u64),
    Delete(&'static [&'static str]),
}

const PATHS: [&[&str]; 5] = [&[], &["a"], &["a", "b"], &["a", "c"], &["b"]];

pub(crate) struct Document;

impl Model for Document {
    type Value = OrMap<String, u64>;
    type Change = DocumentChange;

    fn change(random: &mut SplitMix64) -> DocumentChange {
        let at = usize::try_from(random.below(PATHS.len() as u64)).expect("it is small");
        let path = PATHS[at];
        let number = random.below(3);
        match random.below(7) {
            0 => DocumentChange::Remove(path, number),
            1 | 2 => DocumentChange::Add(path, number),
            3 | 4 => DocumentChange::Count(path, number.cast_signed() - 1),
            5 => DocumentChange::Write(path, number),
            _ => DocumentChange::Delete(path),
        }
    }

    fn play(value: &mut OrMap<String, u64>, change: &DocumentChange) -> bool {
        let path = |path: &[&'static str]| path.to_vec();
        match change {
            DocumentChange::Add(at, element) => value.add(path(at), *element),
            DocumentChange::Remove(at, element) => _ = value.remove(path(at), element),
            DocumentChange::Count(at, amount) => value.count(path(at), *amount),
            DocumentChange::Write(at, new) => value.write(path(at), *new),
            DocumentChange::Delete(at) => _ = value.delete(path(at)),
        }
        true
    }

    fn read(value: &OrMap<String, u64>) -> String {
        let read = PATHS.map(|path| {
            let set: Vec<_> = value.set(path.to_vec()).copied().collect();
            let values: Vec<_> = value.register(path.to_vec()).copied().collect();
            let keys: Vec<_> = value.keys(path.to_vec()).cloned().collect();
            format!("{path:?} {set:?} {values:?} {:?} {keys:?}\n", value.counter(path.to_vec()))
        });
        read.concat()
    }

    /// Sets, counters and registers have their own rules, and a deletion takes what it had seen.
    fn expect(events: &Events<'_, DocumentChange>) -> String {
        use DocumentChange::{Add, Count, Delete, Remove, Write};
        let is_left = |at: usize, event: &DocumentChange| {
            let (Add(path, _) | Count(path, _) | Write(path, _)) = event else { return false };
            !events.was_seen_by(at, |later| match (event, later) {
                (Add(_, added), Remove(on, removed)) => on == path && added == removed,
                (Write(..), Write(on, _)) => on == path,
                (_, Delete(on)) => path.starts_with(on),
                _ => false,
            })
        };
        let left: Vec<_> = events
            .iter()
            .filter(|(at, it)| is_left(*at, &it.change))
            .map(|it| &it.1.change)
            .collect();
        let read = PATHS.map(|path| {
            let set = sorted(left.iter().filter_map(|it| match it {
                Add(on, element) if *on == path => Some(*element),
                _ => None,
            }));
            let values = sorted(left.iter().filter_map(|it| match it {
                Write(on, value) if *on == path => Some(*value),
                _ => None,
            }));
            let counts = left.iter().filter_map(|it| match it {
                Count(on, amount) if *on == path => Some(i128::from(*amount)),
                _ => None,
            });
            let counter = counts.reduce(|sum, amount| sum + amount);
            let keys = sorted(left.iter().filter_map(|it| match it {
                Add(on, _) | Count(on, _) | Write(on, _) if on.starts_with(path) => {
                    on.get(path.len())
                }
                _ => None,
            }));
            format!("{path:?} {set:?} {values:?} {counter:?} {keys:?}\n")
        });
        read.concat()
    }
}

/// `Some` appends a number, `None` changes nothing. `properties` tests `trim`.
pub(crate) struct Log;

impl Model for Log {
    type Value = CausalLog<u64>;
    type Change = Option<u64>;

    fn change(random: &mut SplitMix64) -> Option<u64> {
        (0 < random.below(10)).then(|| random.next_u64())
    }

    fn play(value: &mut CausalLog<u64>, change: &Option<u64>) -> bool {
        match change {
            Some(operation) => value.append(*operation),
            None => return false,
        }
        true
    }

    fn read(value: &CausalLog<u64>) -> String {
        format!("{:?}", value.iter().collect::<Vec<_>>())
    }

    /// All operations, each after those that its author had seen. This order is not the only one,
    /// so only the order of the value is checked: it is that of the number of seen events.
    fn expect(events: &Events<'_, Option<u64>>) -> String {
        let mut all: Vec<_> = events.iter().collect();
        all.sort_by_key(|(at, event)| {
            (events.iter().filter(|(it, _)| events.is_cause(*it, *at)).count(), event.by)
        });
        format!("{:?}", all.iter().filter_map(|(_, event)| event.change).collect::<Vec<_>>())
    }
}
