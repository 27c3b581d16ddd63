//! Plans inner joins, in the order of `FROM`. Each condition is tested as early as possible.

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::Search;
use super::binder::Binder;
use crate::error::Result;
use crate::expr::{Expr, Operator};
use crate::sql::{Comparison, Joined};
use crate::table::Table;
use crate::value::DataType;

/// Combines the rows of all earlier tables with those of one more.
#[derive(Debug)]
pub(crate) struct JoinStep {
    /// Has the conditions that need only this table.
    pub(crate) search: Search,
    pub(crate) link: Option<Link>,
    /// These see the earlier columns, followed by those of this table.
    pub(crate) conditions: Vec<Expr>,
}

/// An equality among the conditions of a step, by which rows are matched.
#[derive(Debug)]
pub(crate) struct Link {
    /// Sees the columns of the earlier tables.
    pub(crate) earlier: Expr,
    /// Sees the columns of the table of the step.
    pub(crate) own: Expr,
}

impl Binder {
    /// Each `ON` sees only its own table, and the earlier ones since the last comma.
    pub(super) fn join_conditions(&mut self, from: &[Joined]) -> Result<Vec<Expr>> {
        let all_scopes = std::mem::take(&mut self.scopes);
        let mut conditions = Vec::new();
        for (joined, scope) in from.iter().zip(&all_scopes) {
            if !joined.follows_join {
                self.scopes.clear();
            }
            self.scopes.push(scope.clone());
            if let Some(condition) = &joined.condition {
                let typed = self.bind_in("JOIN conditions", condition)?;
                conditions.push(self.argument(typed, DataType::Bool, "JOIN/ON")?);
            }
        }
        self.scopes = all_scopes;
        Ok(conditions)
    }
}

pub(super) fn steps(tables: &[Arc<Table>], mut conditions: Vec<Expr>) -> Vec<JoinStep> {
    let mut steps = Vec::new();
    let mut first = 0;
    for table in tables {
        let end = first + table.columns.len();
        let is_ready = |it: &mut Expr| columns_of(it).is_none_or(|columns| *columns.end() < end);
        let is_own = |it: &Expr| columns_of(it).is_none_or(|columns| *columns.start() >= first);
        let (own, shared): (Vec<_>, Vec<_>) = conditions.extract_if(.., is_ready).partition(is_own);

        let search = Search::new(table, own.iter().map(|it| shifted(it, first)).collect());
        let links = shared.iter().filter_map(|condition| Link::of(condition, first));
        // The first link that can narrow the search is best, and `false` is the minimum.
        let link = links.min_by_key(|link| !begins_a_key(&link.own, table));
        steps.push(JoinStep { search, link, conditions: shared });
        first = end;
    }
    steps
}

impl Link {
    /// `first` is the position of the first column of the step.
    fn of(condition: &Expr, first: usize) -> Option<Self> {
        let Expr::Call(Operator::Compare(Comparison::Equal), sides) = condition else {
            return None;
        };
        let earlier = sides.iter().find(|it| columns_of(it).is_some_and(|it| *it.end() < first))?;
        let own = sides.iter().find(|it| columns_of(it).is_some_and(|it| *it.start() >= first))?;
        Some(Self { earlier: earlier.clone(), own: shifted(own, first) })
    }
}

fn begins_a_key(expr: &Expr, table: &Table) -> bool {
    let mut keys = table.indexes.iter().map(|index| &index.columns).chain([&table.key]);
    matches!(expr, Expr::Column(column) if keys.any(|key| key.first() == Some(column)))
}

/// Returns the first and the last column that `expr` reads.
fn columns_of(expr: &Expr) -> Option<RangeInclusive<usize>> {
    match expr {
        Expr::Column(position) => Some(*position..=*position),
        Expr::Call(_, operands) => operands
            .iter()
            .filter_map(columns_of)
            .reduce(|left, right| *left.start().min(right.start())..=*left.end().max(right.end())),
        _ => None,
    }
}

/// Returns `expr` for rows that lack the columns before `first`.
fn shifted(expr: &Expr, first: usize) -> Expr {
    match expr {
        Expr::Column(position) => Expr::Column(position - first),
        Expr::Call(operator, operands) => {
            Expr::Call(*operator, operands.iter().map(|it| shifted(it, first)).collect())
        }
        other => other.clone(),
    }
}
