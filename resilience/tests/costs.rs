//! The costs of guarded calls that can be counted: memory, allocations and reads of the clock.

use std::cell::Cell;
use std::time::Duration;

use allocation_counter::measure;
use futures::FutureExt as _;
use quorate_resilience::breaker::{Config, State, Window};
use quorate_resilience::traffic::{Route, Router};
use quorate_resilience::{Backoff, Breaker, CircuitBreaker, Error, Instant, RateLimiter, Reason};

#[test]
fn a_breaker_is_small() {
    let size = size_of::<CircuitBreaker>();
    println!("a breaker: {size} bytes");
    assert!(size <= 192, "{size}");
}

#[test]
fn a_guarded_call_allocates_nothing() {
    let now = Instant::default();
    let size = |size| std::num::NonZeroU16::new(size).expect("the number is not 0");
    let width = Duration::from_secs(1);
    let buckets = std::num::NonZeroU8::new(60).expect("the number is not 0");
    for window in [
        Window::Count(size(48)),
        Window::Count(size(1_000)),
        Window::Time { buckets, width },
        Window::Consecutive(size(5)),
    ] {
        let breaker = CircuitBreaker::new(Config { window, ..Config::default() }, ())
            .expect("the settings are valid");
        let info = measure(|| {
            for call in 0..1_000_u64 {
                let now = now + width * u32::try_from(call / 100).expect("the number is small");
                if let Ok(permit) = breaker.acquire(now) {
                    if call < 500 { permit.success(now) } else { permit.failure(now) }
                }
            }
        });
        assert_eq!(info.count_total, 0, "{window:?}");
    }
}

#[test]
fn the_clock_is_read_only_if_the_time_matters() {
    let reads = Cell::new(0);
    let now = || {
        reads.set(reads.get() + 1);
        Instant::default()
    };
    // Returns the result of the last of 50 calls, and how often it reads the clock.
    let last = |config: Config, answer: Result<(), &'static str>| {
        let breaker = CircuitBreaker::new(config, ()).expect("the settings are valid");
        let call = || breaker.call_blocking(now, Result::is_err, || answer);
        (0..49).for_each(|_| _ = call());
        reads.set(0);
        (call(), reads.get(), breaker.state(Instant::default()))
    };
    let config = Config::default();
    assert_eq!(last(config, Ok(())), (Ok(()), 0, State::Closed));
    let with_slow_calls = Config { slow_after: Some(Duration::from_secs(1)), ..config };
    assert_eq!(last(with_slow_calls, Ok(())), (Ok(()), 2, State::Closed));
    let (rejected, reads, _) = last(config, Err("unavailable"));
    assert!(matches!(rejected, Err(Error::Rejected(it)) if it.reason == Reason::Open));
    assert_eq!(reads, 1);
}

#[test]
fn a_decision_of_a_router_allocates_nothing() {
    let split = Route::split((0..64).map(|target| (target, 1))).expect("the weights are valid");
    let split = split.sticky_by("x-client").with_abort(10).expect("the percentage is valid");
    let router = Router::new([Route::to(0).when_header("x-canary", "always"), split], 7);
    let info = measure(|| {
        for name in ["X-Canary", "X-Client", "accept"] {
            assert!(router.decide(&[(name, "always")], |target| target % 2 == 0).is_some());
        }
    });
    assert_eq!(info.count_total, 0);
}

#[test]
fn a_success_through_the_short_forms_allocates_nothing() {
    let breaker = Breaker::default();
    let limiter = RateLimiter::per_second(1);
    let info = measure(|| {
        assert_eq!(limiter.until_ready().now_or_never(), Some(()));
        let call = Backoff::default().retry(|| breaker.call(async { Ok::<_, ()>(7) }));
        assert_eq!(call.now_or_never(), Some(Ok(7)));
    });
    assert_eq!(info.count_total, 0);
}

#[test]
fn failures_that_leave_a_breaker_closed_read_no_clock() {
    let breaker = CircuitBreaker::new(Config::default(), ()).expect("the settings are valid");
    for number in 0..100 {
        let result = if number % 16 == 0 { Err(()) } else { Ok(()) };
        _ = breaker.call_blocking(|| panic!("the clock was read"), Result::is_err, || result);
    }
}
