//! The port at which each process shows its state: to Prometheus, to probes and to the console.

mod meter;
mod metrics;

use std::collections::BTreeMap;
use std::sync::Arc;

use hyper::body::Incoming;
use hyper::header::ACCEPT;
use hyper::{Request, StatusCode};
use quorate::NodeId;
use quorate_resilience::breaker::State;
use quorate_systems::accept_probes;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

pub(crate) use self::meter::{Ending, Meter};
use crate::http::{self, Problem, Response};

/// A process that can describe itself.
pub(crate) trait Observed: Send + Sync + 'static {
    fn report(&self) -> impl Future<Output = Report> + Send;

    /// Returns the metrics of a `quorate::Node` in the process.
    fn node_metrics(&self) -> impl Future<Output = Option<String>> + Send {
        async { None }
    }
}

/// The one source of both `/status` and `/metrics`.
#[derive(Debug, Default)]
pub(crate) struct Report {
    pub(crate) status: Status,
    pub(crate) figures: Vec<Figure>,
    pub(crate) meter: Option<Meter>,
}

/// The answer to `/status`.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Status {
    pub(crate) is_ready: bool,
    pub(crate) role: Option<Role>,
    /// The age of the last log entry that a replica or a cache has.
    pub(crate) lag_ms: Option<u64>,
    pub(crate) upstreams: Vec<Upstream>,
    /// The first ejection of the canary since the routes have changed.
    pub(crate) ejection: Option<Ejection>,
    /// The figures of the report, for display.
    pub(crate) facts: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Role {
    Primary,
    Replica,
    Leader,
    Follower,
    Standby,
}

/// A callee, as its caller sees it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(crate) struct Upstream {
    pub(crate) name: String,
    /// Only proxies check health. For other callers, each callee counts as up and not ejected.
    pub(crate) is_checked: bool,
    pub(crate) is_up: bool,
    pub(crate) is_ejected: bool,
    pub(crate) breaker: Breaker,
    pub(crate) requests: u64,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Breaker {
    Closed,
    Open,
    HalfOpen,
}

/// Of `requests` since the routes have changed, `reached` went to the endpoint `name`.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Ejection {
    pub(crate) name: String,
    pub(crate) reached: u64,
    pub(crate) requests: u64,
}

/// A number that becomes the metric `shop_NAME`.
#[derive(Debug)]
pub(crate) struct Figure {
    name: &'static str,
    help: &'static str,
    value: u64,
    is_counter: bool,
}

impl Figure {
    pub(crate) const fn counter(name: &'static str, help: &'static str, value: u64) -> Self {
        Self { name, help, value, is_counter: true }
    }

    pub(crate) const fn gauge(name: &'static str, help: &'static str, value: u64) -> Self {
        Self { name, help, value, is_counter: false }
    }
}

impl Role {
    pub(crate) const fn leads(self) -> bool {
        matches!(self, Self::Primary | Self::Leader)
    }
}

impl From<State> for Breaker {
    fn from(state: State) -> Self {
        match state {
            State::Closed => Self::Closed,
            State::Open { .. } => Self::Open,
            State::HalfOpen { .. } => Self::HalfOpen,
        }
    }
}

/// Returns the status of a member of a tier that runs Raft.
pub(crate) fn member_status(own: NodeId, leader: Option<NodeId>) -> Status {
    let role = if leader == Some(own) { Role::Leader } else { Role::Follower };
    Status { is_ready: leader.is_some(), role: Some(role), ..Status::default() }
}

/// Never ends.
pub(crate) async fn serve(listener: TcpListener, observed: Arc<impl Observed>) {
    let respond = move |request| {
        let observed = Arc::clone(&observed);
        async move { respond(&*observed, &request).await }
    };
    accept_probes(listener, |stream| http::serve_connection(stream, respond.clone())).await;
}

pub(crate) async fn respond(observed: &impl Observed, request: &Request<Incoming>) -> Response {
    match request.uri().path() {
        "/livez" => http::text(StatusCode::OK, "ok"),
        "/readyz" if observed.report().await.status.is_ready => http::text(StatusCode::OK, "ok"),
        "/readyz" => Problem::unavailable("not ready: see /status").into(),
        "/status" => {
            let Report { mut status, figures, .. } = observed.report().await;
            for figure in figures {
                status.facts.insert(figure.name.replace('_', " "), figure.value.to_string());
            }
            http::json(StatusCode::OK, &status)
        }
        "/metrics" if accepts_open_metrics(request) => {
            metrics::open_metrics(&observed.report().await, observed.node_metrics().await)
        }
        "/metrics" => metrics::prometheus_text(&observed.report().await),
        _ => Problem::not_found("the paths are /metrics, /livez, /readyz and /status").into(),
    }
}

fn accepts_open_metrics(request: &Request<Incoming>) -> bool {
    let mut accepted = request.headers().get_all(ACCEPT).iter().filter_map(|it| it.to_str().ok());
    accepted.any(|types| types.contains("application/openmetrics-text"))
}
