//! Kafka's error codes, and the messages that some responses add.

pub(crate) use kafka_protocol::ResponseError as Error;
use kafka_protocol::protocol::StrBytes;
use serde::{Deserialize, Serialize};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// An error code with a message for a person.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Refusal {
    pub(crate) code: i16,
    message: String,
}

impl Refusal {
    pub(crate) fn new(error: Error, message: impl AsRef<str>) -> Self {
        // A message may quote a request, and must fit into a string of the protocol.
        let message = message.as_ref().chars().take(MESSAGE_CHARS_MAX).collect();
        Self { code: error.code(), message }
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::new(error, error.to_string())
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        Self::try_from_code(refusal.code).unwrap_or(Self::UnknownServerError)
    }
}

/// Returns the code for a response, which is 0 for a success.
pub(crate) fn code_of<T>(result: &Result<T, impl Clone + Into<Error>>) -> i16 {
    result.as_ref().err().map_or(0, |error| error.clone().into().code())
}

pub(crate) fn message_of<T>(result: &Result<T, Refusal>) -> Option<StrBytes> {
    result.as_ref().err().map(|refusal| refusal.message.clone().into())
}

const MESSAGE_CHARS_MAX: usize = 400;
