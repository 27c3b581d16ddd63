//! The errors for the callers of sagas.

use quorate_core::Certainty;
#[cfg(feature = "directory")]
use quorate_transport::{CallError, CommandError as QueueError};

use super::{Cause, Failed};
use crate::saga::flow::SignalError;
use crate::saga::{CommandError, StartError};

/// Why a saga has no output, or a call was refused. A directory and PostgreSQL share this type.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Error {
    /// The saga has failed, and all its compensations have run.
    #[error(transparent)]
    Failed(#[from] Failed),
    /// The saga is neither done nor undone. It continues once the `cause` is removed: ask for its
    /// result again later.
    #[error("the saga is parked: {reason}")]
    Parked { cause: Cause, reason: String },
    /// An operator has ended the saga as it was.
    #[error("an operator has abandoned the saga: check its effects at the services")]
    Abandoned,
    /// No committed saga has this name and id, or its retention has ended.
    #[error(
        "the saga is unknown here, or has expired: check its name and its id, and ask the process \
         whose directory or database has it"
    )]
    UnknownSaga,
    /// The function has ended or was cancelled, so nothing would receive the signal.
    #[error("the signal comes too late: ask for the result of the saga")]
    Ended,
    /// The function has consumed this signal, and waits for another one with its name. This call
    /// looks like a retry of the first, so it has changed nothing.
    #[error(
        "the saga has had this signal, and waits for another: send each with `signal_with_key`"
    )]
    NeedsKey,
    /// The id of the saga, or the name and key of the signal, was first used with another value.
    #[error("the id or the key was first used with another value: take a new one")]
    Mismatch,
    /// No function has this name.
    #[error("no function is called `{0}`: add it to the `Functions`")]
    NoFunction(String),
    /// A name, an id or a key breaks the rule in this text.
    #[error("{0}")]
    Invalid(&'static str),
    /// A value cannot be stored, or does not have the expected type.
    #[error("the value does not suit its type: {reason}")]
    Type { reason: String },
    /// An input or a signal is longer than `max` bytes.
    #[error("the value has {bytes} bytes, but the limit is {max}: pass a reference to the data")]
    TooLarge { bytes: usize, max: usize },
    /// The function has yet to consume `max` signals.
    #[error("{max} signals are waiting: try again later, or raise `max_signals`")]
    TooManySignals { max: usize },
    /// With the signal, the history would be longer than `max` bytes.
    #[error("the history would exceed {max} bytes: raise `max_history_bytes`")]
    HistoryFull { max: usize },
    /// The directory has as many sagas as its settings allow.
    #[error(
        "too many sagas are open or retained: try again later, lower `retention`, or raise \
         `max_open`, `max_known` or `max_bytes`"
    )]
    Full,
    /// The command does not suit the state of the saga, which is unchanged.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The directory or the database has failed or stopped. The call may have taken effect, and is
    /// safe to repeat. On PostgreSQL, the box has a `quorate_postgres::Error`.
    #[error(transparent)]
    Unavailable(Box<dyn std::error::Error + Send + Sync>),
}

#[cfg(feature = "directory")]
impl Error {
    pub(super) fn of_call<E: Into<Self> + std::error::Error>(error: CallError<E>) -> Self {
        match error {
            CallError::Refused(refusal) => refusal.into(),
            CallError::Ended | CallError::Command(QueueError::Closed) => {
                Self::Unavailable("the sagas have stopped: `stopped` returns the cause".into())
            }
            other => Self::Unavailable(other.to_string().into()),
        }
    }
}

impl Certainty for Error {
    /// A type error may concern the output of a saga that has succeeded.
    fn is_definite(&self) -> bool {
        !matches!(
            self,
            Self::Parked { .. } | Self::Abandoned | Self::Type { .. } | Self::Unavailable(_)
        )
    }

    fn is_permanent(&self) -> bool {
        matches!(
            self,
            Self::Failed(_)
                | Self::Ended
                | Self::NeedsKey
                | Self::Mismatch
                | Self::Invalid(_)
                | Self::TooLarge { .. }
        )
    }
}

#[doc(hidden)]
impl From<SignalError> for Error {
    fn from(error: SignalError) -> Self {
        match error {
            SignalError::UnknownSaga => Self::UnknownSaga,
            SignalError::Ended => Self::Ended,
            SignalError::NeedsKey => Self::NeedsKey,
            SignalError::TooManySignals { max } => Self::TooManySignals { max },
            SignalError::HistoryFull { max } => Self::HistoryFull { max },
            SignalError::Full => Self::Full,
        }
    }
}

#[doc(hidden)]
impl From<StartError> for Error {
    fn from(error: StartError) -> Self {
        match error {
            StartError::NoDefinition(name) => Self::NoFunction(name),
            StartError::Mismatch => Self::Mismatch,
            StartError::Full => Self::Full,
            StartError::TooLarge(_) | StartError::NotReady { .. } => {
                Self::Unavailable(error.into())
            }
        }
    }
}
