//! The proxy that is both the load balancer and the sidecar of each service.
//!
//! ```text
//! request -> deadline -> shedding -> route, injected fault -> balancer -> breaker -> endpoint
//!                                      ^                                               |
//!                                      +--------- retry, within the budget ------------+
//! ```

mod admission;
mod attempt;
mod connection;
mod endpoint;
mod headers;
mod health;
mod pool;
mod routes;
mod start;
#[cfg(test)]
mod tests;
mod tls;

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use clap::ValueEnum;
use hyper::body::{Body as _, Incoming};
use hyper::http::request::Parts;
use hyper::{Request, StatusCode};
use parking_lot::Mutex;
use quorate_core::{Instant, Timer as _};
use quorate_resilience::balance::{EwmaConfig, LeastRequests, PeakEwma, PowerOfTwo, RoundRobin};
use quorate_resilience::retry::{self, Allowance, Budget, Delays, Next, Policy, Retry};
use quorate_resilience::traffic::Router;
use quorate_resilience::{Balancer, ConfigError, Deadline};
use quorate_transport::Tokio;
use tokio::time::timeout;
use tracing::{Instrument as _, Span};

use self::admission::Admission;
use self::attempt::Failed;
use self::endpoint::{Endpoint, Target};
use self::headers::RouteHeaders;
use self::health::{Group, Health};
pub(crate) use self::routes::{CANARY, Rule, STABLE};
pub(crate) use self::start::{run, run_alone};
pub(crate) use self::tls::{Authority, Identity};
use crate::http::{self, IDEMPOTENCY_KEY, Problem, REQUEST_BYTES_MAX, Response};
use crate::monitor::{Figure, Meter, Observed, Report, Status};
use crate::plan::Zone;
use crate::telemetry::{self, Kind};

/// Forwards HTTP/1.1 to the endpoints of one service.
struct Proxy {
    config: Config,
    /// An endpoint's `NodeId` is its position here.
    endpoints: Vec<Endpoint>,
    groups: Vec<Group>,
    /// Its targets are positions in `groups`.
    router: Router<usize>,
    balancer: Box<dyn Balancer>,
    health: Health,
    admission: Admission,
    budget: Budget,
    policy: Policy,
    idempotent_policy: Policy,
    /// The counts since the routes have changed.
    rollout: Mutex<routes::Rollout>,
    requests: AtomicU64,
    retries: AtomicU64,
    injected_faults: AtomicU64,
    meter: Meter,
}

struct Config {
    /// The name of the proxy's spans.
    operation: &'static str,
    /// The time for all attempts of a request. The header `timeout-ms` can shorten it.
    timeout: Duration,
    attempts: NonZeroU32,
    balancing: Balancing,
    /// Endpoints of other zones get only the requests that this zone cannot take.
    local_zone: Option<Zone>,
    /// Whether the callers are clients, whose requests have no trace yet.
    is_edge: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Balancing {
    /// The faster one of two random servers.
    PeakEwma,
    /// The less busy one of two random servers.
    PowerOfTwo,
    /// The least busy server.
    LeastRequests,
    /// Each server in turn.
    RoundRobin,
}

/// A request with its whole body, so that it can be repeated.
struct Buffered {
    head: Parts,
    body: Bytes,
    deadline: Deadline,
}

impl Proxy {
    /// Until other rules arrive, all requests go to the group of the first target.
    fn start(config: Config, targets: Vec<Target>, meter: Meter) -> Result<Arc<Self>, ConfigError> {
        // A retry goes to another endpoint, so it need not wait long.
        let delays = Delays { base: Duration::from_millis(5), ..Delays::default() };
        let retries = retry::Config { attempts: config.attempts, delays, ..Default::default() };
        let endpoints = targets.into_iter().map(Endpoint::new).collect::<Result<Vec<_>, _>>()?;
        let proxy = Arc::new(Self {
            groups: Group::of(&endpoints),
            router: Router::new(routes::initial(), fastrand::u64(..)),
            balancer: config.balancing.balancer()?,
            health: Health::new(&endpoints)?,
            admission: Admission::new(config.timeout / 4)?,
            budget: Budget::new(Allowance::default())?,
            policy: Policy::new(retries)?,
            idempotent_policy: Policy::new(retry::Config { is_idempotent: true, ..retries })?,
            rollout: Mutex::default(),
            requests: AtomicU64::new(0),
            retries: AtomicU64::new(0),
            injected_faults: AtomicU64::new(0),
            meter,
            endpoints,
            config,
        });
        tokio::spawn(Arc::clone(&proxy).check_health());
        Ok(proxy)
    }

    async fn respond(self: Arc<Self>, request: Request<Incoming>) -> Response {
        let began = Tokio.now();
        let span = self.span_for(&request);
        let result = self.forward(request, began).instrument(span.clone()).await;
        let mut response = result.unwrap_or_else(Response::from);
        let status = response.status();
        self.meter.record(status.into(), Tokio.now().saturating_duration_since(began));
        if !span.is_none() {
            span.in_scope(|| tracing::info!(status = status.as_u16(), "the request has ended"));
            if self.config.is_edge {
                headers::show_trace_id(response.headers_mut(), &span);
            }
        }
        response
    }

    fn span_for(&self, request: &Request<Incoming>) -> Span {
        let parent = telemetry::read_header(request.headers());
        let is_sampled = || !request.method().is_safe() || fastrand::u32(..TRACE_ONE_IN) == 0;
        if parent.is_none() && self.config.is_edge && is_sampled() {
            return telemetry::root_span(self.config.operation);
        }
        telemetry::span(parent.as_ref(), self.config.operation, Kind::Server)
    }

    async fn forward(&self, request: Request<Incoming>, now: Instant) -> Result<Response, Problem> {
        // The body arrives first, so that a slow client takes no place of another one.
        let request = self.buffer(request, now).await?;
        self.admission
            .run(&request.head.method, async || self.try_endpoints(&request, now).await)
            .await
    }

    async fn try_endpoints(&self, request: &Buffered, now: Instant) -> Result<Response, Problem> {
        self.requests.fetch_add(1, Ordering::Relaxed);
        self.budget.deposit(now);
        let head = &request.head;
        let has_key = head.headers.get(&IDEMPOTENCY_KEY).is_some_and(|key| !key.is_empty());
        let is_idempotent = head.method.is_idempotent() || has_key;
        let policy = if is_idempotent { &self.idempotent_policy } else { &self.policy };
        let mut tries = Retry::new(policy, fastrand::u64(..), Some(request.deadline.at()));
        let mut tried = Vec::new();
        let mut group = self.route(request, &tried, true).await?;
        loop {
            let attempt = tries.begin(Tokio.now()).map_err(|_| deadline_passed())?;
            let until = attempt.until.map_or(request.deadline, Deadline::from);
            let Failed { class, response } =
                match self.attempt(request, &self.groups[group], until, &mut tried).await {
                    Ok(response) => return Ok(response),
                    Err(failed) => *failed,
                };
            match tries.after(Tokio.now(), class, Some(&self.budget)) {
                Next::At(at) => Tokio.sleep_until(at).await,
                Next::GiveUp(_) => return Ok(response),
            }
            self.retries.fetch_add(1, Ordering::Relaxed);
            group = self.route(request, &tried, false).await?;
        }
    }

    async fn buffer(&self, request: Request<Incoming>, now: Instant) -> Result<Buffered, Problem> {
        let (mut head, body) = request.into_parts();
        let mut time = self.config.timeout;
        if let Some(asked) = headers::read_timeout(&head.headers)? {
            time = time.min(asked);
        }
        headers::prepare_request(&mut head)?;
        let deadline = Deadline::within(now, time);
        if body.is_end_stream() {
            return Ok(Buffered { head, body: Bytes::new(), deadline });
        }
        let Ok(body) = timeout(time, http::read_body(body, REQUEST_BYTES_MAX)).await else {
            return Err(Problem::new(StatusCode::REQUEST_TIMEOUT, "the body has arrived too late"));
        };
        Ok(Buffered { head, body: body?, deadline })
    }

    /// Returns the group for an attempt. A fault is injected only once, before the first attempt.
    async fn route(
        &self,
        request: &Buffered,
        tried: &[usize],
        is_first: bool,
    ) -> Result<usize, Problem> {
        let is_available = |group: &usize| {
            let mut members = self.groups[*group].members.iter();
            members.any(|member| self.endpoints[*member].is_healthy() && !tried.contains(member))
        };
        let decision = self.router.decide(&RouteHeaders(&request.head.headers), is_available);
        let decision = decision.ok_or_else(|| Problem::not_found("no route fits the request"))?;
        if !is_first || (decision.delay.is_zero() && !decision.is_aborted) {
            return Ok(decision.target);
        }
        self.injected_faults.fetch_add(1, Ordering::Relaxed);
        let delayed = Deadline::within(Tokio.now(), decision.delay);
        Tokio.sleep_until(delayed.earliest(request.deadline).at()).await;
        if decision.is_aborted {
            return Err(Problem::unavailable("the proxy has injected this fault"));
        }
        Ok(decision.target)
    }
}

impl Observed for Proxy {
    async fn report(&self) -> Report {
        let status = Status {
            is_ready: self.endpoints.iter().any(Endpoint::is_healthy),
            upstreams: self.endpoints.iter().map(Endpoint::describe).collect(),
            ejection: self.rollout.lock().canary_ejection.clone(),
            ..Status::default()
        };
        let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let refused = self.budget.balance(Tokio.now()).refused;
        let mut figures = vec![
            Figure::counter("retries", "Attempts after the first one", count(&self.retries)),
            Figure::counter("retries_over_budget", "Retries that were not made", refused),
            Figure::counter("injected_faults", "Delays and aborts", count(&self.injected_faults)),
            Figure::gauge("route_changes", "Sets of rules applied", self.rollout.lock().number),
        ];
        figures.extend(self.admission.figures());
        Report { status, figures, meter: Some(self.meter.clone()) }
    }
}

impl Balancing {
    fn balancer(self) -> Result<Box<dyn Balancer>, ConfigError> {
        let seed = fastrand::u64(..);
        // An endpoint that was slow gets requests again after some seconds.
        let ewma = EwmaConfig { half_life: Duration::from_secs(1), ..EwmaConfig::default() };
        Ok(match self {
            Self::PeakEwma => Box::new(PeakEwma::new(ewma, seed)?),
            Self::PowerOfTwo => Box::new(PowerOfTwo::new(seed)),
            Self::LeastRequests => Box::new(LeastRequests::new(seed)),
            Self::RoundRobin => Box::new(RoundRobin::new(seed)),
        })
    }
}

fn deadline_passed() -> Problem {
    Problem::new(StatusCode::GATEWAY_TIMEOUT, "no server has answered in time")
}

/// Of the requests that only read. All others are traced.
const TRACE_ONE_IN: u32 = 100;
