//! Expressions as they are written, before names and types are resolved.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use crate::error::{Code, Error, Result};
use crate::value::DataType;

/// # Invariants
///
/// No tree is higher than [`DEPTH_MAX`], so all later stages, and `drop`, may recurse.
#[derive(Debug)]
pub(crate) struct Expression {
    pub(crate) form: Form,
    pub(crate) operands: Vec<Self>,
    height: usize,
}

#[derive(Debug)]
pub(crate) enum Form {
    Null,
    Bool(bool),
    Integer(i128),
    /// The text of any other number.
    Decimal(String),
    String(Arc<str>),
    /// Counted from 1.
    Parameter(u32),
    Column {
        table: Option<String>,
        name: String,
    },
    /// `DEFAULT`, which is valid only as the whole value of a column.
    Default,
    /// `CURRENT_TIMESTAMP`, `LOCALTIMESTAMP` or `CURRENT_DATE`.
    Now(DataType),
    Function {
        name: String,
        is_distinct: bool,
        has_star: bool,
    },
    Coalesce,
    Cast(DataType),
    Plus,
    Minus,
    Arithmetic(Arithmetic),
    Concatenate,
    Compare(Comparison),
    Not,
    /// Any number of operands, so that long chains stay flat.
    And,
    Or,
    IsNull,
    /// `IS TRUE`, `IS FALSE`, or for `None`, `IS UNKNOWN`.
    Is(Option<bool>),
    IsDistinct,
    /// The tested value, and then the list.
    In,
    /// The tested value, and then both bounds.
    Between,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Power,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Expression {
    pub(super) const fn leaf(form: Form) -> Self {
        Self { form, operands: Vec::new(), height: 1 }
    }

    pub(super) fn new(form: Form, operands: Vec<Self>) -> Result<Self> {
        let height = 1 + operands.iter().map(|it| it.height).max().unwrap_or(0);
        if height > DEPTH_MAX {
            return Err(too_deep());
        }
        Ok(Self { form, operands, height })
    }
}

impl Comparison {
    pub(crate) const fn accepts(self, ordering: Ordering) -> bool {
        match self {
            Self::Equal => ordering.is_eq(),
            Self::NotEqual => ordering.is_ne(),
            Self::Less => ordering.is_lt(),
            Self::LessOrEqual => ordering.is_le(),
            Self::Greater => ordering.is_gt(),
            Self::GreaterOrEqual => ordering.is_ge(),
        }
    }

    pub(crate) const fn negated(self) -> Self {
        match self {
            Self::Equal => Self::NotEqual,
            Self::NotEqual => Self::Equal,
            Self::Less => Self::GreaterOrEqual,
            Self::LessOrEqual => Self::Greater,
            Self::Greater => Self::LessOrEqual,
            Self::GreaterOrEqual => Self::Less,
        }
    }

    /// Returns the comparison that has the same result for swapped operands.
    pub(crate) const fn mirrored(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        }
    }
}

impl fmt::Display for Arithmetic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Remainder => "%",
            Self::Power => "^",
        })
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        })
    }
}

pub(super) fn too_deep() -> Error {
    Code::TooComplex.error(format!("an expression is nested more than {DEPTH_MAX} levels deep"))
}

/// An unoptimized build handles this depth on the stack of 2 MiB that a thread has.
pub(super) const DEPTH_MAX: usize = 200;
