//! Turns conditions on the primary key, or on an index, into spans of keys.
//!
//! The spans may hold more rows than the conditions accept, because each row is tested again.

use std::sync::Arc;

use bytes::Bytes;
use quorate_shards::KeyRange;

use crate::expr::{Expr, Operator};
use crate::sql::Comparison;
use crate::table::{Index, Table, index, key};
use crate::value::{Cast, Category, Coercion, DataType, Value};

/// The rows that a statement reads.
#[derive(Debug)]
pub(crate) struct Search {
    pub(crate) table: Arc<Table>,
    /// The position of the index whose entries the spans hold. Without one, they hold rows.
    pub(crate) index: Option<usize>,
    /// Ascending and disjoint.
    pub(crate) spans: Vec<Span>,
    pub(crate) conditions: Vec<Expr>,
}

#[derive(Debug)]
pub(crate) enum Span {
    Key(Bytes),
    Range(KeyRange),
}

impl Search {
    pub(crate) fn new(table: &Arc<Table>, conditions: Vec<Expr>) -> Self {
        let table = Arc::clone(table);
        // Folding leaves a constant only if it is false or null.
        if conditions.iter().any(|condition| condition.constant().is_some()) {
            return Self { table, index: None, spans: Vec::new(), conditions };
        }

        let mut best = narrow(&table, None, &conditions).unwrap_or_else(|| Access {
            spans: vec![Span::Range(key::span(&key::rows(table.id)))],
            narrowed_columns: 0,
        });
        let mut index = None;
        for (position, candidate) in table.indexes.iter().enumerate() {
            // An index costs a second read, so the primary key wins a tie.
            if let Some(access) = narrow(&table, Some(candidate), &conditions)
                && access.rank() > best.rank()
            {
                best = access;
                index = Some(position);
            }
        }
        Self { table, index, spans: best.spans, conditions }
    }

    /// Returns the search for those rows in which `expr` has one of the ascending `values`.
    pub(crate) fn among(&self, expr: &Expr, values: impl Iterator<Item = Value>) -> Self {
        let operands = [expr.clone()].into_iter().chain(values.map(Expr::Constant)).collect();
        let mut conditions = self.conditions.clone();
        conditions.push(Expr::Call(Operator::In, operands));
        Self::new(&self.table, conditions)
    }
}

/// Returns the expression for the value of `column` that keys hold.
pub(crate) fn comparable_column(table: &Table, column: usize) -> Expr {
    let from = table.type_of(column);
    if !from.is_char() {
        return Expr::Column(column);
    }
    let trim = Cast { from, to: DataType::Text, coercion: Coercion::Assignment };
    Expr::Call(Operator::Cast(trim), vec![Expr::Column(column)])
}

impl Span {
    pub(crate) const fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Key(key) => Some(key),
            Self::Range(_) => None,
        }
    }
}

/// One way to find the rows of a search.
struct Access {
    spans: Vec<Span>,
    narrowed_columns: usize,
}

impl Access {
    /// There are no statistics. Single keys are best, and otherwise more columns are better.
    fn rank(&self) -> usize {
        let has_ranges = self.spans.iter().any(|span| span.key().is_none());
        if has_ranges { self.narrowed_columns } else { usize::MAX }
    }
}

/// Each column that has only single values extends the prefixes. The first other one ends them.
/// Returns `None` if there is no key to narrow, or a bound would be too long.
fn narrow(table: &Table, index: Option<&Index>, conditions: &[Expr]) -> Option<Access> {
    let columns = index.map_or(&table.key, |index| &index.columns);
    let mut prefixes = vec![key::rows(index.map_or(table.id, |index| index.id))];
    let whole =
        |prefixes: &[Vec<u8>]| prefixes.iter().map(|it| Span::Range(key::span(it))).collect();
    for (earlier, position) in columns.iter().enumerate() {
        let column = KeyColumn { position: *position, data_type: table.type_of(*position) };
        let intervals = column.all_of(conditions);
        let is_too_many =
            prefixes.len() > 1 && prefixes.len().saturating_mul(intervals.len()) > COMBINATIONS_MAX;
        if is_too_many || intervals == [Interval::ALL] {
            return Some(Access { spans: whole(&prefixes), narrowed_columns: earlier });
        }

        // No condition that narrows a column is true for null.
        if index.is_some() {
            for prefix in &mut prefixes {
                prefix.push(index::PRESENT);
            }
        }
        let pairs = prefixes.iter().flat_map(|prefix| intervals.iter().map(move |it| (prefix, it)));
        if !intervals.iter().all(Interval::is_single_value) {
            let spans = pairs.map(|(prefix, it)| it.span(prefix)).collect::<Option<_>>()?;
            return Some(Access { spans, narrowed_columns: earlier + 1 });
        }
        prefixes = pairs.map(|(prefix, it)| it.start.bound(prefix)).collect::<Option<_>>()?;
    }

    let spans = if index.is_none_or(Index::is_unique) {
        prefixes.into_iter().map(|key| Span::Key(key.into())).collect()
    } else {
        whole(&prefixes)
    };
    (!columns.is_empty()).then_some(Access { spans, narrowed_columns: columns.len() })
}

struct KeyColumn {
    position: usize,
    data_type: DataType,
}

impl KeyColumn {
    /// Returns ascending and disjoint intervals, outside of which `condition` is not true.
    fn intervals(&self, condition: &Expr) -> Vec<Interval> {
        let Expr::Call(operator, operands) = condition else {
            let is_never_true = condition.constant().is_some();
            return if is_never_true { Vec::new() } else { vec![Interval::ALL] };
        };
        match (operator, &operands[..]) {
            (Operator::And, _) => self.all_of(operands),
            (Operator::Or, _) => unite(operands.iter().flat_map(|it| self.intervals(it)).collect()),
            (Operator::Compare(test), [column, Expr::Constant(value)]) if self.is(column) => {
                vec![Interval::of(*test, value)]
            }
            (Operator::Compare(test), [Expr::Constant(value), column]) if self.is(column) => {
                vec![Interval::of(test.mirrored(), value)]
            }
            (Operator::In, [column, list @ ..]) if self.is(column) => {
                let values = list.iter().filter_map(Expr::constant).filter(|it| !it.is_null());
                unite(values.map(|value| Interval::of(Comparison::Equal, value)).collect())
            }
            _ => vec![Interval::ALL],
        }
    }

    fn all_of(&self, conditions: &[Expr]) -> Vec<Interval> {
        let sets = conditions.iter().map(|condition| self.intervals(condition));
        let narrow = sets.filter(|set| *set != [Interval::ALL]).take(INTERSECTIONS_MAX);
        narrow.reduce(|left, right| intersect(&left, &right)).unwrap_or_else(|| vec![Interval::ALL])
    }

    /// Returns whether `expr` has the value that the key holds, which for `char(n)` is trimmed.
    fn is(&self, expr: &Expr) -> bool {
        let column = Expr::Column(self.position);
        match expr {
            Expr::Call(Operator::Cast(cast), operands) if self.data_type.is_char() => {
                let is_whole_text =
                    cast.to.category() == Category::String && cast.to.length().is_none();
                cast.trims() && is_whole_text && operands[0] == column
            }
            _ => !self.data_type.is_char() && *expr == column,
        }
    }
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Interval {
    start: Cut,
    end: Cut,
}

/// A place between two values.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Cut {
    First,
    At(Value, Side),
    Last,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Side {
    Before,
    After,
}

impl Interval {
    const ALL: Self = Self { start: Cut::First, end: Cut::Last };

    fn of(test: Comparison, value: &Value) -> Self {
        let before = Cut::At(value.clone(), Side::Before);
        let after = Cut::At(value.clone(), Side::After);
        match test {
            Comparison::Equal => Self { start: before, end: after },
            Comparison::NotEqual => Self::ALL,
            Comparison::Less => Self { end: before, ..Self::ALL },
            Comparison::LessOrEqual => Self { end: after, ..Self::ALL },
            Comparison::Greater => Self { start: after, ..Self::ALL },
            Comparison::GreaterOrEqual => Self { start: before, ..Self::ALL },
        }
    }

    fn is_single_value(&self) -> bool {
        matches!((&self.start, &self.end), (Cut::At(start, _), Cut::At(end, _)) if start == end)
    }

    fn span(&self, prefix: &[u8]) -> Option<Span> {
        Some(Span::Range(KeyRange::new(self.start.bound(prefix)?, self.end.bound(prefix)?)))
    }
}

impl Cut {
    fn bound(&self, prefix: &[u8]) -> Option<Vec<u8>> {
        let mut bound = prefix.to_vec();
        if let Self::At(value, _) = self {
            key::put(&mut bound, value);
        }
        if matches!(self, Self::At(_, Side::After) | Self::Last) {
            bound = key::after(bound);
        }
        (bound.len() <= key::BYTES_MAX).then_some(bound)
    }
}

fn unite(mut intervals: Vec<Interval>) -> Vec<Interval> {
    intervals.sort();
    let mut united: Vec<Interval> = Vec::new();
    for next in intervals {
        match united.last_mut() {
            Some(last) if next.start <= last.end => last.end = next.end.max(last.end.clone()),
            _ => united.push(next),
        }
    }
    united
}

fn intersect(mut left: &[Interval], mut right: &[Interval]) -> Vec<Interval> {
    let mut shared = Vec::new();
    while let ([first, later_left @ ..], [second, later_right @ ..]) = (left, right) {
        let start = Ord::max(&first.start, &second.start);
        let end = Ord::min(&first.end, &second.end);
        if start < end {
            shared.push(Interval { start: start.clone(), end: end.clone() });
        }
        if first.end < second.end {
            left = later_left;
        } else {
            right = later_right;
        }
    }
    shared
}

/// Lists on several columns multiply. Above this number, later columns are only tested.
const COMBINATIONS_MAX: usize = 10_000;

/// Each intersection passes over all intervals. Further conditions are only tested.
const INTERSECTIONS_MAX: usize = 16;
