//! The breaker and the rate limit.

use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::task::{Context, Poll};

use futures::FutureExt as _;
use futures::executor::block_on;
use futures::future::BoxFuture;
use http_body::Body as _;
use quorate_resilience::breaker::{Mode, State};
use quorate_resilience::http::{
    BreakerLayer, Layer as _, RateLimitLayer, RetryLayer, Service, SharedLimitLayer,
};
use quorate_resilience::{Breaker, KeyedRateLimiter, Quota, Rejected, SharedLimiter};
use quorate_sim::VirtualTime;

use super::script::{Server, read, request, send};
use crate::shared::{FakeStore, down};
use crate::short_forms::{HOUR, MILLI, sleep};
use crate::virtual_time::time_out;

#[test]
fn a_breaker_counts_only_the_faults_of_the_server() {
    for (head, body, opens) in [
        ("200", "ab", false),
        ("404", "", false),
        ("429", "", false),
        ("500", "", true),
        ("error", "", true),
        ("200; grpc-status=5", "", false),
        ("200; grpc-status=14", "", true),
        ("200; grpc-status=1", "", true),
        ("200; grpc-status=16", "", false),
        ("200; grpc-status=17", "", true),
        ("200; content-type=application/grpc-web", "ab", false),
        (GRPC, "ab grpc-status=0", false),
        (GRPC, "ab grpc-status=3", false),
        (GRPC, "ab grpc-status=13", true),
        (GRPC, "ab error", true),
        (GRPC, "ab", true),
    ] {
        // Two calls, because a head that counted as a success would end the streak.
        let breaker = Breaker::new(2, HOUR);
        let mut client = BreakerLayer::new(breaker.clone()).layer(Server::new(head, body));
        for _ in 0..2 {
            if let Ok(response) = send(&mut client, request("GET", "")) {
                assert_eq!(read(response), body);
            }
        }
        assert_eq!(breaker.is_open(), opens, "{head} {body}");
    }
}

#[test]
fn a_stream_closes_a_half_open_breaker_with_its_first_message() {
    let breaker = Breaker::new(1, MILLI);
    let server = Server::new(GRPC, "ab grpc-status=14");
    let mut client = BreakerLayer::new(breaker.clone()).layer(server);
    read(send(&mut client, request("POST", "")).unwrap());
    sleep(MILLI);

    drop(send(&mut client, request("POST", "")));
    assert_eq!(breaker.snapshot().state, State::HalfOpen { free: 1 });

    let mut stream = pin!(send(&mut client, request("POST", "")).unwrap());
    block_on(poll_fn(|cx| stream.as_mut().poll_frame(cx)));
    assert_eq!(breaker.snapshot().state, State::Closed);

    read(stream);
    assert_ne!(breaker.snapshot().state, State::Closed, "its status still counts");
}

#[test]
fn an_open_breaker_does_not_wait_for_a_stuck_service() {
    let breaker = Breaker::default();
    breaker.set_mode(Mode::ForcedOpen);
    let client = BreakerLayer::new(breaker).layer(Server::new("stuck", ""));
    assert_eq!(send(client, request("GET", "")).unwrap().status(), 503);
}

#[test]
fn each_key_has_a_quota_and_learns_how_long_to_wait() {
    let limiter = KeyedRateLimiter::new(Quota::new(1, HOUR, 1).unwrap());
    let layer = RateLimitLayer::new(limiter, |request| request.headers.get("user").cloned());
    let call = |head| send(layer.layer(Server::new("200", "")), request(head, "")).unwrap();

    for head in ["GET; user=ada", "GET; user=bob", "GET"] {
        assert_eq!(call(head).status(), 200);
        let response = call(head);
        assert_eq!(response.status(), 429);

        let seconds: u64 = response.headers()["retry-after"].to_str().unwrap().parse().unwrap();
        let exact = response.extensions().get::<Rejected>().unwrap().retry_after.unwrap();
        assert!(std::time::Duration::from_secs(seconds) >= exact);
    }

    let response = call("POST; user=ada; content-type=application/grpc+proto");
    assert_eq!(response.status(), 200);
    assert_eq!(response.headers()["grpc-status"], "8");
    assert!(response.is_end_stream(), "the status must be in the last frame");
}

#[test]
fn each_refusal_of_a_shared_limit_has_its_status() {
    let store = FakeStore::new(&VirtualTime::new(), std::time::Duration::ZERO);
    let limiter =
        SharedLimiter::new("api", store.clone(), Quota::new(1, HOUR, 1).unwrap()).unwrap();
    let layer = SharedLimitLayer::new(limiter, |request| request.headers.get("user").cloned());
    let server = Server::new("200", "");
    let call = |head| send(layer.layer(server.clone()), request(head, "")).unwrap();

    for head in ["GET; user=ada", "GET"] {
        assert_eq!(call(head).status(), 200);
        let response = call(head);
        assert_eq!(response.status(), 429);
        assert!(response.headers().contains_key("retry-after"));
    }
    assert_eq!(call("POST; content-type=application/grpc").headers()["grpc-status"], "8");
    assert_eq!(call(format!("GET; user={}", "a".repeat(257)).leak()).status(), 400);

    store.fail(Some(down()));
    assert_eq!(call("GET; user=bob").status(), 503);
    assert_eq!(server.attempts(), 2);
}

const GRPC: &str = "200; content-type=application/grpc";

/// A server that never answers, or that panics.
#[derive(Clone)]
struct Broken {
    panics: bool,
}

impl<R> Service<R> for Broken {
    type Response = http::Response<()>;
    type Error = ();
    type Future = BoxFuture<'static, Result<Self::Response, ()>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), ()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: R) -> Self::Future {
        let panics = self.panics;
        Box::pin(async move {
            assert!(!panics, "on purpose");
            pending().await
        })
    }
}

#[test]
fn a_breaker_counts_calls_that_hang_or_panic() {
    let time = VirtualTime::new();
    let breaker = Breaker::new(2, HOUR).with_timer(time.timer());
    let layer = BreakerLayer::new(breaker.clone());
    let call = |panics| layer.layer(Broken { panics }).call(request("GET", ""));

    time_out(&time, MILLI, call(false), || {});
    time_out(&time, 1_000 * MILLI, call(false), || {});
    assert_eq!(breaker.snapshot().counts.failed, 1);

    // The caller panics, before and after the first poll.
    for is_polled in [false, true] {
        let caller = || {
            let mut waiting = pin!(call(false));
            if is_polled {
                assert!(waiting.as_mut().now_or_never().is_none());
            }
            panic!("on purpose");
        };
        assert!(catch_unwind(AssertUnwindSafe(caller)).is_err());
        assert_eq!(breaker.snapshot().counts.failed, 1);
    }

    // An executor catches the panic, and drops the future afterwards.
    let mut panicking = pin!(call(true));
    assert!(catch_unwind(AssertUnwindSafe(|| panicking.as_mut().now_or_never())).is_err());
    assert!(breaker.is_open());
}

#[test]
fn retries_pause_on_their_timer() {
    let time = VirtualTime::new();
    let started = time.now();
    let server = Server::new("503; retry-after=30", "");
    let mut service = RetryLayer::default().with_timer(time.timer()).layer(server.clone());
    time.run(service.call(request("GET", ""))).unwrap();
    assert_eq!((server.attempts(), (time.now() - started).as_secs()), (3, 60));
}
