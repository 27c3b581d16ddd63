//! Reads the text of a statement, by recursive descent. Needs no schema.

mod definitions;
mod lexer;
mod parser;
mod queries;
mod statement;
mod terms;

pub(crate) use parser::{parse, quote};
pub(crate) use statement::{
    Action, Choices, Condition, Definition, Describe, Function, Literal, Name, Operator, Ordering,
    Property, Relation, Select, Selector, Statement, TableDefinition, Term, TokenBound, Write,
};
