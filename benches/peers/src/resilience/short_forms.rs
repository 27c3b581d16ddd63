//! The guards that own their clock, against peers with their default clocks.

use std::future::ready;
use std::hint::black_box;
use std::num::NonZeroU32;

use backon::{BlockingRetryable as _, ExponentialBuilder, Retryable as _};
use futures::executor::block_on;
use quorate_resilience::breaker::Config;
use quorate_resilience::{
    Backoff, Breaker, Gcra, KeyedRateLimiter, Quota, RateLimiter, SystemTimer,
};
use recloser::{AsyncRecloser, Recloser};

use super::{COUNT, FAMILY, HOUR, SECOND, time_calls};
use crate::report::{Peer, Row, peer, time};

pub(super) fn rows(rounds: usize) -> Vec<Row> {
    let mut rows = breakers(rounds);
    rows.extend(limits(rounds));
    rows.extend(retries(rounds));
    rows
}

/// Both sides judge the failure rate of the last 48 calls.
fn breakers(rounds: usize) -> Vec<Row> {
    let config = Config { open_for: HOUR, open_for_max: HOUR, ..Config::default() };
    let ours = Breaker::with_config(config).expect("the settings are valid");
    let recloser = || Recloser::custom().closed_len(48).open_wait(HOUR).build();
    let theirs = recloser();
    let theirs_async = AsyncRecloser::from(recloser());

    let compare = |name, call: fn(u32) -> Result<u32, u32>| {
        FAMILY.row(
            name,
            RECLOSER,
            rounds,
            || blocking(|number| ours.call_blocking(|| call(number))),
            || blocking(|number| theirs.call(|| call(number))),
        )
    };
    vec![
        FAMILY.row(
            "Breaker::call, success",
            RECLOSER,
            rounds,
            || awaited(|| ours.call(ready(succeed()))),
            || awaited(|| theirs_async.call(ready(succeed()))),
        ),
        compare("Breaker::call_blocking, success", |_| succeed()),
        compare("Breaker::call_blocking, one of 16 fails", |number| {
            if number.is_multiple_of(16) { Err(number) } else { succeed() }
        }),
        // The first few calls open both breakers.
        compare("Breaker::call_blocking, open", Err),
    ]
}

/// With their default features, both sides read the cycle counter.
fn limits(rounds: usize) -> Vec<Row> {
    let quota = governor::Quota::per_second(NonZeroU32::new(CELLS).expect("it is not 0"));
    let ours = RateLimiter::per_second(CELLS);
    let theirs = governor::RateLimiter::direct(quota);
    let core = Gcra::new(Quota::new(CELLS, SECOND, CELLS).expect("the settings are valid"));
    let ours_keyed = KeyedRateLimiter::per_second(CELLS);
    let theirs_keyed = governor::RateLimiter::keyed(quota);
    let ours_spent = RateLimiter::new(Quota::new(1, HOUR, 1).expect("the settings are valid"));
    let theirs_spent = governor::RateLimiter::direct(governor::Quota::per_hour(NonZeroU32::MIN));

    vec![
        FAMILY.row(
            "RateLimiter::check, admitted",
            GOVERNOR,
            rounds,
            || blocking(|_| ours.check()),
            || blocking(|_| theirs.check()),
        ),
        FAMILY.row(
            "RateLimiter::check, rejected",
            GOVERNOR,
            rounds,
            || blocking(|_| ours_spent.check()),
            || blocking(|_| theirs_spent.check()),
        ),
        FAMILY.row(
            "RateLimiter::until_ready, no wait",
            GOVERNOR,
            rounds,
            || awaited(|| ours.until_ready()),
            || awaited(|| theirs.until_ready()),
        ),
        FAMILY.row(
            "KeyedRateLimiter::check, 10,000 keys",
            GOVERNOR,
            rounds,
            || blocking(|key| ours_keyed.check(key)),
            || blocking(|key| theirs_keyed.check_key(&key)),
        ),
        // The steps of `RateLimiter::check` without `quanta`, which one build cannot turn off.
        FAMILY.row(
            "Gcra::check with SystemTimer, admitted",
            Peer { target: None, ..GOVERNOR },
            rounds,
            || blocking(|_| core.check(SystemTimer.now(), 1)),
            || blocking(|_| theirs.check()),
        ),
    ]
}

fn retries(rounds: usize) -> Vec<Row> {
    let call = || ready(succeed());
    vec![
        FAMILY.row(
            "Backoff::retry, success",
            BACKON,
            rounds,
            || awaited(|| Backoff::default().retry(call)),
            || awaited(|| call.retry(ExponentialBuilder::default())),
        ),
        FAMILY.row(
            "Backoff::retry_blocking, success",
            BACKON,
            rounds,
            || blocking(|_| Backoff::default().retry_blocking(succeed)),
            || blocking(|_| succeed.retry(ExponentialBuilder::default()).call()),
        ),
    ]
}

/// The compiler cannot see the result, so the code for failures stays on both sides.
fn succeed() -> Result<u32, u32> {
    black_box(Ok(7))
}

/// Returns the nanoseconds of a call, which gets its number.
fn blocking<T>(call: impl Fn(u32) -> T) -> f64 {
    let mut number = 0;
    time(COUNT, || {
        number += 1;
        black_box(call(number));
    })
}

/// Returns the nanoseconds to make a future and await it.
fn awaited<F: Future>(call: impl Fn() -> F + Sync) -> f64 {
    time_calls(1, |count| {
        block_on(async {
            for _ in 0..count {
                black_box(call().await);
            }
        });
    })
}

const RECLOSER: Peer = peer("recloser", "1.4.0", 1.2);
const GOVERNOR: Peer = peer("governor", "0.10.4", 1.2);
const BACKON: Peer = peer("backon", "1.6.0", 1.2);

/// A rate that no loop reaches.
const CELLS: u32 = 1_000_000_000;
