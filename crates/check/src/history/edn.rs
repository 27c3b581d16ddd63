//! Writes histories as EDN, with one map in a line. Jepsen, Knossos and Elle read this format.
//!
//! ```text
//! {:index 0, :process 3, :type :invoke, :f :cas, :value [1 2], :time 123}
//! {:index 1, :process 3, :type :ok, :f :cas, :value [1 2], :time 456}
//! ```
//!
//! Operations of a transaction have keywords as names, as in Elle: `[[:append 9 1] [:r 9 nil]]`. An
//! operation on a key has the value `[key value]`, as in `jepsen.independent`. A return without a
//! result repeats the value of the call, as clients of Jepsen do. A `cas` that found another value
//! is written as `:fail`.

use std::fmt;
use std::io::{self, Write};

use super::lines::kind_and_value;
use super::{History, Value, Vocabulary, Words};

/// Writes a history.
///
/// # Errors
///
/// The errors of `output`.
pub fn write<V: Vocabulary>(
    vocabulary: &V,
    history: &History<V::Operation, V::Return>,
    mut output: impl Write,
) -> io::Result<()> {
    for (index, event) in history.events().iter().enumerate() {
        let (kind, value) = kind_and_value(vocabulary, event);
        let Words { f, key, value: called } = vocabulary.words(&event.span.operation);
        let (kind, value) = match value {
            Value::Bool(false) if f == "cas" => ("fail", called),
            Value::Null => (kind, called),
            value => (kind, value),
        };
        let value = if f == "txn" { Edn::Transaction(&value) } else { Edn::Value(&value) };
        let process = event.span.process;
        let at = event.at.as_nanos();
        write!(output, "{{:index {index}, :process {process}, :type :{kind}, :f :{f}, ")?;
        match key {
            Some(key) => write!(output, ":value [{} {}]", Edn::Value(&key), value)?,
            None => write!(output, ":value {value}")?,
        }
        writeln!(output, ", :time {at}}}")?;
    }
    output.flush()
}

/// A value, and how it is written.
#[derive(Clone, Copy)]
enum Edn<'a> {
    Value(&'a Value),
    /// A list of operations.
    Transaction(&'a Value),
    /// A list whose first element is the name of an operation, or that name.
    Operation(&'a Value),
}

impl<'a> Edn<'a> {
    /// Returns how to write `value`, which is at `place` in this list.
    fn element(self, place: usize, value: &'a Value) -> Self {
        match self {
            Self::Transaction(_) => Self::Operation(value),
            Self::Operation(_) if place == 0 => Self::Operation(value),
            Self::Operation(_) | Self::Value(_) => Self::Value(value),
        }
    }
}

impl fmt::Display for Edn<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Value(value) | Self::Transaction(value) | Self::Operation(value)) = self;
        match value {
            Value::Null => f.write_str("nil"),
            Value::Text(name) if matches!(self, Self::Operation(_)) => write!(f, ":{name}"),
            Value::List(values) => {
                f.write_str("[")?;
                for (place, value) in values.iter().enumerate() {
                    let space = if place == 0 { "" } else { " " };
                    write!(f, "{space}{}", self.element(place, value))?;
                }
                f.write_str("]")
            }
            value => write!(f, "{value}"),
        }
    }
}
