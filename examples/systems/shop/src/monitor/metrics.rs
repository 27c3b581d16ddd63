//! Turns a report into the formats of Prometheus.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use hyper::StatusCode;
use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};

use super::{Breaker, Report, Upstream};
use crate::http::{self, Response};

/// `node_metrics` ends with the line that must be the last one.
pub(super) fn open_metrics(report: &Report, node_metrics: Option<String>) -> Response {
    let mut body = String::new();
    // Writing to a `String` cannot fail.
    _ = text::encode_registry(&mut body, &registry(report));
    match node_metrics {
        Some(metrics) => body.push_str(&metrics),
        None => _ = text::encode_eof(&mut body),
    }
    http::typed(StatusCode::OK, "application/openmetrics-text; version=1.0.0; charset=utf-8", body)
}

pub(super) fn prometheus_text(report: &Report) -> Response {
    let mut body = String::new();
    // Writing to a `String` cannot fail.
    _ = prometheus_text::encode(&mut body, &registry(report));
    http::typed(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", body)
}

fn registry(report: &Report) -> Registry {
    let mut registry = Registry::with_prefix("shop");
    let flag = |is_set| ConstGauge::new(u64::from(is_set));
    let status = &report.status;
    registry.register("is_ready", "Whether the process can do its job", flag(status.is_ready));
    if let Some(role) = status.role {
        let help = "Whether the process is the primary or the leader of its tier";
        registry.register("is_leader", help, flag(role.leads()));
    }
    if let Some(lag_ms) = status.lag_ms {
        let lag = ConstGauge::new(Duration::from_millis(lag_ms).as_secs_f64());
        let help = "Age of the last log entry that the process has";
        registry.register_with_unit("replication_lag", help, Unit::Seconds, lag);
    }
    if !status.upstreams.is_empty() {
        register_upstreams(registry.sub_registry_with_prefix("upstream"), &status.upstreams);
    }
    for figure in &report.figures {
        if figure.is_counter {
            registry.register(figure.name, figure.help, ConstCounter::new(figure.value));
        } else {
            registry.register(figure.name, figure.help, ConstGauge::new(figure.value));
        }
    }
    if let Some(meter) = &report.meter {
        meter.register(&mut registry);
    }
    registry
}

fn register_upstreams(registry: &mut Registry, upstreams: &[Upstream]) {
    let label = |upstream: &Upstream| [("upstream", upstream.name.clone())];
    let flags = |is_set: fn(&Upstream) -> bool| {
        let family: Family<_, Gauge<u64, AtomicU64>> = Family::default();
        for upstream in upstreams {
            family.get_or_create(&label(upstream)).set(is_set(upstream).into());
        }
        family
    };
    if upstreams.iter().all(|upstream| upstream.is_checked) {
        registry.register("is_up", "Whether the callee answers its probes", flags(|it| it.is_up));
        let is_ejected = flags(|it| it.is_ejected);
        registry.register("is_ejected", "Whether the callee is an outlier", is_ejected);
    }
    let is_open = flags(|it| it.breaker == Breaker::Open);
    registry.register("is_breaker_open", "Whether the callee's circuit breaker is open", is_open);

    let requests: Family<_, Counter> = Family::default();
    for upstream in upstreams {
        requests.get_or_create(&label(upstream)).inc_by(upstream.requests);
    }
    registry.register("requests", "Attempts at the callee", requests);
}
