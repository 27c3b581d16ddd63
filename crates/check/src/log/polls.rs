//! Checks that the polls of a process continue in order, and skip no message.

use std::collections::BTreeMap;

use quorate_core::Instant;

use super::{Known, Log, LogFault, LogHistory, LogOp, LogReturn};
use crate::history::{Outcome, Value};
use crate::report::Report;

/// The position of a process in a log.
#[derive(Clone, Copy, Debug)]
enum Position {
    /// The operation `index` polled messages up to the offset `last`.
    Polled { last: u64, index: usize },
    /// The operation `index` assigned the log, and no message was polled since.
    Assigned { index: usize },
}

/// Notes polls that go back, or that skip messages that are known to be in a log.
pub(super) fn check(history: &LogHistory, known: &Known<'_>, report: &mut Report<LogFault>) {
    let commits = commits(history);
    let mut positions: BTreeMap<u64, BTreeMap<&Value, Position>> = BTreeMap::new();
    for (index, span) in history.spans().iter().enumerate() {
        let position = positions.entry(span.process).or_default();
        match (&span.operation, &span.outcome) {
            (LogOp::Assign(names), Outcome::Ok { .. }) => {
                position.clear();
                let assigned = Position::Assigned { index };
                position.extend(names.iter().map(|name| (name, assigned)));
            }
            (LogOp::Poll, Outcome::Ok { at, returned: LogReturn::Messages(logs) }) => {
                for (name, messages) in logs {
                    let (Some(log), Some((first, _)), Some((last, _))) =
                        (known.get(name), messages.first(), messages.last())
                    else {
                        continue;
                    };
                    note_within_poll(name, log, messages, index, report);
                    let start = PollStart { name, log, first: *first, index };
                    match position.insert(name, Position::Polled { last: *last, index }) {
                        Some(Position::Polled { last, index }) => {
                            start.check_after_poll(last, index, report);
                        }
                        Some(Position::Assigned { index }) => {
                            let committed = committed_until(&commits, name, *at);
                            start.check_after_assignment(committed, index, report);
                        }
                        None => {}
                    }
                }
            }
            _ => {}
        }
    }
}

/// The first offset of a poll, which is compared with the former position of the process.
struct PollStart<'a> {
    name: &'a Value,
    log: &'a Log<'a>,
    first: u64,
    index: usize,
}

impl PollStart<'_> {
    fn check_after_poll(&self, end: u64, before: usize, report: &mut Report<LogFault>) {
        let Self { name, first, index, .. } = self;
        if *first <= end {
            report.note(LogFault::PollGoesBack, &[before, *index], || {
                format!(
                    "operation {index} polled {name} from {first}, after {end} in operation \
                     {before}"
                )
            });
        } else if let Some((offset, message)) = skipped(self.log, end, *first) {
            report.note(LogFault::PollsSkip, &[before, *index], || {
                format!(
                    "operation {index} polled {name} from offset {first}, after offset {end} in \
                     operation {before}: {message} at offset {offset} is between"
                )
            });
        }
    }

    fn check_after_assignment(
        &self,
        committed: Option<u64>,
        assign: usize,
        report: &mut Report<LogFault>,
    ) {
        let Self { name, first, index, .. } = self;
        let Some(committed) = committed.filter(|committed| committed < first) else { return };
        if let Some((offset, message)) = skipped(self.log, committed, *first) {
            report.note(LogFault::ResumeSkips, &[assign, *index], || {
                format!(
                    "operation {index} polled {name} from {first}, but no more than {committed} \
                     was committed: {message} at {offset} is between"
                )
            });
        }
    }
}

/// Notes offsets within a poll that do not increase, or that skip messages.
fn note_within_poll(
    name: &Value,
    log: &Log<'_>,
    messages: &[(u64, Value)],
    index: usize,
    report: &mut Report<LogFault>,
) {
    for pair in messages.windows(2) {
        let one = pair[0].0;
        let two = pair[1].0;
        if two <= one {
            report.note(LogFault::PollOutOfOrder, &[index], || {
                format!("operation {index} polled {name} at {one}, then at {two}")
            });
        } else if let Some((offset, message)) = skipped(log, one, two) {
            report.note(LogFault::PollSkips, &[index], || {
                format!(
                    "operation {index} polled {name} at {one}, then at {two}: {message} at \
                     {offset} is between"
                )
            });
        }
    }
}

/// Returns a message that is known to be between two offsets, if there is one.
fn skipped<'a>(log: &Log<'a>, start: u64, end: u64) -> Option<(u64, &'a Value)> {
    if end - start < 2 {
        return None;
    }
    let (offset, (message, _)) = log.messages.range(start + 1..end).next()?;
    Some((*offset, message))
}

type Commits<'a> = BTreeMap<&'a Value, Vec<(Instant, u64)>>;

/// Returns the commits of each log: the time of each call, and the greatest offset until then.
fn commits(history: &LogHistory) -> Commits<'_> {
    let mut commits: Commits<'_> = BTreeMap::new();
    for span in history.spans() {
        if let LogOp::Commit(offsets) = &span.operation
            && !matches!(span.outcome, Outcome::Fail { .. })
        {
            for (name, offset) in offsets {
                commits.entry(name).or_default().push((span.called, *offset));
            }
        }
    }
    for of_log in commits.values_mut() {
        of_log.sort_unstable();
        let mut max = 0;
        for (_, offset) in of_log {
            max = max.max(*offset);
            *offset = max;
        }
    }
    commits
}

/// Returns the greatest offset that may have been committed at `at`.
fn committed_until(commits: &Commits<'_>, name: &Value, at: Instant) -> Option<u64> {
    let of_log = commits.get(name)?;
    let end = of_log.partition_point(|(called, _)| *called <= at);
    end.checked_sub(1).map(|last| of_log[last].1)
}
