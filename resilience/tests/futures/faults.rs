//! Calls that are dropped at any point, and callers whose code panics.

use std::cell::Cell;
use std::future::pending;
use std::num::NonZeroU16;
use std::panic::{AssertUnwindSafe, catch_unwind};

use futures::future::select;
use futures::{FutureExt as _, join};
use quorate_resilience::breaker::{self, State, Window};
use quorate_resilience::hedge::hedge;
use quorate_resilience::quorate_core::Timer as _;
use quorate_resilience::retry::{Class, retry};
use quorate_resilience::{Bulkhead, CircuitBreaker, Error, Flight, Idempotent};
use quorate_sim::VirtualTime;

use super::{MILLI, at, budget, trained_hedge, tries};

/// Returns a breaker that is half-open from 1 ms on, and admits one probe.
fn half_open() -> CircuitBreaker {
    let config = breaker::Config {
        window: Window::Consecutive(NonZeroU16::MIN),
        half_open_calls: 1,
        open_for: MILLI,
        ..Default::default()
    };
    let breaker = CircuitBreaker::new(config, ()).expect("the settings are valid");
    breaker.acquire(at(0)).expect("the breaker is closed").failure(at(0));
    breaker
}

/// The call waits for a slot until 12 ms, and for its answer until 14 ms.
#[test]
fn a_call_that_is_dropped_at_any_point_releases_everything() {
    for patience in 10..=15 {
        let time = VirtualTime::new();
        let breaker = half_open();
        time.advance(10 * MILLI);
        let timer = time.timer();
        let (bulkhead, flight) =
            (Bulkhead::new(1, 1).expect("the settings are valid"), Flight::default());
        let other = bulkhead.acquire().expect("a slot is free");
        let answer = async {
            timer.sleep_until(at(14)).await;
            Ok::<_, &str>(1)
        };
        let call = async {
            let _slot = bulkhead.enter(&timer, None).await.map_err(Error::Rejected)?;
            let call = || breaker.call(&timer, Result::is_err, answer);
            flight.run(7, call).await.expect("the call does not panic")
        };
        let called = select(Box::pin(call), Box::pin(timer.sleep_until(at(patience))));
        let other = async {
            timer.sleep_until(at(12)).await;
            drop(other);
        };
        time.run(async { join!(called.map(drop), other) });
        let state = if patience < 14 { State::HalfOpen { free: 1 } } else { State::Closed };
        assert_eq!(breaker.state(at(15)), state, "dropped at {patience} ms");
        assert!(bulkhead.acquire().is_ok(), "dropped at {patience} ms");
        let next = flight.run(7, async || Ok(2)).now_or_never();
        assert_eq!(next, Some(Ok(Ok(2))), "dropped at {patience} ms");
    }
}

/// The budget must count the calls that were made, even if their results are not needed any more.
#[test]
fn a_dropped_retry_does_not_refund_its_budget() {
    for (fails, is_left) in [(false, true), (true, false)] {
        let time = VirtualTime::new();
        let budget = budget();
        let timer = time.timer();
        let call = async |_| if fails { Err::<(), _>("busy") } else { pending().await };
        let tries = tries(None, None);
        let tried = retry(&timer, tries, Some(&budget), |_: &&str| Class::Transient, call);
        assert!(tried.now_or_never().is_none(), "it waits for an answer or a delay");
        assert_eq!(budget.withdraw(at(0)), is_left);
    }
}

fn panics<T>(code: impl FnOnce() -> T) -> bool {
    catch_unwind(AssertUnwindSafe(code)).is_err()
}

#[test]
fn a_panic_elsewhere_in_the_task_is_no_failure_of_a_waiting_call() {
    let time = VirtualTime::new();
    let breaker = half_open();
    time.advance(10 * MILLI);
    let timer = time.timer();
    let waiting = breaker.call(&timer, Result::is_err, pending::<Result<(), ()>>());
    let falling = async { panic!("other code panics") };

    assert!(panics(|| time.run(futures::future::join(waiting, falling))));
    assert_eq!(breaker.state(at(10)), State::HalfOpen { free: 1 });
}

#[test]
fn a_probe_that_panics_has_failed() {
    let time = VirtualTime::new();
    let breaker = half_open();
    let timer = time.timer();
    let now = || timer.now();
    let fine = || Ok::<_, ()>(1);
    let judge = |_: &Result<u32, ()>| -> bool { panic!("the classifier panics") };
    let fall = || -> Result<u32, ()> { panic!("the call panics") };
    let probes: [&dyn Fn(); 4] = [
        &|| _ = time.run(breaker.call(&timer, judge, async { fine() })),
        &|| _ = time.run(breaker.call(&timer, Result::is_err, async { fall() })),
        &|| _ = breaker.call_blocking(now, judge, fine),
        &|| _ = breaker.call_blocking(now, Result::is_err, fall),
    ];
    for probe in probes {
        time.advance(1000 * MILLI);
        assert!(panics(probe));
        assert!(matches!(breaker.state(now()), State::Open { .. }));
    }

    time.advance(1000 * MILLI);
    assert_eq!(breaker.call_blocking(now, Result::is_err, fine), Ok(1));
    assert_eq!(breaker.state(now()), State::Closed);
}

#[test]
fn after_a_panic_the_next_call_works() {
    let time = VirtualTime::new();
    let budget = budget();
    let timer = time.timer();
    let trained = trained_hedge(&time.timer());
    let is_first = Cell::new(true);
    let classify = |_: &&str| {
        assert!(!is_first.replace(false), "the classifier panics");
        Class::Transient
    };
    let call = async |attempt: quorate_resilience::retry::Attempt| {
        if attempt.number == 1 { Err("busy") } else { Ok(attempt.number) }
    };
    let tried = || time.run(retry(&timer, tries(None, None), Some(&budget), classify, call));
    assert!(panics(tried));
    assert_eq!(tried(), Ok(2));

    is_first.set(true);
    let call = async || {
        assert!(!is_first.replace(false), "the call falls");
        Ok::<_, ()>(1)
    };
    let hedged = || time.run(hedge(&timer, &trained, Idempotent(call)));
    assert!(panics(hedged));
    assert_eq!(hedged(), Ok(1));

    let bulkhead = Bulkhead::new(1, 0).expect("the settings are valid");
    let guarded = |falls: bool| {
        let _slot = bulkhead.acquire().expect("a slot is free");
        assert!(!falls, "the call falls");
    };
    assert!(panics(|| guarded(true)));
    guarded(false);
}

#[test]
fn a_callee_that_never_answers_opens_the_breaker() {
    let time = VirtualTime::new();
    let calls = Cell::new(0);
    let timer = time.timer();
    let breaker = CircuitBreaker::new(Default::default(), ()).expect("the settings are valid");
    let classify = |error: &Error<()>| match error {
        Error::Rejected(rejected) => Class::from(*rejected),
        Error::Inner(()) | Error::TimedOut => Class::Unknown,
    };
    for _ in 0..20 {
        let call = async |attempt: quorate_resilience::retry::Attempt| {
            let silence = async {
                calls.set(calls.get() + 1);
                pending::<Result<(), ()>>().await
            };
            breaker.call_until(&timer, attempt.until, Result::is_err, silence).await
        };
        // The timeouts of `call_until` and `retry` end at the same time. The breaker must still
        // count the attempt as failed.
        let tried = retry(&timer, tries(Some(MILLI), None), None, classify, call);
        assert!(time.run(tried).is_err());
    }
    assert_eq!(calls.get(), 10, "{:?}", breaker.snapshot(timer.now()));
}
