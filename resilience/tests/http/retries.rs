//! Which requests are repeated, when, and with which body.

use std::sync::Arc;

use http::Request;
use http_body::Body as _;
use quorate_resilience::http::{BreakerLayer, Layer as _, RateLimitLayer, RetryLayer};
use quorate_resilience::retry::{Allowance, Budget};
use quorate_resilience::{Breaker, KeyedRateLimiter, Quota, Rejected, SystemTimer};

use super::script::{BreaksTwice, Server, read, request, send};
use crate::short_forms::{HOUR, MILLI, no_delay};

#[test]
fn the_response_decides_about_a_retry() {
    for (response, expected) in [
        ("200", 1),
        ("404; retry-after=0", 1),
        ("501", 1),
        ("error", 3),
        ("429", 3),
        ("503", 3),
        ("503; retry-after=soon", 3),
        ("503; retry-after=-1", 3),
        ("503; retry-after=31", 1),
        ("503; retry-after=30.5", 1),
        ("503; retry-after=99999999999999999999999", 1),
        ("503; retry-after=Sat, 01 Jan 2000 01:00:00 GMT", 3),
        ("503; retry-after=Fri, 31 Dec 9999 23:59:59 GMT", 1),
        ("503; retry-after=Sat, 01 Jan 2000 01:00:00 GMT; date=Sat, 01 Jan 2000 00:00:00 GMT", 1),
        ("200; grpc-status=5", 1),
        ("200; grpc-status=14", 3),
        ("200; grpc-status=14; grpc-retry-pushback-ms=-1", 1),
        ("200; grpc-status=8", 1),
        ("200; grpc-status=8; grpc-retry-pushback-ms=1", 3),
    ] {
        assert_eq!(attempts(&retries(), "GET", response), expected, "{response}");
    }
}

#[test]
fn only_idempotent_requests_are_repeated() {
    for (head, expected) in [
        ("PUT", 3),
        ("DELETE", 3),
        ("POST", 1),
        ("PATCH", 1),
        ("POST; idempotency-key=7", 3),
        ("POST; idempotency-key=", 1),
    ] {
        for response in ["503", "429", "error"] {
            assert_eq!(attempts(&retries(), head, response), expected, "{head} {response}");
        }
    }
}

#[test]
fn a_conflict_is_repeated_only_with_a_key_and_a_delay() {
    for (head, response, expected) in [
        ("POST; idempotency-key=7", "409; retry-after=0", 3),
        ("POST; idempotency-key=7", "409", 1),
        ("PUT", "409; retry-after=0", 1),
    ] {
        assert_eq!(attempts(&retries(), head, response), expected, "{head} {response}");
    }
}

#[test]
fn settings_change_the_decision() {
    assert_eq!(attempts(&retries().idempotent_if(|_| true), "POST", "503"), 3);
    assert_eq!(attempts(&retries().statuses([409]), "GET", "409"), 3);
    assert_eq!(attempts(&retries().grpc_codes([10]), "GET", "200; grpc-status=10"), 3);
    assert_eq!(attempts(&retries().max_retry_after(MILLI), "GET", "503; retry-after=1"), 1);

    let budget = Budget::new(Allowance { per_thousand: 1_000, minimum_per_second: 0, ttl: HOUR });
    assert_eq!(attempts(&retries().with_budget(Arc::new(budget.unwrap())), "GET", "503"), 2);
}

#[test]
fn the_timeout_of_grpc_covers_all_attempts_and_pauses() {
    let response = "200; grpc-status=14; grpc-retry-pushback-ms=10";
    assert_eq!(attempts(&retries(), "PUT; grpc-timeout=9m", response), 1);

    let server = Server::new(response, "");
    let started = SystemTimer.now();
    send(retries().layer(server.clone()), request("PUT; grpc-timeout=1H", "")).unwrap();
    assert!(SystemTimer.now() - started >= 20 * MILLI);

    let last = server.requests.lock().pop().unwrap();
    let millis = last.headers()["grpc-timeout"].to_str().unwrap().strip_suffix('m').unwrap();
    assert!(millis.parse::<u32>().unwrap() <= 3_600_000 - 20);
}

/// The server answers before it reads, and keeps the bodies of all attempts alive together.
#[test]
fn each_attempt_has_the_whole_body_exactly_once() {
    for (body, expected) in [
        ("", 3),
        ("ab cd", 3),
        ("ab cd sum=1", 3),
        ("sum=1", 3),
        ("ab cde", 1),
        ("ab cde fg sum=1", 1),
        ("wait ab", 1),
        ("ab wait cd sum=1", 1),
        ("ab error", 1),
    ] {
        let server = Server::new("503", "");
        send(retries().max_body_bytes(4).layer(server.clone()), request("PUT", body)).unwrap();

        assert_eq!(server.attempts(), expected, "{body}");
        for request in server.requests.lock().drain(..) {
            assert_eq!(request.size_hint().exact(), None, "a length would suppress trailers");
            assert_eq!(read(request), body.replace("wait ", ""));
        }
    }
}

#[test]
fn a_stream_is_repeated_whole_however_much_of_it_an_attempt_has_read() {
    for (body, polls, is_repeated) in [
        ("wait ab wait cd sum=1", 0, true),
        ("a wait b wait cd sum=1", 2, true),
        ("wait ab wait cd sum=1", 3, true),
        ("wait ab wait cd sum=1", 4, true),
        ("wait ab cde", 1, true),
        ("wait ab cde", 2, false),
        ("wait ab error", 2, false),
    ] {
        let server = Server::new("200", "");
        let link = BreaksTwice { server: server.clone(), polls, breaks: 0 };
        let result = send(retries().max_body_bytes(4).layer(link), request("PUT", body));

        assert_eq!(result.is_ok(), is_repeated, "{body}, {polls}");
        let received = server.requests.lock().pop().map(read);
        assert_eq!(received, is_repeated.then(|| body.replace("wait ", "")));
    }
}

#[test]
fn each_attempt_has_the_length_and_the_extensions() {
    for (body, expected) in [("", 3), ("abcd", 3), ("abcde", 1)] {
        let server = Server::new("503", "");
        let request = Request::put("/").extension(7_u8).body(body.to_owned()).unwrap();
        send(retries().max_body_bytes(4).layer(server.clone()), request).unwrap();

        assert_eq!(server.attempts(), expected);
        for request in server.requests.lock().iter() {
            assert_eq!(request.size_hint().exact(), Some(body.len() as u64));
            assert_eq!(request.is_end_stream(), body.is_empty());
            assert_eq!(request.extensions().get(), Some(&7_u8));
        }
    }
}

#[test]
fn a_breaker_that_opens_between_attempts_does_not_hide_the_last_response() {
    let server = Server::new("502", "details");
    let mut client = (retries(), BreakerLayer::new(Breaker::new(2, HOUR))).layer(server.clone());

    let response = send(&mut client, request("GET", "")).unwrap();
    assert_eq!(response.status(), 502);
    assert_eq!(read(response), "details");

    for _ in 0..100 {
        let response = send(&mut client, request("GET", "")).unwrap();
        assert_eq!(response.status(), 503);
        assert!(response.extensions().get::<Rejected>().is_some());
    }
    assert_eq!(server.attempts(), 2);
}

#[test]
fn a_request_that_has_run_is_not_marked_as_rejected() {
    let server = Server::new("502", "");
    let limit = RateLimitLayer::new(KeyedRateLimiter::new(Quota::new(1, HOUR, 1).unwrap()), |_| ());
    let mut client = (retries(), limit).layer(server.clone());

    for is_rejected in [false, true] {
        let response = send(&mut client, request("GET", "")).unwrap();
        assert_eq!(response.status(), 429);
        assert_eq!(response.extensions().get::<Rejected>().is_some(), is_rejected);
    }
    assert_eq!(server.attempts(), 1);
}

fn retries() -> RetryLayer {
    RetryLayer::new(no_delay())
}

/// Returns the attempts of one call, and checks that the caller gets the last response.
fn attempts(layer: &RetryLayer, head: &'static str, response: &'static str) -> usize {
    let server = Server::new(response, "");
    if let Ok(response) = send(layer.layer(server.clone()), request(head, "")) {
        assert_eq!(response.headers()["attempt"], server.attempts().to_string());
    }
    server.attempts()
}
