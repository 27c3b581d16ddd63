//! The error responses of the idempotency layer, as problem details (RFC 9457).

use std::fmt::Write as _;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, LINK, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};

use crate::Error;
use crate::error::sqlstate;
use crate::events::event;

/// Why the layer responds in place of the handler.
pub(super) enum Problem {
    InvalidKey,
    NoCaller,
    BrokenRequest,
    RequestTooLarge,
    Concurrent,
    Mismatch,
    /// The handler has a bug, which the message describes.
    Misuse(&'static str),
    Database(Error),
}

impl Problem {
    /// Builds the response. Problems with the key link to the URL `documentation`.
    pub(super) fn into_response<R: From<Bytes>>(self, documentation: &str) -> Response<R> {
        let is_about_key = matches!(self, Self::InvalidKey | Self::Concurrent | Self::Mismatch);
        let (status, detail) = self.describe();
        // `title` and `detail` are constants that need no JSON escaping.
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

        // Server-side failures are also logged, and attached for outer layers to inspect.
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
            Self::NoCaller => (StatusCode::UNAUTHORIZED, "the caller is unknown: send credentials"),
            Self::BrokenRequest => {
                (StatusCode::BAD_REQUEST, "the body is incomplete: send it again")
            }
            Self::RequestTooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "send a shorter body"),
            Self::Concurrent => {
                (StatusCode::CONFLICT, "a request with this key is running: retry it later")
            }
            Self::Mismatch => (
                StatusCode::UNPROCESSABLE_ENTITY,
                "the key was used for a different request: retry the original request unchanged, \
                 or use a new key for a new request",
            ),
            Self::Misuse(mistake) => (StatusCode::INTERNAL_SERVER_ERROR, mistake),
            Self::Database(error) if is_permanent(error) => {
                (StatusCode::INTERNAL_SERVER_ERROR, "the database has refused the request")
            }
            Self::Database(_) => (
                StatusCode::SERVICE_UNAVAILABLE,
                "the outcome is unknown: retry the request with the same key",
            ),
        }
    }
}

/// Returns whether a retry would fail in the same way.
fn is_permanent(error: &Error) -> bool {
    // The other variants are setup errors, such as a missing privilege.
    let Error::Database(error) = error else { return true };
    // Invalid data (22), a violated constraint (23), an earlier failed statement (25P02), a syntax
    // or access error (42), or an exception raised by a trigger (P0).
    ["22", "23", "25P02", "42", "P0"].iter().any(|class| sqlstate(error).starts_with(class))
}

/// Percent-encodes the bytes that are not allowed in a URL.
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
