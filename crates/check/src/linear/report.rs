//! Explains why there is no order: how far the search came, and which operation fits nowhere.

use std::fmt::{self, Display};

use quorate_core::Instant;

use super::links::Links;
use crate::history::{Outcome, Span};

/// Explains why a history is not linearizable.
///
/// Some order explains everything before the return of the [`misfit`](Self::misfit). No order
/// explains this return too. `Display` writes a table of intervals:
///
/// ```text
/// process 2: read -> 0 fits nowhere
/// order of 1 operation, write 1 -> done; then it holds 1
///   0  write 1 -> done  10..20  ||
///   2  read -> 0        30..40    ||  <- fits nowhere
/// ```
///
/// Each row has the process, the operation and its result, the times of the call and the return in
/// nanoseconds, and the interval. The columns of the intervals are calls and returns in their
/// order, so lengths do not show durations.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Counterexample {
    /// The key as a text; empty if there is only one.
    pub key: String,
    /// The longest orders that explain everything before the return of the misfit. There are at
    /// most 3, and each leads to another state.
    pub prefixes: Vec<Prefix>,
    /// The last operations of these orders, and those that were concurrent with the misfit, in the
    /// order of their calls. There are at most 24.
    pub rows: Vec<Row>,
    /// The position in `rows` of the operation that fits nowhere.
    pub misfit: usize,
    /// The number of operations that were concurrent with the misfit and are not in `rows`.
    pub hidden: usize,
}

/// An order of operations that explains their results.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Prefix {
    /// The number of operations in this order.
    pub count: usize,
    /// The last operations, as positions in the history. There are at most 16.
    pub last: Vec<usize>,
    /// The last operations as a text.
    pub text: String,
    /// The state after them as a text; empty if the model does not describe its states.
    pub state: String,
}

/// An operation in the table.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Row {
    /// The position of the operation in the history.
    pub index: usize,
    /// The number of the process that called the operation.
    pub process: u64,
    /// The operation and its result.
    pub text: String,
    /// The time of the call.
    pub called: Instant,
    /// The time of the return; `None` if the outcome is unknown.
    pub returned: Option<Instant>,
    /// The column of the call in the table.
    pub start: usize,
    /// The column of the return in the table.
    pub end: Option<usize>,
}

/// The places at which the search had to go back, as far as the report needs them.
#[derive(Clone, Debug, Default)]
pub(super) struct DeadEnds {
    /// The rank of the latest return that could not be passed.
    bound: u32,
    /// Orders that led to this return.
    ends: Vec<DeadEnd>,
}

#[derive(Clone, Debug)]
struct DeadEnd {
    state: u32,
    count: usize,
    last: Vec<u32>,
}

impl DeadEnds {
    /// Records that after `frames`, no operation could be taken before the return at `bound`.
    pub(super) fn note<F>(&mut self, bound: u32, state: u32, frames: &[F], op: fn(&F) -> u32) {
        if bound < self.bound || bound == self.bound && PREFIXES_MAX <= self.ends.len() {
            return;
        }
        if self.bound < bound {
            self.bound = bound;
            self.ends.clear();
        }
        if self.ends.iter().any(|end| end.state == state) {
            return;
        }
        let last = frames[frames.len().saturating_sub(LAST_MAX)..].iter().map(op).collect();
        self.ends.push(DeadEnd { state, count: frames.len(), last });
    }
}

/// The data that a report is made from.
pub(super) struct Scene<'a, O, R, D> {
    pub(super) spans: &'a [Span<O, R>],
    pub(super) ops: &'a [u32],
    pub(super) links: &'a Links,
    pub(super) describe: D,
}

impl<O: Display, R: Display, D: Fn(u32) -> String> Scene<'_, O, R, D> {
    pub(super) fn report(&self, dead_ends: &DeadEnds, key: String) -> Counterexample {
        let misfit = self.links.returned_at(dead_ends.bound).expect("a dead end is at a return");
        let prefixes = dead_ends.ends.iter().map(|end| self.prefix(end)).collect();

        // Operations of the orders have priority, then concurrent ones with the latest calls. `add`
        // returns 1 if there is no room for an operation.
        let mut shown = vec![misfit];
        let mut add = |op: u32, max: usize| {
            let is_new = !shown.contains(&op);
            if is_new && shown.len() < max {
                shown.push(op);
                return 0;
            }
            usize::from(is_new)
        };
        for end in &dead_ends.ends {
            for op in end.last.iter().rev().take(3) {
                add(*op, ROWS_MAX / 2);
            }
        }
        let called = self.links.position(misfit);
        let is_concurrent = |op: &u32| {
            self.links.position(*op) < dead_ends.bound && called < self.links.return_position(*op)
        };
        let concurrent = (0..self.links.total()).rev().filter(is_concurrent);
        let hidden = concurrent.map(|op| add(op, ROWS_MAX)).sum();

        shown.sort_by_key(|op| self.links.position(*op));
        let mut columns: Vec<u32> = shown
            .iter()
            .flat_map(|op| [self.links.position(*op), self.links.return_position(*op)])
            .filter(|position| *position != u32::MAX)
            .collect();
        columns.sort_unstable();
        let column = |position: u32| columns.partition_point(|it| *it < position);
        let row = |op: &u32| {
            let index = self.ops[*op as usize] as usize;
            let end = self.links.return_position(*op);
            let span = &self.spans[index];
            Row {
                index,
                process: span.process,
                text: self.text(index),
                called: span.called,
                returned: span.outcome.at().filter(|_| end != u32::MAX),
                start: column(self.links.position(*op)),
                end: (end != u32::MAX).then(|| column(end)),
            }
        };
        let rows = shown.iter().map(row).collect();
        let misfit = shown.iter().position(|op| *op == misfit).expect("the misfit is shown");
        Counterexample { key, prefixes, rows, misfit, hidden }
    }

    fn prefix(&self, end: &DeadEnd) -> Prefix {
        let last: Vec<usize> = end.last.iter().map(|op| self.ops[*op as usize] as usize).collect();
        let skipped = end.last.len().saturating_sub(LAST_SHOWN);
        let text = last[skipped..].iter().map(|index| self.text(*index)).collect::<Vec<_>>();
        let state = shortened((self.describe)(end.state));
        Prefix { count: end.count, last, text: text.join(", "), state }
    }

    fn text(&self, index: usize) -> String {
        let span = &self.spans[index];
        shortened(match &span.outcome {
            Outcome::Ok { returned, .. } => format!("{} -> {returned}", span.operation),
            Outcome::Fail { .. } | Outcome::Info { .. } => format!("{} -> ?", span.operation),
        })
    }
}

/// Cuts out the middle of a long text. Values that grow differ at their ends.
fn shortened(text: String) -> String {
    let count = text.chars().count();
    if count <= TEXT_CHARS_MAX {
        return text;
    }
    let half = (TEXT_CHARS_MAX - 2) / 2;
    let first = text.chars().take(half);
    let last = text.chars().skip(count - half);
    first.chain("..".chars()).chain(last).collect()
}

impl Row {
    fn times(&self) -> String {
        let returned = self.returned.map(|it| it.as_nanos().to_string());
        format!("{}..{}", self.called.as_nanos(), returned.unwrap_or_default())
    }
}

impl Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let misfit = &self.rows[self.misfit];
        if !self.key.is_empty() {
            write!(f, "key {}, ", self.key)?;
        }
        writeln!(f, "process {}: {} fits nowhere", misfit.process, misfit.text)?;
        for prefix in &self.prefixes {
            match prefix.count {
                0 => write!(f, "order of 0 operations")?,
                1 => write!(f, "order of 1 operation, {}", prefix.text)?,
                count => write!(f, "order of {count} operations, ending with {}", prefix.text)?,
            }
            let then = if prefix.state.is_empty() { "" } else { "; then it " };
            writeln!(f, "{then}{}", prefix.state)?;
        }
        let width = |cell: fn(&Row) -> String| {
            self.rows.iter().map(|row| cell(row).chars().count()).max().unwrap_or(0)
        };
        let process = width(|row| row.process.to_string());
        let text = width(|row| row.text.clone());
        let times = width(Row::times);
        for (index, row) in self.rows.iter().enumerate() {
            let mark = if index == self.misfit { "  <- fits nowhere" } else { "" };
            let bar = match row.end {
                Some(end) => format!("|{}|", "-".repeat((end - row.start).saturating_sub(1))),
                None => "|--- ..".to_owned(),
            };
            write!(f, "  {:>process$}  {:<text$}  ", row.process, row.text)?;
            writeln!(f, "{:<times$}  {}{bar}{mark}", row.times(), " ".repeat(row.start))?;
        }
        if 0 < self.hidden {
            writeln!(f, "  and {} more at the same time", self.hidden)?;
        }
        Ok(())
    }
}

/// The number of orders that are kept.
const PREFIXES_MAX: usize = 3;

/// The number of operations that are kept of each order.
const LAST_MAX: usize = 16;

/// The number of operations that are printed of each order.
const LAST_SHOWN: usize = 3;

/// The number of rows in a table, which must fit a screen.
const ROWS_MAX: usize = 24;

/// The length of an operation in a row, in characters. The rest of the row needs the other half of
/// a terminal.
const TEXT_CHARS_MAX: usize = 40;
