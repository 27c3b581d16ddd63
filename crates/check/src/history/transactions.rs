//! Reads transactions from JSON lines. The format is that of [`lines`](super::lines), but without
//! names of operations, because transactions are the only ones.
//!
//! ```text
//! {"process":0,"type":"invoke","value":[["append","x",1],["r","y",null]],"time":1}
//! {"process":0,"type":"ok","value":[["append","x",1],["r","y",[3,4]]],"time":2}
//! ```
//!
//! The type is `invoke`, `ok`, `fail` or `info`. An `ok` repeats the operations of its call, with
//! the result of each read. `null` stands for an empty list, and for a register without a value.
//! `time` is optional: without it, the lines are in the order of time. Other fields are ignored
//! as in [`lines`](super::lines), so the output of [`lines::write`](super::lines::write) can be
//! read too.

use std::io::BufRead;

use super::lines::{FIELDS, Kind, Reader};
use super::{History, ReadError, Vocabulary, Words, objects};

/// Reads a history. Takes memory for the history and one line.
///
/// # Errors
///
/// The error of the first invalid line.
///
/// # Examples
///
/// ```
/// use quorate_check::transactions::ListAppend;
/// use quorate_check::history::transactions;
///
/// let text = r#"{"process":0,"type":"invoke","value":[["append","x",1]]}
/// {"process":0,"type":"info","value":[["append","x",1]]}"#;
/// let history = transactions::read(&ListAppend, text.as_bytes())?;
/// assert_eq!(history.spans().len(), 1);
/// # Ok::<(), quorate_check::history::ReadError>(())
/// ```
pub fn read<V: Vocabulary>(
    vocabulary: &V,
    input: impl BufRead,
) -> Result<History<V::Operation, V::Return>, ReadError> {
    let mut reader = Reader::new(vocabulary);
    objects::each(input, FIELDS, |object| {
        let line = reader.line(&object)?;
        if line.kind == Kind::Invoke {
            reader.call(&object, &line, Words::new("txn", line.value.clone()))
        } else {
            reader.end(&object, line, "txn")
        }
    })?;
    reader.finish()
}
