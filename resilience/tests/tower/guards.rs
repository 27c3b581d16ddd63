//! Layers that admit or reject calls.

use std::num::NonZeroU16;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use futures::FutureExt as _;
use quorate_resilience::adaptive::{AdaptiveLimiter, Aimd};
use quorate_resilience::breaker::{Config, Mode, State, Window};
use quorate_resilience::quorate_core::Timer as _;
use quorate_resilience::tower::{
    AdaptiveLayer, BreakerLayer, BulkheadLayer, CallService, GuardService, Judge, Layer,
    ObserveLayer, RateLayer, Service as _, TimeoutLayer,
};
use quorate_resilience::{
    Bulkhead, CircuitBreaker, Error, Gcra, Instant, Observer, Quota, Reason, Rejected,
};
use quorate_sim::{VirtualTime, VirtualTimer};

use super::probe::{MILLI, Probe, ask, at, is_ready, probe};

type Result<V> = std::result::Result<V, Error<&'static str>>;
type Inner = CallService<Probe>;
type Breaker = BreakerLayer<VirtualTimer, fn(&Result<u32>) -> bool>;

/// Returns a breaker that opens after one failure, for 100 ms.
fn breaker(time: &VirtualTime) -> (Breaker, Arc<CircuitBreaker>) {
    let window = Window::Consecutive(NonZeroU16::MIN);
    let half_open_calls = 1;
    let open_for = 100 * MILLI;
    let jitter_percent = 0;
    let config = Config { window, half_open_calls, open_for, jitter_percent, ..Config::default() };
    let breaker = Arc::new(CircuitBreaker::new(config, ()).expect("the settings are valid"));
    (BreakerLayer::new(Arc::clone(&breaker), time.timer(), Result::is_err), breaker)
}

fn bulkhead() -> (BulkheadLayer, Arc<Bulkhead>) {
    let bulkhead = Arc::new(Bulkhead::new(1, 0).expect("the settings are valid"));
    (BulkheadLayer::new(Arc::clone(&bulkhead)), bulkhead)
}

/// Returns a limit of one call in 100 ms.
fn rate(time: &VirtualTime) -> (RateLayer<VirtualTimer>, Arc<Gcra>) {
    let limit = Arc::new(Gcra::new(Quota::new(1, 100 * MILLI, 1).expect("the settings are valid")));
    (RateLayer::new(Arc::clone(&limit), time.timer()), limit)
}

type Adaptive = AdaptiveLayer<Aimd, VirtualTimer, fn(&Result<u32>) -> bool>;

fn adaptive(time: &VirtualTime) -> (Adaptive, Arc<AdaptiveLimiter<Aimd>>) {
    let rule = Aimd::new(1, 1..=10, 50 * MILLI).expect("the settings are valid");
    let limiter = Arc::new(AdaptiveLimiter::new(rule));
    (AdaptiveLayer::new(Arc::clone(&limiter), time.timer(), Result::is_err), limiter)
}

/// Checks a guard that admits one call at a time. It must release each permission that is not used
/// or whose call has ended. If it rejects a call, it must not poll the inner service.
fn lets_one_through<G>(time: &VirtualTime, guard: &G, reason: Reason, is_free: impl Fn() -> bool)
where
    G: Judge<u32, &'static str> + Layer<Inner, Service = GuardService<Inner, G>>,
{
    let (inner, seen) = probe(time, &[(10, Ok(0)), (10, Ok(1)), (10, Ok(2)), (10, Ok(3))]);
    let mut service = guard.layer(inner.clone());

    assert!(is_ready(&mut service) && !is_free());
    assert!(is_ready(&mut service) && !is_free(), "polling again takes no second permission");
    drop(service);
    assert!(is_free(), "a service that was ready is dropped");

    let mut service = guard.clone().layer(inner);
    assert!(is_ready(&mut service));
    drop(service.call(1));
    assert!(is_free(), "a future that was not polled is dropped");
    assert_eq!(ask(&mut service, 1).now_or_never(), None);
    assert!(is_free(), "a call in progress is dropped");

    assert!(is_ready(&mut service));
    let mut call = Box::pin(service.call(2));
    assert_eq!(call.as_mut().now_or_never(), None);
    let polled = seen.polled.load(Relaxed);
    for mut other in [service.clone(), guard.layer(probe(time, &[]).0)] {
        assert!(is_ready(&mut other), "the rejection is returned by the call");
        let refused = other.call(3).now_or_never();
        assert!(matches!(refused, Some(Err(Error::Rejected(it))) if it.reason == reason));
    }
    assert_eq!(seen.polled.load(Relaxed), polled, "rejected calls do not poll the inner service");

    assert_eq!(time.run(call.as_mut()), Ok(2));
    assert!(is_free(), "the call has ended, although its future still exists");
    assert_eq!(time.run(ask(&mut service, 4)), Ok(3));
    assert_eq!(seen.called_in_all(), 4);
}

#[test]
fn a_slot_is_held_only_during_a_call() {
    let (time, (guard, slots)) = (VirtualTime::new(), bulkhead());
    lets_one_through(&time, &guard, Reason::BulkheadFull, || slots.acquire().is_ok());
}

#[test]
fn an_adaptive_limit_counts_calls_and_not_services() {
    let time = VirtualTime::new();
    let (guard, limiter) = adaptive(&time);
    lets_one_through(&time, &guard, Reason::OverLimit, || limiter.snapshot().in_flight == 0);
}

#[test]
fn an_unused_probe_of_a_breaker_is_released() {
    let time = VirtualTime::new();
    let (guard, breaker) = breaker(&time);
    breaker.acquire(time.now()).expect("the breaker is closed").failure(time.now());
    time.run(time.timer().sleep_until(at(100)));
    // The breaker closes after one successful probe.
    let is_free = || breaker.state(time.now()) != State::HalfOpen { free: 0 };
    lets_one_through(&time, &guard, Reason::HalfOpen, is_free);
    assert_eq!(breaker.state(time.now()), State::Closed);
}

/// Checks that a service which was ready stays ready, even if its gate rejects the next call.
/// `let_through` undoes `hold_back`, but the inner service is not ready any more then.
fn stays_ready<G, H>(
    time: &VirtualTime,
    guard: &G,
    hold_back: impl Fn() -> H,
    let_through: impl Fn(H),
) where
    G: Judge<u32, &'static str> + Layer<Inner, Service = GuardService<Inner, G>>,
{
    for is_ready_before in [false, true] {
        let (inner, seen) = probe(time, &[]);
        let mut service = guard.layer(inner);
        if is_ready_before {
            assert!(is_ready(&mut service));
        }
        let held = hold_back();
        assert!(is_ready(&mut service), "the rejection is kept for the call");
        let_through(held);
        seen.is_busy.store(true, Relaxed);
        assert!(is_ready(&mut service), "it was ready, and has not been called since");
        let answer = service.call(1).now_or_never();
        assert!(matches!(answer, Some(Err(Error::Rejected(_)))), "{answer:?}");
        assert_eq!(seen.called_in_all(), 0);
        assert!(!is_ready(&mut service), "the next call waits for the inner service");
    }
}

#[test]
fn a_service_that_was_ready_stays_ready_until_it_is_called() {
    let time = VirtualTime::new();
    let (guard, breaker) = breaker(&time);
    let force = |mode| breaker.set_mode(time.now(), mode);
    stays_ready(&time, &guard, || force(Mode::ForcedOpen), |()| force(Mode::Automatic));
    let (guard, limit) = rate(&time);
    let take_cell = || limit.check(time.now(), 1).expect("there is a cell");
    let wait = |()| time.run(time.timer().sleep_until(time.now() + 100 * MILLI));
    stays_ready(&time, &guard, take_cell, wait);
}

#[test]
fn a_service_that_is_not_ready_holds_no_slot() {
    let (time, (guard, slots)) = (VirtualTime::new(), bulkhead());
    let (inner, seen) = probe(&time, &[]);
    seen.is_busy.store(true, Relaxed);
    let mut services = [guard.layer(inner.clone()), guard.layer(inner)];
    assert!(!services.iter_mut().any(is_ready), "all of them wait, and none is rejected");
    assert!(slots.acquire().is_ok(), "a service that waits has no slot");
    seen.is_busy.store(false, Relaxed);
    let [first, second] = &mut services;
    assert_eq!(time.run(ask(second, 1)), Ok(7));
    assert_eq!(time.run(ask(first, 1)), Ok(7));
}

#[test]
fn ready_services_cannot_exceed_the_rate_limit() {
    let time = VirtualTime::new();
    let (guard, limit) = rate(&time);
    let (inner, seen) = probe(&time, &[]);
    let mut first = guard.layer(inner);
    let mut second = first.clone();
    assert!(is_ready(&mut first) && is_ready(&mut second));
    assert_eq!(seen.reserved.load(Relaxed), 2);
    assert_eq!(first.call(1).now_or_never(), Some(Ok(7)));
    let refused = second.call(1).now_or_never().expect("at once").expect_err("there is one cell");
    let Error::Rejected(Rejected { reason, retry_after, .. }) = refused else {
        panic!("{refused}")
    };
    assert_eq!((reason, retry_after), (Reason::RateLimited, Some(100 * MILLI)));
    assert_eq!(seen.called_in_all(), 1, "the rejected call has released the inner service");
    assert!(is_ready(&mut second));
    assert_eq!(seen.polled.load(Relaxed), 2, "a rejected call does not poll the inner service");
    drop((first, second));
    assert!(limit.check(at(100), 1).is_ok(), "only calls take cells");
}

#[test]
fn the_duration_of_a_call_does_not_include_poll_ready() {
    let time = VirtualTime::new();
    let config = Config { slow_after: Some(50 * MILLI), ..Config::default() };
    let breaker = Arc::new(CircuitBreaker::new(config, ()).expect("the settings are valid"));
    let outer = BreakerLayer::new(Arc::clone(&breaker), time.timer(), Result::is_err);
    let (inner, limiter) = adaptive(&time);
    let mut service = (outer, inner).layer(probe(&time, &[(49, Ok(1))]).0);
    assert!(is_ready(&mut service));
    time.run(time.timer().sleep_until(at(1000)));
    assert_eq!(time.run(service.call(1)), Ok(1));
    // The service was ready for a second, but the call took only 49 ms.
    assert_eq!((limiter.limit(), breaker.snapshot(time.now()).counts.slow), (2, 0));
}

#[test]
fn a_call_that_is_dropped_after_it_has_hung_opens_the_breaker() {
    let time = VirtualTime::new();
    let (guard, breaker) = breaker(&time);
    let mut service = guard.layer(probe(&time, &[(5_000, Ok(1))]).0);
    assert!(is_ready(&mut service));
    crate::virtual_time::time_out(&time, 1_000 * MILLI, service.call(1), || {});
    assert!(breaker.acquire(time.now()).is_err());
}

#[test]
fn a_panic_of_the_caller_is_no_failure_of_the_callee() {
    let time = VirtualTime::new();
    let (guard, breaker) = breaker(&time);
    let mut service = guard.layer(probe(&time, &[(5_000, Ok(1))]).0);
    assert!(is_ready(&mut service));

    let caller = || {
        let mut waiting = Box::pin(service.call(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        panic!("on purpose");
    };
    assert!(std::panic::catch_unwind(std::panic::AssertUnwindSafe(caller)).is_err());
    assert!(breaker.acquire(time.now()).is_ok());
}

#[test]
fn a_permit_is_invalid_after_a_change_of_state() {
    let time = VirtualTime::new();
    let (guard, breaker) = breaker(&time);
    let (inner, seen) = probe(&time, &[]);
    let mut service = guard.layer(inner);
    assert!(is_ready(&mut service));
    breaker.set_mode(time.now(), Mode::ForcedOpen);
    let refused = service.call(1).now_or_never();
    assert!(matches!(refused, Some(Err(Error::Rejected(it))) if it.reason == Reason::ForcedOpen));
    assert_eq!(seen.called_in_all(), 0);

    breaker.set_mode(time.now(), Mode::Automatic);
    assert!(is_ready(&mut service));
    breaker.set_mode(time.now(), Mode::ForcedOpen);
    assert!(is_ready(&mut service));
    assert_eq!(seen.called_in_all(), 0, "the rejection has released the inner service");
}

#[test]
fn a_breaker_counts_only_calls_that_were_made() {
    let time = VirtualTime::new();
    let (guard, breaker) = breaker(&time);
    let (slots, taken) = bulkhead();
    let (inner, seen) = probe(&time, &[(1000, Ok(1))]);
    let each = TimeoutLayer::new(time.timer(), 20 * MILLI);
    let mut service = (guard, slots, each).layer(inner);

    let slot = taken.acquire().expect("a slot is free");
    let refused = time.run(ask(&mut service, 1));
    assert!(matches!(refused, Err(Error::Rejected(it)) if it.reason == Reason::BulkheadFull));
    assert_eq!(breaker.state(time.now()), State::Closed, "the callee was not called");
    drop(slot);

    assert_eq!(time.run(ask(&mut service, 1)), Err(Error::TimedOut));
    assert_eq!(time.now(), at(20));
    assert_eq!(breaker.state(time.now()), State::Open { until: at(120) });
    assert_eq!(seen.called_in_all(), 1);
}

/// Records the rejected calls.
#[derive(Debug, Default)]
struct Rejections(Mutex<Vec<(Instant, Reason)>>);

impl Observer for Rejections {
    fn rejected(&self, now: Instant, reason: Reason) {
        self.0.lock().expect("no thread has panicked").push((now, reason));
    }
}

#[test]
fn one_observer_receives_the_rejections_of_all_guards() {
    let time = VirtualTime::new();
    let rejections = Arc::new(Rejections::default());
    let ((slots, taken), (cells, _)) = (bulkhead(), rate(&time));
    let observed = ObserveLayer::new(Arc::clone(&rejections), time.timer());
    let (inner, _) = probe(&time, &[(1, Ok(1)), (1, Err("unavailable"))]);
    let mut service = (observed, slots, cells).layer(inner);

    assert_eq!(time.run(ask(&mut service, 1)), Ok(1));
    assert!(time.run(ask(&mut service, 1)).is_err(), "there is no cell");
    let slot = taken.acquire().expect("a slot is free");
    assert!(time.run(ask(&mut service, 1)).is_err(), "there is no slot");
    drop(slot);
    time.run(time.timer().sleep_until(at(100)));
    assert_eq!(time.run(ask(&mut service, 1)), Err(Error::Inner("unavailable")));

    let rejections = rejections.0.lock().expect("no thread has panicked");
    assert_eq!(*rejections, [(at(1), Reason::RateLimited), (at(1), Reason::BulkheadFull)]);
}
