//! Linearizability: one order of all operations explains what each of them returned.

mod links;
mod memo;
mod report;
mod search;
mod states;

use std::collections::BTreeMap;
use std::fmt;

pub use self::report::{Counterexample, Prefix, Row};

use self::memo::Budget;
use self::search::{Progress, Search};
use super::{Keyed, Model};
use crate::history::History;

/// Checks whether histories of the model `M` are linearizable.
///
/// A history is linearizable if one order of all operations explains what each of them returned.
///
/// ```text
/// process 1  |-- write 1 --|                     an order: write 1, write 2, read -> 2
/// process 2         |-------- write 2 --------|
/// process 3                     |- read -> 2 -|
/// ```
///
/// The checker is a depth-first search. It takes an operation that no other one must precede, and
/// continues if the model allows its result in the current state. If no operation fits, it takes
/// the last one back. It remembers every set of taken operations with the state that they led to,
/// and enters no such pair twice. Three rules save work:
///
/// - If a history is split by key, the keys are searched in turns, with a growing budget. A hard
///   key cannot hide a violation of another one.
/// - Reads are taken as early as possible, and later places are not tried, because reads change no
///   state. This holds only for operations that change *no* state at all. A write of the current
///   value must wait for its turn, because it may be needed later.
/// - Operations with an unknown outcome are tried last, and only if they change the state. A pair
///   is not entered again if it was entered before with fewer of these operations.
///
/// Source: Wing and Gong, "Testing and verifying concurrent objects" (1993); Lowe, "Testing for
/// linearizability" (2017), for remembering pairs; Horn and Kroening, "Faster linearizability
/// checking via P-compositionality" (2015), for splitting by key. The turns and the rules for
/// unknown outcomes are our own.
///
/// # Invariants
///
/// - A violation is reported only if no order of the operations explains the history.
/// - The search uses no recursion, and stays within its budget of steps and memory.
///
/// # Examples
///
/// ```
/// use quorate_check::models::{Register, RegisterOp, RegisterReturn};
/// use quorate_check::{Linearizable, Verdict};
/// use quorate_check::{History, Instant};
///
/// let at = Instant::from_nanos;
/// let mut history = History::new();
/// let writer = history.start();
/// let reader = history.start();
/// let write = history.invoke(writer, at(1), RegisterOp::Write(7.into()));
/// history.ok(write, at(2), RegisterReturn::Done);
/// let read = history.invoke(reader, at(3), RegisterOp::Read);
/// history.ok(read, at(4), RegisterReturn::Found(5.into())); // 5 was never written
///
/// let verdict = Linearizable::whole(Register).check(&history);
/// assert!(matches!(verdict, Verdict::Violation(_)));
/// ```
#[doc(alias = "porcupine")]
#[doc(alias = "knossos")]
pub struct Linearizable<M: Model> {
    model: M,
    parts: fn(&M, &HistoryOf<M>) -> Vec<Part>,
    label: fn(&M, &M::Operation) -> String,
    max_steps: u64,
    max_bytes: usize,
}

type HistoryOf<M> = History<<M as Model>::Operation, <M as Model>::Return>;

/// The operations that are searched together, as positions in the history.
type Part = Vec<u32>;

/// The result of [`Linearizable::check`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a test must handle each verdict")]
pub enum Verdict {
    /// One order of all operations explains their results.
    Linearizable,
    /// No order explains the results. The counterexample shows how far the search came.
    Violation(Counterexample),
    /// The budget of steps or memory was used up before the search ended.
    Unknown {
        /// The number of steps that were taken.
        spent: u64,
    },
}

impl<M: Model> Linearizable<M> {
    /// Makes a checker that searches for one order of all operations.
    #[must_use]
    pub const fn whole(model: M) -> Self {
        Self { model, parts: all, label: no_label, max_steps: MAX_STEPS, max_bytes: MAX_BYTES }
    }

    /// Sets the maximum number of steps, over all keys. A step tries one operation in one state.
    /// The default is 200 million.
    ///
    /// 20 to 100 million steps take a few seconds. With 0, the verdict is [`Verdict::Unknown`],
    /// unless there is nothing to try.
    #[must_use]
    pub fn max_steps(self, max_steps: u64) -> Self {
        Self { max_steps, ..self }
    }

    /// Sets the maximum memory in bytes, over all keys. Another 4 to 8 bytes for each operation are
    /// not counted. The default is 1 GiB.
    ///
    /// The memory of a state is counted as [`Model::state_bytes`] returns it. If there is too
    /// little for a key, the search of this key ends. The other keys are still checked.
    #[must_use]
    pub fn max_bytes(self, max_bytes: usize) -> Self {
        Self { max_bytes, ..self }
    }

    /// Checks `history`.
    ///
    /// Takes O(n log n) time if the order of most operations is clear. The worst case is
    /// exponential in the number of concurrent operations: see [`max_steps`](Self::max_steps).
    /// Equal histories get equal verdicts, on every platform.
    #[must_use]
    pub fn check(&self, history: &History<M::Operation, M::Return>) -> Verdict
    where
        M::Operation: fmt::Display,
        M::Return: fmt::Display,
    {
        let mut budget = Budget::new(self.max_bytes);
        let mut waiting: Vec<Turn<M::State>> =
            (self.parts)(&self.model, history).into_iter().map(Turn::First).collect();
        let mut spent = 0;
        let mut is_unknown = false;
        let mut turn_steps = FIRST_TURN_STEPS;
        while !waiting.is_empty() {
            let mut next = Vec::new();
            for part in waiting {
                let mut steps = turn_steps;
                let search = match part {
                    Turn::First(spans) => {
                        steps = steps.max(STEPS_PER_CALL.saturating_mul(spans.len() as u64));
                        Search::new(&self.model, history, spans, &mut budget)
                    }
                    Turn::Later(search) => Some(*search),
                };
                let Some(mut search) = search else {
                    is_unknown = true;
                    continue;
                };
                let steps = steps.min(self.max_steps - spent);
                let (progress, used) = search.advance(&self.model, history, steps, &mut budget);
                spent += used;
                match progress {
                    Progress::Found => search.free(&mut budget),
                    Progress::Paused => next.push(Turn::Later(Box::new(search))),
                    Progress::Full => {
                        is_unknown = true;
                        search.free(&mut budget);
                    }
                    Progress::NoOrder => {
                        return Verdict::Violation(search.report(&self.model, history, self.label));
                    }
                }
            }
            if !next.is_empty() && self.max_steps <= spent {
                return Verdict::Unknown { spent };
            }
            waiting = next;
            turn_steps = turn_steps.saturating_mul(TURN_GROWTH);
        }
        if is_unknown { Verdict::Unknown { spent } } else { Verdict::Linearizable }
    }
}

impl<M: Keyed> Linearizable<M> {
    /// Makes a checker that searches for an order of the operations of each key separately. This is
    /// much faster than [`whole`](Self::whole).
    #[must_use]
    pub const fn by_key(model: M) -> Self {
        Self {
            model,
            parts: each_key,
            label: key_label,
            max_steps: MAX_STEPS,
            max_bytes: MAX_BYTES,
        }
    }
}

/// The search of a key, before and after its first turn.
enum Turn<S> {
    First(Part),
    Later(Box<Search<S>>),
}

fn all<M: Model>(_model: &M, history: &HistoryOf<M>) -> Vec<Part> {
    let count = u32::try_from(history.spans().len());
    let count = count.expect("a history has fewer than 2^32 operations");
    vec![(0..count).collect()]
}

fn each_key<M: Keyed>(model: &M, history: &HistoryOf<M>) -> Vec<Part> {
    let mut parts: BTreeMap<&M::Key, Part> = BTreeMap::new();
    for (index, span) in (0..).zip(history.spans()) {
        parts.entry(model.key(&span.operation)).or_default().push(index);
    }
    parts.into_values().collect()
}

fn no_label<M: Model>(_model: &M, _operation: &M::Operation) -> String {
    String::new()
}

fn key_label<M: Keyed>(model: &M, operation: &M::Operation) -> String {
    model.describe_key(model.key(operation))
}

impl<M: Model + fmt::Debug> fmt::Debug for Linearizable<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Linearizable")
            .field("model", &self.model)
            .field("max_steps", &self.max_steps)
            .field("max_bytes", &self.max_bytes)
            .finish_non_exhaustive()
    }
}

impl Verdict {
    /// Returns whether the history is linearizable.
    #[must_use]
    pub const fn is_linearizable(&self) -> bool {
        matches!(self, Self::Linearizable)
    }

    /// Returns whether the history is certainly not linearizable.
    #[must_use]
    pub const fn is_violation(&self) -> bool {
        matches!(self, Self::Violation(_))
    }
}

impl fmt::Display for Verdict {
    /// Writes one line, as in `not linearizable`; `{:#}` adds the table of the violation.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable => f.write_str("linearizable"),
            Self::Violation(why) if f.alternate() => write!(f, "not linearizable: {why}"),
            Self::Violation(_) => f.write_str("not linearizable"),
            Self::Unknown { spent } => write!(f, "unknown after {spent} steps"),
        }
    }
}

/// In its first turn, a key may take this many steps for each operation. A key whose order is clear
/// then ends in one turn, however long it is, and frees its memory.
const STEPS_PER_CALL: u64 = 4;

/// The minimum length of the first turn of a key. Most keys need fewer steps.
const FIRST_TURN_STEPS: u64 = 4_096;

/// Each turn has this many times the steps of the one before, so that few turns are needed.
const TURN_GROWTH: u64 = 4;

/// These steps take about 10 s.
const MAX_STEPS: u64 = 200_000_000;

/// Most machines that run tests can spare this memory.
const MAX_BYTES: usize = 1 << 30;
