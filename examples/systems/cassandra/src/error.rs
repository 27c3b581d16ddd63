//! The errors that a client can receive.

use std::fmt::Display;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::level::Level;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Clone, Debug, Deserialize, Error, Serialize)]
pub(crate) enum Error {
    /// The outcome is unknown.
    #[error("{0}")]
    Server(String),
    /// The connection is closed afterwards.
    #[error("{0}")]
    Protocol(String),
    /// Nothing was written, so drivers try another node.
    #[error("the consistency level needs {} replicas, and {} are available", .0.needed, .0.found)]
    Unavailable(Shortfall),
    /// Nothing was written.
    #[error("{0}")]
    Overloaded(String),
    #[error("this node is starting: {0}")]
    Starting(String),
    #[error("{} of {} replicas confirmed in time; the write may still spread",
        .shortfall.found, .shortfall.needed)]
    WriteTimeout { shortfall: Shortfall, kind: WriteKind },
    #[error("{} of {} replicas answered in time", .0.found, .0.needed)]
    ReadTimeout(Shortfall),
    #[error("line {line}:{column} {problem}")]
    Syntax { line: usize, column: usize, problem: String },
    #[error("{0}")]
    Invalid(String),
    #[error("{0}")]
    Configuration(String),
    /// `table` is empty for a keyspace.
    #[error("{keyspace}{}{table} already exists", if table.is_empty() { "" } else { "." })]
    Exists { keyspace: String, table: String },
    #[error("the statement is not prepared at this node")]
    Unprepared(Bytes),
}

/// Too few replicas for a request.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) struct Shortfall {
    pub(crate) level: Level,
    pub(crate) needed: usize,
    pub(crate) found: usize,
}

/// The write that has timed out. Drivers decide by it whether a retry is safe.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) enum WriteKind {
    Simple,
    UnloggedBatch,
    /// A logged batch that is in the batch log, and will be completed.
    Batch,
    /// The batch log itself.
    BatchLog,
    Counter,
    /// Paxos, for a conditional write.
    Cas,
}

impl Error {
    pub(crate) const fn code(&self) -> i32 {
        match self {
            Self::Server(_) => 0x0000,
            Self::Protocol(_) => 0x000A,
            Self::Unavailable(_) => 0x1000,
            Self::Overloaded(_) => 0x1001,
            Self::Starting(_) => 0x1002,
            Self::WriteTimeout { .. } => 0x1100,
            Self::ReadTimeout(_) => 0x1200,
            Self::Syntax { .. } => 0x2000,
            Self::Invalid(_) => 0x2200,
            Self::Configuration(_) => 0x2300,
            Self::Exists { .. } => 0x2400,
            Self::Unprepared(_) => 0x2500,
        }
    }
}

pub(crate) fn invalid(problem: impl Display) -> Error {
    Error::Invalid(problem.to_string())
}

pub(crate) fn unsupported(feature: impl Display) -> Error {
    Error::Invalid(format!("not supported: {feature}"))
}

/// Refuses a count above its limit, with both numbers.
pub(crate) fn check_limit(what: &str, count: usize, max: usize) -> Result<()> {
    if count > max {
        return Err(invalid(format!("too many {what}: {count}, and the limit is {max}")));
    }
    Ok(())
}
