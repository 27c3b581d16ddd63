//! Decides which requests are repeated, and makes their attempts.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use http::header::{DATE, RETRY_AFTER};
use http::request::Parts;
use http::{HeaderMap, Request, Response, StatusCode};
use quorate_core::Timer as _;
use tower_service::Service;

use super::kept_body::KeptBody;
use super::{ReplayBody, grpc};
use crate::any_timer::AnyTimer;
use crate::retry::{Budget, Retry};
use crate::system_timer::wall;
use crate::{Backoff, Reason, Rejected};

/// The settings of a [`RetryLayer`](super::RetryLayer), whose methods describe them.
#[derive(Clone)]
pub(super) struct Rules {
    pub(super) backoff: Backoff,
    pub(super) timer: AnyTimer,
    pub(super) budget: Option<Arc<Budget>>,
    pub(super) max_body_bytes: usize,
    pub(super) max_retry_after: Duration,
    pub(super) statuses: Vec<u16>,
    pub(super) grpc_codes: Vec<i32>,
    pub(super) is_idempotent: Arc<dyn Fn(&Parts) -> bool + Send + Sync>,
}

impl Rules {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self {
            backoff,
            timer: AnyTimer::default(),
            budget: None,
            max_body_bytes: 1 << 20,
            max_retry_after: Duration::from_secs(30),
            statuses: vec![408, 429, 500, 502, 503, 504],
            grpc_codes: vec![grpc::UNAVAILABLE],
            is_idempotent: Arc::new(is_idempotent),
        }
    }

    /// Makes all attempts of `request`, and returns the last result. `service` must be ready.
    pub(super) async fn send<S, B, R>(
        self: Arc<Self>,
        mut service: S,
        request: Request<ReplayBody>,
        map_body: fn(ReplayBody) -> B,
    ) -> Result<Response<R>, S::Error>
    where
        S: Service<Request<B>, Response = Response<R>>,
    {
        let now = || self.timer.now();
        if let Some(budget) = &self.budget {
            budget.deposit(now());
        }

        let (mut head, body) = request.into_parts();
        if !(self.is_idempotent)(&head) || !body.may_be_repeated(self.max_body_bytes) {
            return service.call(Request::from_parts(head, map_body(body))).await;
        }

        let kept = KeptBody::new(body, self.max_body_bytes);
        let body = kept.for_attempt().expect("no attempt has borrowed it yet");
        let deadline = grpc::timeout(&head.headers).map(|timeout| now() + timeout);
        let mut tries = None;
        let mut is_repeated = false;
        let mut last = service.call(Request::from_parts(head.clone(), map_body(body))).await;

        while let Some(requested) = self.delay_before_retry(&head, &last)
            && !kept.is_lost()
        {
            let tries = tries.get_or_insert_with(|| Retry::with_backoff(&self.backoff, deadline));
            match tries.pause_after(now(), Some(requested), self.budget.as_deref()) {
                Some(pause) => self.timer.sleep_until(now() + pause).await,
                None => break,
            }

            let Some(body) = kept.for_attempt() else { break };
            let mut attempt = pin!(async {
                // This error ends all attempts, because tower forbids further use of the service.
                poll_fn(|cx| service.poll_ready(cx)).await?;
                if let Some(deadline) = deadline {
                    grpc::set_timeout(&mut head.headers, deadline.saturating_duration_since(now()));
                }
                Ok(service.call(Request::from_parts(head.clone(), map_body(body))).await)
            });

            // Poll once while `last` is kept: an open breaker rejects at once.
            let first_poll = poll_fn(|cx| Poll::Ready(attempt.as_mut().poll(cx))).await?;
            last = match first_poll {
                // The previous failure tells the caller more than the rejection.
                Poll::Ready(Ok(response)) if is_from_breaker(&response) => break,
                Poll::Ready(result) => result,
                Poll::Pending => {
                    // The old response may hold the connection or stream that this attempt needs.
                    drop(last);
                    attempt.await?
                }
            };
            is_repeated = true;
        }

        // `Rejected` says that the request never ran, but an earlier attempt may have.
        if is_repeated && let Ok(response) = &mut last {
            response.extensions_mut().remove::<Rejected>();
        }
        last
    }

    /// Returns the least delay before a retry, or `None` if `result` is final.
    fn delay_before_retry<R, E>(
        &self,
        request: &Parts,
        result: &Result<Response<R>, E>,
    ) -> Option<Duration> {
        let Ok(response) = result else { return Some(Duration::ZERO) };
        if is_from_breaker(response) {
            return None;
        }

        let headers = response.headers();
        let requested = match grpc::code(headers) {
            Some(code) if self.grpc_codes.contains(&code) => {
                grpc::pushback(headers).unwrap_or_default()
            }
            // Without a pushback, this code may also mean that the message is too large.
            Some(grpc::RESOURCE_EXHAUSTED) => grpc::pushback(headers)?,
            None if self.statuses.contains(&response.status().as_u16()) => {
                retry_after(headers).unwrap_or_default()
            }
            // An earlier attempt with this key is still running, and the retry gets its response.
            None if response.status() == StatusCode::CONFLICT
                && has_key(request)
                && headers.contains_key(RETRY_AFTER) =>
            {
                retry_after(headers).unwrap_or_default()
            }
            _ => return None,
        };

        if requested == NEVER_RETRY || requested > self.max_retry_after {
            return None;
        }
        Some(requested)
    }
}

impl fmt::Debug for Rules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rules").field("backoff", &self.backoff).finish_non_exhaustive()
    }
}

fn is_idempotent(head: &Parts) -> bool {
    head.method.is_idempotent() || has_key(head)
}

fn has_key(head: &Parts) -> bool {
    head.headers.get("idempotency-key").is_some_and(|key| !key.is_empty())
}

fn is_from_breaker<R>(response: &Response<R>) -> bool {
    let rejected = response.extensions().get::<Rejected>();
    rejected
        .is_some_and(|rejected| !matches!(rejected.reason, Reason::RateLimited | Reason::TooCostly))
}

/// Returns the delay in `Retry-After`, or `None` if the header is missing, malformed or past.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    // The standard has only whole seconds, but some servers send fractions.
    if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return Some(Duration::try_from_secs_f64(text.parse().ok()?).unwrap_or(NEVER_RETRY));
    }

    // A date is compared with the clock of the server, which may differ from ours.
    let retry_at = httpdate::parse_http_date(text).ok()?;
    let sent_at = headers.get(DATE).and_then(|date| date.to_str().ok());
    let sent_at = sent_at.and_then(|date| httpdate::parse_http_date(date).ok());
    retry_at.duration_since(sent_at.unwrap_or_else(wall)).ok()
}

/// The delay with which a server forbids a retry, whatever `max_retry_after` allows.
pub(super) const NEVER_RETRY: Duration = Duration::MAX;
