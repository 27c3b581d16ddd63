//! The problems of replicas, and their effect on the readiness of the broker.

/// The reason why a replica needs an operator.
#[derive(Clone, PartialEq)]
pub(crate) enum Problem {
    /// The replica stores no new messages, so the broker is not ready.
    Outage(String),
    /// The replica still works, for example with a corrupt batch.
    Warning(String),
}

impl Problem {
    pub(crate) fn text(&self) -> &str {
        match self {
            Self::Outage(text) | Self::Warning(text) => text,
        }
    }
}
