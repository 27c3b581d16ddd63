//! The metrics and the probes of a host, over HTTP.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::task::{self, Poll};

use futures::future::BoxFuture;
use hyper::{Request, Response};
use tower_service::Service;

use super::{Host, Operable, PartStatus, Shared};
use crate::server::http::{Page, Pages, respond};

/// A tower `Service` for the metrics and health probes of a host. It exposes no stored data, but it
/// does reveal problems and peer addresses, so do not make it public.
///
/// | path | answer |
/// |---|---|
/// | `/metrics` | [`Host::metrics`], in `OpenMetrics` if the caller accepts that |
/// | `/livez` | 503 if a part has failed or hangs, so that a restart may help |
/// | `/readyz` | 503 unless the host is a member, and all its parts can serve requests |
/// | `/livez/NAME`, `/readyz/NAME` | the same for one part, if the service can do without others |
///
/// A new part that [waits for an upgrade](PartStatus::awaits_upgrade) does not count. A successful
/// `/readyz` lists the warnings of the parts. A custom part can
/// [decide the readiness](Operable::decides_readiness) alone.
#[derive(Clone, Debug)]
pub struct MonitoringService {
    host: Host,
}

impl Host {
    /// Returns a service with the same pages as
    /// [`Config::http_address`](crate::Config::http_address), to mount in your own HTTP
    /// server. In axum, pass it to `fallback_service` or `nest_service`.
    #[must_use]
    pub fn monitoring_service(&self) -> MonitoringService {
        MonitoringService { host: self.clone() }
    }
}

impl<B> Service<Request<B>> for MonitoringService {
    type Response = Response<String>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<String>, Infallible>>;

    fn poll_ready(&mut self, _: &mut task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        respond(self.host.shared.clone(), &request)
    }
}

impl Pages for Shared {
    fn page<'a>(&'a self, path: &'a str, accepts_open_metrics: bool) -> BoxFuture<'a, Page> {
        Box::pin(async move {
            let path = path.trim_matches('/');
            match path.split_once('/').map_or((path, None), |(page, part)| (page, Some(part))) {
                ("metrics", None) if accepts_open_metrics => {
                    Page::OpenMetrics(to_open_metrics(&self.metrics().await))
                }
                ("metrics", None) => Page::PrometheusText(self.metrics().await),
                ("livez", part) => self.liveness(part).await,
                ("readyz", part) => self.readiness(part).await,
                _ => Page::NotFound,
            }
        })
    }
}

impl Shared {
    /// Checks the part `name`, or all parts. A part that is not open yet counts as live, because
    /// the application may still be replaying the log of an earlier one.
    async fn liveness(&self, name: Option<&str>) -> Page {
        if let Some(reason) = self.why_restart() {
            return Page::Failed(reason);
        }
        let mut attached = self.attached();
        attached.retain(|entry| name.is_none_or(|name| name == entry.part.name()));

        let checks = attached.iter().map(|entry| async move {
            let reason = entry.check_liveness().await.err()?;
            Some(format!("{}: {reason}", entry.part.name()))
        });
        verdict(futures::future::join_all(checks).await.into_iter().flatten())
    }

    async fn readiness(&self, name: Option<&str>) -> Page {
        if self.registry.lock().is_stopping {
            return Page::Failed("the host is stopping".to_owned());
        }
        if let Some(reason) = self.why_unready().filter(|_| name.is_none()) {
            return Page::Failed(reason);
        }
        let attached = self.attached();
        let deciding = attached
            .iter()
            .find(|entry| entry.operations.custom().is_some_and(Operable::decides_readiness));
        let name = name.or_else(|| deciding.map(|entry| entry.part.name()));

        let parts = self.part_statuses(|part| name.is_none_or(|name| name == part)).await;
        if parts.is_empty() {
            return Page::Failed("no such part is open".to_owned());
        }
        // Without any working part, a new cluster would be ready before it can serve.
        let has_old_part = parts.iter().any(|part| !part.awaits_upgrade);
        let counts = |part: &&PartStatus| !(part.awaits_upgrade && has_old_part);
        let unready = parts.iter().filter(counts).filter(|part| !part.is_ready);
        let page = verdict(unready.map(PartStatus::to_string));

        let warnings: Vec<&str> =
            parts.iter().flat_map(|part| &part.warnings).map(String::as_str).collect();
        match page {
            Page::Passed(_) if !warnings.is_empty() => {
                Page::Passed(format!("ok, but {}", warnings.join("; ")))
            }
            page => page,
        }
    }
}

fn verdict(problems: impl Iterator<Item = String>) -> Page {
    let problems: Vec<String> = problems.collect();
    if problems.is_empty() {
        Page::Passed("ok".to_owned())
    } else {
        Page::Failed(problems.join("\n"))
    }
}

/// Converts the text format of Prometheus. In `OpenMetrics`, the comments of a counter lack the
/// suffix `_total`, and a line marks the end.
fn to_open_metrics(text: &str) -> String {
    let counters: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix("_total counter"))
        .collect();

    let mut converted = String::with_capacity(text.len());
    for line in text.lines() {
        let commented = line.strip_prefix("# ").and_then(|comment| comment.split(' ').nth(1));
        match commented.and_then(|name| Some((name, name.strip_suffix("_total")?))) {
            Some((name, family)) if counters.contains(family) => {
                converted += &line.replacen(name, family, 1);
            }
            _ => converted += line,
        }
        converted.push('\n');
    }
    converted + "# EOF\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_comments_of_counters_lose_their_suffix_in_open_metrics() {
        let gauge = "# HELP b_total B.\n# TYPE b_total gauge\nb_total 2\n";
        let text = format!("# HELP a_total a_total.\n# TYPE a_total counter\na_total 1\n{gauge}");
        let expected = format!("# HELP a a_total.\n# TYPE a counter\na_total 1\n{gauge}# EOF\n");
        assert_eq!(to_open_metrics(&text), expected);
    }
}
