//! The clock of the rate limiters. An exact limit reads it in every check, so it sets their speed.

pub(super) use self::source::Clock;

#[cfg(any(not(feature = "quanta"), target_family = "wasm"))]
mod source {
    use quorate_core::Instant;

    /// The monotonic clock of the system.
    #[derive(Debug)]
    pub(crate) struct Clock;

    impl Clock {
        pub(crate) const fn new() -> Self {
            Self
        }

        #[inline]
        pub(crate) fn now(&self) -> Instant {
            crate::system_timer::now()
        }
    }
}

#[cfg(all(feature = "quanta", not(target_family = "wasm")))]
mod source {
    use quorate_core::Instant;

    /// The cycle counter of the processor. Its times have their own origin, and never leave the
    /// limiter.
    #[derive(Debug)]
    pub(crate) struct Clock {
        counter: quanta::Clock,
        origin: u64,
    }

    impl Clock {
        pub(crate) fn new() -> Self {
            let counter = quanta::Clock::new();
            Self { origin: counter.raw(), counter }
        }

        #[inline]
        pub(crate) fn now(&self) -> Instant {
            Instant::from_nanos(self.counter.delta_as_nanos(self.origin, self.counter.raw()))
        }
    }
}
