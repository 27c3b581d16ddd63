//! The responses of the layer itself, in the format of RFC 9457.

use std::fmt::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LINK, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};

use crate::Error;
use crate::error::sqlstate;
use crate::events::event;

pub(super) enum Problem {
    InvalidKey,
    BrokenRequest,
    RequestTooLarge,
    Concurrent,
    Mismatch,
    /// The handler has made the mistake in this text.
    Misuse(&'static str),
    Database(Error),
}

impl Problem {
    pub(super) fn into_response<R: From<Bytes>>(self, documentation: &str) -> Response<R> {
        let is_about_key = matches!(self, Self::InvalidKey | Self::Concurrent | Self::Mismatch);
        let (status, detail) = self.describe();
        // Both texts are constants without quotes.
        let title = status.canonical_reason().unwrap_or_default();
        let code = status.as_u16();
        let mut fields = format!(r#""status":{code},"title":"{title}","detail":"{detail}""#);
        if is_about_key {
            fields = format!(r#"{fields},"type":"{documentation}""#);
        }
        let body = format!("{{{fields}}}\n");

        let mut response = Response::new(Bytes::from(body).into());
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        if matches!(status, StatusCode::CONFLICT | StatusCode::SERVICE_UNAVAILABLE) {
            headers.insert(RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if is_about_key {
            let link = format!(r#"<{documentation}>; rel="describedby"; type="text/html""#);
            headers.insert(LINK, link.try_into().expect("the URL has only visible ASCII"));
        }

        let error = match self {
            Self::Database(error) => error,
            Self::Misuse(mistake) => Error::Invalid(mistake),
            _ => return response,
        };
        event!(warn, "request failed", reason = error.to_string());
        response.extensions_mut().insert(Arc::new(error));
        response
    }

    fn describe(&self) -> (StatusCode, &'static str) {
        match self {
            Self::InvalidKey => {
                (StatusCode::BAD_REQUEST, "send one header Idempotency-Key of 1 to 1024 bytes")
            }
            Self::BrokenRequest => {
                (StatusCode::BAD_REQUEST, "the body is incomplete: send it again")
            }
            Self::RequestTooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "send a shorter body"),
            Self::Concurrent => {
                (StatusCode::CONFLICT, "a request with this key is running: repeat it later")
            }
            Self::Mismatch => (
                StatusCode::UNPROCESSABLE_ENTITY,
                "the key belongs to another request: send a repeat unchanged, and take a new key \
                 only for a new request",
            ),
            Self::Misuse(mistake) => (StatusCode::INTERNAL_SERVER_ERROR, mistake),
            Self::Database(error) if is_mistake(error) => {
                (StatusCode::INTERNAL_SERVER_ERROR, "the database has refused the request")
            }
            Self::Database(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "the outcome is unknown: repeat the request with the same key",
            ),
        }
    }
}

/// Returns whether a repeat would fail again: for a constraint, a trigger, an earlier statement of
/// the transaction, or the setup.
fn is_mistake(error: &Error) -> bool {
    let Error::Database(error) = error else { return true };
    ["22", "23", "25P02", "42", "P0"].iter().any(|class| sqlstate(error).starts_with(class))
}

/// Encodes the bytes that no URL may have.
pub(super) fn percent_encode(url: &str) -> String {
    let mut encoded = String::new();
    for byte in url.bytes() {
        if byte.is_ascii_graphic() && !br#""<>\^`{|}"#.contains(&byte) {
            encoded.push(byte.into());
        } else {
            // Writing to a `String` cannot fail.
            _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

pub(super) const DRAFT: &str =
    "https://datatracker.ietf.org/doc/draft-ietf-httpapi-idempotency-key-header/";
