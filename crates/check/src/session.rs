//! Checks the four session guarantees: what a client can rely on, whichever copy answers it.
//!
//! ```text
//! session 1   write x -> version 3, read x -> version 2     does not see its own write
//! session 2   write x -> version 5, write y -> version 7
//! session 3   read y -> version 7, read x -> version 4      sees only the second write
//! ```
//!
//! A session is a process. Each operation returns the version of the key that it wrote or read.
//! Versions grow with each write, and are 0 before the first one. After an operation without a
//! reply, a client continues as a new process, and so in a new session.
//!
//! [`lines`](crate::history::lines) reads histories from JSON lines:
//!
//! ```text
//! {"process":0,"type":"invoke","f":"write","key":"x"}
//! {"process":0,"type":"ok","f":"write","key":"x","value":3}
//! {"process":0,"type":"invoke","f":"read","key":"x"}
//! {"process":0,"type":"ok","f":"read","key":"x","value":3}
//! ```
//!
//! Source: Terry and others, "Session guarantees for weakly consistent replicated data" (1994).

use std::collections::BTreeMap;
use std::fmt;

use super::report::Report;
use crate::history::{History, Value, Vocabulary, Words};

/// A checker of session guarantees.
///
/// # Examples
///
/// ```
/// use quorate_check::session::Sessions;
/// use quorate_check::history::lines;
///
/// let text = r#"
/// {"process":0,"type":"invoke","f":"write","key":"x"}
/// {"process":0,"type":"ok","f":"write","key":"x","value":3}
/// {"process":0,"type":"invoke","f":"read","key":"x"}
/// {"process":0,"type":"ok","f":"read","key":"x","value":2}"#;
/// let history = lines::read(&Sessions, text.as_bytes())?;
/// assert_eq!(Sessions.check(&history).to_string(), "read-your-writes");
/// # Ok::<(), quorate_check::history::ReadError>(())
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "there is nothing to configure")]
pub struct Sessions;

/// An operation of a session.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "tests construct these values")]
pub enum SessionOp {
    /// Writes to a key, and returns the version that the write created.
    Write {
        /// The key.
        key: Value,
    },
    /// Reads a key, and returns its version.
    Read {
        /// The key.
        key: Value,
    },
}

/// A guarantee that was broken.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum SessionFault {
    /// Two writes created the same version.
    SameVersion,
    /// A read does not see an earlier write of its session.
    ReadYourWrites,
    /// A read returned an older version than an earlier read of its session.
    MonotonicReads,
    /// Two writes of a session took effect in the wrong order, or another session saw only the
    /// second one.
    MonotonicWrites,
    /// A write took effect before a version that its session had read, or another session saw the
    /// write without that version.
    WritesFollowReads,
}

/// The operations of one session on one key, in their order.
///
/// The version of each access is the greatest one of this access and those before it, and `index`
/// is the operation that had this version.
#[derive(Debug, Default)]
struct Accesses {
    writes: Vec<Access>,
    reads: Vec<Access>,
}

#[derive(Clone, Copy, Debug)]
struct Access {
    /// The place in the session.
    place: usize,
    version: u64,
    /// The position of the operation in the history.
    index: usize,
}

/// The write that created a version.
#[derive(Clone, Copy, Debug)]
struct Creation {
    session: u64,
    /// The place in the session.
    place: usize,
    /// The position of the operation in the history.
    index: usize,
}

impl Sessions {
    /// Checks `history`. Takes O(n log n) time for n operations. Each read also takes one step
    /// for each session that accessed its key.
    #[must_use]
    pub fn check(&self, history: &History<SessionOp, u64>) -> Report<SessionFault> {
        let mut report = Report::new();
        let mut keys: BTreeMap<&Value, BTreeMap<u64, Accesses>> = BTreeMap::new();
        let mut places: BTreeMap<u64, usize> = BTreeMap::new();
        let mut creations: BTreeMap<(&Value, u64), Creation> = BTreeMap::new();
        for (index, span) in history.spans().iter().enumerate() {
            let Some(version) = span.outcome.returned().copied() else { continue };
            let place = places.entry(span.process).or_insert(0);
            *place += 1;
            let access = Access { place: *place, version, index };
            let key = span.operation.key();
            let accesses = keys.entry(key).or_default().entry(span.process).or_default();
            check_in_session(accesses, &span.operation, access, &mut report);
            if !matches!(span.operation, SessionOp::Write { .. }) {
                continue;
            }
            let creation = Creation { session: span.process, place: *place, index };
            if let Some(other) = creations.insert((key, version), creation) {
                let other = other.index;
                report.note(SessionFault::SameVersion, &[other, index], || {
                    format!("operations {other} and {index} both made version {version} of {key}")
                });
            }
        }
        check_between_sessions(history, &keys, &creations, &mut report);
        report
    }
}

/// Compares an access with the earlier ones of its session, and adds it to them.
fn check_in_session(
    accesses: &mut Accesses,
    operation: &SessionOp,
    access: Access,
    report: &mut Report<SessionFault>,
) {
    let Access { version, index, .. } = access;
    let last_write = accesses.writes.last().copied();
    let last_read = accesses.reads.last().copied();
    let key = operation.key();
    // A write creates a new version, which must be greater than the last one that was read.
    let (same_kind, cases) = match operation {
        SessionOp::Write { .. } => (
            &mut accesses.writes,
            [
                (SessionFault::MonotonicWrites, last_write, version),
                (SessionFault::WritesFollowReads, last_read, version.saturating_sub(1)),
            ],
        ),
        SessionOp::Read { .. } => (
            &mut accesses.reads,
            [
                (SessionFault::ReadYourWrites, last_write, version),
                (SessionFault::MonotonicReads, last_read, version),
            ],
        ),
    };
    for (fault, before, limit) in cases {
        if let Some(before) = before.filter(|before| limit < before.version) {
            let earlier = before.version;
            let first = before.index;
            report.note(fault, &[first, index], || {
                format!(
                    "operation {index} has version {version} of {key}, after {earlier} in \
                     operation {first}"
                )
            });
        }
    }
    let greatest = same_kind.last().copied().filter(|last| version < last.version);
    same_kind.push(Access { place: access.place, ..greatest.unwrap_or(access) });
}

/// Notes reads in sessions that saw a write of another session, but not what that session wrote or
/// read before it.
fn check_between_sessions(
    history: &History<SessionOp, u64>,
    keys: &BTreeMap<&Value, BTreeMap<u64, Accesses>>,
    creations: &BTreeMap<(&Value, u64), Creation>,
    report: &mut Report<SessionFault>,
) {
    // For each session: the last write that it saw of each other session.
    let mut seen: BTreeMap<u64, BTreeMap<u64, (usize, usize)>> = BTreeMap::new();
    for (index, span) in history.spans().iter().enumerate() {
        let (SessionOp::Read { key }, Some(version)) =
            (&span.operation, span.outcome.returned().copied())
        else {
            continue;
        };
        let seen = seen.entry(span.process).or_default();
        if let Some(creation) = creations.get(&(key, version))
            && creation.session != span.process
        {
            let write = (creation.place, creation.index);
            let last = seen.entry(creation.session).or_insert(write);
            *last = (*last).max(write);
        }
        for (other, accesses) in keys.get(key).into_iter().flatten() {
            let Some((place, write)) = seen.get(other).copied() else { continue };
            let before = |list: &[Access]| {
                let end = list.partition_point(|access| access.place < place);
                end.checked_sub(1).map(|last| list[last])
            };
            for (fault, access) in [
                (SessionFault::MonotonicWrites, before(&accesses.writes)),
                (SessionFault::WritesFollowReads, before(&accesses.reads)),
            ] {
                let Some(access) = access.filter(|access| version < access.version) else {
                    continue;
                };
                let first = access.index;
                let earlier = access.version;
                report.note(fault, &[first, write, index], || {
                    format!(
                        "operation {index} has version {version} of {key}, though its session saw \
                         operation {write}, before which operation {first} had version {earlier}"
                    )
                });
            }
        }
    }
}

impl SessionOp {
    /// Returns the key of the operation.
    #[must_use]
    pub const fn key(&self) -> &Value {
        match self {
            Self::Write { key } | Self::Read { key } => key,
        }
    }
}

impl Vocabulary for Sessions {
    type Operation = SessionOp;
    type Return = u64;

    fn operation(&self, words: Words) -> Result<SessionOp, &'static str> {
        let key = words.key.unwrap_or_default();
        match &*words.f {
            "write" => Ok(SessionOp::Write { key }),
            "read" => Ok(SessionOp::Read { key }),
            _ => Err("write or read"),
        }
    }

    fn returned(&self, _operation: &SessionOp, value: Value) -> Result<u64, &'static str> {
        match value {
            Value::Null => Ok(0),
            value => value.as_natural().ok_or("a version, 0 or more"),
        }
    }

    fn words(&self, operation: &SessionOp) -> Words {
        let f = match operation {
            SessionOp::Write { .. } => "write",
            SessionOp::Read { .. } => "read",
        };
        Words { key: Some(operation.key().clone()), ..Words::new(f, Value::Null) }
    }

    fn value(&self, _operation: &SessionOp, returned: &u64) -> Value {
        Value::Integer(i64::try_from(*returned).unwrap_or(i64::MAX))
    }
}

impl fmt::Display for SessionFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::SameVersion => "same-version",
            Self::ReadYourWrites => "read-your-writes",
            Self::MonotonicReads => "monotonic-reads",
            Self::MonotonicWrites => "monotonic-writes",
            Self::WritesFollowReads => "writes-follow-reads",
        })
    }
}
