//! The settings of an executor, and its errors. After an error, nothing has changed.

use std::time::Duration;

use thiserror::Error;

use super::{Definition, DefinitionError};

/// Settings of an [`Executor`](super::Executor).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The sagas that can run. New sagas use the last definition of their name, and open ones that
    /// with which they began. To change a definition, keep the old one in front of the new one
    /// until its sagas have ended. Otherwise they are parked until it is back.
    pub definitions: Vec<Definition>,
    /// The fencing token of this executor. One that takes over a shared log needs a greater number
    /// than all before it, and the storage must refuse the writes of those. Default: 1.
    pub owner: u64,
    /// The attempts of an undoable step before its saga turns back. The pivot and retryable steps
    /// are repeated without end. The count begins again at a restart. Default: 5.
    pub step_attempts: u32,
    /// The attempts of an undo before its saga is parked. Default: 10.
    pub undo_attempts: u32,
    /// The pause before the second attempt. Default: 100 ms.
    pub min_pause: Duration,
    /// The longest pause. Pauses are random, and their ceiling doubles. Default: 30 s.
    pub max_pause: Duration,
    /// The time after which `Sagas` drops an attempt, whose effect is then unknown. Default: 60 s.
    pub attempt_timeout: Duration,
    /// How long a finished saga stays known. A later start with its id runs again. Only time in
    /// which an executor runs counts. Default: 1 h.
    pub retention: Duration,
    /// The maximum number of open sagas, including parked ones. Default: 65,536.
    pub max_open: usize,
    /// The maximum number of open and known sagas. With the default retention, it allows 277 sagas
    /// a second. Each finished one takes about 300 bytes besides its outcome. Default: 1,000,000.
    pub max_known: usize,
    /// The length of all inputs, outputs and outcomes above which no saga starts. Default: 256 MiB.
    pub max_bytes: usize,
    /// The maximum number of steps in a definition. Default: 4,096.
    pub max_steps: usize,
    /// The maximum length of an input, an output or the message of a refusal. It must fit into a
    /// record of the storage. A longer result counts as [`Unknown`](super::StepError::Unknown).
    /// Default: 1 MiB.
    pub max_output_bytes: usize,
    /// The number of records below which the log is not written anew. Above it, that happens when
    /// most records are obsolete. Lower values write more and restart faster. Default: 4,096.
    pub rewrite_after: usize,
}

/// Why an executor cannot start. Nothing has run.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum ConfigError {
    /// `min_pause` or `attempt_timeout` is 0.
    #[error("min_pause and attempt_timeout must be greater than 0")]
    ZeroTime,
    /// The definition with this name is invalid.
    #[error("the definition `{0}` is invalid: {1}")]
    Definition(String, DefinitionError),
    /// This greater `owner` has taken over the log.
    #[error("owner {0} has taken over the log: set `owner` to at least that number")]
    Replaced(u64),
}

/// Why a saga has not started.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum StartError {
    /// No definition has this name.
    #[error("no definition is called `{0}`: add it to the `Config`")]
    NoDefinition(String),
    /// The id is known with another name or input.
    #[error("the id belongs to a saga with another name or input: take a new id")]
    Mismatch,
    /// The input is longer than this limit, `max_output_bytes`.
    #[error("the input has more than {0} bytes: pass a reference to the data")]
    TooLarge(usize),
    /// `max_open`, `max_known` or `max_bytes` is reached.
    #[error("too many sagas are open or known: try again later")]
    Full,
}

/// Why a command for an open saga was refused.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum CommandError {
    /// The saga is unknown or finished.
    #[error("the saga is unknown or finished")]
    NotOpen,
    /// The attempt has a result already, or the saga has reached its pivot or has turned back.
    #[error("the command comes too late: wait for the outcome of the saga")]
    TooLate,
    /// The saga is not parked, or not for a failure that the resolution is made for.
    #[error("the saga is not parked for a failure that this resolution settles")]
    NotParked,
    /// The definition with which the saga began is missing.
    #[error("the definition of the saga is missing: add it to the `Config` again, or abandon")]
    NoDefinition,
}

impl Config {
    /// Returns the default settings for these definitions.
    #[must_use]
    pub fn new(definitions: impl IntoIterator<Item = Definition>) -> Self {
        Self {
            definitions: definitions.into_iter().collect(),
            owner: 1,
            step_attempts: 5,
            undo_attempts: 10,
            min_pause: Duration::from_millis(100),
            max_pause: Duration::from_secs(30),
            attempt_timeout: Duration::from_secs(60),
            retention: Duration::from_secs(60 * 60),
            max_open: 65_536,
            max_known: 1_000_000,
            max_bytes: 256 << 20,
            max_steps: 4096,
            max_output_bytes: 1 << 20,
            rewrite_after: 4096,
        }
    }
}
