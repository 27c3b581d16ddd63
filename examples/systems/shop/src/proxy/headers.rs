//! The headers that the proxy reads, adds or removes.

use std::time::Duration;

use hyper::header::{
    CONNECTION, CONTENT_LENGTH, EXPECT, HOST, HeaderName, HeaderValue, PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION, TE, TRAILER, TRANSFER_ENCODING, UPGRADE,
};
use hyper::http::{request, response};
use hyper::{HeaderMap, Method, StatusCode, Uri, Version};
use quorate_resilience::traffic::Headers;
use tracing::Span;

use super::connection::CallError;
use crate::http::Problem;
use crate::telemetry;

/// Shows the headers of a request to the routes.
pub(super) struct RouteHeaders<'a>(pub(super) &'a HeaderMap);

impl Headers for RouteHeaders<'_> {
    fn header(&self, name: &str) -> Option<&[u8]> {
        self.0.get(name).map(HeaderValue::as_bytes)
    }
}

pub(super) fn prepare_request(head: &mut request::Parts) -> Result<(), Problem> {
    if head.method == Method::CONNECT {
        return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, "the proxy has no tunnels"));
    }
    if head.headers.get_all(HOST).iter().nth(1).is_some() {
        return Err(Problem::bad_request("a request has only one header `Host`"));
    }
    if has_other_coding(&head.headers) {
        return Err(Problem::bad_request("the only transfer coding of the proxy is `chunked`"));
    }
    head.version = Version::HTTP_11;
    remove_hop_by_hop(&mut head.headers);
    // A target with a host replaces the header (RFC 9112, section 3.2.2).
    if let Some(host) = head.uri.authority() {
        if let Ok(host) = HeaderValue::from_str(host.as_str()) {
            head.headers.insert(HOST, host);
        }
        head.uri = head.uri.path_and_query().cloned().map(Uri::from).unwrap_or_default();
    }
    Ok(())
}

pub(super) fn prepare_response(head: &mut response::Parts) -> Result<(), CallError> {
    if head.status.is_informational() || has_other_coding(&head.headers) {
        return Err(CallError::Unsupported);
    }
    head.version = Version::HTTP_11;
    remove_hop_by_hop(&mut head.headers);
    Ok(())
}

pub(super) fn read_timeout(headers: &HeaderMap) -> Result<Option<Duration>, Problem> {
    let Some(value) = headers.get(&TIMEOUT) else { return Ok(None) };
    match value.to_str().ok().and_then(|text| text.parse().ok()) {
        Some(millis @ 1..) => Ok(Some(Duration::from_millis(millis))),
        _ => Err(Problem::bad_request("`timeout-ms` takes a whole number above 0")),
    }
}

pub(super) fn write_timeout(headers: &mut HeaderMap, millis: u32) {
    headers.insert(&TIMEOUT, millis.into());
}

pub(super) fn show_trace_id(headers: &mut HeaderMap, span: &Span) {
    if let Some(id) = telemetry::trace_id(span).and_then(|id| HeaderValue::try_from(id).ok()) {
        headers.insert(&TRACE_ID, id);
    }
}

/// Hyper removes only the chunks. Without its header, another coding would look like the content.
fn has_other_coding(headers: &HeaderMap) -> bool {
    let mut codings = headers.get_all(TRANSFER_ENCODING).iter();
    codings.any(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked"))
}

/// Removes the headers that describe one connection (RFC 9110, section 7.6.1).
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    if !headers.keys().any(|name| HOP_BY_HOP.contains(name)) {
        return;
    }
    if headers.contains_key(TRANSFER_ENCODING) {
        // The chunks have decided the length. The server must not read another one.
        headers.remove(CONTENT_LENGTH);
    }
    let lists: Vec<HeaderValue> = headers.get_all(CONNECTION).iter().cloned().collect();
    for name in lists.iter().filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(','))
    {
        headers.remove(name.trim());
    }
    for name in &HOP_BY_HOP {
        headers.remove(name);
    }
}

/// The remaining time of a request. The clocks of two machines need not agree.
static TIMEOUT: HeaderName = HeaderName::from_static("timeout-ms");
static TRACE_ID: HeaderName = HeaderName::from_static("trace-id");
/// `Expect` is among them, because the proxy has the whole body before it calls a server.
static HOP_BY_HOP: [HeaderName; 10] = [
    CONNECTION,
    EXPECT,
    HeaderName::from_static("keep-alive"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    HeaderName::from_static("proxy-connection"),
    TE,
    TRAILER,
    TRANSFER_ENCODING,
    UPGRADE,
];
