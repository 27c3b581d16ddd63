//! Statements as they are written.

use super::{CatalogQuery, Query};
use crate::error::Error;
use crate::value::DataType;

#[derive(Debug)]
pub(crate) enum Statement {
    /// Has a mistake that PostgreSQL finds after its grammar, and so only at its turn.
    Invalid(Error),
    Query(Query),
    Explain(Query),
    Catalog(CatalogQuery),
    Define(Definition),
    Copy(CopyFrom),
    CopyTo {
        query: Query,
        format: CopyFormat,
    },
    Control(Control),
    Show(String),
    ShowTables,
    ShowRanges,
    /// `VACUUM` or `ANALYZE`, which only check that their tables exist.
    Maintain {
        tag: &'static str,
        tables: Vec<String>,
    },
    /// Adds a node at an address, or removes it.
    AlterCluster {
        node: u64,
        address: Option<String>,
    },
}

/// A change of the tables.
#[derive(Debug)]
pub(crate) enum Definition {
    Create(CreateTable),
    Drop { tables: Vec<String>, if_exists: bool, cascades: bool },
    Truncate { tables: Vec<String>, restarts: bool },
    AddPrimaryKey { table: String, columns: Vec<String> },
    CreateIndex(CreateIndex),
    DropIndex { names: Vec<String>, if_exists: bool },
    CreateDatabase { name: String },
    DropDatabase { name: String, if_exists: bool },
}

#[derive(Debug, Default)]
pub(crate) struct CreateTable {
    pub(crate) name: String,
    pub(crate) if_not_exists: bool,
    pub(crate) columns: Vec<ColumnDefinition>,
    /// More than one is an error.
    pub(crate) primary_keys: Vec<Vec<String>>,
    pub(crate) uniques: Vec<Unique>,
    pub(crate) references: Vec<Reference>,
}

/// The constraint `FOREIGN KEY` or `REFERENCES`.
#[derive(Debug)]
pub(crate) struct Reference {
    pub(crate) name: Option<String>,
    pub(crate) columns: Vec<String>,
    pub(crate) parent: String,
    /// `None` stands for the primary key.
    pub(crate) parent_columns: Option<Vec<String>>,
}

/// The constraint `UNIQUE`.
#[derive(Debug)]
pub(crate) struct Unique {
    pub(crate) name: Option<String>,
    pub(crate) columns: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct CreateIndex {
    pub(crate) name: Option<String>,
    pub(crate) if_not_exists: bool,
    pub(crate) is_unique: bool,
    pub(crate) table: String,
    pub(crate) columns: Vec<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ColumnDefinition {
    pub(crate) name: String,
    pub(crate) data_type: DataType,
    pub(crate) is_required: bool,
    /// The text of an expression.
    pub(crate) default: Option<String>,
    /// The id of the sequence of a `serial` column. It is 0 until the table is stored.
    pub(crate) sequence: Option<u32>,
}

/// `COPY .. FROM STDIN`.
#[derive(Debug)]
pub(crate) struct CopyFrom {
    pub(crate) table: String,
    pub(crate) columns: Option<Vec<String>>,
    pub(crate) format: CopyFormat,
    pub(crate) freezes: bool,
}

/// The form of the lines of `COPY`.
#[derive(Clone, Debug)]
pub(crate) struct CopyFormat {
    pub(crate) is_csv: bool,
    pub(crate) delimiter: u8,
    pub(crate) null: String,
    /// Whether the first line has the names of the columns.
    pub(crate) has_header: bool,
}

/// A statement that changes only the session.
#[derive(Debug)]
pub(crate) enum Control {
    Begin {
        modes: Modes,
        tag: &'static str,
    },
    Commit,
    Rollback,
    SetTransaction(Modes),
    SetSessionModes(Modes),
    /// `None` is the default.
    Set {
        name: String,
        value: Option<String>,
        is_local: bool,
    },
    /// `None` resets all settings.
    Reset(Option<String>),
    /// `None` removes all prepared statements.
    Deallocate(Option<String>),
    DiscardAll,
    Savepoint(String),
    Release(String),
    CloseAll,
    UnlistenAll,
}

#[derive(Debug, Default)]
pub(crate) struct Modes {
    pub(crate) level: Option<Level>,
    pub(crate) is_read_only: Option<bool>,
    pub(crate) as_of: Option<String>,
}

/// The level of isolation that a client asks for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Level {
    Serializable,
    RepeatableRead,
    ReadCommitted,
    ReadUncommitted,
}

impl Statement {
    pub(crate) const fn ends_transaction(&self) -> bool {
        matches!(self, Self::Control(Control::Commit | Control::Rollback))
    }
}

impl Definition {
    pub(crate) const fn tag(&self) -> &'static str {
        match self {
            Self::Create(_) => "CREATE TABLE",
            Self::Drop { .. } => "DROP TABLE",
            Self::Truncate { .. } => "TRUNCATE TABLE",
            Self::AddPrimaryKey { .. } => "ALTER TABLE",
            Self::CreateIndex(_) => "CREATE INDEX",
            Self::DropIndex { .. } => "DROP INDEX",
            Self::CreateDatabase { .. } => "CREATE DATABASE",
            Self::DropDatabase { .. } => "DROP DATABASE",
        }
    }

    pub(crate) const fn is_of_database(&self) -> bool {
        matches!(self, Self::CreateDatabase { .. } | Self::DropDatabase { .. })
    }
}

impl ColumnDefinition {
    pub(crate) const fn new(name: String, data_type: DataType) -> Self {
        Self { name, data_type, is_required: false, default: None, sequence: None }
    }
}

impl CopyFormat {
    pub(crate) fn new(is_csv: bool) -> Self {
        let (delimiter, null) = if is_csv { (b',', "") } else { (b'\t', "\\N") };
        Self { is_csv, delimiter, null: null.to_owned(), has_header: false }
    }
}

impl Level {
    pub(crate) const ALL: [Self; 4] =
        [Self::Serializable, Self::RepeatableRead, Self::ReadCommitted, Self::ReadUncommitted];

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|level| level.name().eq_ignore_ascii_case(name))
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Serializable => "serializable",
            Self::RepeatableRead => "repeatable read",
            Self::ReadCommitted => "read committed",
            Self::ReadUncommitted => "read uncommitted",
        }
    }
}
