//! Histories: which operations clients called, when, and how each of them ended.
//!
//! ```text
//! process 1   |--- write 1 ---| ok         took effect between the two times, and returned
//! process 2        |--- write 2 ...  info  unknown: may take effect at any time after the call
//! process 3   |- cas 1 2 -| fail           never takes effect
//! process 4                    |- read -| ok, 2
//! ```
//!
//! All times are of one clock that the clients share, and not of the nodes. A client reads it
//! before it sends a request, and again after the reply has arrived. Operations with equal times
//! are therefore concurrent. For a checker, this includes two operations of one process, so let
//! time pass between them.
//!
//! Histories are read from files by [`lines`], [`jepsen`], [`kv`] and [`load`], and written by
//! [`lines`] and [`edn`].
//!
//! # Unknown fields
//!
//! All readers of JSON lines ignore fields that a client adds, such as `index`, `error` or
//! `latency`. A field that stands in for one of the format is an error, because the default of the
//! missing field would give a wrong verdict. [`ReadError::MisnamedField`] reports:
//!
//! - another spelling or a usual synonym of a field that the line lacks and needs, such as `val`,
//!   `Value`, `result`, `keys` or `timestamp`;
//! - a field of any name that could be the `value`, if no call or no answer of that operation has a
//!   `value`. One `"value":null` in such a line shows that the field means something else.
//!
//! # Times in files
//!
//! Whole numbers are nanoseconds. If any time in a file has a point or an exponent, as in
//! `1700000000.123456`, all times of the file are seconds. If they exceed 584 years as seconds,
//! they are milliseconds, microseconds or nanoseconds: the first of these units that fits. Parts of
//! a nanosecond are dropped. Only [`converge`](crate::converge) and the latencies of
//! [`set`](crate::set) depend on the unit; all other checks need only the order.
//!
//! Source: Herlihy and Wing, "Linearizability" (1990), 2.2; Jepsen, for `ok`, `fail` and `info`.

pub(crate) mod defaults;
pub mod edn;
pub mod jepsen;
pub mod kv;
mod ledger;
pub mod lines;
pub mod load;
mod names;
pub(crate) mod objects;
pub(crate) mod time;
pub mod transactions;
mod value;

use std::collections::BTreeMap;

use quorate_core::Instant;

pub use self::ledger::{MAX_LINE_BYTES, ReadError};
pub use self::value::Value;

/// The operations `O` of all processes, and their results `R`.
///
/// A process calls one operation after the other. After an operation with an unknown outcome, it
/// calls nothing, because that operation may still take effect. The types ensure this:
/// [`invoke`](Self::invoke) takes the [`Process`], and [`info`](Self::info) does not give it back.
///
/// # Invariants
///
/// - No operation ends before its call.
///
/// # Examples
///
/// ```
/// use quorate_check::{History, Instant};
///
/// let mut history = History::new();
/// let process = history.start();
/// let call = history.invoke(process, Instant::from_nanos(10), "write 1");
/// let process = history.ok(call, Instant::from_nanos(20), "done");
/// let call = history.invoke(process, Instant::from_nanos(30), "write 2");
/// history.info(call, Instant::from_nanos(40)); // no reply: the client continues as a new process
/// let process = history.start();
/// assert_eq!((process.number(), history.spans().len()), (1, 2));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct History<O, R> {
    spans: Vec<Span<O, R>>,
    /// The number of the next process.
    next_process: u64,
}

/// An operation of a history.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Span<O, R> {
    /// The number of the process that called the operation.
    pub process: u64,
    /// The time before the request was sent.
    pub called: Instant,
    /// The operation.
    pub operation: O,
    /// How the operation ended.
    pub outcome: Outcome<R>,
}

/// How an operation ended.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "a checker must handle each outcome")]
pub enum Outcome<R> {
    /// The operation took effect and returned.
    Ok {
        /// The time after the reply had arrived.
        at: Instant,
        /// The result.
        returned: R,
    },
    /// The operation did not take effect, and never will.
    Fail {
        /// The time at which the client knew this.
        at: Instant,
    },
    /// It is unknown whether the operation took effect. It may still do so at any time.
    Info {
        /// The time at which the client gave up; `None` if the history ends before.
        at: Option<Instant>,
    },
}

/// The right to call one operation. A client holds one process, and starts another after `info`.
#[derive(Debug)]
#[must_use = "a process that is dropped can call nothing"]
pub struct Process {
    number: u64,
}

impl Process {
    /// Returns the number of the process.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.number
    }
}

/// An operation that has not ended. If it is dropped, its outcome remains unknown.
#[derive(Debug)]
#[must_use = "the outcome of a call that is dropped remains unknown"]
pub struct Call {
    index: usize,
}

/// The call or the return of an operation.
#[derive(Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Event<'a, O, R> {
    /// The time of the call or the return.
    pub at: Instant,
    /// Whether this is the return, and not the call.
    pub is_return: bool,
    /// The position of the operation in [`History::spans`].
    pub index: usize,
    /// The operation.
    pub span: &'a Span<O, R>,
}

impl<O, R> Clone for Event<'_, O, R> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<O, R> Copy for Event<'_, O, R> {}

impl<O, R> Default for History<O, R> {
    fn default() -> Self {
        Self::new()
    }
}

impl<O, R> History<O, R> {
    /// Makes a history without operations.
    #[must_use]
    pub const fn new() -> Self {
        Self { spans: Vec::new(), next_process: 0 }
    }

    /// Starts a process with an unused number.
    pub const fn start(&mut self) -> Process {
        let number = self.next_process;
        self.next_process = self.next_process.saturating_add(1);
        Process { number }
    }

    /// Records that `process` calls `operation`. Takes O(1) time.
    #[expect(clippy::needless_pass_by_value, reason = "a process calls one operation at a time")]
    pub fn invoke(&mut self, process: Process, at: Instant, operation: O) -> Call {
        Call { index: self.push(process.number, at, operation) }
    }

    /// Records that `call` took effect and returned, and gives its process back.
    ///
    /// If `at` is before the call, the time of the call is recorded instead.
    ///
    /// # Panics
    ///
    /// If the call belongs to another history. Not every such mistake is detected.
    #[expect(clippy::needless_pass_by_value, reason = "a call ends once")]
    pub fn ok(&mut self, call: Call, at: Instant, returned: R) -> Process {
        self.end(call.index, |called| Outcome::Ok { at: at.max(called), returned })
    }

    /// Records that `call` did not take effect and never will, and gives its process back.
    ///
    /// # Panics
    ///
    /// If the call belongs to another history. Not every such mistake is detected.
    #[expect(clippy::needless_pass_by_value, reason = "a call ends once")]
    pub fn fail(&mut self, call: Call, at: Instant) -> Process {
        self.end(call.index, |called| Outcome::Fail { at: at.max(called) })
    }

    /// Records that the client gave up waiting for `call`, which may still take effect.
    ///
    /// The process cannot be used again. The client continues as a new one.
    ///
    /// # Panics
    ///
    /// If the call belongs to another history. Not every such mistake is detected.
    #[expect(clippy::needless_pass_by_value, reason = "a call ends once")]
    pub fn info(&mut self, call: Call, at: Instant) {
        _ = self.end(call.index, |called| Outcome::Info { at: Some(at.max(called)) });
    }

    /// Appends an operation that has not ended, and returns its index.
    fn push(&mut self, process: u64, called: Instant, operation: O) -> usize {
        self.next_process = self.next_process.max(process.saturating_add(1));
        self.spans.push(Span { process, called, operation, outcome: Outcome::Info { at: None } });
        self.spans.len() - 1
    }

    fn end(&mut self, index: usize, outcome: impl FnOnce(Instant) -> Outcome<R>) -> Process {
        let span = self.spans.get_mut(index).filter(|it| it.outcome.is_open());
        let span = span.expect("a call ends in the history that it belongs to");
        span.outcome = outcome(span.called);
        Process { number: span.process }
    }

    /// Returns the operations in the order in which they were recorded.
    #[must_use]
    pub fn spans(&self) -> &[Span<O, R>] {
        &self.spans
    }

    /// Returns all calls and returns in the order of time. An operation that has not ended has no
    /// return. Takes O(n log n) time.
    ///
    /// At equal times, calls come before returns, but the events of one process stay in order.
    #[must_use]
    pub fn events(&self) -> Vec<Event<'_, O, R>> {
        let mut events = Vec::with_capacity(2 * self.spans.len());
        // The last return of each process: its place in `events`, and its time.
        let mut returns: BTreeMap<u64, (usize, Instant)> = BTreeMap::new();
        for (index, span) in self.spans.iter().enumerate() {
            let last = returns.get(&span.process).filter(|(_, at)| *at == span.called);
            let mut rank = CALL;
            if let Some((place, _)) = last {
                rank = BETWEEN;
                let before: &mut (u8, Event<'_, O, R>) = &mut events[*place];
                before.0 = BETWEEN;
            }
            events.push((rank, Event { at: span.called, is_return: false, index, span }));
            if let Some(at) = span.outcome.at() {
                returns.insert(span.process, (events.len(), at));
                events.push((RETURN, Event { at, is_return: true, index, span }));
            }
        }
        events.sort_by_key(|(rank, event)| (event.at, *rank, event.index, event.is_return));
        events.into_iter().map(|(_, event)| event).collect()
    }
}

impl<R> Outcome<R> {
    /// Returns the time at which the operation ended; `None` if the history ends before.
    #[must_use]
    pub const fn at(&self) -> Option<Instant> {
        match self {
            Self::Ok { at, .. } | Self::Fail { at } => Some(*at),
            Self::Info { at } => *at,
        }
    }

    /// Returns the result, or `None` if the operation failed or its outcome is unknown.
    #[must_use]
    pub const fn returned(&self) -> Option<&R> {
        match self {
            Self::Ok { returned, .. } => Some(returned),
            Self::Fail { .. } | Self::Info { .. } => None,
        }
    }

    const fn is_open(&self) -> bool {
        matches!(self, Self::Info { at: None })
    }
}

/// How the operations of a model are written in files.
///
/// All readers and writers of this module work with any vocabulary. A model of your own that
/// implements this trait can therefore be read from each of the formats. The models of this crate
/// do.
///
/// A reader may call the methods several times for a line, to find out whether an unknown field
/// would change its meaning.
pub trait Vocabulary {
    /// An operation.
    type Operation;
    /// The result of an operation.
    type Return;

    /// Returns the operation that `words` describe.
    ///
    /// # Errors
    ///
    /// A text with what was expected instead, such as `cas with [old, new]`.
    fn operation(&self, words: Words) -> Result<Self::Operation, &'static str>;

    /// Returns the result of `operation` that is written as `value`.
    ///
    /// # Errors
    ///
    /// A text with what was expected instead.
    fn returned(
        &self,
        operation: &Self::Operation,
        value: Value,
    ) -> Result<Self::Return, &'static str>;

    /// Returns the words for `operation`. [`operation`](Self::operation) makes it again from them.
    fn words(&self, operation: &Self::Operation) -> Words;

    /// Returns the value for `returned`. [`returned`](Self::returned) makes it again from it.
    fn value(&self, operation: &Self::Operation, returned: &Self::Return) -> Value;
}

/// An operation as it is written in a file.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "an operation in a file has only these parts")]
pub struct Words {
    /// The name of the operation, such as `cas`.
    pub f: String,
    /// The object that the operation concerns, if there are several.
    pub key: Option<Value>,
    /// The arguments; [`Value::Null`] if there are none.
    pub value: Value,
}

impl Words {
    /// Makes the words for an operation without a key.
    #[must_use]
    pub fn new(f: &str, value: Value) -> Self {
        Self { f: f.to_owned(), key: None, value }
    }
}

/// The order of events at equal times: calls, events between two operations of a process, returns.
const CALL: u8 = 0;
const BETWEEN: u8 = 1;
const RETURN: u8 = 2;
