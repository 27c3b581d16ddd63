//! The settings of an executor, and its errors. After an error, nothing has changed.

use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;

use super::definition::Graph;
use super::{Definition, DefinitionError};

/// Settings of an [`Executor`](super::Executor).
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The sagas that can run. New sagas use the last definition of their name, and open ones that
    /// with which they began. To change a definition, keep the old one in front of the new one
    /// until its sagas have ended. Otherwise they are parked until it is back.
    ///
    /// Definitions belong to the code of their steps, so serde leaves them out. Set them after
    /// reading the other settings.
    pub definitions: Vec<Definition>,
    /// The fencing token of this executor. A greater number always takes a shared log over. Of two
    /// executors with the same number, the one that writes first keeps the log: see
    /// [`Record::sequence`](super::Record::sequence). Default: 1.
    pub owner: u64,
    /// The attempts of an undoable step before its saga turns back. The pivot and retryable steps
    /// are repeated without end. Attempts that a restart interrupts do not count. Default: 25,
    /// which last about 4 minutes with the default pauses.
    pub step_attempts: u32,
    /// The attempts of a compensation before its saga is parked. Default: 250, which last about an
    /// hour.
    pub undo_attempts: u32,
    /// The restarts in a row during the attempts of a saga, after which `Sagas` parks it. The last
    /// try runs apart from other such sagas, so that one crashing saga parks no other. An attempt
    /// that lasts a minute ends the count. Values below 3 count as 3. Default: 5.
    pub max_crashes: u32,
    /// The pause before the second attempt. Default: 100 ms.
    pub min_pause: Duration,
    /// The longest pause. Pauses are random, and their ceiling doubles. Default: 30 s.
    pub max_pause: Duration,
    /// The time after which `Sagas` drops an attempt, whose effect is then unknown. It doubles
    /// after each timeout of a step, up to 64 times this value, so that a slow step finishes.
    /// Towards `step_attempts` and `undo_attempts`, a timeout of twice this value counts twice.
    /// Default: 60 s.
    pub attempt_timeout: Duration,
    /// The number of attempts that `Sagas` runs concurrently. Others wait, which does not count
    /// towards their timeout. Low values limit the throughput, and high ones overload services
    /// after a restart. 0 counts as 1. Default: 1,024.
    pub max_running: usize,
    /// The part of `max_running` that one step of one definition may take, including its
    /// compensation. A service that hangs thus leaves room for the others. 0 counts as 1. Default:
    /// 256.
    pub max_running_per_step: usize,
    /// How long a finished saga stays known. It must be longer than callers repeat a start: a later
    /// one runs again with the same keys, and services may answer it with the results of steps that
    /// were undone since. Downtime does not count, nor does the time between the last finished saga
    /// and a restart. Default: 1 h.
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
    /// The length of the history of a function, with all inputs, outputs and signals, at which it
    /// gets no further step or signal. It is replayed after each wait. Default: 8 MiB.
    pub max_history_bytes: usize,
    /// The signals of one saga that its function has not consumed yet. Default: 256.
    pub max_signals: usize,
    /// The maximum length of an input, an output or the message of a refusal. It must fit into a
    /// record of the storage. A longer message is cut. A longer output parks the saga if its step
    /// has no compensation, and otherwise counts as a failed attempt. Default: 1 MiB.
    pub max_output_bytes: usize,
    /// The number of records below which the log is not written anew. Above it, that happens when
    /// most records are obsolete. Lower values write more and restart faster. Default: 4,096.
    pub rewrite_after: usize,
    /// Whether `Sagas` looks for the records of another process, by calling `Storage::replay` again
    /// after syncs. Turn it off if the replay of your storage has side effects. Default: `true`.
    pub rereads_log: bool,
    /// Whether the executor starts although a record is missing. It then parks all open sagas,
    /// because each may have lost a record. Set it for one start only. Default: `false`.
    pub salvage: bool,
    /// Parks all open sagas, because the log may have lost its end, which leaves no gap.
    pub(crate) may_be_old_copy: bool,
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
    /// The log lacks the record with this [`sequence`](super::Record::sequence) number, and maybe
    /// earlier ones. To continue could commit a saga whose steps are undone.
    #[error(
        "the log lacks record {0}: repair the storage, or set `salvage` to park all open sagas"
    )]
    Incomplete(u64),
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
    /// The part has an empty directory, and its host has not let it start within 10 s. Or its
    /// directory is an old copy, or its host is being removed.
    #[error("the part is not ready: {reason}")]
    NotReady {
        /// The cause, and the remedy.
        reason: String,
    },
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
    /// The saga runs no pivot, no retryable step and no compensation, so `park` has nothing to
    /// stop.
    #[error("the saga runs nothing that can be parked: cancel it, or resume it if it is parked")]
    NothingToPark,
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
            step_attempts: 25,
            undo_attempts: 250,
            max_crashes: 5,
            min_pause: Duration::from_millis(100),
            max_pause: Duration::from_secs(30),
            attempt_timeout: Duration::from_secs(60),
            max_running: 1024,
            max_running_per_step: 256,
            retention: Duration::from_secs(60 * 60),
            max_open: 65_536,
            max_known: 1_000_000,
            max_bytes: 256 << 20,
            max_steps: 4096,
            max_history_bytes: 8 << 20,
            max_signals: 256,
            max_output_bytes: 1 << 20,
            rewrite_after: 4096,
            rereads_log: true,
            salvage: false,
            may_be_old_copy: false,
        }
    }

    /// Checks the settings, and returns the graphs of the definitions in their order.
    pub(super) fn graphs(&self) -> Result<Vec<Arc<Graph>>, ConfigError> {
        if self.min_pause.min(self.attempt_timeout).is_zero() {
            return Err(ConfigError::ZeroTime);
        }
        let mut graphs = Vec::new();
        for definition in &self.definitions {
            let invalid = |error| ConfigError::Definition(definition.name.clone(), error);
            graphs.push(Arc::new(definition.graph(self.max_steps).map_err(invalid)?));
        }
        Ok(graphs)
    }
}

#[cfg(feature = "serde")]
quorate_core::serde_settings! {
    Config,
    defaults: Self::new([]),
    check: Self::graphs,
    readable {
        min_pause: Duration,
        max_pause: Duration,
        attempt_timeout: Duration,
        retention: Duration,
    }
    plain {
        owner: u64,
        step_attempts: u32,
        undo_attempts: u32,
        max_crashes: u32,
        max_running: usize,
        max_running_per_step: usize,
        max_open: usize,
        max_known: usize,
        max_bytes: usize,
        max_steps: usize,
        max_history_bytes: usize,
        max_signals: usize,
        max_output_bytes: usize,
        rewrite_after: usize,
        rereads_log: bool,
        salvage: bool,
    }
    skipped { definitions, may_be_old_copy }
}
