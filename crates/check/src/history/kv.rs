//! Reads the logs of a key-value store that porcupine's tests use.
//!
//! ```text
//! {:process 3, :type :invoke, :f :append, :key "9", :value "x 3 0 y"}
//! {:process 3, :type :ok, :f :append, :key "9", :value "x 3 0 y"}
//! ```
//!
//! The lines are in the order of time, but have no times. The number of a line is used instead. In
//! these logs, a read of a key without a value returns `""`. An empty text is therefore read as no
//! value.

use std::io::BufRead;

use super::ledger::{Ledger, Step, each_line, malformed};
use super::names::{is_meant_as, misnamed};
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
        let found = parse(text).ok_or_else(|| invalid(line, text))?;
        let step = match (found.kind, found.f) {
            ("invoke", f) => {
                Step::Invoke(Words { f: f.to_owned(), key: Some(found.key), value: found.value })
            }
            ("ok", "get") => Step::Ok(found.value),
            ("ok", _) => Step::Ok(Value::Null),
            ("fail", _) => Step::Fail,
            ("info", _) => Step::Info,
            (kind, _) => return Err(malformed(line, ":invoke, :ok, :fail or :info", kind)),
        };
        ledger.add(line, found.process, Time::whole(line), step)
    })?;
    Ok(ledger.finish())
}

/// Makes the error for a line that cannot be parsed. It names a misspelled field, if there is one.
fn invalid(line: u64, text: &str) -> ReadError {
    let words = text.split(|it| is_space(it) || it == '{');
    let keywords: Vec<&str> = words.filter_map(|word| word.strip_prefix(':')).collect();
    for name in ["process", "type", "f", "key", "value"] {
        if !keywords.contains(&name)
            && let Some(found) = keywords.iter().find(|found| is_meant_as(found, name))
        {
            return misnamed(line, name, found);
        }
    }
    malformed(line, LINE, text)
}

struct Line<'a> {
    process: u64,
    kind: &'a str,
    f: &'a str,
    key: Value,
    value: Value,
}

/// Parses a line. In EDN, commas are spaces.
fn parse(text: &str) -> Option<Line<'_>> {
    let mut rest = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    let process = word(&mut rest, ":process")?.parse().ok()?;
    let kind = word(&mut rest, ":type")?.strip_prefix(':')?;
    let f = word(&mut rest, ":f")?.strip_prefix(':')?;
    let key = quoted(&mut rest, ":key")?;
    let mut after_word = rest;
    let value = if word(&mut after_word, ":value") == Some("nil") {
        rest = after_word;
        Value::Null
    } else {
        quoted(&mut rest, ":value")?
    };
    after_spaces(rest).is_empty().then_some(Line { process, kind, f, key, value })
}

/// Takes `name` and the word after it from `rest`, and returns the word.
fn word<'a>(rest: &mut &'a str, name: &str) -> Option<&'a str> {
    let text = after_spaces(after_spaces(rest).strip_prefix(name)?);
    let (word, after) = text.split_at(text.find(is_space).unwrap_or(text.len()));
    *rest = after;
    Some(word)
}

/// Takes `name` and the quoted text after it from `rest`, and returns the text.
fn quoted(rest: &mut &str, name: &str) -> Option<Value> {
    let text = after_spaces(after_spaces(rest).strip_prefix(name)?);
    let mut texts = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let found = texts.next()?.ok()?;
    *rest = &text[texts.byte_offset()..];
    Some(if found.is_empty() { Value::Null } else { Value::from(&*found) })
}

fn after_spaces(text: &str) -> &str {
    text.trim_start_matches(is_space)
}

fn is_space(letter: char) -> bool {
    letter.is_whitespace() || letter == ','
}

const LINE: &str = "{:process 1, :type :ok, :f :get, :key \"k\", :value \"v\"}";
