//! The failure of a saga, and its stored form.

use bytes::Bytes;

use crate::saga::flow::{CANCELLED, EXPIRED};

/// Why a step, a wait or a saga has failed. A function that returns it runs its compensations.
///
/// # Format
///
/// The stored form is text: a word for the variant, and each field after a line break.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the variants describe their fields")]
pub enum Failed {
    /// The `step` has returned [`StepError::refused`](super::StepError::refused) with `reason`.
    #[error("the step {step} was refused: {reason}")]
    Refused { step: String, reason: String },
    /// The `step` has used up its attempts. Its effect is unknown, so it is compensated at the end
    /// of the saga, even if the function continues and succeeds.
    #[error("the step {step} has no attempt left: {last_error}")]
    Exhausted { step: String, last_error: String },
    /// The output of the `step` exceeds its limit. The step is compensated like an exhausted one.
    #[error("the output of the step {step} is too long: return a reference to the data")]
    TooLarge { step: String },
    /// The output of the `step` does not survive serde, for this `reason`. The step is compensated
    /// like an exhausted one.
    #[error("the output of the step {step} cannot be stored: {reason}")]
    Unstorable { step: String, reason: String },
    /// The `signal` has not arrived in time.
    #[error("the signal {signal} has not arrived in time")]
    TimedOut { signal: String },
    /// A caller or an operator has cancelled the saga.
    #[error("the saga was cancelled")]
    Cancelled,
    /// The saga has not reached its pivot or its end before its deadline.
    #[error("the saga has passed its deadline")]
    Expired,
    /// The function has given up for a `reason` of its own.
    #[error("{reason}")]
    Aborted { reason: String },
}

impl Failed {
    /// Makes an [`Aborted`](Self::Aborted).
    pub fn aborted(reason: impl ToString) -> Self {
        Self::Aborted { reason: reason.to_string() }
    }

    pub(super) fn encode(&self) -> Bytes {
        match self {
            Self::Refused { step, reason } => format!("refused\n{step}\n{reason}").into(),
            Self::Exhausted { step, last_error } => {
                format!("exhausted\n{step}\n{last_error}").into()
            }
            Self::TooLarge { step } => format!("too large\n{step}").into(),
            Self::Unstorable { step, reason } => format!("unstorable\n{step}\n{reason}").into(),
            Self::TimedOut { signal } => format!("timed out\n{signal}").into(),
            Self::Cancelled => CANCELLED.into(),
            Self::Expired => EXPIRED.into(),
            Self::Aborted { reason } => format!("aborted\n{reason}").into(),
        }
    }

    /// A variant of a later version becomes `Aborted`, with its whole text.
    pub(super) fn decode(bytes: &[u8]) -> Self {
        let text = String::from_utf8_lossy(bytes);
        let (word, fields) = text.split_once('\n').unwrap_or((&text, ""));
        let (name, message) = fields.split_once('\n').unwrap_or((fields, ""));
        match word {
            "refused" => Self::Refused { step: name.into(), reason: message.into() },
            "exhausted" => Self::Exhausted { step: name.into(), last_error: message.into() },
            "too large" => Self::TooLarge { step: name.into() },
            "unstorable" => Self::Unstorable { step: name.into(), reason: message.into() },
            "timed out" => Self::TimedOut { signal: name.into() },
            CANCELLED => Self::Cancelled,
            EXPIRED => Self::Expired,
            "aborted" => Self::aborted(fields),
            _ => Self::aborted(text),
        }
    }
}
