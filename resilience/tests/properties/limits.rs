//! Properties of limits, for any calls at any time.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use proptest::prelude::*;
use quorate_resilience::adaptive::{Limit, Sample, Vegas};
use quorate_resilience::rate::{Keyed, KeyedError, NotUntil};
use quorate_resilience::shed::Admission;
use quorate_resilience::{
    AdaptiveLimiter, Bulkhead, Codel, Deadline, Gcra, Quota, Reason, Shedder, SlidingWindow,
};
use quorate_sim::VirtualTime;

#[path = "../laws/limits.rs"]
mod laws;

use laws::{Exact, at};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);

fn quota(cells: u32, burst: u32) -> Quota {
    Quota::new(cells, SECOND, burst).expect("the settings are valid")
}

#[test]
fn a_hundred_thousand_cells_do_not_drift() {
    laws::rates_do_not_drift(100_000).unwrap();
}

#[test]
fn adaptive_limits_follow_the_callee() {
    laws::an_idle_limit_stays().unwrap();
    laws::a_drop_never_raises_a_limit().unwrap();
    laws::a_limit_recovers_on_a_longer_way().unwrap();
}

proptest! {
    #[test]
    fn a_rate_is_exact(
        cells in prop::sample::select(vec![1, 2, 3, 5, 7, 60, 1_000, 7_000_000, 1_000_000_000]),
        burst in 1_u32..20,
        seed: u64,
    ) {
        laws::rate_is_exact(cells, burst, seed).map_err(TestCaseError::fail)?;
    }

    /// This must hold even if the interval is rounded, and if the time runs backwards.
    #[test]
    fn a_rate_is_never_faster_than_its_quota(
        cells in 1_u32..,
        burst in 1_u32..1_000,
        gaps in prop::collection::vec((0_u64..3_000, 0_u32..300, any::<bool>()), 1..200),
    ) {
        let limit = Gcra::new(quota(cells, burst));
        let mut now = 0_u64;
        let mut latest = 0;
        let mut taken = 0;
        for (gap, wanted, is_back) in gaps {
            now = if is_back { now.saturating_sub(gap) } else { now + gap };
            latest = latest.max(now);
            if limit.check(at(now), wanted).is_ok() {
                taken += u128::from(wanted);
            }
            let refilled = u128::from(latest) * u128::from(cells) / SECOND.as_nanos();
            prop_assert!(taken <= u128::from(burst) + refilled, "{taken} until {latest} ns");
        }
    }

    #[test]
    fn a_new_quota_holds_at_once(
        (old, new) in ((1_u32..1_000, 1_u32..50), (1_u32..1_000, 1_u32..50)),
        taken in 0_u32..50,
        pause in 0_u64..1_000_000_000,
    ) {
        let limit = Gcra::new(quota(old.0, old.1));
        let is_taken = limit.check(at(0), taken).is_ok();
        limit.set_quota(at(pause), quota(new.0, new.1));
        let mut burst = 0;
        while limit.check(at(pause), 1).is_ok() {
            burst += 1;
        }
        prop_assert!(burst <= new.1);
        // Only the cells that were taken and not refilled since are missing.
        let back = u32::try_from(u64::from(old.0) * pause / 1_000_000_000).expect("it fits");
        let missing = if is_taken { taken.saturating_sub(back) } else { 0 };
        prop_assert!(new.1.saturating_sub(missing) <= burst, "{burst}, and {missing} are missing");
        // After the time in which a full burst refills, none is missing.
        let full = pause + 1_000_000_000 * u64::from(new.1) / u64::from(new.0) + u64::from(new.1);
        prop_assert!(limit.check(at(full), new.1).is_ok());
    }

    #[test]
    fn no_period_of_time_exceeds_the_limit(
        limit in 1_u32..20,
        per in 1_u64..1_000,
        calls in prop::collection::vec((0_u64..200, 0_u32..8), 1..200),
    ) {
        let window = SlidingWindow::new(limit, Duration::from_nanos(per));
        let window = window.expect("the settings are valid");
        let late = per.div_ceil(16) * 17;
        let mut now = 0;
        let mut log = Vec::<(u64, u32)>::new();
        for (gap, cells) in calls {
            now += gap;
            let since = |log: &[(u64, u32)], span: u64| -> u32 {
                log.iter().filter(|(at, _)| now < at + span).map(|(_, cells)| cells).sum()
            };
            match window.check(at(now), cells).map_err(|refused| refused.wait()) {
                Ok(()) => {
                    log.push((now, cells));
                    prop_assert!(since(&log, per) <= limit, "at {now}: {log:?}");
                }
                Err(Some(wait)) => {
                    prop_assert!(limit < since(&log, late) + cells, "at {now}: {log:?}");
                    let wait = u64::try_from(wait.as_nanos()).expect("the time is short");
                    prop_assert!(window.check(at(now + wait - 1), cells).is_err(), "{wait}");
                    now += wait;
                    prop_assert!(window.check(at(now), cells).is_ok(), "{wait}");
                    log.push((now, cells));
                }
                Err(None) => prop_assert!(limit < cells),
            }
        }
    }

    /// Each key has its own limit. A new key is accepted if another one has all its cells again.
    #[test]
    fn keys_are_independent(
        max_keys in 1_u32..6,
        calls in prop::collection::vec((0_u64..400, 0_u8..8, 1_u32..4), 1..300),
    ) {
        let limits = Keyed::<u8>::new(quota(5, 3), max_keys, 7).expect("the settings are valid");
        let mut exact = BTreeMap::<u8, Exact>::new();
        let mut now = 0;
        for (gap, key, cells) in calls {
            now += gap * 1_000_000;
            // A key with a full burst makes room for a new one.
            exact.retain(|_, limit| limit.wait(now, 3) != Some(0));
            let known = exact.get(&key).cloned();
            let mut limit = known.clone().unwrap_or_else(|| Exact::new(5, SECOND, 3));
            let answer = limits.check(at(now), &key, cells);
            if let Some(wait) = limit.wait(now, cells).filter(|wait| *wait != 0) {
                let wait = Some(Duration::from_nanos(wait));
                let got = answer.expect_err("it has to wait");
                let is_exact = |refused: NotUntil| refused.wait() == wait;
                prop_assert!(matches!(got, KeyedError::NotUntil(refused) if is_exact(refused)));
            } else if known.is_none() && exact.len() as u64 == u64::from(max_keys) {
                prop_assert_eq!(answer, Err(KeyedError::Full));
            } else {
                prop_assert_eq!(answer, Ok(()), "{} at {}", key, now);
                limit.take(now, cells);
                exact.insert(key, limit);
            }
        }
    }

    #[test]
    fn the_number_of_slots_never_changes(seed: u64) {
        laws::the_number_of_slots_never_changes(seed).map_err(TestCaseError::fail)?;
    }

    /// The time may stand still, run backwards, jump by a year or be the greatest instant.
    #[test]
    fn limits_work_at_any_time(steps in prop::collection::vec((0_usize..6, any::<u64>()), 1..50)) {
        let gcra = Gcra::new(quota(3, 2));
        let window = SlidingWindow::new(3, SECOND).expect("the settings are valid");
        let keyed = Keyed::<u64>::new(quota(3, 2), 2, 0).expect("the settings are valid");
        let vegas = Vegas::new(5, 1..=10, 0).expect("the settings are valid");
        let adaptive = AdaptiveLimiter::new(vegas);
        let (mut codel, mut queue) =
            (Codel::default(), Shedder::new(3, Codel::default()).expect("the settings are valid"));
        let year = 365 * 24 * 3_600 * 1_000_000_000;
        for (step, any) in steps {
            let now = at([0, 1, year, u64::MAX - 1, u64::MAX, any][step]);
            let taken = (0..10).filter(|_| gcra.check(now, 1).is_ok()).count();
            prop_assert!(taken <= 2, "{taken} at once at {now}");
            let taken = (0..10).filter(|_| window.check(now, 1).is_ok()).count();
            prop_assert!(taken <= 3, "{taken} at once at {now}");
            _ = gcra.reserve(now, 2, Duration::MAX).map(|it| gcra.cancel(now, it));
            gcra.set_quota(now, quota(3, 2));
            _ = keyed.check(now, &any, 1);
            if let Ok(admitted) = adaptive.acquire(now) {
                admitted.succeed(at(any));
            }
            codel.admit(now, at(any));
            queue.push(now, 0, any);
            queue.pop(at(any));
            let deadline = Deadline::within(now, Duration::from_nanos(any));
            prop_assert!(deadline.remaining(now) <= Duration::from_nanos(any));
        }
    }

    #[test]
    fn an_attempt_never_exceeds_its_deadline(now: u64, total: u64, per_try: u64, later: u64) {
        let deadline = Deadline::within(at(now), Duration::from_nanos(total));
        let later = at(later);
        let per_try = Duration::from_nanos(per_try);
        let time = deadline.per_try(later, per_try);
        prop_assert!(time <= per_try);
        prop_assert!(time.is_zero() || later + time <= deadline.at());
        let other = Deadline::within(later, per_try);
        let both = deadline.earliest(other);
        prop_assert_eq!(both.at(), deadline.at().min(other.at()));
    }
}

#[test]
fn equal_overloads_shed_equally_many() {
    // In each overload, 1,000 late requests leave the queue, one each millisecond. The control law
    // of RFC 8289, section 5.5, gives these numbers. Within 16 intervals, the next overload
    // continues with the rate of the last one.
    for (pause, expected) in
        [(SECOND, [27, 66, 93, 107, 113, 116, 117, 117, 117, 117]), (2 * SECOND, [27; 10])]
    {
        let mut codel = Codel::default();
        let mut now = at(0) + SECOND;
        let shed = [(); 10].map(|()| {
            now = now + pause;
            codel.emptied();
            let mut late = || {
                now = now + MILLISECOND;
                codel.admit(now, at(0)) == Admission::Shed
            };
            (0..1_000).filter(|_| late()).count()
        });
        assert_eq!(shed, expected, "with {pause:?} between two overloads");
    }
}

#[test]
fn threads_share_a_burst() {
    let limit = Gcra::new(quota(1, 1_000));
    let keyed = Keyed::<u8>::new(quota(1, 100), 3, 0).expect("the settings are valid");
    let taken = std::thread::scope(|scope| {
        let threads = [(); 4].map(|()| {
            scope.spawn(|| {
                let taken = (0..1_000).filter(|_| limit.check(at(0), 1).is_ok()).count();
                let keys =
                    (0..1_000_u16).map(|call| u8::try_from(call % 5).expect("the number is small"));
                (taken, keys.filter(|key| keyed.check(at(0), key, 1).is_ok()).count())
            })
        });
        threads.map(|thread| thread.join().expect("the thread does not panic"))
    });
    assert_eq!(taken.iter().map(|(taken, _)| taken).sum::<usize>(), 1_000);
    assert_eq!(taken.iter().map(|(_, taken)| taken).sum::<usize>(), 300);
}

#[test]
fn invalid_settings_are_rejected() {
    let field = |result: Result<(), quorate_resilience::ConfigError>| result.unwrap_err().field;
    let quota = |cells, per, burst| field(Quota::new(cells, per, burst).map(|_| ()));
    assert_eq!(quota(0, SECOND, 1), "cells");
    assert_eq!(quota(1, Duration::ZERO, 1), "per");
    assert_eq!(quota(1, Duration::MAX, 1), "per");
    assert_eq!(quota(1, SECOND, 0), "burst");
    assert_eq!(quota(1, SECOND, u32::MAX), "burst", "the burst would take 136 years to refill");
    assert_eq!(field(SlidingWindow::new(0, SECOND).map(|_| ())), "cells");
    assert_eq!(field(SlidingWindow::new(1, Duration::ZERO).map(|_| ())), "per");
    let one = Quota::new(1, SECOND, 1).expect("the settings are valid");
    assert_eq!(field(Keyed::<u8>::new(one, 0, 0).map(|_| ())), "max_keys");
    assert_eq!(field(Bulkhead::new(0, 1).map(|_| ())), "slots");
    assert_eq!(field(Vegas::new(1, 0..=1, 0).map(|_| ())), "limits.start");
    assert_eq!(field(Vegas::new(1, 1..=65_536, 0).map(|_| ())), "limits.end");
    assert_eq!(field(Vegas::new(9, 1..=8, 0).map(|_| ())), "initial");
    assert_eq!(field(Codel::new(Duration::ZERO, SECOND).map(|_| ())), "target");
    assert_eq!(field(Shedder::<u8>::new(0, Codel::default()).map(|_| ())), "max_items");
}

#[test]
fn a_waiting_caller_gets_a_slot_or_a_timeout() {
    let time = VirtualTime::new();
    let timer = time.timer();
    let bulkhead = Bulkhead::new(1, 1).expect("the settings are valid");
    let slot = bulkhead.acquire().expect("a slot is free");
    let until = Some(time.now() + MILLISECOND);
    let late = time.run(bulkhead.enter(&timer, until)).expect_err("there is no slot");
    assert_eq!(late.reason, Reason::TimedOut);
    assert_eq!(time.now(), at(1_000_000), "the caller was rejected at the end of its wait");

    let mut cx = Context::from_waker(Waker::noop());
    let mut first = Box::pin(bulkhead.enter(&timer, None));
    assert!(first.as_mut().poll(&mut cx).is_pending());
    let second = time.run(bulkhead.enter(&timer, None)).expect_err("the queue is full");
    assert_eq!(second.reason, Reason::BulkheadFull);
    drop(slot);
    assert!(bulkhead.acquire().is_err(), "the slot is assigned to the waiting caller");
    assert!(matches!(first.as_mut().poll(&mut cx), Poll::Ready(Ok(_))));
    assert!(time.run(bulkhead.enter(&timer, until)).is_ok(), "a free slot needs no wait");
}

#[test]
fn a_bulkhead_counts_rejected_callers() {
    let time = VirtualTime::new();
    let timer = time.timer();
    let bulkhead = Bulkhead::new(2, 1).expect("the settings are valid");
    let seen = || {
        let seen = bulkhead.snapshot();
        (seen.free, seen.waiting, seen.rejected)
    };
    let first = bulkhead.acquire().expect("a slot is free");
    assert_eq!(seen(), (1, 0, 0));
    let second = time.run(bulkhead.enter(&timer, None)).expect("a slot is free");
    assert!(bulkhead.acquire().is_err());
    let mut waiter = Box::pin(bulkhead.enter(&timer, None));
    assert!(waiter.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    assert_eq!(seen(), (0, 1, 1), "a waiting caller is not rejected");
    assert!(time.run(bulkhead.enter(&timer, None)).is_err());
    drop(waiter);
    let until = Some(time.now() + MILLISECOND);
    assert!(time.run(bulkhead.enter(&timer, until)).is_err());
    assert_eq!(seen(), (0, 0, 3));
    drop((first, second));
    assert_eq!(seen(), (2, 0, 3));
}

/// A user-defined limit that panics.
#[derive(Debug)]
struct Panics;

impl Limit for Panics {
    fn limit(&self) -> u32 {
        0
    }

    fn sample(&mut self, _: Sample) -> u32 {
        panic!("it is not finished")
    }
}

#[test]
fn a_limiter_counts_calls_until_they_end_in_any_way() {
    let limiter = AdaptiveLimiter::new(Vegas::new(2, 1..=10, 0).expect("the settings are valid"));
    let calls = [limiter.acquire(at(0)), limiter.acquire(at(0))];
    let seen = || {
        let seen = limiter.snapshot();
        (seen.limit, seen.in_flight, seen.rejected)
    };
    assert_eq!(limiter.acquire(at(0)).expect_err("there are two").reason, Reason::OverLimit);
    assert_eq!(seen(), (2, 2, 1));
    drop(calls);
    assert_eq!(seen(), (2, 0, 1), "calls without a result do not change the limit");
    limiter.acquire(at(0)).expect("a slot is free").overloaded(at(1));
    assert_eq!(seen(), (1, 0, 1));

    let limiter = AdaptiveLimiter::new(Panics);
    for _ in 0..2 {
        let call = limiter.acquire(at(0)).expect("the limit is at least 1");
        catch_unwind(AssertUnwindSafe(|| call.succeed(at(0)))).expect_err("the limit panics");
    }
}

#[test]
fn the_longer_an_overload_lasts_the_faster_requests_are_shed() {
    let mut codel = Codel::default();
    // Each request was in the queue for 10 ms.
    let shed = (0..1_000).filter(|millis| {
        let now = at(10_000_000) + MILLISECOND * *millis;
        codel.admit(now, at(now.as_nanos() - 10_000_000)) == Admission::Shed
    });
    let shed: Vec<_> = shed.take(14).collect();
    // Pause number n is 100 ms / sqrt(n), as in RFC 8289, section 5.5.
    assert_eq!(shed, [100, 200, 271, 329, 379, 424, 464, 502, 538, 571, 603, 633, 662, 689]);
    assert!(codel.is_overloaded());
    assert_eq!(codel.admit(at(1), at(0)), Admission::Serve, "a request in time ends the overload");
    assert!(!codel.is_overloaded());
}

#[test]
fn the_newest_request_is_served_first_during_an_overload() {
    let mut queue = Shedder::new(6, Codel::default()).expect("the settings are valid");
    for (priority, item) in [(1, "b1"), (2, "a1"), (1, "b2"), (2, "a2"), (1, "b3"), (2, "a3")] {
        assert_eq!(queue.push(at(0), priority, item), None);
    }
    assert_eq!(queue.push(at(0), 1, "b4"), Some("b4"), "the queue is full");
    assert_eq!(
        queue.push(at(0), 3, "urgent"),
        Some("b3"),
        "a higher priority replaces a lower one"
    );
    let mut pop = |millis| queue.pop(at(0) + MILLISECOND * millis).expect("it is not empty");
    assert_eq!(pop(1), (Admission::Serve, "urgent"));
    assert_eq!(pop(10), (Admission::Serve, "a1"));
    assert_eq!(pop(110), (Admission::Shed, "b1"), "the oldest of the lowest priority");
    assert_eq!(pop(110), (Admission::Serve, "a3"));
    assert_eq!(pop(111), (Admission::Serve, "a2"));
    assert_eq!((queue.len(), queue.pop(at(0))), (1, Some((Admission::Serve, "b2"))));
    assert!(queue.is_empty());
}

#[test]
fn a_call_allocates_nothing() {
    let (gcra, bulkhead) =
        (Gcra::new(quota(1, 10)), Bulkhead::new(2, 2).expect("the settings are valid"));
    let keyed = Keyed::<str>::new(quota(1, 10), 10, 0).expect("the settings are valid");
    let adaptive = AdaptiveLimiter::new(Vegas::new(5, 1..=10, 0).expect("the settings are valid"));
    let time = VirtualTime::new();
    let timer = time.timer();
    keyed.check(at(0), "known", 1).expect("the cell is free");
    let counted = allocation_counter::measure(|| {
        _ = (gcra.check(at(0), 1), gcra.check(at(0), 10), keyed.check(at(0), "known", 1));
        adaptive.acquire(at(0)).expect("there is room").succeed(at(5));
        let mut entering = std::pin::pin!(bulkhead.enter(&timer, Some(at(5))));
        assert!(entering.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready());
        _ = bulkhead.acquire();
    });
    assert_eq!(counted.count_total, 0);
}

#[test]
fn limits_measure_the_shortest_duration_at_different_times() {
    let due = [1, 2, 3].map(|seed| {
        let mut limit = Vegas::new(100, 1..=200, seed).expect("the settings are valid");
        let mut took = |micros| {
            let rtt = Duration::from_micros(micros);
            limit.sample(Sample { rtt, in_flight: 100, dropped: false })
        };
        took(1_000);
        // 10 of 100 calls are queued, so the limit stays until the shortest duration is measured
        // again.
        (1..).find(|_| took(1_100) != 100).expect("the limit changes at some time")
    });
    assert!(due.iter().all(|calls| (1_500..=3_001).contains(calls)), "{due:?}");
    assert!(due[0] != due[1] && due[1] != due[2], "{due:?}");
}

#[test]
fn rare_late_requests_are_no_overload() {
    let mut queue = Shedder::new(6, Codel::default()).expect("the settings are valid");
    for hour in 0..3 {
        let now = at(0) + 3_600 * hour * SECOND;
        queue.push(now, 0, hour);
        // The only request is a little late.
        assert_eq!(queue.pop(now + 6 * MILLISECOND), Some((Admission::Serve, hour)));
    }
}

#[test]
fn the_debug_output_of_keyed_limits_does_not_depend_on_the_seed() {
    let [one, other] = [1, 2].map(|seed| {
        let keyed = Keyed::<str>::new(quota(1, 10), 10, seed).expect("the settings are valid");
        assert!(keyed.check(at(0), "ada", 1).is_ok());
        format!("{keyed:?}")
    });
    assert_eq!(one, other);
}
