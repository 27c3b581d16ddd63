//! Cases for a [`Timer`]: time never decreases, and no sleep ends early or never.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use quorate_core::{Instant, Timer};

use super::{Checked, Report, ensure, limit, pause, poll_once, real_time, wait, wait_for};

/// Checks a timer in real time, which takes less than a second if all cases pass. `make` returns a
/// timer for each case.
///
/// If the timer needs a runtime, enter that runtime before the call:
/// `let _guard = runtime.enter()`. It must have threads of its own, because the kit blocks the
/// current thread.
pub fn check<T: Timer>(mut make: impl FnMut() -> T) -> Report {
    let mut report = Report::new("timer");
    for (name, case) in cases() {
        report.run(name, || case(&make()));
    }
    report
}

type TimerCase<T> = (&'static str, fn(&T) -> Checked);

fn cases<T: Timer>() -> Vec<TimerCase<T>> {
    vec![
        ("now_never_runs_back", now_never_runs_back),
        ("now_goes_on", now_goes_on),
        ("a_sleep_until_the_past_is_ready", a_sleep_until_the_past_is_ready),
        ("a_sleep_ends_not_before_its_time", a_sleep_ends_not_before_its_time),
        ("a_sleep_is_not_ready_before_its_time", a_sleep_is_not_ready_before_its_time),
        ("two_sleeps_end_in_order", two_sleeps_end_in_order),
        ("sleeps_until_one_instant_all_end", sleeps_until_one_instant_all_end),
        ("a_dropped_sleep_disturbs_no_other", a_dropped_sleep_disturbs_no_other),
        ("the_last_waker_is_woken", the_last_waker_is_woken),
        ("a_sleep_until_the_end_of_time_waits", a_sleep_until_the_end_of_time_waits),
    ]
}

fn now_never_runs_back(timer: &impl Timer) -> Checked {
    let mut last = timer.now();
    for _ in 0..READS {
        let now = timer.now();
        ensure(last <= now, || format!("`now` returned {last}, and then {now}"))?;
        last = now;
    }
    Ok(())
}

fn now_goes_on(timer: &impl Timer) -> Checked {
    let before = timer.now();
    pause(MOMENT);
    let passed = timer.now().saturating_duration_since(before);
    ensure(MOMENT <= passed, || format!("only {passed:?} passed in at least {MOMENT:?}"))
}

fn a_sleep_until_the_past_is_ready(timer: &impl Timer) -> Checked {
    pause(MOMENT);
    for at in [Instant::default(), Instant::from_nanos(1)] {
        let ended = wait_for(Duration::ZERO, timer.sleep_until(at));
        ensure(ended.is_some(), || format!("a sleep until {at} still waits at {}", timer.now()))?;
    }
    Ok(())
}

fn a_sleep_ends_not_before_its_time(timer: &impl Timer) -> Checked {
    for micros in [1, 500, 1_500, 7_300, 20_000] {
        let at = timer.now() + Duration::from_micros(micros);
        wait("a sleep", timer.sleep_until(at))?;
        let now = timer.now();
        ensure(at <= now, || format!("a sleep until {at} ended at {now}"))?;
    }
    Ok(())
}

/// A task that also waits for other events may poll a sleep at any time.
fn a_sleep_is_not_ready_before_its_time(timer: &impl Timer) -> Checked {
    let at = timer.now() + 3 * MOMENT;
    let mut sleep = pin!(timer.sleep_until(at));
    let start = real_time();
    while poll_once(sleep.as_mut()).is_pending() {
        ensure(start.elapsed() < limit(), || "a sleep never ends".to_owned())?;
        pause(MOMENT / 10);
    }
    let now = timer.now();
    ensure(at <= now, || format!("a sleep until {at} was ready at {now}"))
}

fn two_sleeps_end_in_order(timer: &impl Timer) -> Checked {
    let now = timer.now();
    let sooner = now + MOMENT;
    let later = now + 5 * MOMENT;
    // The later sleep is polled first, so that the order of the calls cannot explain the result.
    let mut second = pin!(timer.sleep_until(later));
    let mut first = pin!(timer.sleep_until(sooner));
    let mut is_first_over = false;
    let both = poll_fn(|cx| {
        // This sleep is polled first: even if the thread was delayed, an earlier sleep has ended,
        // too.
        let polled = second.as_mut().poll(cx);
        if !is_first_over {
            is_first_over = first.as_mut().poll(cx).is_ready();
        }
        polled
    });
    wait("the later of two sleeps", both)?;
    ensure(is_first_over, || format!("a sleep until {later} ended before one until {sooner}"))?;
    let end = timer.now();
    ensure(later <= end, || format!("the later sleep, until {later}, ended at {end}"))
}

fn sleeps_until_one_instant_all_end(timer: &impl Timer) -> Checked {
    let at = timer.now() + 2 * MOMENT;
    let mut sleeps: Vec<_> = (0..SLEEPS).map(|_| Box::pin(timer.sleep_until(at))).collect();
    let all = poll_fn(|cx| {
        sleeps.retain_mut(|sleep| sleep.as_mut().poll(cx).is_pending());
        if sleeps.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    });
    wait("one of many sleeps until one instant", all)
}

fn a_dropped_sleep_disturbs_no_other(timer: &impl Timer) -> Checked {
    let now = timer.now();
    let at = now + 3 * MOMENT;
    drop(timer.sleep_until(at));
    let mut kept = pin!(timer.sleep_until(at));
    let polled = {
        let mut same = pin!(timer.sleep_until(at));
        let mut sooner = pin!(timer.sleep_until(now + MOMENT));
        _ = poll_once(same.as_mut());
        _ = poll_once(sooner.as_mut());
        poll_once(kept.as_mut())
    };
    // The sleep may have ended if this thread was delayed.
    if polled.is_pending() {
        wait("a sleep after others were dropped", kept)?;
    }
    let end = timer.now();
    ensure(at <= end, || format!("a sleep until {at} ended at {end}"))
}

/// A future that moves between tasks is polled with different wakers.
fn the_last_waker_is_woken(timer: &impl Timer) -> Checked {
    for _ in 0..TRIES {
        if is_woken_where_it_moved(timer)? {
            return Ok(());
        }
    }
    ensure(false, || "polling a sleep blocks the thread until the sleep ends".to_owned())
}

/// Returns `false` if the thread was delayed until the sleep had ended.
fn is_woken_where_it_moved(timer: &impl Timer) -> Checked<bool> {
    let at = timer.now() + 3 * MOMENT;
    let mut sleep = pin!(timer.sleep_until(at));
    let first = Arc::new(Flag::default());
    let last = Arc::new(Flag::default());
    for flag in [&first, &last] {
        let waker = Waker::from(Arc::clone(flag));
        if sleep.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
            let now = timer.now();
            ensure(at <= now, || format!("a sleep until {at} was ready at {now}"))?;
            return Ok(false);
        }
    }
    let start = real_time();
    while !last.0.load(Ordering::Acquire) {
        ensure(start.elapsed() < limit() / 2, || "the last waker is never woken".to_owned())?;
        pause(MOMENT / 5);
    }
    Ok(true)
}

fn a_sleep_until_the_end_of_time_waits(timer: &impl Timer) -> Checked {
    let polled = poll_once(pin!(timer.sleep_until(Instant::from_nanos(u64::MAX))));
    ensure(polled.is_pending(), || "a sleep until the last instant has ended".to_owned())?;
    wait("a sleep after an endless one was dropped", timer.sleep_until(timer.now() + MOMENT))
}

#[derive(Default)]
struct Flag(AtomicBool);

impl Wake for Flag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Release);
    }
}

/// Longer than the resolution of any timer.
const MOMENT: Duration = Duration::from_millis(10);

/// Enough to detect a clock that combines two readings inconsistently.
const READS: u32 = 10_000;

const SLEEPS: usize = 100;

/// A busy machine delays a thread sometimes, but not in every try.
const TRIES: u32 = 20;
