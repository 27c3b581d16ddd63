//! The state of a saga that is a function, as operators see it.

use std::fmt;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use quorate_core::{DecodeError, Wire};

/// The state of a saga. Its `Display` is one line for an operator.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Status {
    /// The name of the function.
    pub name: String,
    /// The id of the saga.
    pub id: String,
    /// Whether it runs, is stuck or has ended.
    pub state: State,
    /// A parked step, or else a failing or a running one, or else a wait such as `signal paid`.
    pub step: Option<String>,
    /// Whether the function has ended, so that only compensations are left.
    pub is_undoing: bool,
    /// The attempts of `step`, or of its compensation.
    pub attempts: u32,
    /// The reason why the saga is parked, or the last error of `step`. At most 512 characters.
    pub last_error: Option<String>,
}

/// The phase of a saga.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum State {
    /// The saga waits for a timer, a signal or a free replica.
    #[default]
    Waiting,
    /// The function, a step or a compensation runs.
    Running,
    /// An attempt has failed, and is repeated.
    Retrying,
    /// The saga needs an operator, or a corrected function.
    Parked(Cause),
    /// The function has returned `Ok`.
    Done,
    /// The saga has failed, and all its compensations have run.
    Undone,
    /// An operator has ended the saga as it was.
    Abandoned,
}

/// Why a saga is parked.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
#[cfg_attr(feature = "serde", serde(rename_all = "snake_case"))]
pub enum Cause {
    // The numbers are stored.
    /// A compensation has used up its attempts, a step after the pivot was refused, the output of a
    /// step cannot be stored, or an operator has parked a step.
    Step = 0,
    /// The function is missing, does not match the history, or cannot read a recorded value.
    Changed = 1,
    /// The function has panicked, blocks, or breaks a rule, for example by failing after its pivot.
    Function = 2,
    /// The input of a step or a result exceeds its limit.
    TooLarge = 3,
    /// The history has reached `max_history_bytes`.
    HistoryFull = 4,
    /// The process has died `max_crashes` times in a row while it ran this saga.
    Crashes = 5,
    /// The history is corrupt or incomplete.
    Corrupt = 6,
}

/// A fault that parks a whole saga. It is not in the history, so corrected code ends it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Halt {
    pub cause: Cause,
    pub reason: String,
}

impl Halt {
    #[must_use]
    pub fn new(cause: Cause, reason: impl AsRef<str>) -> Self {
        Self { cause, reason: crate::saga::message::shortened(reason.as_ref()) }
    }
}

impl Wire for Cause {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(*self as u8);
    }

    fn decode(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(match input.try_get_u8()? {
            0 => Self::Step,
            1 => Self::Changed,
            2 => Self::Function,
            3 => Self::TooLarge,
            4 => Self::HistoryFull,
            5 => Self::Crashes,
            6 => Self::Corrupt,
            found => return Err(DecodeError::UnknownKind { field: "Cause", found }),
        })
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Retrying => "retrying",
            Self::Parked(_) => "parked",
            Self::Done => "done",
            Self::Undone => "undone",
            Self::Abandoned => "abandoned",
        })
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.name, self.id, self.state)?;
        if let Some(step) = &self.step {
            write!(f, ", {} {step}", if self.is_undoing { "undoing" } else { "at" })?;
        }
        if self.attempts > 0 {
            write!(f, ", attempt {}", self.attempts)?;
        }
        if let Some(error) = &self.last_error {
            write!(f, ", last error {error:?}")?;
        }
        Ok(())
    }
}
