//! Checks a counter that several copies keep: in the end, it has all acknowledged additions, and no
//! number that was never added.
//!
//! An addition with an unknown outcome may or may not be counted. A final read may therefore return
//! any sum of all acknowledged additions and some of the unknown ones. These sums are kept as a
//! union of intervals, not as a list: 40 unknown additions of 1 are one interval of 41 values.
//!
//! [`lines`](crate::history::lines) reads histories of [`models::Counter`](super::models::Counter)
//! from JSON lines:
//!
//! ```text
//! {"process":0,"type":"invoke","f":"add","value":2}
//! {"process":0,"type":"ok","f":"add"}
//! {"process":1,"type":"invoke","f":"read"}
//! {"process":1,"type":"ok","f":"read","value":2}
//! ```
//!
//! A read is final if it was called after the last addition ended. The client must first wait until
//! the copies had time to agree. Other reads are only compared with the least and the most that the
//! additions until then can give.

use std::fmt;
use std::ops::RangeInclusive;

use super::models::{CounterOp, CounterReturn};
use super::report::Report;
use crate::history::{History, Outcome};

/// A checker of counters that several copies keep.
///
/// # Examples
///
/// ```
/// use quorate_check::counter::Counters;
/// use quorate_check::models::{Counter, CounterOp, CounterReturn};
/// use quorate_check::{History, Instant};
///
/// let at = Instant::from_nanos;
/// let mut history = History::new();
/// let process = history.start();
/// let call = history.invoke(process, at(1), CounterOp::Add(2));
/// let process = history.ok(call, at(2), CounterReturn::Done);
/// let call = history.invoke(process, at(3), CounterOp::Add(3));
/// history.info(call, at(4));
/// let process = history.start();
/// let call = history.invoke(process, at(5), CounterOp::Read);
/// _ = history.ok(call, at(6), CounterReturn::Found(4));
///
/// let verdict = Counters.check(&history);
/// assert_eq!(verdict.to_string(), "wrong-final, acceptable [2, 2] [5, 5]");
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::exhaustive_structs, reason = "there is nothing to configure")]
pub struct Counters;

/// A fault of a read.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub enum CounterFault {
    /// A final read returned a number that is not the sum of all acknowledged additions and some of
    /// the unknown ones.
    WrongFinal,
    /// A read returned more or less than all additions that were called until its return can give.
    Impossible,
}

/// The result of [`Counters::check`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct CounterVerdict {
    /// The wrong reads.
    pub report: Report<CounterFault>,
    /// The numbers that a final read may return.
    pub acceptable: Intervals,
    /// The number of final reads. If it is 0, the check cannot find lost additions.
    pub final_reads: usize,
}

impl Counters {
    /// Checks `history`. Takes O(n log n) time for n operations. Each addition with an unknown
    /// outcome also takes one step for each interval of [`CounterVerdict::acceptable`], of which
    /// there are at most 4,096.
    #[must_use]
    pub fn check(&self, history: &History<CounterOp, CounterReturn>) -> CounterVerdict {
        let mut acceptable = Intervals::one(0);
        let mut last_end = None;
        // Each call with the least and the most that all additions called until then can give.
        let mut bounds: Vec<_> = Vec::new();
        for span in history.spans() {
            let CounterOp::Add(by) = span.operation else { continue };
            let by = i128::from(by);
            match &span.outcome {
                Outcome::Ok { at, .. } => {
                    acceptable.shift(by);
                    last_end = last_end.max(Some(*at));
                }
                Outcome::Fail { .. } => continue,
                Outcome::Info { at } => {
                    acceptable.maybe_shift(by);
                    last_end = last_end.max(Some(at.unwrap_or(span.called)));
                }
            }
            bounds.push((span.called, by.min(0), by.max(0)));
        }
        bounds.sort_unstable();
        let mut least_sum = 0;
        let mut most_sum = 0;
        for (_, least, most) in &mut bounds {
            least_sum += *least;
            most_sum += *most;
            *least = least_sum;
            *most = most_sum;
        }
        let mut report = Report::new();
        let mut final_reads = 0;
        for (index, span) in history.spans().iter().enumerate() {
            let Outcome::Ok { at, returned: CounterReturn::Found(found) } = &span.outcome else {
                continue;
            };
            let found = i128::from(*found);
            let last_call = bounds.partition_point(|(called, ..)| called <= at).checked_sub(1);
            let (_, least, most) = last_call.map_or((*at, 0, 0), |last| bounds[last]);
            if found < least || most < found {
                report.note(CounterFault::Impossible, &[index], || {
                    format!(
                        "operation {index} read {found}, but the additions until then give \
                         [{least}, {most}]"
                    )
                });
            }
            if last_end.is_none_or(|end| end <= span.called) {
                final_reads += 1;
                if !acceptable.has(found) {
                    report.note(CounterFault::WrongFinal, &[index], || {
                        format!("operation {index} read {found}, acceptable {acceptable}")
                    });
                }
            }
        }
        CounterVerdict { report, acceptable, final_reads }
    }
}

impl CounterVerdict {
    /// Returns whether no read was wrong.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.report.is_valid()
    }
}

impl fmt::Display for CounterVerdict {
    /// Writes the kinds of faults and the acceptable numbers; `{:#}` has a line for each case.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if f.alternate() {
            write!(f, "{:#}", self.report)?;
            return writeln!(f, "{} final reads, acceptable {}", self.final_reads, self.acceptable);
        }
        write!(f, "{}", self.report)?;
        if self.is_valid() { Ok(()) } else { write!(f, ", acceptable {}", self.acceptable) }
    }
}

/// A set of numbers, as intervals with gaps between them.
///
/// There are at most 4,096 intervals. If there were more, the smallest gaps are filled: the set
/// then has numbers that it should not have, but lacks none.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Intervals {
    ranges: Vec<(i128, i128)>,
    is_exact: bool,
}

impl Intervals {
    fn one(number: i128) -> Self {
        Self { ranges: vec![(number, number)], is_exact: true }
    }

    /// Returns whether `number` is in one of the intervals.
    #[must_use]
    pub fn has(&self, number: i128) -> bool {
        let after = self.ranges.partition_point(|(first, _)| *first <= number);
        after.checked_sub(1).is_some_and(|at| number <= self.ranges[at].1)
    }

    /// Returns the intervals in ascending order, each with its first and last number.
    pub fn ranges(&self) -> impl Iterator<Item = RangeInclusive<i128>> {
        self.ranges.iter().map(|(first, last)| *first..=*last)
    }

    /// Returns whether no gap was filled. The set then has exactly the acceptable numbers.
    #[must_use]
    pub const fn is_exact(&self) -> bool {
        self.is_exact
    }

    fn shift(&mut self, by: i128) {
        for (first, last) in &mut self.ranges {
            *first += by;
            *last += by;
        }
    }

    /// Adds each number of the set plus `by`: an addition may have happened.
    fn maybe_shift(&mut self, by: i128) {
        let shifted: Vec<_> =
            self.ranges.iter().map(|(first, last)| (first + by, last + by)).collect();
        self.ranges.extend(shifted);
        self.ranges.sort_unstable();
        self.join(1);
        if RANGES_MAX < self.ranges.len() {
            let mut gaps: Vec<i128> =
                self.ranges.windows(2).map(|pair| pair[1].0 - pair[0].1).collect();
            gaps.sort_unstable();
            self.join(gaps[self.ranges.len() - RANGES_MAX - 1]);
            self.is_exact = false;
        }
    }

    /// Joins neighboring intervals if the second starts at most `gap` after the end of the first.
    fn join(&mut self, gap: i128) {
        let mut joined: Vec<(i128, i128)> = Vec::with_capacity(self.ranges.len());
        for (first, last) in &self.ranges {
            match joined.last_mut() {
                Some(before) if *first - before.1 <= gap => before.1 = before.1.max(*last),
                _ => joined.push((*first, *last)),
            }
        }
        self.ranges = joined;
    }
}

impl fmt::Display for Intervals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, (first, last)) in self.ranges.iter().enumerate().take(RANGES_SHOWN) {
            let space = if place == 0 { "" } else { " " };
            write!(f, "{space}[{first}, {last}]")?;
        }
        match self.ranges.len().checked_sub(RANGES_SHOWN) {
            None | Some(0) => Ok(()),
            Some(more) => write!(f, " and {more} more"),
        }
    }
}

impl fmt::Display for CounterFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::WrongFinal => "wrong-final",
            Self::Impossible => "impossible",
        })
    }
}

/// Limits memory to 128 KiB. Additions of similar sizes need only a few intervals.
const RANGES_MAX: usize = 4_096;

/// The number of intervals that are printed.
const RANGES_SHOWN: usize = 8;
