//! The clock of rate limiters and open breakers. They read it in each call, so it sets their speed.

use std::time::Duration;

use quorate_core::{Instant, Timer as _};

use self::source::SystemClock;
use crate::any_timer::AnyTimer;

/// The caller's timer, or by default the fastest reading of the system's clock.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    pub(crate) timer: AnyTimer,
    system: SystemClock,
}

impl Clock {
    pub(crate) fn new(timer: AnyTimer) -> Self {
        Self { timer, system: SystemClock::new() }
    }

    #[inline]
    pub(crate) fn now(&self) -> Instant {
        self.timer.now_or(|| self.system.now())
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        self.timer.sleep_until(self.timer.now() + duration).await;
    }
}

#[cfg(any(not(feature = "quanta"), target_family = "wasm"))]
mod source {
    use quorate_core::Instant;

    /// The monotonic clock of the system.
    #[derive(Clone, Debug)]
    pub(super) struct SystemClock;

    impl SystemClock {
        pub(super) const fn new() -> Self {
            Self
        }

        #[inline]
        pub(super) fn now(&self) -> Instant {
            crate::system_timer::now()
        }
    }
}

#[cfg(all(feature = "quanta", not(target_family = "wasm")))]
mod source {
    use std::cell::Cell;

    use quorate_core::Instant;

    /// The monotonic clock of the system, which each thread reads at most once in a microsecond.
    ///
    /// The cycle counter of the processor only tells whether the last reading is that recent. It
    /// is never used as the time, because a suspend or a migration can set it back: a limit would
    /// then refuse all calls until the counter has caught up.
    #[derive(Clone, Debug)]
    pub(super) struct SystemClock {
        counter: quanta::Clock,
        cycles_per_micro: u64,
    }

    #[derive(Clone, Copy)]
    struct Reading {
        cycles: u64,
        time: Instant,
    }

    impl SystemClock {
        pub(super) fn new() -> Self {
            let counter = quanta::Clock::new();
            let sample_micros = counter.delta_as_nanos(0, SAMPLE_CYCLES) / 1_000;
            let cycles_per_micro = SAMPLE_CYCLES.checked_div(sample_micros).unwrap_or(0);
            Self { counter, cycles_per_micro }
        }

        #[inline]
        pub(super) fn now(&self) -> Instant {
            self.time_at(self.counter.raw(), crate::system_timer::now)
        }

        #[inline]
        fn time_at(&self, cycles: u64, system_now: impl FnOnce() -> Instant) -> Instant {
            // If the counter has gone back, the difference wraps around to a huge age.
            if let Some(last) = LAST_READING.get()
                && cycles.wrapping_sub(last.cycles) < self.cycles_per_micro
            {
                return last.time;
            }

            let time = system_now();
            LAST_READING.set(Some(Reading { cycles, time }));
            time
        }
    }

    thread_local! {
        static LAST_READING: Cell<Option<Reading>> = const { Cell::new(None) };
    }

    /// So many cycles that the rounding of their duration does not matter.
    const SAMPLE_CYCLES: u64 = 1 << 30;

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_reading_is_reused_for_a_microsecond_unless_the_counter_goes_back() {
            let clock = SystemClock { cycles_per_micro: 100, ..SystemClock::new() };
            let read = |cycles, nanos| clock.time_at(cycles, || Instant::from_nanos(nanos));

            assert_eq!(read(5_000, 1).as_nanos(), 1);
            assert_eq!(read(5_099, 2).as_nanos(), 1);
            assert_eq!(read(5_100, 3).as_nanos(), 3);
            assert_eq!(read(5_099, 4).as_nanos(), 4);
        }
    }
}
