//! Reads the histories that `kv load --history` writes, an example program of the repository: each
//! line has an operation from its call to its end.
//!
//! ```text
//! {"client":1,"op":"cas","key":"k","value":["a","b"],"start_ns":12,"end_ns":34,"outcome":"ok"}
//! ```
//!
//! The value is the one that was written or, for a `get`, the one that was read. The outcome is
//! `ok`, `fail` or `unknown`. An operation with `fail` never takes effect; this includes a `cas`
//! that found another value. The lines of one client are in the order of time. Those of different
//! clients may be in any order.

use std::io::BufRead;

use serde::Deserialize;

use super::defaults::Defaults;
use super::ledger::{Complete, Ledger, Step};
use super::lines::{call_meaning, result_meaning};
use super::{History, ReadError, Value, Vocabulary, Words, objects};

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
    let mut values = Defaults::of("value");
    objects::each(input, FIELDS, |object| {
        let process = object.required("client")?;
        let f: String = object.required("op")?;
        let key = object.required("key")?;
        let value = object.optional("value")?.unwrap_or_default();
        let start = object.required_time("start_ns")?;
        let end = object.required_time("end_ns")?;
        let outcome = object.required("outcome")?;
        let is_read = matches!(&*f, "get" | "read");
        let (called, found) = if is_read { (Value::Null, value) } else { (value, Value::Null) };
        let words = Words { f, key: Some(key), value: called };
        let step = match outcome {
            End::Ok => Step::Ok(found),
            End::Fail => Step::Fail,
            End::Unknown => Step::Info,
        };
        if !is_read {
            let meaning = |value| call_meaning(vocabulary, Words { value, ..words.clone() });
            values.add(&object, &words.f, meaning)?;
        } else if let (End::Ok, Ok(read)) = (outcome, vocabulary.operation(words.clone())) {
            values.add(&object, &words.f, |value| result_meaning(vocabulary, &read, value))?;
        }
        ledger.add_complete(object.line, Complete { process, start, end, words, step })
    })?;
    values.finish()?;
    Ok(ledger.finish())
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum End {
    Ok,
    Fail,
    Unknown,
}

const FIELDS: &[&str] = &["client", "op", "key", "value", "start_ns", "end_ns", "outcome"];
