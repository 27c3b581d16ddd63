//! The headers and status codes of gRPC.

use std::time::Duration;

use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue};

use super::rules::NEVER_RETRY;

/// Returns whether a message is gRPC. gRPC-Web does not count: its status is inside its body.
pub(super) fn is_grpc(headers: &HeaderMap) -> bool {
    let Some(content_type) = headers.get(CONTENT_TYPE) else { return false };
    let suffix = content_type.as_bytes().strip_prefix(b"application/grpc");
    matches!(suffix, Some([] | [b'+' | b';', ..]))
}

/// Returns the status code in headers or trailers. A malformed one counts as `UNKNOWN`.
pub(super) fn code(headers: &HeaderMap) -> Option<i32> {
    let text = headers.get(STATUS)?.to_str().unwrap_or_default();
    Some(text.parse().unwrap_or(UNKNOWN))
}

/// Returns whether `code` shows a fault of the server, and not of the request.
///
/// `CANCELLED` is a fault, because tonic answers with it when a timeout ends a handler. A client
/// that has cancelled its call reads no status. A code that gRPC does not define is `UNKNOWN`.
pub(super) fn is_failure(code: i32) -> bool {
    matches!(code, CANCELLED | UNKNOWN | DEADLINE_EXCEEDED | INTERNAL | UNAVAILABLE | DATA_LOSS)
        || !(OK..=UNAUTHENTICATED).contains(&code)
}

/// Returns the delay that a server asks for. A negative or malformed value forbids a retry, and
/// gives `NEVER_RETRY`.
pub(super) fn pushback(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(PUSHBACK)?.to_str().unwrap_or_default();
    Some(text.parse().map_or(NEVER_RETRY, Duration::from_millis))
}

/// Returns the time that a request allows for its call.
pub(super) fn timeout(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(TIMEOUT)?.to_str().ok()?;
    let (_, unit) = UNITS.iter().find(|(letter, _)| text.ends_with(*letter))?;
    unit.checked_mul(text[..text.len() - 1].parse().ok()?)
}

/// Writes `timeout` in the finest unit that needs at most eight digits.
pub(super) fn set_timeout(headers: &mut HeaderMap, timeout: Duration) {
    for (letter, unit) in UNITS {
        let count = timeout.as_nanos() / unit.as_nanos();
        if count < 100_000_000 {
            let value = HeaderValue::try_from(format!("{count}{letter}"));
            headers.insert(TIMEOUT, value.expect("digits and letters are valid"));
            return;
        }
    }
}

pub(super) const STATUS: &str = "grpc-status";
pub(super) const MESSAGE: &str = "grpc-message";
pub(super) const PUSHBACK: &str = "grpc-retry-pushback-ms";
const TIMEOUT: &str = "grpc-timeout";

const OK: i32 = 0;
const CANCELLED: i32 = 1;
const UNKNOWN: i32 = 2;
pub(super) const INVALID_ARGUMENT: i32 = 3;
const DEADLINE_EXCEEDED: i32 = 4;
pub(super) const RESOURCE_EXHAUSTED: i32 = 8;
const INTERNAL: i32 = 13;
pub(super) const UNAVAILABLE: i32 = 14;
const DATA_LOSS: i32 = 15;
const UNAUTHENTICATED: i32 = 16;

/// The units of a timeout by their letters, from the finest.
const UNITS: [(char, Duration); 6] = [
    ('n', Duration::from_nanos(1)),
    ('u', Duration::from_micros(1)),
    ('m', Duration::from_millis(1)),
    ('S', Duration::from_secs(1)),
    ('M', Duration::from_secs(60)),
    ('H', Duration::from_secs(3_600)),
];
