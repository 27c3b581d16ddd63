//! Reads the text of a statement, by recursive descent. Needs no schema.

mod definitions;
mod lexer;
mod parser;
mod queries;
mod statement;
mod terms;
mod writes;

pub(crate) use parser::{parse, parse_type, quote};
pub(crate) use statement::{
    Action, Assignment, BatchKind, Brackets, Check, Choices, Condition, Definition, Describe, Edit,
    Function, Guard, Literal, Name, Operator, Ordering, Property, Relation, Select, Selector,
    Statement, TableDefinition, Term, TokenBound, Write,
};
