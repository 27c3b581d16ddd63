//! The responses of guards: rejections, and results that are reported to a breaker.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderMap, HeaderValue, Response, StatusCode};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;

use super::grpc;
use super::quota_headers::QuotaHeaders;
use crate::any_timer::AnyTimer;
use crate::breaker::{AnyObserver, WatchedPermit};
use crate::config::nanos;
use crate::{Breaker, Reason, Rejected};

pin_project! {
    /// A call of a [`BreakerService`](super::BreakerService) or a
    /// [`RateLimitService`](super::RateLimitService).
    #[derive(Debug)]
    pub struct ResponseFuture<F> {
        #[pin]
        state: State<F>,
        quota: Option<QuotaHeaders>,
    }
}

pin_project! {
    #[derive(Debug)]
    #[project = StateOf]
    enum State<F> {
        Rejected { rejected: Rejected, is_grpc: bool },
        Admitted { #[pin] call: F, permit: Option<Permit> },
    }
}

pin_project! {
    /// The unchanged body of the inner service, or the empty body of a rejection.
    #[derive(Debug)]
    pub struct ResponseBody<B> {
        #[pin]
        inner: Option<B>,
        // Present while a breaker waits for the trailers of gRPC.
        permit: Option<Permit>,
    }
}

type Permit = WatchedPermit<AnyTimer, AnyObserver>;

impl<F> ResponseFuture<F> {
    pub(super) const fn admitted(call: F, mut permit: Option<Permit>) -> Self {
        set_suspended(&mut permit, true);
        Self { state: State::Admitted { call, permit }, quota: None }
    }

    pub(super) fn rejected(rejected: Rejected, request: &HeaderMap) -> Self {
        Self { state: State::Rejected { rejected, is_grpc: grpc::is_grpc(request) }, quota: None }
    }

    /// Adds these headers to the response.
    pub(super) fn with_quota(self, quota: Option<QuotaHeaders>) -> Self {
        Self { quota, ..self }
    }
}

impl<F: Future<Output = Result<Response<B>, E>>, B, E> Future for ResponseFuture<F> {
    type Output = Result<Response<ResponseBody<B>>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let mut response = match this.state.project() {
            StateOf::Admitted { call, permit } => ready!(poll_call(call, permit, cx))?,
            StateOf::Rejected { rejected, is_grpc } => rejection(*rejected, *is_grpc),
        };
        if let Some(quota) = this.quota {
            quota.write(response.headers_mut());
        }
        Poll::Ready(Ok(response))
    }
}

/// Polls an admitted call, and reports its result with the permit in `slot`.
fn poll_call<B, E>(
    call: Pin<&mut impl Future<Output = Result<Response<B>, E>>>,
    slot: &mut Option<Permit>,
    cx: &mut Context<'_>,
) -> Poll<Result<Response<ResponseBody<B>>, E>> {
    // If the call panics, the permit is dropped while the thread unwinds.
    let mut permit = slot.take();
    set_suspended(&mut permit, false);
    let Poll::Ready(result) = call.poll(cx) else {
        set_suspended(&mut permit, true);
        *slot = permit;
        return Poll::Pending;
    };

    match &result {
        Err(_) => report(&mut permit, Some(true)),
        // An inner guard has answered, so the callee was not asked.
        Ok(response) if response.extensions().get::<Rejected>().is_some() => {
            report(&mut permit, None);
        }
        // The body takes the permit.
        Ok(response) if has_status_in_trailers(response) => {
            if let Some(permit) = &mut permit {
                permit.note_answer();
            }
        }
        Ok(response) => report(&mut permit, Some(is_failure(response))),
    }

    let wrap = |body| ResponseBody { inner: Some(body), permit };
    Poll::Ready(result.map(|response| response.map(wrap)))
}

const fn set_suspended(permit: &mut Option<Permit>, is_suspended: bool) {
    if let Some(permit) = permit {
        permit.set_suspended(is_suspended);
    }
}

impl<B> Default for ResponseBody<B> {
    fn default() -> Self {
        Self { inner: None, permit: None }
    }
}

impl<B: Body> Body for ResponseBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let Some(inner) = this.inner.as_pin_mut() else { return Poll::Ready(None) };

        let next = ready!(inner.poll_frame(cx));
        match &next {
            Some(Ok(frame)) => match frame.trailers_ref() {
                Some(trailers) => {
                    report(this.permit, Some(grpc::code(trailers).is_none_or(grpc::is_failure)));
                }
                // A healthy stream may last for days, and must not keep the breaker half-open.
                None => *this.permit = this.permit.take().and_then(Permit::pass_probe),
            },
            // If the permit is still here, the stream has ended without a status.
            Some(Err(_)) | None => report(this.permit, Some(true)),
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.as_ref().is_none_or(B::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.as_ref().map_or_else(|| SizeHint::with_exact(0), B::size_hint)
    }
}

/// Returns whether the head of `response` shows a fault of the server.
pub(super) fn is_failure<B>(response: &Response<B>) -> bool {
    response.status().is_server_error()
        || grpc::code(response.headers()).is_some_and(grpc::is_failure)
}

fn has_status_in_trailers<B>(response: &Response<B>) -> bool {
    let headers = response.headers();
    response.status() == StatusCode::OK && grpc::is_grpc(headers) && grpc::code(headers).is_none()
}

/// Returns the permit for a call that begins now.
pub(super) fn admit(breaker: &Breaker) -> Result<Permit, Rejected> {
    Permit::acquire(&breaker.core, breaker.clock.timer.clone()).map(Permit::begin)
}

/// Records whether the call has failed. `None` means that it says nothing about the callee.
pub(super) fn report(permit: &mut Option<Permit>, failed: Option<bool>) {
    if let Some(permit) = permit.take() {
        permit.end(failed);
    }
}

fn rejection<B: Default>(rejected: Rejected, is_grpc: bool) -> Response<B> {
    let (status, code) = match rejected.reason {
        Reason::RateLimited | Reason::TooCostly => {
            (StatusCode::TOO_MANY_REQUESTS, grpc::RESOURCE_EXHAUSTED)
        }
        Reason::KeyTooLarge => (StatusCode::BAD_REQUEST, grpc::INVALID_ARGUMENT),
        _ => (StatusCode::SERVICE_UNAVAILABLE, grpc::UNAVAILABLE),
    };
    let mut response = Response::new(B::default());
    response.extensions_mut().insert(rejected);

    let (delay_header, unit) = if is_grpc {
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
        headers.insert(grpc::STATUS, code.into());
        headers.insert(grpc::MESSAGE, HeaderValue::from_static(rejected.reason.cause()));
        (http::HeaderName::from_static(grpc::PUSHBACK), Duration::from_millis(1))
    } else {
        *response.status_mut() = status;
        (RETRY_AFTER, Duration::from_secs(1))
    };

    // Rounded up, so that a client that obeys the header does not return too early.
    if let Some(delay) = rejected.retry_after {
        response.headers_mut().insert(delay_header, nanos(delay).div_ceil(nanos(unit)).into());
    }
    response
}
