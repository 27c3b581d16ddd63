//! The requests to a register, and their outcomes.

use std::fmt;

use bytes::Bytes;
use quorate_core::{Certainty, Instant, RequestId};
use thiserror::Error;

/// The content of a register. The default is that of a register that was never written.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "a register holds nothing else")]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct State {
    /// The number of writes so far.
    pub version: Version,
    /// The value of the last write.
    pub value: Bytes,
}

/// The version of a register: 0 before the first write. Every write adds one.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Deserialize, serde::Serialize))]
pub struct Version(pub u64);

quorate_core::id_from_str!(Version, "");

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Why a request that a register has taken did not succeed.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[expect(clippy::exhaustive_enums, reason = "callers must handle both cases")]
pub enum Failed {
    /// A compare-and-set found this state, whose version is not the expected one. It has changed
    /// nothing, and never will.
    #[error("the register has another version: {0}")]
    Differs(State),
    /// No quorum has confirmed the request within [`Config::timeout`](super::Config::timeout). A
    /// write may have happened, or may still happen, at most once. A later request to the same
    /// `Register` settles this: once it has another outcome, the write cannot happen any more. A
    /// read has changed nothing.
    ///
    /// A node without records needs all voters, not only a quorum.
    #[error("no quorum answered in time: the outcome is unknown")]
    Unknown,
}

/// Why a register did not take a request. Nothing has changed.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Refused {
    /// The value has more `bytes` than `max_value_bytes`.
    #[error("the value has {bytes} bytes, the limit is {max_value_bytes} bytes")]
    TooLarge { bytes: usize, max_value_bytes: usize },
    /// `max_requests` requests wait for a reply. Try again after the next reply.
    #[error("{max_requests} requests wait already")]
    Full { max_requests: usize },
}

impl Certainty for Failed {
    fn is_definite(&self) -> bool {
        matches!(self, Self::Differs(_))
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::Differs(_))
    }
}

impl Certainty for Refused {
    fn is_definite(&self) -> bool {
        true
    }

    fn is_permanent(&self) -> bool {
        matches!(self, Self::TooLarge { .. })
    }
}

impl fmt::Display for State {
    /// Writes the version and the first 64 bytes of the value, such as `v1="n2"`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.value.get(..64).unwrap_or(&self.value);
        let rest = if shown.len() < self.value.len() { ".." } else { "" };
        write!(f, "v{}=\"{}\"{rest}", self.version.0, shown.escape_ascii())
    }
}

/// A request without a reply.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Request {
    pub(super) id: RequestId,
    pub(super) deadline: Instant,
    /// The version that a compare-and-set expects.
    pub(super) expected: Option<Version>,
    /// The value to write, or `None` for a read.
    pub(super) value: Option<Bytes>,
    /// The rounds that have proposed the request, oldest first. The pauses between rounds and the
    /// timeout limit their number.
    pub(super) attempts: Vec<Attempt>,
}

/// One round that has proposed a request.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Attempt {
    pub(super) round: u64,
    /// The reply to the request if the proposal of this round wins.
    pub(super) outcome: Result<State, Failed>,
}

impl Request {
    /// Returns the outcome of the request in `round`, or `None` if that round did not propose it.
    pub(super) fn outcome_in(&self, round: u64) -> Option<&Result<State, Failed>> {
        let attempt = self.attempts.iter().find(|attempt| attempt.round == round)?;
        Some(&attempt.outcome)
    }

    /// Carries out the request on `state`, and returns its outcome.
    pub(super) fn apply(&self, state: &mut State) -> Result<State, Failed> {
        if self.expected.is_some_and(|expected| expected != state.version) {
            return Err(Failed::Differs(state.clone()));
        }
        if let Some(value) = &self.value {
            state.version.0 = state.version.0.saturating_add(1);
            state.value = value.clone();
        }
        Ok(state.clone())
    }
}
