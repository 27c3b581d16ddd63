//! Extreme settings and times, and many concurrent callers.

use std::num::{NonZeroU8, NonZeroU16, NonZeroU32};
use std::time::Duration;

use proptest::prelude::*;
use quorate_resilience::adaptive::{Aimd, Gradient2, Limit, Sample, Vegas};
use quorate_resilience::balance::{EwmaConfig, PeakEwma, Rules};
use quorate_resilience::breaker::{Config, ProbeRule, Window};
use quorate_resilience::health::{OutlierConfig, Outliers, ProbeConfig, Prober};
use quorate_resilience::quorate_core::{NodeId, Protocol as _};
use quorate_resilience::rate::Keyed;
use quorate_resilience::retry::{Allowance, Backoff, Budget, Delays, Jitter};
use quorate_resilience::{
    Balancer as _, CircuitBreaker, Codel, ConfigError, Endpoint, Endpoints, Fallback, Gcra, Hedge,
    Instant, Outcome, Quota, Reason, SlidingWindow, hedge,
};

const SECOND: Duration = Duration::from_secs(1);
const YEAR: u64 = 365 * 24 * 3_600 * 1_000_000_000;

/// Returns any time, and often the first or the last ones.
fn nanos() -> impl Strategy<Value = u64> {
    prop_oneof![Just(0), Just(1), Just(YEAR), Just(u64::MAX - 1), Just(u64::MAX), any::<u64>()]
}

fn time() -> impl Strategy<Value = Instant> {
    nanos().prop_map(Instant::from_nanos)
}

fn span() -> impl Strategy<Value = Duration> {
    prop_oneof![9 => nanos().prop_map(Duration::from_nanos), 1 => Just(Duration::MAX)]
}

fn window() -> impl Strategy<Value = Window> {
    let size =
        || (1..=u16::MAX).prop_map(|size| NonZeroU16::new(size).expect("the number is not 0"));
    let buckets =
        (1..=u8::MAX).prop_map(|count| NonZeroU8::new(count).expect("the number is not 0"));
    prop_oneof![
        size().prop_map(Window::Count),
        size().prop_map(Window::Consecutive),
        (buckets, span()).prop_map(|(buckets, width)| Window::Time { buckets, width }),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4 * ProptestConfig::default().cases))]

    /// A breaker that was made must work at any time. Otherwise the error must name a setting that
    /// is really out of range.
    #[test]
    fn any_breaker_works_or_is_rejected(
        window in window(),
        (minimum_calls, half_open_calls) in (0_u16..3, any::<u16>()),
        (failure_percent, slow_percent, jitter_percent) in (0..=101_u8, 0..=101_u8, 0..=101_u8),
        (slow_after, half_open_for, open_for, open_for_max) in (span(), span(), span(), span()),
        times in prop::collection::vec(time(), 20),
    ) {
        let breaker = CircuitBreaker::new(Config {
            window,
            minimum_calls,
            failure_percent,
            slow_percent,
            slow_after: Some(slow_after),
            hung_after: Duration::MAX,
            half_open_calls,
            probes: ProbeRule::AnyFailure,
            half_open_for,
            open_for,
            open_for_max,
            jitter_percent,
            seed: 7,
        }, ());
        match breaker {
            Ok(breaker) => for pair in times.windows(2) {
                _ = breaker.acquire(pair[0]).map(|permit| permit.failure(pair[1]));
                breaker.snapshot(pair[0]);
            },
            Err(ConfigError { found, min, max, .. }) => prop_assert!(found < min || max < found),
        }
    }

    /// The time may stand still, jump or run backwards.
    #[test]
    fn an_open_breaker_never_admits_calls_early(times in prop::collection::vec(time(), 50)) {
        let breaker = CircuitBreaker::new(Config {
            window: Window::Consecutive(NonZeroU16::MIN),
            half_open_calls: 1,
            open_for: SECOND,
            open_for_max: SECOND,
            jitter_percent: 0,
            ..Config::default()
        }, ()).expect("the settings are valid");
        let mut until = Instant::default();
        for now in times {
            match breaker.acquire(now) {
                Ok(permit) => {
                    prop_assert!(until <= now, "{now} is before {until}");
                    permit.failure(now);
                    until = now + SECOND;
                }
                Err(rejected) => {
                    prop_assert_eq!(rejected.reason, Reason::Open);
                    prop_assert!(now < until, "{now} is not before {until}");
                }
            }
        }
    }

    #[test]
    fn any_limit_works_or_is_rejected(
        (cells, burst, wanted) in any::<(u32, u32, u32)>(),
        (per, wait) in (span(), span()),
        (initial, least, most) in (0..70_000_u32, 0..70_000_u32, 0..70_000_u32),
        times in prop::collection::vec(time(), 20),
    ) {
        let quota = Quota::new(cells, per, burst).ok();
        let gcra = quota.map(Gcra::new);
        let keyed = quota.and_then(|quota| Keyed::<u8>::new(quota, 1, 0).ok());
        let window = SlidingWindow::new(cells, per).ok();
        let mut codel = Codel::new(per, wait).unwrap_or_default();
        let mut limits: Vec<Box<dyn Limit>> = Vec::new();
        limits.extend(Aimd::new(initial, least..=most, wait).map(|it| Box::new(it) as _));
        limits.extend(Vegas::new(initial, least..=most, 7).map(|it| Box::new(it) as _));
        limits.extend(Gradient2::new(initial, least..=most).map(|it| Box::new(it) as _));
        for now in times {
            for cells in [1, wanted, burst] {
                _ = gcra.as_ref().map(|it| (it.check(now, cells), it.reserve(now, cells, wait)));
                _ = keyed.as_ref().map(|it| it.check(now, &7, cells));
                _ = window.as_ref().map(|it| it.check(now, cells));
            }
            codel.admit(now, Instant::default());
            for limit in &mut limits {
                let sample = Sample { rtt: wait, in_flight: wanted, dropped: wanted % 2 == 0 };
                prop_assert!((least..=most).contains(&limit.sample(sample)));
            }
        }
    }

    #[test]
    fn any_retry_settings_work_or_are_rejected(
        (percent, per_thousand, factor) in (0..=101_u8, 0..=1_001_u16, 0..5_u32),
        (base, cap, floor) in (span(), span(), span()),
        times in prop::collection::vec(time(), 20),
    ) {
        let jitter = Jitter::Proportional { percent };
        let mut backoff = Backoff::new(Delays { base, factor, cap, floor, jitter }, 7).ok();
        let allowance = Allowance { per_thousand, minimum_per_second: factor, ttl: base };
        let budget = Budget::new(allowance).ok();
        let late = hedge::Config { percentile: percent, per_thousand, window: cap };
        let late = Hedge::new(late).ok();
        let fallback = Fallback::new(cap);
        for now in times {
            _ = backoff.as_mut().map(Backoff::next_delay);
            _ = budget.as_ref().map(|it| (it.deposit(now), it.withdraw(now)));
            _ = late.as_ref().map(|it| (it.started(now), it.completed(now, floor), it.withdraw()));
            _ = (fallback.answer(now, Ok::<_, ()>(1)), fallback.answer(now, Err(())));
        }
    }

    #[test]
    fn any_balancer_settings_work_or_are_rejected(
        (percent, count) in (0..=101_u8, 0..4_u32),
        (one, other) in (span(), span()),
        times in prop::collection::vec(time(), 20),
    ) {
        let ewma = PeakEwma::new(EwmaConfig { default_rtt: one, half_life: other }, 7).ok();
        let outliers = Outliers::new(OutlierConfig {
            consecutive: count,
            ejected_for: one,
            ejected_for_max: other,
            ejected_percent_max: percent,
            ..OutlierConfig::default()
        }).ok();
        let [down_after, up_after] = [NonZeroU32::MIN; 2];
        let probes = ProbeConfig { interval: one, timeout: other, down_after, up_after };
        let mut prober = Prober::new(probes, 7).ok();
        let rules = Rules { slow_start: one, panic_percent: percent, ..Rules::default() };
        let mut endpoints = Endpoints::default();
        for pair in times.windows(2) {
            let now = pair[0];
            let end = pair[1];
            let all = (0..3).map(|node| Endpoint::new(node).with_weight(u32::MAX));
            endpoints = endpoints.successor(now, &rules, all, |node| end.as_nanos() % 3 != node.0);
            if let Some(ewma) = &ewma && let Some(pick) = ewma.pick(&endpoints, now, None) {
                ewma.complete(pick, end, Outcome::Success);
            }
            if let Some(outliers) = &outliers {
                outliers.set_nodes([NodeId(1), NodeId(2)]);
                outliers.record(now, NodeId(1), Outcome::Failure);
                outliers.sweep(end);
            }
            if let Some(prober) = &mut prober {
                prober.insert(now, NodeId(1));
                prober.handle_timeout(end);
            }
        }
    }
}

#[test]
fn a_config_error_names_the_setting_its_value_and_its_bounds() {
    let message = |result: Result<(), ConfigError>| result.expect_err("it is invalid").to_string();
    let breaker = |config| message(CircuitBreaker::new(config, ()).map(drop));
    let usual = Config::default();
    assert_eq!(
        breaker(Config { failure_percent: 101, ..usual }),
        "failure_percent is 101, but must be from 1 to 100"
    );
    assert_eq!(
        breaker(Config { jitter_percent: 101, ..usual }),
        "jitter_percent is 101, but must be from 0 to 100"
    );
    assert_eq!(
        breaker(Config { open_for_max: SECOND, ..usual }),
        "open_for_max is 1s, but must be from 5s to 584 years"
    );
    let hedge = |config| message(Hedge::new(config).map(drop));
    let usual = hedge::Config::default();
    assert_eq!(
        hedge(hedge::Config { percentile: 100, ..usual }),
        "percentile is 100, but must be from 1 to 99"
    );
    assert_eq!(
        hedge(hedge::Config { per_thousand: 1_001, ..usual }),
        "per_thousand is 1001, but must be from 0 to 1000"
    );
    assert_eq!(
        message(Aimd::new(1, 1..=65_536, SECOND).map(drop)),
        "limits.end is 65536, but must be from 1 to 65535"
    );
}

#[test]
fn the_longest_time_has_jitter_too() {
    let config = Config {
        window: Window::Consecutive(NonZeroU16::MIN),
        open_for: Duration::MAX,
        open_for_max: Duration::MAX,
        jitter_percent: 100,
        ..Config::default()
    };
    let breaker = CircuitBreaker::new(config, ()).expect("the settings are valid");
    let now = Instant::default();
    breaker.acquire(now).expect("the breaker is closed").failure(now);
    // The breaker is open for 0 to 2 times the maximum. With this seed, it is a few hundred years.
    assert!(breaker.acquire(Instant::from_nanos(YEAR)).is_err());
}

#[test]
fn a_thousand_callers_share_the_configured_number_of_probes() {
    let breaker = CircuitBreaker::new(Config::default(), ()).expect("the settings are valid");
    let start = Instant::default();
    let later = Instant::default() + 10 * SECOND;
    while let Ok(permit) = breaker.acquire(start) {
        permit.failure(start);
    }
    let probes: usize = std::thread::scope(|scope| {
        let call = || (0..125).filter_map(|_| breaker.acquire(later).ok()).collect::<Vec<_>>();
        let threads = [(); 8].map(|()| scope.spawn(call));
        // The permits are dropped only after all threads have ended.
        threads
            .map(|thread| thread.join().expect("the thread does not panic"))
            .iter()
            .map(Vec::len)
            .sum()
    });
    assert_eq!(probes, 5);
}

#[test]
fn jitter_is_uniform() {
    for (jitter, base, values) in [
        (Jitter::Full, 15, 0..=15_u64),
        (Jitter::Equal, 30, 15..=30),
        (Jitter::Proportional { percent: 50 }, 15, 8..=22),
    ] {
        let base = Duration::from_nanos(base);
        let delays = Delays { base, factor: 1, jitter, ..Delays::default() };
        let mut backoff = Backoff::new(delays, 7).expect("the settings are valid");
        let mut counts = [0_u64; 31];
        for _ in 0..16_000 {
            let delay =
                usize::try_from(backoff.next_delay().as_nanos()).expect("the time is short");
            counts[delay] += 1;
        }
        let expected = 16_000 / values.clone().count() as u64;
        let squares = values.map(|value| {
            let count = counts[usize::try_from(value).expect("the number is small")];
            count.abs_diff(expected).pow(2)
        });
        let chi = squares.sum::<u64>() / expected;
        // With 15 degrees of freedom, chi-squared exceeds 38 once in a thousand runs.
        assert!(chi < 38, "{jitter:?}: {chi} {counts:?}");
    }
}
