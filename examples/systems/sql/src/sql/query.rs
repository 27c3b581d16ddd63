//! The statements that read and write rows.

use super::Expression;

#[derive(Debug)]
pub(crate) enum Query {
    Select(Select),
    Insert(Insert),
    Update(Update),
}

#[derive(Debug, Default)]
pub(crate) struct Select {
    pub(crate) is_distinct: bool,
    pub(crate) items: Vec<Item>,
    pub(crate) from: Vec<Joined>,
    /// The text after `AS OF SYSTEM TIME`.
    pub(crate) as_of: Option<String>,
    pub(crate) filter: Option<Expression>,
    pub(crate) order: Vec<SortKey>,
    pub(crate) limit: Option<Expression>,
    pub(crate) offset: Option<Expression>,
}

#[derive(Debug)]
pub(crate) struct Insert {
    pub(crate) source: Source,
    /// `None` stands for the first columns of the table.
    pub(crate) columns: Option<Vec<String>>,
    pub(crate) rows: Vec<Vec<Expression>>,
    pub(crate) on_conflict: Option<OnConflict>,
    pub(crate) returning: Vec<Item>,
}

#[derive(Debug)]
pub(crate) struct OnConflict {
    pub(crate) columns: Vec<String>,
    /// Empty for `DO NOTHING`.
    pub(crate) assignments: Vec<Assignment>,
    pub(crate) filter: Option<Expression>,
}

/// `UPDATE` or `DELETE`.
#[derive(Debug)]
pub(crate) struct Update {
    pub(crate) source: Source,
    /// `None` deletes the rows.
    pub(crate) assignments: Option<Vec<Assignment>>,
    pub(crate) filter: Option<Expression>,
    pub(crate) returning: Vec<Item>,
}

#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) table: String,
    pub(crate) alias: Option<String>,
}

/// A table of `FROM`.
#[derive(Debug)]
pub(crate) struct Joined {
    pub(crate) source: Source,
    /// Whether `JOIN` precedes it, and not `FROM` or a comma.
    pub(crate) follows_join: bool,
    pub(crate) condition: Option<Expression>,
}

/// An entry of `SELECT` or `RETURNING`.
#[derive(Debug)]
pub(crate) enum Item {
    Star { table: Option<String> },
    Value { expression: Expression, alias: Option<String> },
}

#[derive(Debug)]
pub(crate) struct SortKey {
    pub(crate) expression: Expression,
    pub(crate) is_descending: bool,
    pub(crate) has_nulls_first: bool,
}

#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) column: String,
    pub(crate) value: Expression,
}

impl Query {
    pub(crate) fn sources(&self) -> impl Iterator<Item = &Source> {
        let (target, from) = match self {
            Self::Select(select) => (None, &select.from[..]),
            Self::Insert(insert) => (Some(&insert.source), &[][..]),
            Self::Update(update) => (Some(&update.source), &[][..]),
        };
        target.into_iter().chain(from.iter().map(|joined| &joined.source))
    }

    pub(crate) fn as_of(&self) -> Option<&str> {
        match self {
            Self::Select(select) => select.as_of.as_deref(),
            Self::Insert(_) | Self::Update(_) => None,
        }
    }
}
