//! Turns the text of a query into statements.
//!
//! The parser follows the grammar of PostgreSQL 15 as far as the server implements it. At each
//! place where that grammar goes further, it reports the feature by name.

mod catalog;
mod control;
mod copy;
mod definitions;
mod expression;
mod expressions;
mod keywords;
mod lexer;
mod names;
mod parser;
mod queries;
mod query;
mod statement;

pub(crate) use self::catalog::{Argument, CatalogQuery, Question};
pub(crate) use self::expression::{Arithmetic, Comparison, Expression, Form};
pub(crate) use self::lexer::{Escape, truncated};
pub(crate) use self::names::{NamePattern, quoted};
pub(crate) use self::parser::{Script, parse, parse_expression, parse_type};
pub(crate) use self::query::{
    Assignment, Insert, Item, Joined, OnConflict, Query, Select, SortKey, Source, Update,
};
pub(crate) use self::statement::{
    ColumnDefinition, Control, CopyFormat, CopyFrom, CreateIndex, CreateTable, Definition, Level,
    Modes, Reference, Statement, Unique,
};
