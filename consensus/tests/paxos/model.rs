//! The sequential register against which histories are checked.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use quorate_consensus::paxos::{Failed, Refused, Register, State, Version};
use quorate_consensus::{Instant, Quorum};
use quorate_core::RequestId;
use quorate_sim::check::{Linearizable, Model};
use quorate_sim::{History, Judge as _};

use super::cluster::Outcome;

/// A register whose state is its version and its value.
struct Versions {
    /// The value of each version that is in an answer. A write with an unknown outcome is tried
    /// only at versions that fit, which keeps the search short and rejects no correct history.
    values: BTreeMap<u64, Option<u64>>,
}

/// Checks that `history` is linearizable.
pub(crate) fn judge(history: &History<Operation, Answer>) -> Result<(), String> {
    let answers = history.spans().iter().filter_map(|span| span.outcome.returned());
    let values = answers.map(|answer| (answer.version, answer.value)).collect();
    Linearizable::whole(Versions { values }).max_steps(1_000_000).judge(history)
}

impl Versions {
    fn fits(&self, version: u64, value: Option<u64>) -> bool {
        let mut later = self.values.range(version..);
        match later.next() {
            Some((next, known)) if *next == version => *known == value,
            Some(_) => self.values.values().all(|known| *known != value),
            None => false,
        }
    }
}

/// An operation. Each one writes another value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Operation {
    Read,
    Write(u64),
    /// A compare-and-set that expects the last version that its node has seen.
    Swap(u64),
}

/// A definite outcome.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Answer {
    /// The version that the node had seen when the operation began.
    expected: u64,
    differs: bool,
    pub(crate) version: u64,
    value: Option<u64>,
}

impl Operation {
    pub(crate) fn submit(
        self,
        core: &mut Register<impl Quorum>,
        now: Instant,
        seen: u64,
    ) -> Result<RequestId, Refused> {
        match self {
            Self::Read => core.read(now),
            Self::Write(value) => core.write(now, encode(value)),
            Self::Swap(value) => core.compare_and_set(now, Version(seen), encode(value)),
        }
    }
}

impl Answer {
    /// Returns `None` if the outcome is unknown.
    pub(crate) fn of(outcome: &Outcome, expected: u64) -> Option<Self> {
        let (Ok(state) | Err(Failed::Differs(state))) = outcome else { return None };
        Some(Self {
            expected,
            differs: outcome.is_err(),
            version: state.version.0,
            value: decode(state),
        })
    }
}

impl Model for Versions {
    type State = (u64, Option<u64>);
    type Operation = Operation;
    type Return = Answer;

    fn initial(&self) -> Self::State {
        (0, None)
    }

    fn step(
        &self,
        state: &Self::State,
        operation: &Operation,
        answer: Option<&Answer>,
    ) -> Option<Self::State> {
        let differs = matches!(operation, Operation::Swap(_))
            && answer.is_some_and(|it| it.expected != state.0);
        let next = match *operation {
            Operation::Write(value) | Operation::Swap(value) if !differs => {
                (state.0 + 1, Some(value))
            }
            _ => *state,
        };
        let is_possible = match answer {
            Some(answer) => answer.differs == differs && (answer.version, answer.value) == next,
            None => next == *state || self.fits(next.0, next.1),
        };
        is_possible.then_some(next)
    }

    fn is_read(&self, operation: &Operation, answer: Option<&Answer>) -> bool {
        *operation == Operation::Read || answer.is_some_and(|it| it.differs)
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl fmt::Display for Answer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { expected, differs, version, value } = self;
        write!(f, "v{version}={value:?}")?;
        if *differs { write!(f, ", not v{expected}") } else { Ok(()) }
    }
}

pub(crate) fn encode(value: u64) -> Bytes {
    value.to_string().into()
}

/// Returns the value, or `None` if the register was never written.
pub(crate) fn decode(state: &State) -> Option<u64> {
    std::str::from_utf8(&state.value).ok()?.parse().ok()
}
