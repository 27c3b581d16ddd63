//! Checks logs of messages, as brokers such as Kafka keep them: each acknowledged message can be
//! read, once and in order.
//!
//! ```text
//! offset     0   1   2   3   4
//! message    a   b       d   e        2 is a gap: an offset may be unused
//! poll       |-----| |-------|        returns a, b, then d, e; without d, it would skip one
//! ```
//!
//! A `send` returns the offset of its message. A `poll` returns messages with their offsets, for
//! each log. Each poll of a process continues where the last one ended, until the process assigns
//! logs to itself again. A `commit` stores how far a process came, and `committed` returns this. A
//! message must not be sent to a log twice.
//!
//! [`lines`](crate::history::lines) reads histories from JSON lines. The key is the log:
//!
//! ```text
//! {"process":0,"type":"invoke","f":"send","key":"a","value":7}
//! {"process":0,"type":"ok","f":"send","key":"a","value":0}                       its offset
//! {"process":1,"type":"invoke","f":"assign","value":["a","b"]}
//! {"process":1,"type":"ok","f":"assign"}
//! {"process":1,"type":"invoke","f":"poll"}
//! {"process":1,"type":"ok","f":"poll","value":[["a",[[0,7],[1,8]]],["b",[]]]}    offset, message
//! {"process":1,"type":"invoke","f":"commit","value":[["a",1]]}
//! {"process":1,"type":"ok","f":"commit"}
//! {"process":1,"type":"invoke","f":"committed","value":["a"]}
//! {"process":1,"type":"ok","f":"committed","value":[["a",1]]}
//! ```
//!
//! Source: Kingsbury, "Redpanda 21.10.1" (2022), for the kinds of faults.

mod commits;
mod polls;
mod vocabulary;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::report::Report;
use crate::history::{History, Outcome, Value};

/// A checker of logs.
///
/// # Examples
///
/// ```
/// use quorate_check::log::Logs;
/// use quorate_check::history::lines;
///
/// let text = r#"
/// {"process":0,"type":"invoke","f":"send","key":"a","value":7}
/// {"process":0,"type":"ok","f":"send","key":"a","value":0}
/// {"process":0,"type":"invoke","f":"send","key":"a","value":8}
/// {"process":0,"type":"ok","f":"send","key":"a","value":1}
/// {"process":1,"type":"invoke","f":"poll"}
/// {"process":1,"type":"ok","f":"poll","value":[["a",[[1,8]]]]}"#;
/// let history = lines::read(&Logs::default(), text.as_bytes())?;
/// assert_eq!(Logs::default().check(&history)?.to_string(), "lost");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
#[doc(alias = "kafka")]
pub struct Logs {
    /// Whether the clients polled all logs to their ends. An acknowledged message that was never
    /// polled is then always a fault. Otherwise, it is one only if a later message was polled.
    pub is_read_to_the_end: bool,
}

/// An operation on logs.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum LogOp {
    /// Appends a message, which must not be sent to this log again.
    Send {
        /// The log.
        log: Value,
        /// The message.
        message: Value,
    },
    /// Reads the next messages of each assigned log.
    Poll,
    /// Assigns these logs to the process, instead of those before. The broker decides where the
    /// next polls start.
    Assign(Vec<Value>),
    /// Stores that all messages up to these offsets were processed.
    Commit(Vec<(Value, u64)>),
    /// Reads the committed offsets of these logs.
    Committed(Vec<Value>),
}

/// The result of an operation on logs.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum LogReturn {
    /// The logs were assigned, or the offsets committed.
    Done,
    /// The offset of the message that was sent.
    Offset(u64),
    /// The messages of each log, with their offsets.
    Messages(Vec<Polled>),
    /// The committed offset of each log that has one.
    Offsets(Vec<(Value, u64)>),
}

/// A log, and the messages that were polled from it, with their offsets.
pub type Polled = (Value, Vec<(u64, Value)>);

/// A fault of a log.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum LogFault {
    /// An acknowledged message was never polled, although a later one was.
    Lost,
    /// An acknowledged message was never polled, and neither was a later one. Only found with
    /// [`Logs::is_read_to_the_end`].
    Unseen,
    /// A message has two offsets.
    Duplicate,
    /// An offset has two messages.
    TwoMessages,
    /// A polled message was never sent, or its send failed.
    Invented,
    /// The offsets of messages that a process sent to a log do not increase.
    SendOutOfOrder,
    /// The offsets within a poll do not increase.
    PollOutOfOrder,
    /// A poll skips a message between two others.
    PollSkips,
    /// A poll starts at or before the last offset of the previous poll of its process.
    PollGoesBack,
    /// A message between two polls of a process is skipped.
    PollsSkip,
    /// The first poll after an assignment skips messages that were not committed.
    ResumeSkips,
    /// After a commit, a log has no committed offset, or an older one.
    CommitLost,
    /// A committed offset was never committed by a client.
    CommitInvented,
}

/// A message was sent to a log twice, so the checker cannot know whether it appears too often.
/// Nothing was checked. Give each message a value of its own.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error(
    "expected each message to be sent once to a log, found {message} of {log} in operations \
     {first} and {second}"
)]
#[non_exhaustive]
pub struct SentTwice {
    /// The log.
    pub log: Value,
    /// The message.
    pub message: Value,
    /// The first operation that sent it, as a position in the history.
    pub first: usize,
    /// The second operation that sent it.
    pub second: usize,
}

/// A history of operations on logs.
pub type LogHistory = History<LogOp, LogReturn>;

/// The known content of a log.
#[derive(Debug, Default)]
struct Log<'a> {
    sends: BTreeMap<&'a Value, Sent>,
    /// The message at each offset, and the first operation that returned it.
    messages: BTreeMap<u64, (&'a Value, usize)>,
    /// The offset of each message, and the first operation that returned it.
    offsets: BTreeMap<&'a Value, (u64, usize)>,
    polled: BTreeSet<&'a Value>,
    /// The highest offset that was polled.
    last_polled: Option<u64>,
}

/// The operation that sent a message.
#[derive(Clone, Copy, Debug)]
struct Sent {
    index: usize,
    failed: bool,
    offset: Option<u64>,
}

/// The known content of each log.
type Known<'a> = BTreeMap<&'a Value, Log<'a>>;

/// A message and its offset, as the operation `index` returned them.
#[derive(Clone, Copy, Debug)]
struct Located<'a> {
    offset: u64,
    message: &'a Value,
    index: usize,
}

impl Logs {
    /// Checks `history`. Takes O(n log n) time for n messages that were sent and polled.
    ///
    /// # Errors
    ///
    /// [`SentTwice`] if a message was sent to a log twice.
    pub fn check(&self, history: &LogHistory) -> Result<Report<LogFault>, SentTwice> {
        let mut report = Report::new();
        let mut known = sends(history)?;
        collect(history, &mut known, &mut report);
        for (name, log) in &known {
            self.note_unread(name, log, &mut report);
        }
        polls::check(history, &known, &mut report);
        commits::check(history, &mut report);
        Ok(report)
    }

    /// Notes acknowledged messages that were never polled.
    fn note_unread(self, name: &Value, log: &Log<'_>, report: &mut Report<LogFault>) {
        for (message, sent) in &log.sends {
            let Some(offset) = sent.offset else { continue };
            if log.polled.contains(message) {
                continue;
            }
            let at = sent.index;
            if log.last_polled.is_some_and(|last| offset < last) {
                report.note(LogFault::Lost, &[at], || {
                    format!(
                        "nobody polled {message}, which operation {at} sent to {name} at offset \
                         {offset}"
                    )
                });
            } else if self.is_read_to_the_end {
                report.note(LogFault::Unseen, &[at], || {
                    format!(
                        "nobody polled {message}, which operation {at} sent to {name} at offset \
                         {offset}, after the last polled message"
                    )
                });
            }
        }
    }
}

/// Returns the messages that were sent to each log.
fn sends(history: &LogHistory) -> Result<Known<'_>, SentTwice> {
    let mut known: Known<'_> = BTreeMap::new();
    for (index, span) in history.spans().iter().enumerate() {
        let LogOp::Send { log, message } = &span.operation else { continue };
        let offset = match span.outcome.returned() {
            Some(LogReturn::Offset(offset)) => Some(*offset),
            _ => None,
        };
        let failed = matches!(span.outcome, Outcome::Fail { .. });
        let sent = Sent { index, failed, offset };
        if let Some(before) = known.entry(log).or_default().sends.insert(message, sent) {
            return Err(SentTwice {
                log: log.clone(),
                message: message.clone(),
                first: before.index,
                second: index,
            });
        }
    }
    Ok(known)
}

/// Adds the messages and offsets that operations returned to `known`, and notes contradictions.
fn collect<'a>(history: &'a LogHistory, known: &mut Known<'a>, report: &mut Report<LogFault>) {
    let mut last_sent: BTreeMap<(u64, &Value), (u64, usize)> = BTreeMap::new();
    for (index, span) in history.spans().iter().enumerate() {
        match (&span.operation, span.outcome.returned()) {
            (LogOp::Send { log: name, message }, Some(LogReturn::Offset(offset))) => {
                let log = known.entry(name).or_default();
                log.locate(name, Located { offset: *offset, message, index }, report);
                let last = last_sent.insert((span.process, name), (*offset, index));
                if let Some((before, first)) = last.filter(|(before, _)| offset <= before) {
                    report.note(LogFault::SendOutOfOrder, &[first, index], || {
                        format!(
                            "operation {index} got offset {offset} in {name}, but operation \
                             {first} of the same process already had offset {before}"
                        )
                    });
                }
            }
            (LogOp::Poll, Some(LogReturn::Messages(logs))) => {
                for (name, messages) in logs {
                    let log = known.entry(name).or_default();
                    for (offset, message) in messages {
                        let located = Located { offset: *offset, message, index };
                        log.locate(name, located, report);
                        log.note_polled(name, located, report);
                    }
                }
            }
            _ => {}
        }
    }
}

impl<'a> Log<'a> {
    /// Adds a message and its offset, and notes contradictions with earlier ones.
    fn locate(&mut self, name: &Value, located: Located<'a>, report: &mut Report<LogFault>) {
        let Located { offset, message, index } = located;
        let (other, first) = *self.messages.entry(offset).or_insert((message, index));
        if other != message {
            report.note(LogFault::TwoMessages, &[first, index], || {
                format!(
                    "{name} has {other} at offset {offset} in operation {first}, and {message} in \
                     operation {index}"
                )
            });
        }
        let (before, first) = *self.offsets.entry(message).or_insert((offset, index));
        if before != offset {
            report.note(LogFault::Duplicate, &[first, index], || {
                format!(
                    "{name} has {message} at offset {before} in operation {first}, and at offset \
                     {offset} in operation {index}"
                )
            });
        }
    }

    /// Records that a message was polled, and notes if it was not sent.
    fn note_polled(&mut self, name: &Value, located: Located<'a>, report: &mut Report<LogFault>) {
        let Located { offset, message, index } = located;
        self.polled.insert(message);
        self.last_polled = self.last_polled.max(Some(offset));
        match self.sends.get(message) {
            None => report.note(LogFault::Invented, &[index], || {
                format!("operation {index} polled {message} of {name}, which nobody sent")
            }),
            Some(sent) if sent.failed => {
                report.note(LogFault::Invented, &[sent.index, index], || {
                    format!(
                        "operation {index} polled {message} of {name}, which operation {} failed \
                         to send",
                        sent.index
                    )
                });
            }
            Some(_) => {}
        }
    }
}

impl fmt::Display for LogFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lost => "lost",
            Self::Unseen => "unseen",
            Self::Duplicate => "duplicate",
            Self::TwoMessages => "two-messages",
            Self::Invented => "invented",
            Self::SendOutOfOrder => "send-out-of-order",
            Self::PollOutOfOrder => "poll-out-of-order",
            Self::PollSkips => "poll-skips",
            Self::PollGoesBack => "poll-goes-back",
            Self::PollsSkip => "polls-skip",
            Self::ResumeSkips => "resume-skips",
            Self::CommitLost => "commit-lost",
            Self::CommitInvented => "commit-invented",
        })
    }
}
