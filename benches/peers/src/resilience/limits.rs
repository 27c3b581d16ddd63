//! Rate limits that allow a call, and limits that reject it: one limit for all calls, and one for
//! each of many keys.

use std::hint::black_box;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use governor::RateLimiter;
use governor::clock::FakeRelativeClock;
use quorate_resilience::rate::Keyed;
use quorate_resilience::{Gcra, Instant, Quota};
use ratelimit::{Builder, Clock};

use super::{COUNT, FAMILY, HOUR, SECOND};
use crate::report::{Peer, Row, peer, time};

const GOVERNOR: Peer = peer("governor", "0.10.4", 1.0);
const RATELIMIT: Peer = peer("ratelimit", "2.0.0", 1.0);

/// More cells than there are calls, so the time need not advance.
const CELLS: u32 = 1_000_000_000;
const KEYS: u64 = 65_536;

pub(super) fn rows(rounds: usize) -> Vec<Row> {
    let mut rows = allowed(rounds);
    rows.push(as_time_passes(rounds));
    rows.push(denied(rounds));
    rows.push(keyed(rounds));
    rows
}

fn allowed(rounds: usize) -> Vec<Row> {
    let now = black_box(Instant::default());
    let ours = Gcra::new(Quota::new(CELLS, SECOND, CELLS).expect("the settings are valid"));
    let quota = governor::Quota::per_second(cells(CELLS));
    let governor = RateLimiter::direct_with_clock(quota, FakeRelativeClock::default());
    let ratelimit = Builder::with_clock(CELLS.into(), TestClock::default());
    let ratelimit =
        ratelimit.initial_available(CELLS.into()).build().expect("the settings are valid");
    let is_ok = ours.check(now, 1).is_ok() && governor.check().is_ok();
    assert!(is_ok && ratelimit.try_wait().is_ok(), "all limits have cells");

    let ours = || time(COUNT, || _ = black_box(ours.check(now, 1)));
    vec![
        FAMILY.row("a cell", GOVERNOR, rounds, ours, || {
            time(COUNT, || _ = black_box(governor.check()))
        }),
        FAMILY.row("a cell", RATELIMIT, rounds, ours, || {
            time(COUNT, || _ = black_box(ratelimit.try_wait()))
        }),
    ]
}

/// Compares limits whose calls are a microsecond apart.
fn as_time_passes(rounds: usize) -> Row {
    let ours = Gcra::new(Quota::new(CELLS, SECOND, CELLS).expect("the settings are valid"));
    let passed = Arc::new(AtomicU64::new(0));
    let ratelimit = Builder::with_clock(CELLS.into(), TestClock(Arc::clone(&passed)));
    let ratelimit =
        ratelimit.initial_available(CELLS.into()).build().expect("the settings are valid");
    let next = |nanos: &AtomicU64| {
        let now = nanos.load(Ordering::Relaxed) + 1_000;
        nanos.store(now, Ordering::Relaxed);
        now
    };
    let time_of_ours = AtomicU64::new(0);
    FAMILY.row(
        "a cell, a microsecond later",
        RATELIMIT,
        rounds,
        || {
            let now = || Instant::from_nanos(next(&time_of_ours));
            time(COUNT, || _ = black_box(ours.check(now(), 1)))
        },
        || {
            time(COUNT, || {
                next(&passed);
                _ = black_box(ratelimit.try_wait());
            })
        },
    )
}

fn denied(rounds: usize) -> Row {
    let now = black_box(Instant::default());
    let ours = Gcra::new(Quota::new(1, HOUR, 1).expect("the settings are valid"));
    let quota = governor::Quota::per_hour(cells(1));
    let governor = RateLimiter::direct_with_clock(quota, FakeRelativeClock::default());
    _ = (ours.check(now, 1), governor.check());
    assert!(ours.check(now, 1).is_err() && governor.check().is_err(), "no limit has a cell left");

    let ours = || time(COUNT, || _ = black_box(ours.check(now, 1)));
    let theirs = || time(COUNT, || _ = black_box(governor.check()));
    FAMILY.row("no cell", GOVERNOR, rounds, ours, theirs)
}

fn keyed(rounds: usize) -> Row {
    let now = black_box(Instant::default());
    let quota = Quota::new(CELLS, SECOND, CELLS).expect("the settings are valid");
    let ours = Keyed::<u64>::new(quota, 100_000, 7).expect("the settings are valid");
    let quota = governor::Quota::per_second(cells(CELLS));
    let governor = RateLimiter::dashmap_with_clock(quota, FakeRelativeClock::default());
    for key in 0..KEYS {
        let is_ok = ours.check(now, &key, 1).is_ok() && governor.check_key(&key).is_ok();
        assert!(is_ok, "each key has cells");
    }
    let each = |check: &dyn Fn(u64)| {
        let mut key = 0;
        time(COUNT, || {
            key = (key + 40_503) % KEYS;
            check(key);
        })
    };
    FAMILY.row(
        "a cell of one of 65,536 keys",
        GOVERNOR,
        rounds,
        || each(&|key| _ = black_box(ours.check(now, &key, 1))),
        || each(&|key| _ = black_box(governor.check_key(&key))),
    )
}

fn cells(count: u32) -> NonZeroU32 {
    NonZeroU32::new(count).expect("the number is not 0")
}

/// A clock for `ratelimit` that the benchmark sets, as [`FakeRelativeClock`] does for governor.
#[derive(Default)]
struct TestClock(Arc<AtomicU64>);

impl Clock for TestClock {
    fn elapsed(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }
}
