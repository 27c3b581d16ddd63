//! The plain HTTP paths of the port for clients.

use std::time::Duration;

use hyper::{StatusCode, Uri};
use serde_json::json;
use tokio::time::timeout;

use super::{JSON, Response, whole};
use crate::member::{ETCD_VERSION, Member};

pub(super) async fn respond(member: &Member, uri: &Uri) -> Response {
    match uri.path() {
        "/version" => {
            let versions = format!(r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"3.5.0"}}"#);
            whole(StatusCode::OK, JSON, versions)
        }
        "/health" => {
            let problem = health_problem(member, uri.query().unwrap_or_default()).await;
            let health = problem.is_none().to_string();
            let body = json!({ "health": health, "reason": problem.unwrap_or_default() });
            whole(status_for(problem.is_none()), JSON, body.to_string())
        }
        "/livez" => match timeout(LIVE_WITHIN, member.status()).await {
            Ok(status) => verdict(status.is_ok(), None),
            Err(_) => verdict(false, Some("the member does not answer")),
        },
        "/readyz" if member.admit().is_err() => verdict(false, Some("too many requests")),
        "/readyz" => {
            let health = member.node().health().await;
            verdict(health.is_ready, health.reason.as_deref())
        }
        "/metrics" => match member.metrics_text().await {
            Ok(metrics) => whole(StatusCode::OK, OPEN_METRICS, metrics),
            Err(_) => verdict(false, None),
        },
        _ => whole(StatusCode::NOT_FOUND, TEXT, "404 page not found\n"),
    }
}

async fn health_problem(member: &Member, query: &str) -> Option<&'static str> {
    let has = |option| query.split('&').any(|it| it == option);
    let has_no_space = member.facts().has_alarm || member.has_full_disk().await;
    if has_no_space && !has("exclude=NOSPACE") {
        return Some("ALARM NOSPACE");
    }
    if has("serializable=true") {
        return None;
    }
    if !member.has_leader() {
        return Some("RAFT NO LEADER");
    }
    let is_ready = member.admit().is_ok() && member.node().health().await.is_ready;
    if is_ready && member.wait_until_registered().await.is_ok() {
        None
    } else {
        Some("RANGE ERROR")
    }
}

fn verdict(is_good: bool, reason: Option<&str>) -> Response {
    let line = match reason {
        Some(remark) if is_good => &format!("ok, but {remark}"),
        None if is_good => "ok",
        _ => reason.unwrap_or("the member has stopped"),
    };
    whole(status_for(is_good), TEXT, format!("{line}\n"))
}

const fn status_for(is_good: bool) -> StatusCode {
    if is_good { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

/// The time in which a live member answers.
const LIVE_WITHIN: Duration = Duration::from_secs(5);

const TEXT: &str = "text/plain; charset=utf-8";
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
