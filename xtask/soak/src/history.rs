//! Records what clients have seen, and checks that it is linearizable.

use std::fmt;

use quorate_check::{History, Instant, Linearizable, Model, Verdict};

use crate::register::{KEYS, Key, Reading};

/// A part of the history that is checked on its own, so that the checks need bounded memory.
///
/// A window ends with a [seal](crate::register::Command::Seal) of each key. A write with an unknown
/// outcome has then taken effect or never will, so the next window begins with a known state.
pub(crate) struct Window {
    pub(crate) number: u64,
    keys: Vec<KeyHistory>,
}

struct KeyHistory {
    model: VersionedRegister,
    history: History<Operation, Reading>,
}

/// An operation that has ended.
#[derive(Clone, Copy)]
pub(crate) struct Record {
    pub(crate) key: Key,
    pub(crate) operation: Operation,
    pub(crate) called: Instant,
    pub(crate) ended: Instant,
    pub(crate) ending: Ending,
}

#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Read,
    /// A read of a node that was restored from a backup. It lasts as long as that backup took.
    ReadBackup,
    /// With an `expected` version, a compare-and-set.
    Write {
        expected: Option<u64>,
        value: u64,
    },
}

#[derive(Clone, Copy)]
pub(crate) enum Ending {
    Answered(Reading),
    /// A definite error: the operation must never take effect.
    Failed,
    Unknown,
}

/// The specification of a key. It shares no code with the replicated state.
#[derive(Clone, Copy)]
struct VersionedRegister {
    initial: Reading,
}

impl Window {
    pub(crate) fn first() -> Self {
        Self::new(0, &[Reading::default(); KEYS as usize])
    }

    /// Returns the window after this one, whose seals were answered with `sealed`.
    pub(crate) fn next(&self, sealed: &[Reading]) -> Self {
        Self::new(self.number + 1, sealed)
    }

    pub(crate) fn record(&mut self, record: Record) {
        let history = &mut self.keys[usize::from(record.key)].history;
        // Only the times order the operations, so each one can have a process of its own.
        let process = history.start();
        let call = history.invoke(process, record.called, record.operation);
        match record.ending {
            Ending::Answered(reading) => _ = history.ok(call, record.ended, reading),
            Ending::Failed => _ = history.fail(call, record.ended),
            Ending::Unknown => history.info(call, record.ended),
        }
    }

    /// Fails unless the checker finds an order for each key within `max_steps`.
    pub(crate) fn check(&self, max_steps: u64) -> Result<(), String> {
        for (key, KeyHistory { model, history }) in self.keys.iter().enumerate() {
            let verdict = Linearizable::whole(*model).max_steps(max_steps).check(history);
            if verdict != Verdict::Linearizable {
                return Err(format!(
                    "in window {}, the history of key {key}, which begins with {}, is {verdict:#}",
                    self.number, model.initial
                ));
            }
        }
        Ok(())
    }

    fn new(number: u64, readings: &[Reading]) -> Self {
        let key_history =
            |&initial| KeyHistory { model: VersionedRegister { initial }, history: History::new() };
        Self { number, keys: readings.iter().map(key_history).collect() }
    }
}

impl Model for VersionedRegister {
    type State = Reading;
    type Operation = Operation;
    type Return = Reading;

    fn initial(&self) -> Reading {
        self.initial
    }

    fn step(
        &self,
        state: &Reading,
        operation: &Operation,
        returned: Option<&Reading>,
    ) -> Option<Reading> {
        let next = match *operation {
            Operation::Read | Operation::ReadBackup => *state,
            Operation::Write { expected: Some(version), .. } if version != state.version => *state,
            Operation::Write { value, .. } => {
                Reading { version: state.version + 1, value, is_corrupt: false }
            }
        };
        returned.is_none_or(|reading| *reading == next).then_some(next)
    }

    fn is_read(&self, operation: &Operation, _: Option<&Reading>) -> bool {
        matches!(operation, Operation::Read | Operation::ReadBackup)
    }

    fn describe(&self, state: &Reading) -> String {
        format!("holds {state}")
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read => f.write_str("read"),
            Self::ReadBackup => f.write_str("read the backup"),
            Self::Write { expected: None, value } => write!(f, "write {value}"),
            Self::Write { expected: Some(version), value } => {
                write!(f, "write {value} if version {version}")
            }
        }
    }
}

/// The budget of the checker for one key of one window. It lasts about a second.
pub(crate) const MAX_STEPS: u64 = 20_000_000;

#[cfg(test)]
mod tests {
    use super::Ending::{Failed, Unknown};
    use super::Operation::{Read, ReadBackup};
    use super::*;

    const fn write(value: u64) -> Operation {
        Operation::Write { expected: None, value }
    }

    const fn write_if(version: u64, value: u64) -> Operation {
        Operation::Write { expected: Some(version), value }
    }

    const fn reading(version: u64, value: u64) -> Reading {
        Reading { version, value, is_corrupt: false }
    }

    const fn saw(version: u64, value: u64) -> Ending {
        Ending::Answered(reading(version, value))
    }

    /// Records the `operations` one after the other, for the last key.
    fn filled(mut window: Window, operations: &[(Operation, Ending)]) -> Window {
        for (step, &(operation, ending)) in (0..).zip(operations) {
            let called = Instant::from_nanos(2 * step);
            let ended = Instant::from_nanos(2 * step + 1);
            window.record(Record { key: KEYS - 1, operation, called, ended, ending });
        }
        window
    }

    #[test]
    fn correct_histories_pass() {
        let cases: [&[_]; 5] = [
            &[(write(7), saw(1, 7)), (Read, saw(1, 7)), (write_if(1, 8), saw(2, 8))],
            &[(write(7), saw(1, 7)), (write_if(0, 8), saw(1, 7))],
            &[(write(7), Failed), (Read, saw(0, 0))],
            &[(write(7), Unknown), (Read, saw(0, 0))],
            &[(write(7), Unknown), (Read, saw(0, 0)), (Read, saw(1, 7))],
        ];
        for (case, operations) in cases.into_iter().enumerate() {
            assert_eq!(filled(Window::first(), operations).check(MAX_STEPS), Ok(()), "{case}");
        }
    }

    #[test]
    fn each_violation_is_found() {
        let corrupt = Ending::Answered(Reading { is_corrupt: true, ..reading(1, 7) });
        let cases: [(&str, &[_]); 8] = [
            ("a stale read", &[(write(7), saw(1, 7)), (Read, saw(0, 0))]),
            ("a failed write with an effect", &[(write(7), Failed), (Read, saw(1, 7))]),
            ("a write applied twice", &[(write(7), Unknown), (Read, saw(2, 7))]),
            ("an undone write", &[(write(7), Unknown), (Read, saw(1, 7)), (Read, saw(0, 0))]),
            ("a wrong comparison", &[(write(7), saw(1, 7)), (write_if(0, 8), saw(2, 8))]),
            ("corrupt padding", &[(write(7), saw(1, 7)), (Read, corrupt)]),
            ("a backup that lacks a write", &[(write(7), saw(1, 7)), (ReadBackup, saw(0, 0))]),
            ("a backup that invents a write", &[(ReadBackup, saw(1, 7))]),
        ];
        for (name, operations) in cases {
            let error = filled(Window::first(), operations).check(MAX_STEPS).expect_err(name);
            assert!(error.contains("key 255") && error.contains("not linearizable"), "{error}");
        }
    }

    #[test]
    fn a_window_begins_with_the_sealed_state() {
        let second = || Window::first().next(&[reading(3, 7); KEYS as usize]);
        assert_eq!(filled(second(), &[(write(8), saw(4, 8))]).check(MAX_STEPS), Ok(()));
        assert!(filled(second(), &[(Read, saw(0, 0))]).check(MAX_STEPS).is_err());
    }

    #[test]
    fn a_check_without_a_verdict_fails() {
        let window = filled(Window::first(), &[(write(7), saw(1, 7))]);
        let error = window.check(0).expect_err("the checker has no budget");
        assert!(error.contains("unknown after"), "{error}");
    }
}
