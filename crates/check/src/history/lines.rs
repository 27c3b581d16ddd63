//! Reads and writes histories as JSON lines. Clients in any language can write this format.
//!
//! ```text
//! {"process":3,"op":17,"type":"invoke","f":"cas","key":"a","value":[1,2],"time":123}
//! {"process":3,"op":17,"type":"ok","f":"cas","key":"a","value":null,"time":456}
//! ```
//!
//! The type is `invoke`, `ok`, `fail` or `info`. `op`, `key`, `value` and `time` are optional.
//! Without `time`, the lines are in the order of time. A line that ends an operation needs only the
//! result as its `value`. If it has an `f` or an `op`, they must be those of the call. Other fields
//! are ignored, unless they [stand in for one of these](super#unknown-fields). Times
//! [may have a fraction](super#times-in-files).

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};

use serde::Deserialize;

use super::defaults::{Defaults, as_value};
use super::ledger::{Ledger, Step, malformed};
use super::names::{is_meant_as, misnamed};
use super::objects::{self, Object};
use super::time::Time;
use super::{History, Outcome, ReadError, Value, Vocabulary, Words};
use crate::wording;

/// Reads a history. Takes memory for the history and one line.
///
/// # Errors
///
/// The error of the first invalid line.
///
/// # Examples
///
/// ```
/// use quorate_check::models::Register;
/// use quorate_check::history::lines;
///
/// let text = r#"{"process":0,"type":"invoke","f":"write","value":1}
/// {"process":0,"type":"ok","f":"write","value":1}"#;
/// let history = lines::read(&Register, text.as_bytes())?;
/// assert_eq!(history.spans().len(), 1);
/// # Ok::<(), quorate_check::history::ReadError>(())
/// ```
pub fn read<V: Vocabulary>(
    vocabulary: &V,
    input: impl BufRead,
) -> Result<History<V::Operation, V::Return>, ReadError> {
    let mut reader = Reader::new(vocabulary);
    let mut calls: BTreeMap<u64, Called> = BTreeMap::new();
    objects::each(input, FIELDS, |object| {
        let line = reader.line(&object)?;
        let op: Option<u64> = object.optional("op")?;
        let f: Option<String> = object.optional("f")?;
        let key: Option<Value> = object.optional("key")?;
        if line.kind == Kind::Invoke {
            object.refuse_other_name("f")?;
            let Some(f) = f else { return Err(object.malformed("an `f`")) };
            let words = Words { f: f.clone(), key, value: line.value.clone() };
            refuse_other_key(vocabulary, &object, &words)?;
            calls.insert(line.process, Called { op, f });
            return reader.call(&object, &line, words);
        }
        let Some(called) = calls.remove(&line.process) else {
            return Err(ReadError::ReturnWithoutCall { line: object.line, process: line.process });
        };
        if let (Some(called), Some(op)) = (called.op, op)
            && called != op
        {
            return Err(malformed(object.line, "the `op` of the open call", &op.to_string()));
        }
        if let Some(returned) = f.filter(|it| *it != called.f) {
            let called = wording::visible(&called.f);
            let returned = wording::visible(&returned);
            return Err(ReadError::OtherReturn { line: object.line, called, returned });
        }
        reader.end(&object, line, &called.f)
    })?;
    reader.finish()
}

/// Writes a history. [`read`] makes an equal history from the output if the operations were
/// recorded in the order of time.
///
/// # Errors
///
/// The errors of `output`.
pub fn write<V: Vocabulary>(
    vocabulary: &V,
    history: &History<V::Operation, V::Return>,
    mut output: impl Write,
) -> io::Result<()> {
    for event in history.events() {
        let (kind, value) = kind_and_value(vocabulary, &event);
        let Words { f, key, .. } = vocabulary.words(&event.span.operation);
        let f = Value::from(f.as_str());
        let process = event.span.process;
        let op = event.index;
        let at = event.at.as_nanos();
        write!(output, "{{\"process\":{process},\"op\":{op},\"type\":\"{kind}\",\"f\":{f}")?;
        if let Some(key) = key {
            write!(output, ",\"key\":{key}")?;
        }
        writeln!(output, ",\"value\":{value},\"time\":{at}}}")?;
    }
    output.flush()
}

/// Returns the type and the value of the line for `event`.
pub(super) fn kind_and_value<V: Vocabulary>(
    vocabulary: &V,
    event: &super::Event<'_, V::Operation, V::Return>,
) -> (&'static str, Value) {
    let operation = &event.span.operation;
    let called = || vocabulary.words(operation).value;
    match &event.span.outcome {
        _ if !event.is_return => ("invoke", called()),
        Outcome::Ok { returned, .. } => ("ok", vocabulary.value(operation, returned)),
        Outcome::Fail { .. } => ("fail", called()),
        Outcome::Info { .. } => ("info", called()),
    }
}

/// The open call of a process.
struct Called {
    op: Option<u64>,
    f: String,
}

/// Returns an error if a call has its key under another name, and the operation has a key.
fn refuse_other_key<V: Vocabulary>(
    vocabulary: &V,
    object: &Object<'_>,
    words: &Words,
) -> Result<(), ReadError> {
    if words.key.is_some() {
        return Ok(());
    }
    for field in object.unknown().filter(|field| is_meant_as(&field.name, "key")) {
        let with_key = Words { key: Some(as_value(field)), ..words.clone() };
        if call_meaning(vocabulary, with_key) != call_meaning(vocabulary, words.clone()) {
            return Err(misnamed(object.line, "key", &field.name));
        }
    }
    Ok(())
}

/// Returns the parts of a call that `vocabulary` uses, or `None` if the call is invalid.
pub(super) fn call_meaning<V: Vocabulary>(vocabulary: &V, words: Words) -> Option<Words> {
    let operation = vocabulary.operation(words).ok()?;
    Some(vocabulary.words(&operation))
}

/// Returns the parts of a result that `vocabulary` uses, or `None` if the result is invalid.
pub(super) fn result_meaning<V: Vocabulary>(
    vocabulary: &V,
    operation: &V::Operation,
    value: Value,
) -> Option<Value> {
    let returned = vocabulary.returned(operation, value).ok()?;
    Some(vocabulary.value(operation, &returned))
}

/// The part of reading that this format shares with that of transactions.
pub(super) struct Reader<'a, V: Vocabulary> {
    vocabulary: &'a V,
    ledger: Ledger<'a, V>,
    values: Defaults,
    /// Whether the first line has a time.
    has_time: Option<bool>,
}

/// The fields that both formats have.
pub(super) struct Line {
    process: u64,
    pub(super) kind: Kind,
    pub(super) value: Value,
    time: Time,
}

#[derive(Clone, Copy, Deserialize, Eq, PartialEq)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
}

impl<'a, V: Vocabulary> Reader<'a, V> {
    pub(super) fn new(vocabulary: &'a V) -> Self {
        let ledger = Ledger::new(vocabulary);
        Self { vocabulary, ledger, values: Defaults::of("value"), has_time: None }
    }

    pub(super) fn line(&mut self, object: &Object<'_>) -> Result<Line, ReadError> {
        let process = object.required("process")?;
        let kind = object.required("type")?;
        let value = object.optional("value")?.unwrap_or_default();
        object.refuse_other_name("time")?;
        let time = object.optional_time("time")?;
        let is_timed = time.is_some();
        let expects_time = *self.has_time.get_or_insert(is_timed);
        if is_timed != expects_time {
            return Err(object.malformed("a `time` in every line or in none"));
        }
        Ok(Line { process, kind, value, time: time.unwrap_or_else(|| Time::whole(object.line)) })
    }

    /// Adds a line that calls an operation.
    pub(super) fn call(
        &mut self,
        object: &Object<'_>,
        line: &Line,
        words: Words,
    ) -> Result<(), ReadError> {
        let meaning = |value| call_meaning(self.vocabulary, Words { value, ..words.clone() });
        self.values.add(object, &format!("invoke {}", words.f), meaning)?;
        self.ledger.add(object.line, line.process, line.time, Step::Invoke(words))
    }

    /// Adds a line that ends an operation with the name `f`.
    pub(super) fn end(
        &mut self,
        object: &Object<'_>,
        line: Line,
        f: &str,
    ) -> Result<(), ReadError> {
        let step = match line.kind {
            Kind::Ok => {
                let operation = self.ledger.open(object.line, line.process)?;
                let meaning = |value| result_meaning(self.vocabulary, operation, value);
                self.values.add(object, f, meaning)?;
                Step::Ok(line.value)
            }
            Kind::Fail => Step::Fail,
            Kind::Info | Kind::Invoke => Step::Info,
        };
        self.ledger.add(object.line, line.process, line.time, step)
    }

    pub(super) fn finish(self) -> Result<History<V::Operation, V::Return>, ReadError> {
        self.values.finish()?;
        Ok(self.ledger.finish())
    }
}

pub(super) const FIELDS: &[&str] = &["process", "op", "type", "f", "key", "value", "time"];
