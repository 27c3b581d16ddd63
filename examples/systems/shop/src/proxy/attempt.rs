//! One attempt of a request: the choice of an endpoint, the call, and the verdict on the endpoint.

use std::time::Duration;

use http_body_util::Full;
use hyper::{Request, StatusCode};
use quorate::NodeId;
use quorate_core::{Instant, Timer as _};
use quorate_resilience::breaker::Permit;
use quorate_resilience::retry::Class;
use quorate_resilience::{Deadline, Outcome, Pick};
use quorate_transport::Tokio;
use tokio::time::timeout;
use tracing::Instrument as _;

use super::connection::CallError;
use super::health::Group;
use super::{Buffered, Proxy, deadline_passed, headers};
use crate::http::{BodyError, Problem, Response};
use crate::telemetry::{self, Kind};

pub(super) struct Failed {
    pub(super) class: Class,
    /// The client gets it if there is no further attempt.
    pub(super) response: Response,
}

struct Choice<'a> {
    position: usize,
    permit: Permit<'a>,
    /// `None` if the balancer does not offer this endpoint, as for one in another zone.
    pick: Option<Pick>,
}

/// The meaning of an attempt for its endpoint.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Verdict {
    Good,
    /// The endpoint has answered with an error. Only the outlier detection counts that.
    Failing,
    /// The endpoint has not answered. The breaker counts that too, and reacts sooner.
    Silent,
    Inconclusive,
}

impl Proxy {
    /// Calls an endpoint of `group`, if possible one that is not in `tried`. A failure adds it.
    pub(super) async fn attempt(
        &self,
        request: &Buffered,
        group: &Group,
        until: Deadline,
        tried: &mut Vec<usize>,
    ) -> Result<Response, Box<Failed>> {
        let began = Tokio.now();
        let Some(budget_ms) = until.budget_ms(began) else {
            return Err(failed(Class::Permanent, deadline_passed()));
        };
        let Some(choice) = self.choose(group, tried, began) else {
            let problem = Problem::unavailable("all circuit breakers are open: try again later");
            return Err(failed(Class::Permanent, problem));
        };
        let endpoint = &self.endpoints[choice.position];
        let span = telemetry::child_span(&endpoint.target.name, Kind::Client);
        let mut outgoing =
            Request::from_parts(request.head.clone(), Full::new(request.body.clone()));
        headers::write_timeout(outgoing.headers_mut(), budget_ms);
        telemetry::write_header(outgoing.headers_mut(), &span);

        let time = until.remaining(began);
        let call = timeout(time, endpoint.call(outgoing)).instrument(span.clone());
        let result = match call.await {
            Ok(Ok(response)) if !response.status().is_server_error() => Ok(response),
            Ok(Ok(response)) => Err(failed(Class::Unknown, response)),
            Ok(Err(error)) => Err(call_failed(&endpoint.target.name, &error)),
            Err(_) => Err(failed(Class::Unknown, deadline_passed())),
        };
        let verdict = match &result {
            Ok(_) => Verdict::Good,
            Err(failed) => self.verdict_on(failed, time, tried.is_empty()),
        };
        if let Err(failed) = &result {
            tried.push(choice.position);
            if !span.is_none() {
                let status = failed.response.status();
                span.in_scope(|| tracing::error!("the attempt has ended with {status}"));
            }
        }
        self.judge(choice, verdict);
        result
    }

    fn choose(&self, group: &Group, tried: &[usize], now: Instant) -> Option<Choice<'_>> {
        let endpoints = group.balanced.read();
        let admit = |position: usize| self.endpoints[position].breaker.acquire(now).ok();
        if let Some(pick) = self.balancer.pick(&endpoints, now, None)
            && let Ok(position) = usize::try_from(pick.node().0)
            && !tried.contains(&position)
            && let Some(permit) = admit(position)
        {
            return Some(Choice { position, permit, pick: Some(pick) });
        }
        // Shuffled, so that no single endpoint inherits the requests of a failed one.
        let mut others = group.members.clone();
        fastrand::shuffle(&mut others);
        // `false` sorts first: healthy endpoints, and among them those that were not tried.
        others.sort_by_key(|other| (!self.endpoints[*other].is_healthy(), tried.contains(other)));
        others.into_iter().find_map(|position| {
            let permit = admit(position)?;
            Some(Choice { position, permit, pick: endpoints.take(NodeId(position as u64), now) })
        })
    }

    fn verdict_on(&self, failed: &Failed, time: Duration, is_first: bool) -> Verdict {
        match (failed.class, failed.response.status()) {
            // The server has answered, and the limit is that of the proxy.
            (Class::Permanent, _) => Verdict::Inconclusive,
            (Class::Transient, _) => Verdict::Silent,
            // Otherwise a caller with a short deadline could take healthy endpoints out of service.
            (_, StatusCode::GATEWAY_TIMEOUT) if time < self.config.timeout / 5 => {
                Verdict::Inconclusive
            }
            // A request that has failed elsewhere may be the cause, and must not open all breakers.
            _ if !is_first => Verdict::Inconclusive,
            (_, StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT) => Verdict::Silent,
            _ => Verdict::Failing,
        }
    }

    fn judge(&self, choice: Choice<'_>, verdict: Verdict) {
        let now = Tokio.now();
        match verdict {
            Verdict::Inconclusive => return,
            Verdict::Silent => choice.permit.failure(now),
            Verdict::Good | Verdict::Failing => choice.permit.success(now),
        }
        let outcome = if verdict == Verdict::Good { Outcome::Success } else { Outcome::Failure };
        if let Some(pick) = choice.pick {
            self.balancer.complete(pick, now, outcome);
        }
        self.record_outcome(choice.position, outcome, now);
    }
}

fn call_failed(endpoint: &str, error: &CallError) -> Box<Failed> {
    let class = match error {
        CallError::NotSent(_) => Class::Transient,
        CallError::NoResponse | CallError::Body(BodyError::Incomplete) => Class::Unknown,
        CallError::Unsupported | CallError::Body(BodyError::TooLarge(_)) => Class::Permanent,
    };
    failed(class, Problem::new(StatusCode::BAD_GATEWAY, format_args!("{endpoint}: {error}")))
}

fn failed(class: Class, response: impl Into<Response>) -> Box<Failed> {
    Box::new(Failed { class, response: response.into() })
}
