//! The exchange between the rules of a saga and its function. Only the module `workflow` and
//! `quorate-postgres` use these names, which are not stable.
//!
//! A graph knows its steps in advance. A function reveals them in *turns*: it gets the inputs that
//! have arrived, and runs until it must wait. A turn is a task like an attempt, so no code of the
//! user runs within a core.
//!
//! ```text
//! history   Started  Turn      Step    Turn        Signal      Turn    Step  Turn
//!                    flight    done    wait for    approved    card    done  returns
//!                                      a signal
//! ```
//!
//! A turn has no effect, so it may begin before its inputs are durable. The result of a step and
//! the turn after it therefore share one write.

mod status;
mod turn;

use std::any::Any;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::Instant;

pub use self::status::{Cause, Halt, State, Status};
pub(crate) use self::turn::{Operation, OperationKind, Turn};
pub use self::turn::{Signal, Start};
use super::Failure;
use super::record::End;

/// The result of a task.
#[derive(Clone, Debug)]
#[expect(clippy::exhaustive_enums, reason = "a driver must handle every kind")]
pub enum Reply {
    Attempt(Result<Bytes, Failure>),
    Turn(Result<Decision, Halt>),
}

/// The result of a function that matches its history.
#[derive(Clone, Debug)]
pub struct Decision {
    /// `None` if the task was only to replay the history.
    pub(crate) turn: Option<Arc<Turn>>,
    /// The settings of steps, by their indexes. They are not recorded, so that a new version of the
    /// function can correct them.
    pub(crate) policies: Vec<(usize, Policy)>,
}

/// The settings of one step that replace those of the `Config`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Policy {
    pub(crate) timeout: Option<Duration>,
    pub(crate) attempts: Option<u32>,
    pub(crate) min_pause: Option<Duration>,
    pub(crate) max_pause: Option<Duration>,
}

/// The part of a task that only functions have.
#[derive(Debug, Eq, PartialEq)]
pub(crate) struct Assignment {
    pub(crate) start: Arc<Start>,
    pub(crate) memory: Memory,
    pub(crate) work: Work,
}

#[derive(Debug, Eq, PartialEq)]
pub(crate) enum Work {
    Turn(TurnRequest),
    Attempt {
        name: Arc<str>,
        /// The number of earlier steps with this name.
        occurrence: u64,
    },
}

#[derive(Debug, Eq, PartialEq)]
pub(crate) struct TurnRequest {
    /// The recorded turns and the inputs that the memory lacks.
    pub(crate) recorded: Vec<Arc<Turn>>,
    pub(crate) inputs: Vec<Input>,
    /// The wall time of the new turn. `None` if the function only replays its history.
    pub(crate) at: Option<Instant>,
    /// The room that is left in the history.
    pub(crate) free_bytes: usize,
    pub(crate) max_value_bytes: usize,
}

/// An event that a function can wait for, besides the time.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Input {
    Step { index: usize, end: End, bytes: Bytes },
    Signal(Arc<Signal>),
}

/// The suspended function, with the code of its steps. A core only passes it from task to task. It
/// follows from the history, so it is no part of the state, and all memories are equal.
#[derive(Clone, Default)]
#[cfg_attr(not(feature = "workflow"), expect(dead_code, reason = "only that module reads it"))]
pub(crate) struct Memory(pub(crate) Arc<AssertUnwindSafe<OnceLock<Box<dyn Any + Send + Sync>>>>);

/// Why a signal was not stored.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "each becomes an error for the user")]
pub enum SignalError {
    UnknownSaga,
    Ended,
    NeedsKey,
    TooManySignals { max: usize },
    HistoryFull { max: usize },
    Full,
}

/// Converts between the time of a driver and the wall time, which counts from 1970. Timers outlast
/// processes, so they need the wall time. The default converts nothing.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Clock {
    /// Two readings of one moment.
    pub now: Instant,
    pub wall: Instant,
}

impl Reply {
    /// Returns about the length that the reply adds to a history.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Attempt(Ok(bytes) | Err(Failure::Refused(bytes))) => bytes.len(),
            Self::Turn(Ok(Decision { turn: Some(turn), .. })) => turn.bytes(),
            _ => 0,
        }
    }
}

impl Clock {
    pub(crate) fn to_wall(self, now: Instant) -> Instant {
        self.wall + now.saturating_duration_since(self.now)
    }

    pub(crate) fn to_local(self, wall: Instant) -> Instant {
        self.now + wall.saturating_duration_since(self.wall)
    }
}

impl PartialEq for Memory {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Memory {}

impl fmt::Debug for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Memory")
    }
}

/// A wall time that has always passed.
pub(crate) const AT_ONCE: Instant = Instant::from_nanos(0);

/// Stands for the index of a step in the task of a turn.
pub(crate) const TURN: usize = usize::MAX;

/// Stands for the name of a step in the task of a turn.
pub(crate) const TURN_NAME: &str = "(function)";

/// The message of a saga that a command has turned back.
pub(crate) const CANCELLED: &str = "cancelled";

/// The message of a saga that its deadline has turned back.
pub(crate) const EXPIRED: &str = "expired";

/// The message of a step that its crashes have parked.
pub(crate) const CRASHED: &str = "max_crashes";
