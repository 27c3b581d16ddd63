//! The guards that own their clock, in real time. No test has an upper bound on a duration.

use std::collections::BTreeSet;
use std::error::Error;
use std::future::{pending, ready};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use futures::FutureExt as _;
use futures::executor::block_on;
use quorate_resilience::quorate_core::Timer as _;
use quorate_resilience::retry::{Delays, Jitter};
use quorate_resilience::{
    Backoff, Breaker, BreakerError, KeyedRateLimiter, Quota, RateLimiter, SystemTimer,
};

#[test]
fn clones_of_a_breaker_count_consecutive_failures_together() {
    let breaker = Breaker::new(2, HOUR);
    let clone = breaker.clone();
    for result in [Err(1), Ok(()), Err(2)] {
        assert_eq!(clone.call_blocking(|| result), result.map_err(BreakerError::Inner));
    }
    assert!(!breaker.is_open());

    assert_eq!(block_on(breaker.call_with(ready(Ok::<_, ()>(503)), |it| *it == Ok(503))), Ok(503));
    let rejected = clone.call_blocking::<(), ()>(|| unreachable!("the breaker is open"));
    assert!(matches!(rejected, Err(BreakerError::Rejected(_))));

    breaker.reset();
    assert!(!clone.is_open());
}

#[test]
fn a_breaker_closes_after_its_pause_even_if_probes_are_dropped_or_panic() {
    let breaker = Breaker::new(1, MILLI);
    let succeed = || breaker.call_blocking(|| Ok::<_, ()>(()));
    assert!(breaker.call_blocking(|| Err::<(), _>(())).is_err());
    sleep(MILLI);

    let mut probe = Box::pin(breaker.call(pending::<Result<(), ()>>()));
    assert!(probe.as_mut().now_or_never().is_none());
    assert!(succeed().is_err(), "there is one probe at a time");
    drop(probe);
    // On a busy machine, the probe may count as hung.
    sleep(MILLI);

    let panics = || breaker.call_blocking::<(), ()>(|| panic!("on purpose"));
    assert!(catch_unwind(AssertUnwindSafe(panics)).is_err());
    sleep(MILLI);
    assert!((0..20).all(|_| succeed().is_ok()));
}

#[test]
fn a_boxed_error_keeps_its_cause() {
    #[derive(Debug, thiserror::Error)]
    #[error("outer")]
    struct Outer(#[source] std::fmt::Error);

    let error = BreakerError::<Box<dyn Error + Send + Sync>>::Inner(Outer(std::fmt::Error).into());
    assert_eq!(error.to_string(), "outer");
    assert!(error.source().unwrap().is::<std::fmt::Error>());
}

#[test]
fn each_form_of_retry_returns_the_last_error() {
    fn fail(count: &mut u32) -> Result<(), u32> {
        *count += 1;
        Err(*count)
    }

    for (limit, attempts) in [(0, 1), (1, 1), (4, 4), (200, 200)] {
        let backoff = no_delay().max_attempts(limit);
        let mut counts = [0; 3];
        let results = [
            backoff.retry_blocking(|| fail(&mut counts[0])),
            block_on(backoff.retry(|| ready(fail(&mut counts[1])))),
            block_on(backoff.retry_with(&mut counts[2], |count| async { (fail(count), count) })),
        ];
        assert_eq!(results, [Err(attempts); 3]);
    }
}

#[test]
fn errors_decide_whether_and_how_long_to_wait() {
    let delays = Delays { base: MILLI, jitter: Jitter::None, ..Delays::default() };
    let mut errors = ["reset", "throttled", "denied"].into_iter();
    let mut pauses = Vec::new();
    let started = SystemTimer.now();

    let call = Backoff::new(delays, 7)
        .unwrap()
        .when(|error: &&str| *error != "denied")
        .notify(|error, pause| pauses.push((*error, pause)))
        .max_attempts(9)
        .retry(|| ready(Err::<(), _>(errors.next().unwrap())));

    assert_eq!(block_on(call), Err("denied"));
    assert_eq!(pauses, [("reset", MILLI), ("throttled", 2 * MILLI)]);
    assert!(SystemTimer.now() - started >= 3 * MILLI);
}

#[test]
fn calls_of_one_backoff_have_their_own_jitter() {
    let backoff = Backoff::exponential(HOUR, HOUR);
    let mut pauses = BTreeSet::new();
    for _ in 0..10 {
        pauses.insert(backoff.clone().next_delay());
        let retrier = backoff.notify(|_, pause| pauses.extend([pause]));
        _ = retrier.retry(|| ready(Err::<(), _>(()))).now_or_never();
    }
    assert!(pauses.len() >= 20);
}

#[test]
fn the_longest_delays_do_not_overflow() {
    let backoff = Backoff::exponential(Duration::MAX, Duration::MAX);
    let call = backoff.retry(|| ready(Err::<(), _>(())));
    assert!(call.now_or_never().is_none());
}

#[test]
fn glob_imports_of_the_root_and_of_retry_name_one_backoff() {
    use quorate_resilience::retry::*;
    use quorate_resilience::*;

    let backoff: Result<_, ConfigError> = Backoff::new(Config::default().delays, 7);
    assert!(backoff.is_ok());
}

#[test]
fn waiting_callers_keep_the_rate() {
    let quota = Quota::new(1, 2 * MILLI, 1).unwrap();
    let limiter = RateLimiter::new(quota);
    let keyed = KeyedRateLimiter::new(quota);
    let forms: [&(dyn Fn() + Sync); 4] = [
        &|| block_on(limiter.until_ready()),
        &|| limiter.until_ready_blocking(),
        &|| block_on(keyed.until_ready("ada")),
        &|| keyed.until_ready_blocking("ada"),
    ];

    for wait in forms {
        let started = SystemTimer.now();
        std::thread::scope(|scope| {
            for _ in 0..11 {
                scope.spawn(wait);
            }
        });
        assert!(SystemTimer.now() - started >= 20 * MILLI);
    }
}

#[test]
fn futures_wait_in_order_and_dropped_ones_use_no_quota() {
    let limiter = RateLimiter::new(Quota::new(1, HOUR, 2).unwrap());
    assert!(block_on(limiter.until_n_ready(3)).is_err(), "this wait would never end");
    limiter.check().unwrap();

    let mut large = Box::pin(limiter.until_n_ready(2));
    let mut small = Box::pin(limiter.until_ready());
    assert!(large.as_mut().now_or_never().is_none());
    assert!(small.as_mut().now_or_never().is_none());

    drop(large);
    assert!(small.now_or_never().is_some());
    assert!(limiter.check().unwrap_err().retry_after.unwrap() <= HOUR);
}

#[test]
fn a_flood_of_keys_locks_out_no_client_and_frees_no_heavy_one() {
    let limiter = KeyedRateLimiter::with_max_keys(Quota::new(1, HOUR, 3).unwrap(), 99).unwrap();
    for _ in 0..3 {
        limiter.check("heavy").unwrap();
    }

    std::thread::scope(|scope| {
        for thread in 0..3 {
            let limiter = &limiter;
            scope.spawn(move || assert!((0..500).all(|key| limiter.check((thread, key)).is_ok())));
        }
    });

    assert!(limiter.check(String::from("heavy")).is_err());
    assert_eq!((0..9).filter(|_| limiter.check("new").is_ok()).count(), 3);
    assert!(format!("{limiter:?}").contains("count: 99,"), "{limiter:?}");
}

#[test]
fn too_many_keys_in_turn_lift_only_the_limits_of_the_excess() {
    for (keys, most_admitted_again) in [(101, 0), (125, 0), (130, 30)] {
        let quota = Quota::new(1, HOUR, 1).unwrap();
        let limiter = KeyedRateLimiter::with_max_keys(quota, 100).unwrap();
        let admitted = || (0..keys).filter(|key| limiter.check(key).is_ok()).count();

        assert_eq!(admitted(), keys);
        assert!(admitted() <= most_admitted_again, "{keys} keys");
    }
}

pub(crate) fn no_delay() -> Backoff {
    Backoff::exponential(Duration::ZERO, Duration::ZERO)
}

pub(crate) fn sleep(duration: Duration) {
    block_on(SystemTimer.sleep_until(SystemTimer.now() + duration));
}

pub(crate) const MILLI: Duration = Duration::from_millis(1);
pub(crate) const HOUR: Duration = Duration::from_secs(3_600);
