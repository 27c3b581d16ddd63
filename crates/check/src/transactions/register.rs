//! Checks transactions that write registers and read them.

use super::explain::Describe as _;
use super::list_append::{Access, Accesses, Keys};
use super::register_key::RegisterKey;
use super::verdict::{Findings, verdict};
use super::{ConsistencyModel, Level, Status, Time, Verdict, WrittenTwice, explain, times};
use crate::cycles::Edges;
use crate::history::{History, Value, Vocabulary, Words};

/// A checker of histories whose transactions read and write registers.
///
/// Each value must be written to a register at most once. Registers are initially empty. The order
/// of two values is often unknown, so the checker only uses orders that are certain: the empty
/// register comes first, and a value that a transaction read comes before the one that it then
/// wrote. All anomalies that it finds are real, but it can miss some.
///
/// # Examples
///
/// ```
/// use quorate_check::transactions::RwRegister;
/// use quorate_check::history::transactions;
///
/// let text = r#"
/// {"process":0,"type":"invoke","value":[["w","x",1],["r","y",null]]}
/// {"process":1,"type":"invoke","value":[["w","y",1],["r","x",null]]}
/// {"process":0,"type":"ok","value":[["w","x",1],["r","y",1]]}
/// {"process":1,"type":"ok","value":[["w","y",1],["r","x",1]]}"#;
/// let checker = RwRegister::default();
/// let history = transactions::read(&checker, text.as_bytes())?;
/// assert_eq!(checker.check(&history)?.to_string(), "G1c");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct RwRegister {
    /// Whether each register alone is linearizable. A value then comes before another one if its
    /// transaction ended before that of the other one began.
    ///
    /// Models that keep the order of real time imply this, so the field changes nothing for them.
    pub linearizable_keys: bool,
}

/// An operation on a register.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum RwOp {
    /// Writes a value, which must not be written to this register again.
    Write {
        /// The register.
        key: Value,
        /// The value.
        value: i64,
    },
    /// Reads the value.
    Read {
        /// The register.
        key: Value,
    },
}

/// A history of transactions on registers. The result of a transaction has the value that each read
/// returned, in the order of the reads; `None` is an empty register. If values are missing at the
/// end, the results of these reads are unknown.
pub type RegisterHistory = History<Vec<RwOp>, Vec<Option<i64>>>;

impl RwRegister {
    /// Makes a checker that assumes that each register alone is linearizable.
    #[must_use]
    pub const fn with_linearizable_keys() -> Self {
        Self { linearizable_keys: true }
    }

    /// Checks `history`. Takes O(n log n) time for n operations if there is no cycle. The search
    /// for cycles is limited: see [`Verdict::is_complete`].
    ///
    /// # Errors
    ///
    /// [`WrittenTwice`] if a value was written to a register twice.
    pub fn check(&self, history: &RegisterHistory) -> Result<Verdict, WrittenTwice> {
        let verdict = Self::check_with(history, self.linearizable_keys)?;
        // All models that keep the order of real time are at least as strong as this one. If it is
        // excluded, a second check can exclude no other one.
        let weakest = ConsistencyModel::new(Level::ReadUncommitted, Time::RealTime);
        if self.linearizable_keys || !verdict.permits(weakest) {
            return Ok(verdict);
        }
        // If transactions keep the order of real time, each register alone is linearizable.
        Ok(verdict.and_in_real_time(Self::check_with(history, true)?))
    }

    fn check_with(
        history: &RegisterHistory,
        linearizable_keys: bool,
    ) -> Result<Verdict, WrittenTwice> {
        let keys = Keys::new(history.spans().iter().flat_map(|span| &span.operation), RwOp::key);
        let mut edges = Edges::new(history.spans().len());
        let mut findings = Findings::default();
        let statuses: Vec<Status> = history.spans().iter().map(Status::of).collect();
        let accesses = accesses(history, &keys, &statuses);
        for (id, key) in (0..).zip(&keys.names) {
            let accesses = accesses.of(id);
            findings.steps += accesses.len() as u64;
            let register = RegisterKey::new(key, id, accesses, &statuses)?;
            register.scan(&mut edges, &mut findings);
            if linearizable_keys {
                register.add_times(history, &mut edges);
            }
        }
        times::add(history, &mut edges);
        let describe = explain::Registers { history, keys: &keys.names };
        Ok(verdict(&edges, findings, &describe))
    }

    /// Returns a text with the operations of a transaction, such as
    /// `T3 (process 1): write x 4, read y -> nothing`.
    ///
    /// # Panics
    ///
    /// If there is no transaction `index`.
    #[must_use]
    pub fn describe(&self, history: &RegisterHistory, index: usize) -> String {
        explain::Registers { history, keys: &[] }.transaction(index)
    }
}

impl RwOp {
    /// Returns the register that the operation concerns.
    #[must_use]
    pub const fn key(&self) -> &Value {
        match self {
            Self::Write { key, .. } | Self::Read { key } => key,
        }
    }

    fn value(&self, found: Value) -> Value {
        match self {
            Self::Write { key, value } => Value::list(["w".into(), key.clone(), (*value).into()]),
            Self::Read { key } => Value::list(["r".into(), key.clone(), found]),
        }
    }
}

/// A write, or a read whose result is known.
#[derive(Clone, Copy, Debug)]
pub(super) enum RegisterAccess {
    Write(i64),
    Read(Option<i64>),
}

fn accesses(
    history: &RegisterHistory,
    keys: &Keys<'_>,
    statuses: &[Status],
) -> Accesses<RegisterAccess> {
    let mut unsorted = Vec::with_capacity(keys.numbers.len());
    let mut numbers = keys.numbers.iter();
    for ((transaction, span), status) in (0..).zip(history.spans()).zip(statuses) {
        let mut found = span.outcome.returned().into_iter().flatten();
        for (op, key) in span.operation.iter().zip(&mut numbers) {
            let kind = match op {
                RwOp::Write { value, .. } => RegisterAccess::Write(*value),
                RwOp::Read { .. } => match found.next() {
                    Some(value) if *status == Status::Ok => RegisterAccess::Read(*value),
                    _ => continue,
                },
            };
            unsorted.push((*key, Access { transaction, kind }));
        }
    }
    Accesses::new(keys.names.len(), &unsorted)
}

impl Vocabulary for RwRegister {
    type Operation = Vec<RwOp>;
    type Return = Vec<Option<i64>>;

    fn operation(&self, words: Words) -> Result<Vec<RwOp>, &'static str> {
        let Value::List(ops) = words.value else { return Err(EXPECTED) };
        ops.iter().map(|op| parse(op).map(|(op, _)| op)).collect()
    }

    fn returned(
        &self,
        operation: &Vec<RwOp>,
        value: Value,
    ) -> Result<Vec<Option<i64>>, &'static str> {
        let Value::List(ops) = value else { return Err(EXPECTED) };
        if ops.len() != operation.len() {
            return Err(SAME);
        }
        let mut found = Vec::new();
        for (called, op) in operation.iter().zip(&*ops) {
            let (op, value) = parse(op)?;
            if op != *called {
                return Err(SAME);
            }
            if let RwOp::Read { .. } = op {
                found.push(match value {
                    Value::Null => None,
                    value => Some(value.as_integer().ok_or(EXPECTED)?),
                });
            }
        }
        Ok(found)
    }

    fn words(&self, operation: &Vec<RwOp>) -> Words {
        Words::new("txn", Value::list(operation.iter().map(|op| op.value(Value::Null))))
    }

    fn value(&self, operation: &Vec<RwOp>, returned: &Vec<Option<i64>>) -> Value {
        let mut found = returned.iter();
        let mut next = || found.next().copied().flatten().map(Value::Integer).unwrap_or_default();
        Value::list(operation.iter().map(|op| match op {
            RwOp::Write { .. } => op.value(Value::Null),
            RwOp::Read { .. } => op.value(next()),
        }))
    }
}

/// Parses an operation. Also returns its last part: the value, or the result of a read.
fn parse(op: &Value) -> Result<(RwOp, &Value), &'static str> {
    let Value::List(parts) = op else { return Err(EXPECTED) };
    let [Value::Text(f), key, value] = &**parts else { return Err(EXPECTED) };
    match (&**f, value) {
        ("w", Value::Integer(written)) => {
            Ok((RwOp::Write { key: key.clone(), value: *written }, value))
        }
        ("r", _) => Ok((RwOp::Read { key: key.clone() }, value)),
        _ => Err(EXPECTED),
    }
}

const EXPECTED: &str = "a list of [\"w\", key, number] and [\"r\", key, number or null]";
const SAME: &str = "the operations of the call, with what each read found";
