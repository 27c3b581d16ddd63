//! One server behind the proxy, with its health and its circuit breaker.

use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{HOST, HeaderValue};
use quorate_core::Timer as _;
use quorate_resilience::breaker::{self, ProbeRule, Window};
use quorate_resilience::{CircuitBreaker, ConfigError};
use quorate_transport::Tokio;

use super::connection::CallError;
use super::pool::Pool;
use super::tls::Connector;
use crate::http::Response;
use crate::monitor::Upstream;
use crate::plan::Zone;

pub(super) struct Endpoint {
    pub(super) target: Target,
    pub(super) breaker: CircuitBreaker,
    /// The verdict of the active health check.
    pub(super) is_up: AtomicBool,
    /// The verdict of the passive health check.
    pub(super) is_ejected: AtomicBool,
    pub(super) requests: AtomicU64,
    pub(super) pool: Arc<Pool>,
}

pub(super) struct Target {
    pub(super) name: String,
    /// The name by which routes choose this endpoint, together with others.
    pub(super) group: &'static str,
    pub(super) zone: Option<Zone>,
    pub(super) address: SocketAddr,
    pub(super) tls: Option<Connector>,
}

impl Endpoint {
    pub(super) fn new(target: Target) -> Result<Self, ConfigError> {
        let breaker = breaker::Config {
            window: Window::Consecutive(const { NonZeroU16::new(5).expect("5 is not 0") }),
            probes: ProbeRule::AnyFailure,
            half_open_calls: 2,
            open_for: Duration::from_secs(1),
            open_for_max: Duration::from_secs(4),
            seed: fastrand::u64(..),
            ..breaker::Config::default()
        };
        Ok(Self {
            pool: Pool::new(target.address, target.tls.clone()),
            target,
            breaker: CircuitBreaker::new(breaker, ())?,
            is_up: AtomicBool::new(false),
            is_ejected: AtomicBool::new(false),
            requests: AtomicU64::new(0),
        })
    }

    pub(super) async fn call(&self, request: Request<Full<Bytes>>) -> Result<Response, CallError> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.exchange(request).await
    }

    /// Returns whether the server says that it is ready. A sidecar asks its application.
    pub(super) async fn probe(&self) -> bool {
        let mut request = Request::new(Full::default());
        *request.uri_mut() = hyper::Uri::from_static("/readyz");
        self.exchange(request).await.is_ok_and(|response| response.status().is_success())
    }

    pub(super) fn is_healthy(&self) -> bool {
        self.is_up.load(Ordering::Relaxed) && !self.is_ejected.load(Ordering::Relaxed)
    }

    pub(super) fn describe(&self) -> Upstream {
        Upstream {
            name: self.target.name.clone(),
            is_checked: true,
            is_up: self.is_up.load(Ordering::Relaxed),
            is_ejected: self.is_ejected.load(Ordering::Relaxed),
            breaker: self.breaker.state(Tokio.now()).into(),
            requests: self.requests.load(Ordering::Relaxed),
        }
    }

    async fn exchange(&self, mut request: Request<Full<Bytes>>) -> Result<Response, CallError> {
        // HTTP/1.0 needs no such header, but HTTP/1.1 does.
        if !request.headers().contains_key(HOST)
            && let Ok(host) = HeaderValue::try_from(self.target.address.to_string())
        {
            request.headers_mut().insert(HOST, host);
        }
        self.pool.exchange(request).await
    }
}
