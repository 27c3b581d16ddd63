//! Reads the logs that Jepsen's tests of a register write.
//!
//! ```text
//! INFO  jepsen.util - 2    :invoke    :cas    [2 4]
//! INFO  jepsen.util - 2    :info      :cas    :timed-out
//! ```
//!
//! Columns are separated by any number of spaces or tabs. The lines are in the order of time, but
//! have no times. The number of a line is used instead. Lines of the nemesis and lines that are not
//! from `jepsen.util` are skipped. `:fail :cas` means that the register held another value. This
//! says more than that the `cas` had no effect, so it is read as a `cas` that returned `false`.

use std::io::BufRead;

use super::ledger::{Ledger, Step, each_line, malformed};
use super::time::Time;
use super::{History, ReadError, Value, Vocabulary, Words};

/// Reads a history. Takes memory for the history and one line.
///
/// # Errors
///
/// The error of the first invalid line.
pub fn read<V: Vocabulary>(
    vocabulary: &V,
    input: impl BufRead,
) -> Result<History<V::Operation, V::Return>, ReadError> {
    let mut ledger = Ledger::new(vocabulary);
    each_line(input, |line, text| {
        // A thread may have the same name as the logger.
        let mut parts =
            text.match_indices("jepsen.util").map(|(at, name)| &text[at + name.len()..]);
        let rest = parts.find_map(|part| part.trim_start().strip_prefix('-'));
        let Some(mut rest) = rest else { return Ok(()) };
        let mut next = || {
            let (word, after) = split_word(rest);
            rest = after;
            word
        };
        let process = next();
        let kind = next();
        let f = next();
        let value = rest.trim();
        if process == ":nemesis" {
            return Ok(());
        }
        let process = process.parse().map_err(|_| malformed(line, "a process", process))?;
        let f = f.strip_prefix(':').ok_or_else(|| malformed(line, "an :operation", f))?;
        let parsed = || parse(value).ok_or_else(|| malformed(line, VALUE, value));
        let step = match (kind, f) {
            (":invoke", _) => Step::Invoke(Words { f: f.to_owned(), key: None, value: parsed()? }),
            (":ok", "read") => Step::Ok(parsed()?),
            (":ok", _) => Step::Ok(Value::Null),
            (":fail", "cas") => Step::Ok(Value::Bool(false)),
            (":fail", _) => Step::Fail,
            (":info", _) => Step::Info,
            _ => return Err(malformed(line, ":invoke, :ok, :fail or :info", kind)),
        };
        ledger.add(line, process, Time::whole(line), step)
    })?;
    Ok(ledger.finish())
}

/// Returns the first word of `text`, and the text after it.
fn split_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_once(char::is_whitespace).unwrap_or((text, ""))
}

/// Parses `nil`, a number, or numbers in brackets.
fn parse(value: &str) -> Option<Value> {
    if value == "nil" {
        return Some(Value::Null);
    }
    if let Some(inner) = value.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        let values: Option<Vec<Value>> = inner.split_whitespace().map(number).collect();
        return values.map(Value::list);
    }
    number(value)
}

fn number(text: &str) -> Option<Value> {
    text.parse().ok().map(Value::Integer)
}

const VALUE: &str = "nil, a number or [old new]";
