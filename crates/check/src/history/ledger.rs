//! The rules that histories in files of all formats must follow, and the errors of the readers.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read as _};

use quorate_core::Instant;

use super::time::{Time, Unit};
use super::{History, Outcome, Value, Vocabulary, Words};
use crate::wording;

/// The reason why a file is not a history. Lines are counted from 1.
///
/// A reader returns nothing of such a file, because a checker needs the complete history.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// A line does not have the expected format. Correct the line, or choose another format.
    #[error("line {line}: expected {expected}, found {found}")]
    Malformed {
        /// The number of the line.
        line: u64,
        /// The expected text.
        expected: &'static str,
        /// The text that was found, shortened to 120 characters.
        found: String,
    },
    /// A line is not JSON, or does not have the fields of the format. Correct the line, or choose
    /// another format.
    #[error("line {line}: expected a JSON object with the fields of the format: {reason}")]
    Json {
        /// The number of the line.
        line: u64,
        /// The message of the parser.
        reason: String,
    },
    /// An operation returns under the name of another one. Lines are missing, or two files were
    /// mixed.
    #[error("line {line}: expected a return of `{called}`, found one of `{returned}`")]
    OtherReturn {
        /// The number of the line.
        line: u64,
        /// The name of the operation that was called.
        called: String,
        /// The name of the operation in this line.
        returned: String,
    },
    /// An operation returns that its process has not called. Lines are missing, or two files were
    /// mixed.
    #[error("line {line}: expected a call of process {process} before its return")]
    ReturnWithoutCall {
        /// The number of the line.
        line: u64,
        /// The number of the process.
        process: u64,
    },
    /// A process calls an operation before its last one returned. Give each client its own process.
    #[error(
        "line {line}: expected process {process} to wait until its call of line {open} returns"
    )]
    TwoCalls {
        /// The number of the line.
        line: u64,
        /// The number of the process.
        process: u64,
        /// The line of the call that has not returned.
        open: u64,
    },
    /// A process calls an operation after one with an unknown outcome. That one may still take
    /// effect, so the client must continue as a new process.
    #[error(
        "line {line}: expected a new process after the `info` of line {info}, found process \
         {process}"
    )]
    UsedAfterInfo {
        /// The number of the line.
        line: u64,
        /// The number of the process.
        process: u64,
        /// The line of the `info`.
        info: u64,
    },
    /// A time is before that of an earlier event. All times must be of one clock. Times with a
    /// fraction are reported as [`Malformed`](Self::Malformed).
    #[error("line {line}: expected a time not before {latest}, found {time}")]
    TimeGoesBack {
        /// The number of the line.
        line: u64,
        /// The time in the line.
        time: u64,
        /// The time of the earlier event.
        latest: u64,
    },
    /// A line is longer than [`MAX_LINE_BYTES`].
    #[error("line {line}: expected at most {MAX_LINE_BYTES} bytes")]
    LineTooLong {
        /// The number of the line.
        line: u64,
    },
    /// Reading failed.
    #[error("line {line} cannot be read")]
    Io {
        /// The number of the line.
        line: u64,
        /// The error of the input.
        source: io::Error,
    },
    /// A line has an unknown field that stands in for one of the format. Rename the field, or
    /// remove it if it means something else.
    #[error(
        "line {line}: expected the field `{expected}`, found `{found}`; rename it, or remove it if \
         it means something else"
    )]
    MisnamedField {
        /// The number of the line.
        line: u64,
        /// The name of the field in the format.
        expected: &'static str,
        /// The name in the line, shortened to 120 characters.
        found: String,
    },
}

/// The content of a line: the call of an operation, or how it ended.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Step {
    Invoke(Words),
    Ok(Value),
    Fail,
    Info,
}

/// A line that has an operation from its call to its end.
pub(super) struct Complete {
    pub(super) process: u64,
    pub(super) start: Time,
    pub(super) end: Time,
    pub(super) words: Words,
    pub(super) step: Step,
}

/// A history under construction.
pub(super) struct Ledger<'a, V: Vocabulary> {
    vocabulary: &'a V,
    /// The operations. Their times are set by `finish`, when the unit is known.
    history: History<V::Operation, V::Return>,
    /// The times of each operation.
    times: Vec<Times>,
    unit: Unit,
    processes: BTreeMap<u64, Status>,
    /// The latest time so far.
    latest: Time,
}

/// The times of an operation, as they are in the file.
struct Times {
    called: Time,
    /// The time of the call, until the operation ends.
    ended: Time,
}

/// The state of a process.
#[derive(Clone, Copy, Debug)]
enum Status {
    Idle { since: Time },
    Waiting { index: usize, line: u64 },
    AfterInfo { line: u64 },
}

impl<'a, V: Vocabulary> Ledger<'a, V> {
    pub(super) fn new(vocabulary: &'a V) -> Self {
        Self {
            vocabulary,
            history: History::new(),
            times: Vec::new(),
            unit: Unit::default(),
            processes: BTreeMap::new(),
            latest: Time::default(),
        }
    }

    /// Adds a line of a file whose lines are in the order of time.
    pub(super) fn add(
        &mut self,
        line: u64,
        process: u64,
        time: Time,
        step: Step,
    ) -> Result<(), ReadError> {
        check_order(line, self.latest, time)?;
        self.latest = time;
        self.unit.add(time);
        let at = Instant::from_nanos(0);
        let mut status = Status::Idle { since: time };
        let (index, outcome) = match step {
            Step::Invoke(words) => return self.invoke(line, process, time, &words),
            Step::Ok(value) => {
                let index = self.open_index(line, process)?;
                (index, Outcome::Ok { at, returned: self.returned(line, index, &value)? })
            }
            Step::Fail => (self.open_index(line, process)?, Outcome::Fail { at }),
            Step::Info => {
                status = Status::AfterInfo { line };
                (self.open_index(line, process)?, Outcome::Info { at: Some(at) })
            }
        };
        self.history.spans[index].outcome = outcome;
        self.times[index].ended = time;
        self.processes.insert(process, status);
        Ok(())
    }

    /// Adds a line of a file with complete operations. Only those of the same process must be in
    /// order.
    pub(super) fn add_complete(&mut self, line: u64, operation: Complete) -> Result<(), ReadError> {
        let Complete { process, start, end, words, step } = operation;
        check_order(line, start, end)?;
        if let Some(Status::Idle { since }) = self.processes.get(&process) {
            check_order(line, *since, start)?;
        }
        // Only operations of the same process must be in order, so `add` must accept this time.
        self.latest = start;
        self.add(line, process, start, Step::Invoke(words))?;
        self.add(line, process, end, step)
    }

    /// Returns the history. The outcome of operations that have not ended remains unknown.
    pub(super) fn finish(mut self) -> History<V::Operation, V::Return> {
        for (span, times) in self.history.spans.iter_mut().zip(self.times) {
            span.called = self.unit.instant(times.called);
            if let Outcome::Ok { at, .. } | Outcome::Fail { at } | Outcome::Info { at: Some(at) } =
                &mut span.outcome
            {
                *at = self.unit.instant(times.ended);
            }
        }
        self.history
    }

    /// Returns the operation that `process` has called and that has not ended.
    pub(super) fn open(&self, line: u64, process: u64) -> Result<&V::Operation, ReadError> {
        Ok(&self.history.spans[self.open_index(line, process)?].operation)
    }

    fn invoke(
        &mut self,
        line: u64,
        process: u64,
        time: Time,
        words: &Words,
    ) -> Result<(), ReadError> {
        match self.processes.get(&process) {
            Some(Status::Waiting { line: open, .. }) => {
                return Err(ReadError::TwoCalls { line, process, open: *open });
            }
            Some(Status::AfterInfo { line: info }) => {
                return Err(ReadError::UsedAfterInfo { line, process, info: *info });
            }
            Some(Status::Idle { .. }) | None => {}
        }
        let text = || format!("{} {}", words.f, words.value);
        let operation = self.vocabulary.operation(words.clone());
        let operation = operation.map_err(|expected| malformed(line, expected, &text()))?;
        let index = self.history.push(process, Instant::from_nanos(0), operation);
        self.times.push(Times { called: time, ended: time });
        self.processes.insert(process, Status::Waiting { index, line });
        Ok(())
    }

    fn returned(&self, line: u64, index: usize, value: &Value) -> Result<V::Return, ReadError> {
        let operation = &self.history.spans[index].operation;
        let returned = self.vocabulary.returned(operation, value.clone());
        returned.map_err(|expected| malformed(line, expected, &format!("{value} as `value`")))
    }

    fn open_index(&self, line: u64, process: u64) -> Result<usize, ReadError> {
        match self.processes.get(&process) {
            Some(Status::Waiting { index, .. }) => Ok(*index),
            _ => Err(ReadError::ReturnWithoutCall { line, process }),
        }
    }
}

/// Returns an error if `time` is before `latest`.
fn check_order(line: u64, latest: Time, time: Time) -> Result<(), ReadError> {
    if !time.is_before(latest) {
        return Ok(());
    }
    match (time.as_whole(), latest.as_whole()) {
        (Some(time), Some(latest)) => Err(ReadError::TimeGoesBack { line, time, latest }),
        _ => Err(malformed(line, "times in their order", &format!("{time} after {latest}"))),
    }
}

/// Makes the error for a line that does not have the expected format.
pub(super) fn malformed(line: u64, expected: &'static str, found: &str) -> ReadError {
    let found = if found.is_empty() { "nothing" } else { found };
    ReadError::Malformed { line, expected, found: wording::excerpt(found) }
}

/// Calls `each` with the number and the content of each line that is not blank. The content does
/// not include a byte-order mark at the start of the file, or carriage returns at the end of lines.
pub(super) fn each_line(
    input: impl BufRead,
    mut each: impl FnMut(u64, &str) -> Result<(), ReadError>,
) -> Result<(), ReadError> {
    let mut input = wording::as_utf8(input);
    let mut bytes = Vec::new();
    for line in 1.. {
        bytes.clear();
        let mut limited = (&mut input).take(MAX_LINE_BYTES + 1);
        let count = limited.read_until(b'\n', &mut bytes);
        if count.map_err(|source| ReadError::Io { line, source })? == 0 {
            break;
        }
        let content = bytes.strip_suffix(b"\n").unwrap_or(&bytes);
        let content = content.strip_suffix(b"\r").unwrap_or(content);
        // The reader of Jepsen's logs would skip such a line, and then pass an empty history.
        if content.contains(&0) {
            return Err(malformed(line, "UTF-8", "zero bytes, as in UTF-16"));
        }
        if MAX_LINE_BYTES < content.len() as u64 {
            return Err(ReadError::LineTooLong { line });
        }
        let text = std::str::from_utf8(content)
            .map_err(|_| malformed(line, "UTF-8", &String::from_utf8_lossy(content)))?;
        if !text.trim().is_empty() {
            each(line, text)?;
        }
    }
    Ok(())
}

/// The length of the longest line that is read, in bytes without the line end. Lines of histories
/// have a few hundred bytes. The limit keeps a file without line ends from filling the memory.
pub const MAX_LINE_BYTES: u64 = 1 << 20;
