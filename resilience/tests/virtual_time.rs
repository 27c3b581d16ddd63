//! The guards that own their clock, on a virtual timer.

use std::cell::Cell;
use std::future::{pending, poll_fn, ready};
use std::net::IpAddr;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use proptest::prelude::*;
use quorate_resilience::rate::ClientKey;
use quorate_resilience::retry::{Delays, Jitter};
use quorate_resilience::{Backoff, Breaker, Instant, KeyedRateLimiter, Quota, RateLimiter};
use quorate_sim::VirtualTime;

use crate::short_forms::{HOUR, MILLI};

const SECOND: Duration = Duration::from_secs(1);

/// Polls `call`, lets `meanwhile` happen, and drops the call after `timeout`.
pub(crate) fn time_out(
    time: &VirtualTime,
    timeout: Duration,
    call: impl Future,
    meanwhile: impl FnOnce(),
) {
    let mut call = pin!(call);
    assert!(call.as_mut().now_or_never().is_none());
    meanwhile();
    time.advance(timeout);
}

#[test]
fn a_breaker_opens_if_calls_hang_and_none_succeeds() {
    let cases = [
        (SECOND, false, true),
        (250 * MILLI, false, true),
        (249 * MILLI, false, false),
        (SECOND, true, false),
    ];
    for (timeout, do_others_succeed, opens) in cases {
        let time = VirtualTime::new();
        let breaker = Breaker::new(1, 30 * SECOND).with_timer(time.timer());
        let succeed = || breaker.call_blocking(|| Ok::<_, ()>(())).unwrap();
        succeed();

        let hanging = breaker.call(pending::<Result<(), ()>>());
        time_out(&time, timeout, hanging, || _ = do_others_succeed.then(succeed));
        assert_eq!(breaker.is_open(), opens, "{timeout:?} {do_others_succeed}");

        time.advance(30 * SECOND);
        succeed();
    }
}

#[test]
fn a_breaker_opens_after_panics() {
    let breaker = Breaker::new(2, HOUR);
    let panics = || -> Result<(), ()> { panic!("on purpose") };
    let blocking = || breaker.call_blocking(panics);
    assert!(catch_unwind(AssertUnwindSafe(blocking)).is_err());
    assert!(!breaker.is_open());

    let awaited = || breaker.call(async { panics() }).now_or_never();
    assert!(catch_unwind(AssertUnwindSafe(awaited)).is_err());
    assert!(breaker.is_open());
}

#[test]
fn a_retry_pauses_on_its_timer_for_as_long_as_the_error_says() {
    let time = VirtualTime::new();
    let started = time.now();
    let delays = Delays { base: SECOND, jitter: Jitter::None, ..Delays::default() };
    let mut replies = [Err(Some(HOUR)), Err(None), Ok("page")].into_iter();

    let retrier = Backoff::new(delays, 7).unwrap().retry_after(|error: &Option<Duration>| *error);
    let call = retrier.with_timer(time.timer()).retry(|| ready(replies.next().unwrap()));
    assert_eq!(time.run(call), Ok("page"));
    assert_eq!(time.now() - started, HOUR + SECOND + 2 * SECOND);
}

/// Returns the most cells in any second.
fn busiest_second(calls: &[(Instant, u32)]) -> u32 {
    let in_second_from = |start: Instant| {
        let inside = calls.iter().filter(|(at, _)| (start..start + SECOND).contains(at));
        inside.map(|(_, cells)| cells).sum()
    };
    calls.iter().map(|(start, _)| in_second_from(*start)).max().unwrap_or(0)
}

#[test]
fn waiting_callers_get_nearly_the_rate_and_never_more() {
    for rate in [1, 10, 100, 1_000] {
        let time = VirtualTime::new();
        let limiter = RateLimiter::per_second(rate).with_timer(time.timer());
        let keyed = KeyedRateLimiter::per_second(rate).with_timer(time.timer());
        let forms: [&dyn Fn(); 2] =
            [&|| time.run(limiter.until_ready()), &|| time.run(keyed.until_ready("ada"))];

        for wait in forms {
            let started = time.now();
            let mut calls = Vec::new();
            for _ in 0..3 * rate {
                wait();
                calls.push((time.now(), 1));
            }
            assert!(busiest_second(&calls) <= rate, "{rate}");
            assert!(time.now() - started < 3_100 * MILLI, "{rate}");
        }
    }
}

proptest! {
    #[test]
    fn no_second_has_more_than_the_quota_whatever_calls_cost(
        calls in prop::collection::vec((0..400_u32, 1..=100_u32, any::<bool>()), 1..40),
    ) {
        let time = VirtualTime::new();
        let limiter = RateLimiter::per_second(100).with_timer(time.timer());
        limiter.check_n(60).unwrap();
        let mut admitted = vec![(time.now(), 60)];
        time.run(limiter.until_ready());
        admitted.push((time.now(), 1));

        for (pause, cells, waits) in calls {
            time.advance(pause * MILLI);
            let outcome = if waits {
                time.run(limiter.until_n_ready(cells))
            } else {
                limiter.check_n(cells)
            };
            if outcome.is_ok() {
                admitted.push((time.now(), cells));
            }
        }
        prop_assert!(busiest_second(&admitted) <= 100);
    }
}

#[test]
fn a_cost_above_the_quota_fails_at_once_behind_waiting_callers() {
    let limiter = RateLimiter::new(Quota::new(1, HOUR, 1).unwrap());
    limiter.check().unwrap();
    let mut waiting = pin!(limiter.until_ready());
    assert!(waiting.as_mut().now_or_never().is_none());

    let rejected = limiter.until_n_ready(2).now_or_never().unwrap().unwrap_err();
    assert_eq!(rejected.retry_after, None);
}

#[test]
fn the_futures_of_a_key_wait_in_order_and_are_polled_a_few_times() {
    let time = VirtualTime::new();
    let limiter = KeyedRateLimiter::per_second(100).with_timer(time.timer());
    let polls = Cell::new(0);
    let wait = async |number: u32| {
        let mut waiting = pin!(limiter.until_ready("ada"));
        let counted = poll_fn(|cx| {
            polls.set(polls.get() + 1);
            waiting.as_mut().poll(cx)
        });
        counted.await;
        assert!(limiter.until_ready(number).now_or_never().is_some(), "other keys do not wait");
        number
    };

    let order: Vec<u32> = time.run(FuturesUnordered::from_iter((0..1_000).map(wait)).collect());
    assert!(order.is_sorted());
    assert!(polls.get() <= 3_000, "{polls:?}");
}

#[test]
fn the_quota_of_a_key_changes_from_call_to_call() {
    let time = VirtualTime::new();
    let limiter = KeyedRateLimiter::per_minute(1).with_timer(time.timer());
    let free = limiter.quota();
    let paid = Quota::per_second(10);
    limiter.check("ada").unwrap();
    assert!(limiter.check_with("ada", free, 1).is_err());

    let remaining = limiter.check_with("ada", paid, 4).unwrap();
    assert_eq!((remaining.cells, remaining.full_in), (6, 400 * MILLI));
    assert_eq!(limiter.check_with("ada", paid, 7).unwrap_err().retry_after, Some(100 * MILLI));
    let too_costly = limiter.check_with("ada", paid, 11).unwrap_err();
    assert_eq!(too_costly.retry_after, None);
    assert!(too_costly.to_string().ends_with("split it"), "{too_costly}");
    assert!(limiter.check("ada").is_err(), "the return to a quota gives no new burst");

    let started = time.now();
    for _ in 0..3 {
        time.run(limiter.until_ready_with("bob", paid));
    }
    assert_eq!(time.now() - started, 200 * MILLI);
}

#[test]
fn a_waiting_call_of_a_key_needs_only_one_cell_beside_checks() {
    let time = VirtualTime::new();
    let limiter = KeyedRateLimiter::per_minute(120).with_timer(time.timer());
    let started = time.now();
    limiter.check_n("ada", 119).unwrap();
    time.run(limiter.until_ready("ada"));
    assert_eq!(time.now(), started);
    assert!(limiter.check("ada").is_err(), "the waiting call has taken the last cell");

    time.run(limiter.until_ready("ada"));
    assert_eq!(time.now() - started, 500 * MILLI);
}

#[test]
fn a_change_of_the_quota_gives_no_new_burst() {
    let limiter = KeyedRateLimiter::per_second(1).with_timer(VirtualTime::new().timer());
    let admitted = |calls, per_minute| {
        let quota = Quota::per_minute(per_minute);
        (0..calls).filter(|_| limiter.check_with("ada", quota, 1).is_ok()).count()
    };
    assert_eq!(admitted(50, 100), 50);
    assert_eq!(admitted(1000, 60), 30, "half of the burst is used");
    assert_eq!(admitted(1000, 50), 0);
    assert_eq!(admitted(1000, 200), 0);
}

#[test]
fn a_key_keeps_its_used_fraction_if_only_the_rate_or_the_burst_changes() {
    let time = VirtualTime::new();
    let quota = |cells, burst| Quota::new(cells, Duration::from_secs(1), burst).unwrap();
    let limiter = KeyedRateLimiter::new(quota(1, 20)).with_timer(time.timer());
    let admitted =
        |calls, quota| (0..calls).filter(|_| limiter.check_with("ada", quota, 1).is_ok()).count();
    assert_eq!(admitted(10, quota(1, 20)), 10);
    assert_eq!(admitted(5, quota(10, 20)), 5);
    assert_eq!(admitted(100, quota(10, 40)), 10, "a quarter of the burst is left");

    let adaptive: usize = (1..50).chain((1..50).rev()).map(|it| admitted(9, quota(it, 20))).sum();
    assert_eq!(adaptive, 0);

    // The debt of the slowest quota drains at the rate of the next one.
    let rejected = limiter.check_with("ada", quota(100, 20), 1).unwrap_err();
    assert_eq!(rejected.retry_after, Some(10 * MILLI));
    time.advance(50 * MILLI);
    assert_eq!(admitted(100, quota(100, 20)), 5);
}

#[test]
fn the_addresses_of_one_client_share_a_quota() {
    let limiter = KeyedRateLimiter::per_minute(5).with_timer(VirtualTime::new().timer());
    let key = |address: &str| ClientKey::from(address.parse::<IpAddr>().unwrap());
    let is_admitted = |number: &u32| limiter.check(key(&format!("2001:db8::{number}"))).is_ok();
    assert_eq!((0..200).filter(is_admitted).count(), 5);

    assert_ne!(key("2001:db8::1"), key("2001:db8:0:1::1"));
    for same in ["::ffff:192.0.2.1", "64:ff9b::192.0.2.1"] {
        assert_eq!(key(same), key("192.0.2.1"));
        assert_ne!(key(same), key("192.0.2.2"));
    }
}
