//! Makes the same calls with a circuit breaker and with a simple model of one. Both must decide
//! alike.

#![no_main]

use std::num::{NonZeroU8, NonZeroU16};
use std::time::Duration;

use libfuzzer_sys::arbitrary::{Arbitrary as _, Result, Unstructured};
use libfuzzer_sys::fuzz_target;
use quorate_resilience::breaker::{Config, Mode, ProbeRule, Window};

#[path = "../../../resilience/tests/naive/breaker.rs"]
mod naive;

use naive::Step;

fuzz_target!(|input: &[u8]| {
    let mut input = Unstructured::new(input);
    let Ok(config) = config(&mut input) else { return };
    let mut steps = Vec::new();
    while !input.is_empty() {
        steps.extend(step(&mut input));
    }
    naive::compare(config, &steps);
});

fn config(input: &mut Unstructured<'_>) -> Result<Config> {
    let size = NonZeroU16::new(input.int_in_range(1..=60)?).expect("the number is not 0");
    let window = match input.int_in_range(0..=2)? {
        0 => Window::Count(size),
        1 => Window::Consecutive(size),
        _ => Window::Time {
            buckets: NonZeroU8::new(input.int_in_range(1..=60)?).expect("the number is not 0"),
            width: nanos(input, 1..=50)?,
        },
    };
    let open_for = nanos(input, 1..=50)?;
    Ok(Config {
        window,
        minimum_calls: input.int_in_range(1..=size.get())?,
        failure_percent: input.int_in_range(1..=100)?,
        slow_percent: input.int_in_range(1..=100)?,
        slow_after: bool::arbitrary(input)?.then(|| nanos(input, 0..=20)).transpose()?,
        half_open_calls: input.int_in_range(1..=5)?,
        probes: if bool::arbitrary(input)? { ProbeRule::AnyFailure } else { ProbeRule::Rate },
        half_open_for: nanos(input, 1..=100)?,
        open_for,
        open_for_max: open_for + nanos(input, 0..=200)?,
        jitter_percent: 0,
        seed: 0,
        ..Config::default()
    })
}

fn nanos(input: &mut Unstructured<'_>, range: std::ops::RangeInclusive<u64>) -> Result<Duration> {
    input.int_in_range(range).map(Duration::from_nanos)
}

fn step(input: &mut Unstructured<'_>) -> Result<Step> {
    let modes = [Mode::Automatic, Mode::ForcedOpen, Mode::Disabled, Mode::Observing];
    Ok(match input.int_in_range(0..=9)? {
        0..=2 => Step::Acquire,
        3..=5 => Step::End { place: u8::arbitrary(input)?, failed: Option::arbitrary(input)? },
        6 => Step::Wait(input.int_in_range(0..=100)?),
        7 => Step::Wait(u64::arbitrary(input)?),
        8 => Step::Look,
        _ if bool::arbitrary(input)? => Step::SetMode(*input.choose(&modes)?),
        _ => Step::Reset,
    })
}
