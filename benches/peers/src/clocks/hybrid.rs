//! Hybrid clocks that one or two threads use.

use std::hint::black_box;
use std::num::NonZeroU16;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use quorate_clocks::source::CachedSource;
use quorate_clocks::{HybridClock, SystemSource, Timestamp};
use uhlc::{HLC, HLCBuilder, NTP64};

use super::{FAMILY, Peer, peer, time};
use crate::report::Row;

const COUNT: u32 = 100_000;

const UHLC: Peer = peer("uhlc", "0.9.0", 1.2);

fn clock() -> HybridClock {
    HybridClock::builder(SystemSource::default()).build().expect("the defaults are valid")
}

pub(super) fn rows(rounds: usize) -> Vec<Row> {
    let ours = clock();
    let uhlc = HLC::default();
    let now = || time(COUNT, || _ = black_box(ours.now()));
    let system = peer("SystemTime::now", "std", 0.77);
    let mut one_thread = FAMILY.row("now, 1 thread", UHLC, rounds, now, || {
        time(COUNT, || _ = black_box(uhlc.new_timestamp()))
    });
    one_thread.note_floor(0.9);
    let mut rows = vec![
        one_thread,
        FAMILY.row("now, 1 thread", system, rounds, now, || {
            time(COUNT, || _ = black_box(SystemTime::now()))
        }),
    ];

    let both = || time_two_threads(|| _ = black_box(ours.now()));
    let uhlc_by_two = Peer { target: Some(1.5), ..UHLC };
    rows.push(FAMILY.row("now, 2 threads, one clock", uhlc_by_two, rounds, both, || {
        time_two_threads(|| _ = black_box(uhlc.new_timestamp()))
    }));
    let uhlc_reserved = Peer { target: Some(10.0), ..UHLC };
    let count = NonZeroU16::new(64).expect("64 is not 0");
    let reserve = || time_two_threads(|| _ = black_box(ours.reserve(count))) / 64.0;
    rows.push(FAMILY.row(
        "reserve(64), 2 threads, per stamp",
        uhlc_reserved,
        rounds,
        reserve,
        || time_two_threads(|| _ = black_box(uhlc.new_timestamp())),
    ));
    rows.push(cached(rounds));
    rows.extend(observe(rounds));
    rows
}

/// Makes `COUNT` calls in each of two threads, and returns the nanoseconds for each call.
fn time_two_threads(call: impl Fn() + Sync) -> f64 {
    let start = Instant::now();
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| (0..COUNT).for_each(|_| call()));
        }
    });
    start.elapsed().as_secs_f64() * 1e9 / f64::from(2 * COUNT)
}

/// Compares clocks that do not read the system clock for each stamp.
fn cached(rounds: usize) -> Row {
    static TIME: AtomicU64 = AtomicU64::new(1 << 60);
    let source = CachedSource::new(SystemSource::default());
    let ours = HybridClock::builder(source).build().expect("the defaults are valid");
    let uhlc = HLCBuilder::new().with_clock(|| NTP64(TIME.load(Ordering::Relaxed))).build();
    let uhlc_cached = Peer { target: Some(1.5), ..UHLC };
    let now = || time(COUNT, || _ = black_box(ours.now()));
    FAMILY.row("now, 1 thread, cached time", uhlc_cached, rounds, now, || {
        time(COUNT, || _ = black_box(uhlc.new_timestamp()))
    })
}

/// Compares how clocks observe the same old stamp again and again, and stamps that are each ahead
/// of the last one.
fn observe(rounds: usize) -> Vec<Row> {
    let ours = clock();
    let uhlc = HLC::default();
    let old = ours.now().expect("the clock is not exhausted");
    let uhlc_old = uhlc.new_timestamp();
    thread::sleep(Duration::from_millis(2));
    _ = (ours.now(), uhlc.new_timestamp());
    let observe_old = || time(COUNT, || _ = black_box(ours.observe(black_box(old))));
    let old_target = Some(10.0);
    let ahead_target = Some(1.0);
    let observed = |target| Peer { target, ..UHLC };
    let mut rows =
        vec![FAMILY.row("observe, old", observed(old_target), rounds, observe_old, || {
            time(COUNT, || _ = black_box(uhlc.update_with_timestamp(black_box(&uhlc_old))))
        })];
    // Each stamp is one count after the last one. None is more than a few milliseconds ahead of the
    // system clock, so no clock rejects one.
    let ahead = || {
        let clock = clock();
        let mut next = clock.now().expect("the clock is not exhausted").as_u64();
        time(COUNT, || {
            next += 1;
            _ = black_box(clock.observe(Timestamp::from_u64(next)));
        })
    };
    rows.push(FAMILY.row("observe, ahead", observed(ahead_target), rounds, ahead, || {
        let clock = HLC::default();
        let first = clock.new_timestamp();
        let mut next = first.get_time().0;
        time(COUNT, || {
            next += 1;
            let stamp = uhlc::Timestamp::new(NTP64(next), *first.get_id());
            _ = black_box(clock.update_with_timestamp(&stamp));
        })
    }));
    rows
}
