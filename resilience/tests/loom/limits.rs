//! Limits that threads share.

use std::future::pending;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use loom::sync::Arc;
use loom::thread;
use quorate_core::Timer;
use quorate_resilience::rate::Keyed;
use quorate_resilience::{Bulkhead, Gcra, Instant, Quota};

const NOW: Instant = Instant::from_nanos(0);

fn quota(burst: u32) -> Quota {
    Quota::new(1, Duration::from_secs(1), burst).expect("the settings are valid")
}

/// Tries to take two cells, and returns how many were available.
fn take_two(limit: &Gcra) -> usize {
    (0..2).filter(|_| limit.check(NOW, 1).is_ok()).count()
}

#[test]
fn threads_cannot_exceed_a_burst() {
    loom::model(|| {
        let limit = Arc::new(Gcra::new(quota(3)));
        let shared = Arc::clone(&limit);
        let thread = thread::spawn(move || take_two(&shared));
        let taken = take_two(&limit) + thread.join().expect("the thread does not panic");
        assert_eq!(taken, 3);
    });
}

#[test]
fn one_check_may_see_the_old_quota() {
    loom::model(|| {
        let limit = Arc::new(Gcra::new(quota(2)));
        let shared = Arc::clone(&limit);
        let thread = thread::spawn(move || take_two(&shared));
        limit.set_quota(NOW, quota(1));
        let taken = thread.join().expect("the thread does not panic");
        assert!(taken != 0, "both quotas have a cell");
        assert!(limit.check(NOW, 1).is_err(), "{taken} cells were taken, and there is another");
    });
}

#[test]
fn a_concurrent_insertion_does_not_exceed_the_number_of_keys() {
    loom::model(|| {
        let limits = Arc::new(Keyed::<u8>::new(quota(1), 1, 7).expect("the settings are valid"));
        let shared = Arc::clone(&limits);
        let thread = thread::spawn(move || shared.check(NOW, &1, 1).is_ok());
        let is_other = limits.check(NOW, &2, 1).is_ok();
        let is_first = thread.join().expect("the thread does not panic");
        assert!(is_first != is_other, "there is room for one key");
        assert!(limits.check(NOW + Duration::from_secs(1), &3, 1).is_ok());
    });
}

/// A timer that never wakes. These tests do not wait for a time.
struct Never;

impl Timer for Never {
    fn now(&self) -> Instant {
        NOW
    }

    async fn sleep_until(&self, _: Instant) {
        pending().await
    }
}

#[test]
fn no_slot_is_lost_if_its_waiter_is_dropped() {
    loom::model(|| {
        let bulkhead = Arc::new(Bulkhead::new(1, 2).expect("the settings are valid"));
        let slot = bulkhead.acquire().expect("a slot is free");
        let shared = Arc::clone(&bulkhead);
        let thread = thread::spawn(move || {
            let mut entering = pin!(shared.enter(&Never, None));
            let mut cx = Context::from_waker(Waker::noop());
            // Polls twice and drops the future, with or without a slot.
            (0..2).any(|_| matches!(entering.as_mut().poll(&mut cx), Poll::Ready(Ok(_))))
        });
        drop(slot);
        thread.join().expect("the thread does not panic");
        let slot = bulkhead.acquire();
        assert!(slot.is_ok(), "the slot is lost");
        assert!(bulkhead.acquire().is_err(), "there are two slots");
    });
}
