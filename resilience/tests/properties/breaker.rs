//! Circuit breakers compared with a simple model, for any settings, calls and times.

use std::num::{NonZeroU8, NonZeroU16};
use std::time::Duration;

use proptest::prelude::*;
use quorate_resilience::breaker::{Config, Mode, ProbeRule, Window};

#[path = "../naive/breaker.rs"]
mod naive;

use naive::{Step, compare};

fn windows() -> impl Strategy<Value = Window> {
    let count =
        |sizes| (sizes,).prop_map(|(size,)| NonZeroU16::new(size).expect("the number is not 0"));
    prop_oneof![
        4 => count(1..=12_u16).prop_map(Window::Count),
        1 => count(47..=50_u16).prop_map(Window::Count),
        3 => (1..=6_u8, 1..=9_u64).prop_map(|(buckets, width)| Window::Time {
            buckets: NonZeroU8::new(buckets).expect("the number is not 0"),
            width: Duration::from_nanos(width),
        }),
        1 => count(1..=4_u16).prop_map(Window::Consecutive),
    ]
}

fn configs() -> impl Strategy<Value = Config> {
    let percents = (1..=100_u8, 1..=100_u8, prop::option::of(1..=8_u64));
    let probes = (1..=4_u16, any::<bool>(), 1..=60_u64, 1..=30_u64);
    (windows(), 1..=12_u16, percents, probes).prop_map(|(window, minimum, percents, probes)| {
        let (failure_percent, slow_percent, slow_after) = percents;
        let (half_open_calls, any_failure, half_open_for, open_for) = probes;
        let most = if let Window::Count(size) = window { size.get() } else { u16::MAX };
        Config {
            window,
            minimum_calls: minimum.min(most),
            failure_percent,
            slow_percent,
            slow_after: slow_after.map(Duration::from_nanos),
            hung_after: Duration::MAX,
            half_open_calls,
            probes: if any_failure { ProbeRule::AnyFailure } else { ProbeRule::Rate },
            half_open_for: Duration::from_nanos(half_open_for),
            open_for: Duration::from_nanos(open_for),
            open_for_max: Duration::from_nanos(4 * open_for),
            jitter_percent: 0,
            seed: 0,
        }
    })
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let modes = [Mode::Automatic, Mode::ForcedOpen, Mode::Disabled, Mode::Observing];
    let ends =
        (any::<u8>(), prop_oneof![4 => Just(Some(true)), 4 => Just(Some(false)), 1 => Just(None)]);
    let waits = prop_oneof![4 => 0..=12_u64, 2 => 12..=90_u64, 1 => Just(1 << 40)];
    let step = prop_oneof![
        20 => Just(Step::Acquire),
        20 => ends.prop_map(|(place, failed)| Step::End { place, failed }),
        8 => waits.prop_map(Step::Wait),
        4 => Just(Step::Look),
        1 => prop::sample::select(modes.to_vec()).prop_map(Step::SetMode),
        1 => Just(Step::Reset),
    ];
    prop::collection::vec(step, 0..250)
}

pub(crate) fn breaker_cases() -> impl Strategy<Value = (Config, Vec<Step>)> {
    (configs(), steps())
}

/// Compares a breaker with a list of calls.
pub(crate) fn breaker((config, steps): (Config, Vec<Step>)) {
    compare(config, &steps);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8 * ProptestConfig::default().cases))]

    #[test]
    fn a_breaker_behaves_like_a_list_of_calls(case in breaker_cases()) {
        breaker(case);
    }

    #[test]
    fn a_breaker_works_up_to_the_greatest_instant((config, mut steps) in breaker_cases()) {
        steps.insert(0, Step::Wait(u64::MAX - 300));
        breaker((config, steps));
    }
}
