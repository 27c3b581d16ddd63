//! The syntax tree. Names without quotes are in lower case.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::schema::Column;
use crate::uuid::Uuid;

pub(crate) enum Statement {
    Use(String),
    Describe(Describe),
    /// `is_optional` stands for `IF EXISTS` or `IF NOT EXISTS`.
    Define {
        definition: Definition,
        is_optional: bool,
    },
    Select(Select),
    Write(Write),
    Batch {
        kind: BatchKind,
        timestamp: Option<Term>,
        writes: Vec<Write>,
    },
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum BatchKind {
    Logged,
    Unlogged,
    Counter,
}

#[derive(Clone)]
pub(crate) struct Name {
    pub(crate) keyspace: Option<String>,
    pub(crate) name: String,
}

pub(crate) enum Describe {
    Cluster,
    Keyspaces,
    Tables,
    Schema,
    /// The list of types, functions or aggregates, which is empty.
    Absent,
    Keyspace {
        name: Option<String>,
        with_tables: bool,
    },
    Table(Name),
    KeyspaceOrTable(Name),
}

pub(crate) enum Definition {
    CreateKeyspace { name: String, properties: BTreeMap<String, Property> },
    CreateTable(Name, TableDefinition),
    DropKeyspace(String),
    DropTable(Name),
    AlterKeyspace { name: String, properties: BTreeMap<String, Property> },
    AddColumns { table: Name, columns: Vec<Column>, if_not_exists: bool },
    Truncate(Name),
}

#[derive(Default)]
pub(crate) struct TableDefinition {
    pub(crate) columns: Vec<Column>,
    pub(crate) partition_key: Vec<String>,
    pub(crate) clustering_key: Vec<String>,
    pub(crate) order: Vec<Ordering>,
    pub(crate) properties: BTreeMap<String, Property>,
}

pub(crate) enum Property {
    Single(String),
    Map(BTreeMap<String, String>),
}

pub(crate) struct Select {
    pub(crate) table: Name,
    /// Empty for `*`.
    pub(crate) selection: Vec<Selected>,
    pub(crate) relations: Vec<Relation>,
    pub(crate) token_bounds: Vec<TokenBound>,
    pub(crate) order: Vec<Ordering>,
    pub(crate) limit: Option<Term>,
}

pub(crate) struct Selected {
    pub(crate) selector: Selector,
    pub(crate) alias: Option<String>,
}

pub(crate) enum Selector {
    Column(String),
    /// `text` is the subscript as it was written.
    Element {
        column: String,
        key: Term,
        text: String,
    },
    Writetime(String),
    Ttl(String),
    Token(Vec<String>),
    Count,
    Call(Function),
}

pub(crate) struct Ordering {
    pub(crate) column: String,
    pub(crate) is_descending: bool,
}

/// An `INSERT`, `UPDATE` or `DELETE`.
pub(crate) struct Write {
    pub(crate) table: Name,
    pub(crate) action: Action,
    pub(crate) assignments: Vec<Assignment>,
    pub(crate) relations: Vec<Relation>,
    pub(crate) using: Using,
    pub(crate) guard: Option<Guard<Check>>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Action {
    Insert,
    /// Also a `DELETE` of columns or elements.
    Update,
    DeleteRows,
}

pub(crate) struct Assignment {
    pub(crate) column: String,
    pub(crate) edit: Edit<Term>,
}

/// A change of the column `c`.
pub(crate) enum Edit<T> {
    /// `c = value`
    Set(T),
    /// `c = c + value`
    Add(T),
    /// `c = c - value`
    Subtract(T),
    /// `c = value + c`
    Prepend(T),
    /// `c[key] = value`
    SetElement { key: T, value: T },
    /// `DELETE c`
    Delete,
    /// `DELETE c[key]`
    DeleteElement(T),
}

/// The `IF` of a write.
#[derive(Clone, Deserialize, Serialize)]
pub(crate) enum Guard<T> {
    Exists,
    NotExists,
    Checks(Vec<T>),
}

/// One condition of an `IF`.
pub(crate) struct Check {
    pub(crate) column: String,
    /// Selects an element of a list or a map.
    pub(crate) key: Option<Term>,
    pub(crate) condition: Condition,
    /// `!=`
    pub(crate) is_negated: bool,
}

#[derive(Default)]
pub(crate) struct Using {
    pub(crate) timestamp: Option<Term>,
    pub(crate) ttl: Option<Term>,
}

pub(crate) struct Relation {
    pub(crate) column: String,
    pub(crate) condition: Condition,
}

/// For example `token(a, b) > 0`.
pub(crate) struct TokenBound {
    pub(crate) columns: Vec<String>,
    pub(crate) operator: Operator,
    pub(crate) term: Term,
}

pub(crate) enum Condition {
    /// `IN`, or `=` with one choice.
    Among(Choices<Term>),
    Compare(Operator, Term),
}

pub(crate) enum Choices<T> {
    Listed(Vec<T>),
    /// `IN ?`
    Bound(T),
}

#[derive(Clone, Copy, Deserialize, Serialize)]
pub(crate) struct Operator {
    pub(crate) is_greater: bool,
    pub(crate) is_inclusive: bool,
}

pub(crate) enum Term {
    Null,
    Literal(Literal),
    /// `?` or `:name`. Markers are numbered from 0, in the order of the text.
    Marker {
        index: usize,
        name: Option<String>,
    },
    Call(Function),
    /// In a map, keys and values alternate.
    Collection {
        brackets: Brackets,
        items: Vec<Self>,
    },
    /// `minTimeuuid(time)` or `maxTimeuuid(time)`.
    TimeBound {
        is_max: bool,
        time: Box<Self>,
    },
    /// `token(value, ..)`
    Token(Vec<Self>),
}

/// The form of a collection literal. `{}` counts as a set.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Brackets {
    List,
    Set,
    Map,
}

#[derive(Clone, Eq, PartialEq)]
pub(crate) enum Literal {
    Text(String),
    /// The digits, because the column decides about the type.
    Number(String),
    Boolean(bool),
    Blob(Vec<u8>),
    Uuid(Uuid),
}

#[derive(Clone, Copy)]
pub(crate) enum Function {
    Now,
    Uuid,
    CurrentTimestamp,
}
