//! Checks that committed offsets are not lost.

use std::collections::BTreeMap;

use quorate_core::Instant;

use super::{LogFault, LogHistory, LogOp, LogReturn};
use crate::history::{Outcome, Value};
use crate::report::Report;

/// A commit of one log.
#[derive(Clone, Copy, Debug)]
struct Commit {
    called: Instant,
    /// The time at which the commit returned; `None` if its outcome is unknown.
    ended: Option<Instant>,
    offset: u64,
    index: usize,
}

/// The commits of a log.
#[derive(Debug, Default)]
struct Commits {
    /// For each offset, its commits, sorted by call: the time of the call, and the latest end of
    /// this commit and all before it in the list.
    by_offset: BTreeMap<u64, Vec<(Instant, Instant)>>,
    /// The completed commits, sorted by end. Each keeps its own `ended`. Its other fields are those
    /// of the commit with the latest call, among it and those before it.
    completed: Vec<Commit>,
}

/// Notes offsets that were never committed, or that a later commit had replaced.
pub(super) fn check(history: &LogHistory, report: &mut Report<LogFault>) {
    let logs = commits(history);
    let none = Commits::default();
    for (index, span) in history.spans().iter().enumerate() {
        let (LogOp::Committed(names), Outcome::Ok { at, returned: LogReturn::Offsets(found) }) =
            (&span.operation, &span.outcome)
        else {
            continue;
        };
        let found: BTreeMap<&Value, u64> = found.iter().map(|(name, at)| (name, *at)).collect();
        for name in names {
            let commits = logs.get(name).unwrap_or(&none);
            let completed = commits.completed.partition_point(|it| it.ended < Some(span.called));
            let latest = completed.checked_sub(1).map(|last| commits.completed[last]);
            let offset = found.get(name).copied();
            let of_offset = offset.and_then(|it| commits.by_offset.get(&it));
            let of_offset = of_offset.map_or(&[][..], |it| it);
            let called = of_offset.partition_point(|(called, _)| called <= at);
            let last_end = called.checked_sub(1).map(|last| of_offset[last].1);
            let is_known = last_end.is_some();
            // An offset is out of date if all its commits ended before another commit was called,
            // and that one ended before this read.
            let is_current = latest.is_none_or(|latest| last_end >= Some(latest.called));
            match (offset, latest) {
                (None, Some(latest)) => {
                    report.note(LogFault::CommitLost, &[latest.index, index], || {
                        let offset = latest.offset;
                        let first = latest.index;
                        format!(
                            "operation {index} found nothing for {name}, after operation {first} \
                             committed {offset}"
                        )
                    });
                }
                (Some(offset), _) if !is_known => {
                    report.note(LogFault::CommitInvented, &[index], || {
                        format!(
                            "operation {index} found {offset} for {name}, which nobody \
                             committed"
                        )
                    });
                }
                (Some(offset), Some(latest)) if !is_current => {
                    report.note(LogFault::CommitLost, &[latest.index, index], || {
                        let after = latest.offset;
                        let first = latest.index;
                        format!(
                            "operation {index} found {offset} for {name}, after operation \
                             {first} committed {after}"
                        )
                    });
                }
                _ => {}
            }
        }
    }
}

/// Returns the commits of each log.
fn commits(history: &LogHistory) -> BTreeMap<&Value, Commits> {
    let mut logs: BTreeMap<&Value, Commits> = BTreeMap::new();
    for (index, span) in history.spans().iter().enumerate() {
        let LogOp::Commit(offsets) = &span.operation else { continue };
        let ended = match span.outcome {
            Outcome::Ok { at, .. } => Some(at),
            Outcome::Fail { .. } => continue,
            Outcome::Info { .. } => None,
        };
        for (name, offset) in offsets {
            let commit = Commit { called: span.called, ended, offset: *offset, index };
            let commits = logs.entry(name).or_default();
            let end = ended.unwrap_or(Instant::from_nanos(u64::MAX));
            commits.by_offset.entry(*offset).or_default().push((span.called, end));
            if ended.is_some() {
                commits.completed.push(commit);
            }
        }
    }
    for commits in logs.values_mut() {
        for of_offset in commits.by_offset.values_mut() {
            of_offset.sort_unstable();
            let mut max = Instant::default();
            for (_, end) in of_offset {
                max = max.max(*end);
                *end = max;
            }
        }
        commits.completed.sort_by_key(|it| (it.ended, it.called));
        let mut latest: Option<Commit> = None;
        for commit in &mut commits.completed {
            let ended = commit.ended;
            let latest_call = latest.filter(|it| commit.called < it.called).unwrap_or(*commit);
            latest = Some(latest_call);
            *commit = Commit { ended, ..latest_call };
        }
    }
    logs
}
