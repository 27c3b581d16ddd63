//! The argument and the result of a service.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use quorate_core::Instant;

use crate::TraceContext;

/// A request, as a service receives it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Request {
    /// The content. It shares memory with the requests that arrived with it: copy a small part that
    /// you keep for long.
    pub body: Bytes,
    /// The deadline and the trace, for [`Client::call_in`](super::Client::call_in).
    pub context: Context,
    /// The address of the client.
    pub from: SocketAddr,
    /// With TLS, the verified certificate of the client, in DER. With `Tls::from_pem` or a domain,
    /// only clients that use plain text have none.
    pub certificate: Option<Bytes>,
    /// The exact DNS names in `certificate`, in lower case. Wildcards and the common name are left
    /// out. Empty without TLS.
    pub names: Arc<[String]>,
}

/// The result of a service. Texts and bytes convert into a response with the status 0.
#[derive(Clone, Debug, Eq, PartialEq)]
#[expect(clippy::exhaustive_structs, reason = "made by services")]
pub struct Response {
    /// A number whose meaning the application defines.
    pub status: u16,
    /// The content.
    pub body: Bytes,
}

/// The deadline and the trace of a call. The default has neither.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Context {
    /// The deadline, on the clock of the runtime. Only the remaining time crosses the network, so
    /// the clocks of two machines need not agree. The time in transit is not subtracted.
    pub until: Option<Instant>,
    /// The trace that the call belongs to.
    pub trace: Option<TraceContext>,
}

impl Request {
    /// Makes a request from `127.0.0.1`, without deadline and trace, for the tests of a service
    /// or for a client behind layers of tower.
    pub fn new(body: impl Into<Bytes>) -> Self {
        let from = (Ipv4Addr::LOCALHOST, 0).into();
        Self {
            body: body.into(),
            context: Context::default(),
            from,
            certificate: None,
            names: Arc::default(),
        }
    }
}

impl From<Option<Instant>> for Context {
    fn from(until: Option<Instant>) -> Self {
        Self { until, trace: None }
    }
}

impl From<TraceContext> for Context {
    fn from(trace: TraceContext) -> Self {
        Self { until: None, trace: Some(trace) }
    }
}

impl From<(u16, Bytes)> for Response {
    fn from((status, body): (u16, Bytes)) -> Self {
        Self { status, body }
    }
}

/// A blanket implementation for `T: Into<Bytes>` would conflict with the one for `(u16, Bytes)`.
macro_rules! response_from {
    ($($body:ty),*) => {$(
        impl From<$body> for Response {
            fn from(body: $body) -> Self {
                Self { status: 0, body: body.into() }
            }
        }
    )*};
}

response_from!(Bytes, Vec<u8>, String, &'static str);
