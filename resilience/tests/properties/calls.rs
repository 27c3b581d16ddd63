//! Properties of retries, budgets, balancers and probes.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use proptest::prelude::*;
use quorate_resilience::balance::{Smooth, priority_loads, subset};
use quorate_resilience::health::{OutlierConfig, Outliers, ProbeConfig, Prober};
use quorate_resilience::quorate_core::{NodeId, Output, Protocol as _};
use quorate_resilience::retry::{
    Allowance, Backoff, Budget, Class, Config, Delays, GiveUp, Jitter, Next, Policy, Retry,
};
use quorate_resilience::{Endpoint, Instant};

use super::balance::{at, picks, weighted};

const START: Instant = Instant::from_nanos(0);
const SECOND: Duration = Duration::from_secs(1);

fn any_jitter() -> impl Strategy<Value = Jitter> {
    prop_oneof![
        Just(Jitter::None),
        Just(Jitter::Full),
        Just(Jitter::Equal),
        Just(Jitter::Decorrelated),
        (0_u8..=100).prop_map(|percent| Jitter::Proportional { percent }),
    ]
}

fn any_class() -> impl Strategy<Value = Class> {
    let retry_after = prop::option::of((0_u64..20).prop_map(Duration::from_secs));
    prop_oneof![
        Just(Class::Transient),
        retry_after.prop_map(|retry_after| Class::Throttled { retry_after }),
        Just(Class::Unknown),
        Just(Class::Permanent),
    ]
}

proptest! {
    #[test]
    fn delays_keep_their_bounds(
        jitter in any_jitter(),
        base in 1_u64..=u64::MAX,
        cap in 1_u64..=u64::MAX,
        floor in 0_u64..=u64::MAX,
        factor in 1_u32..,
        seed: u64,
    ) {
        let (cap, floor) = (cap.max(base), floor.min(cap.max(base)));
        let [base, cap, floor] = [base, cap, floor].map(Duration::from_nanos);
        let delays = Delays { base, factor, cap, floor, jitter };
        let mut backoff = Backoff::new(delays, seed).expect("the settings are valid");
        let may_exceed_cap = matches!(jitter, Jitter::Proportional { .. });
        let most = if may_exceed_cap { cap.saturating_mul(2) } else { cap };
        for _ in 0..100 {
            let delay = backoff.next_delay();
            prop_assert!(floor <= delay && delay <= most, "{delay:?}");
        }
    }

    /// Checks the period before each withdrawal.
    #[test]
    fn withdrawals_stay_below_their_share(
        per_thousand in 0_u16..=1000,
        minimum_per_second in 0_u32..3,
        steps in prop::collection::vec((0_u64..1500, 0_u8..5), 1..300),
    ) {
        let ttl = seconds(10);
        let allowance = Allowance { per_thousand, minimum_per_second, ttl };
        let budget = Budget::new(allowance).expect("the settings are valid");
        let mut deposits = Vec::new();
        let mut withdrawals = Vec::new();
        let mut now = START;
        for (millis, kind) in steps {
            now = now + Duration::from_millis(millis);
            if kind < 3 {
                budget.deposit(now);
                deposits.push(now);
                continue;
            }
            let since = |times: &[Instant], ttl: Duration| {
                let age = |at: &&Instant| now.saturating_duration_since(**at);
                times.iter().filter(|at| age(at) < ttl).count() as u64
            };
            let reserve = u64::from(minimum_per_second) * 10_000;
            let allowed = |ttl| since(&deposits, ttl) * u64::from(per_thousand) + reserve;
            let is_granted = budget.withdraw(now);
            let count = |ttl| (since(&withdrawals, ttl) + 1) * 1000;
            // The age at which deposits and withdrawals expire is exact to a tenth of the ttl.
            prop_assert!(!is_granted || count(ttl) <= allowed(ttl));
            prop_assert!(is_granted || allowed(ttl * 9 / 10) < count(ttl * 11 / 10));
            withdrawals.extend(is_granted.then_some(now));
        }
    }

    #[test]
    fn no_attempt_begins_after_the_deadline(
        classes in prop::collection::vec(any_class(), 20),
        deadline in 0_u64..20,
        attempts in 1_u32..10,
        is_idempotent: bool,
        seed: u64,
    ) {
        let attempts = NonZeroU32::new(attempts).expect("the number is not 0");
        let per_try = Some(SECOND);
        let config = Config { attempts, is_idempotent, per_try, ..Config::default() };
        let deadline = at(deadline);
        let policy = Policy::new(config).expect("the settings are valid");
        let mut tries = Retry::new(&policy, seed, Some(deadline));
        let mut now = START;
        for class in classes {
            match tries.begin(now) {
                Ok(attempt) => {
                    prop_assert!(now < deadline && attempt.number <= attempts.get());
                    prop_assert_eq!(attempt.until, Some(deadline.min(now + SECOND)));
                }
                Err(why) => {
                    prop_assert_eq!((why, now, deadline), (GiveUp::Deadline, START, START));
                    break;
                }
            }
            let Next::At(at) = tries.after(now, class, None) else { break };
            prop_assert!(now <= at && at < deadline);
            prop_assert!(class != Class::Permanent);
            prop_assert!(class != Class::Unknown || is_idempotent);
            if let Class::Throttled { retry_after: Some(least) } = class {
                prop_assert!(now + least <= at);
            }
            now = at;
        }
    }

    #[test]
    fn weights_are_exact_over_a_round(weights in prop::collection::vec(0_u32..20, 1..8)) {
        let endpoints = weighted(&weights);
        let total: u32 = weights.iter().sum();
        let exact = picks(&Smooth::default(), &endpoints, total.into());
        let spread = picks(&Smooth::new(7), &endpoints, total.into());
        for (node, weight) in (0..).zip(&weights) {
            let [exact, spread] = [&exact, &spread].map(|it| it.get(&node).copied().unwrap_or(0));
            prop_assert_eq!(exact, u64::from(*weight));
            prop_assert!(spread.abs_diff(u64::from(*weight)) <= 2, "{spread} for {weight}");
        }
    }

    #[test]
    fn the_loads_of_all_priorities_are_100_percent(
        healthy in prop::collection::vec(0_u8..=100, 1..6),
    ) {
        let loads = priority_loads(&healthy);
        prop_assert_eq!(loads.iter().map(|load| u32::from(*load)).sum::<u32>(), 100);
        let is_none_healthy = healthy.iter().all(|percent| *percent == 0);
        for (load, percent) in loads.iter().zip(&healthy) {
            prop_assert!(is_none_healthy || 0 < *percent || *load == 0);
        }
    }

    #[test]
    fn all_endpoints_are_in_equally_many_subsets(
        count in 1_u64..40,
        size in 1_usize..12,
        clients in 1_u64..200,
    ) {
        let mut uses = BTreeMap::new();
        for client in 0..clients {
            let chosen = subset((0..count).map(Endpoint::new), size, client);
            let nodes: BTreeSet<_> = chosen.iter().map(|endpoint| endpoint.node).collect();
            prop_assert_eq!(nodes.len(), size.min(usize::try_from(count).expect("it fits")));
            nodes.into_iter().for_each(|node| *uses.entry(node).or_insert(0) += 1);
        }
        let mean = clients * size.min(usize::try_from(count).expect("it fits")) as u64 / count;
        let least = uses.values().min().copied().unwrap_or(0);
        let least = if uses.len() as u64 == count { least } else { 0 };
        let most = uses.values().max().copied().unwrap_or(0);
        prop_assert!(mean <= least + 1 && most <= mean + 2, "{least}..={most}, mean {mean}");
    }

    /// The prober is called at any times, and results may arrive late or twice.
    #[test]
    fn each_probe_has_its_own_number(steps in prop::collection::vec((any::<u64>(), 0_u8..8), 100)) {
        let mut prober = Prober::new(ProbeConfig::default(), 7).expect("the settings are valid");
        let mut probes = Vec::new();
        for (number, kind) in steps {
            let now = Instant::from_nanos(if kind == 7 { number } else { number >> 28 });
            let node = NodeId(number % 3);
            match kind {
                0 => prober.insert(now, node),
                1 => prober.remove(node),
                2..4 => {
                    if let Some(probe) = probes.last() {
                        prober.answered(now, *probe, kind == 2);
                    }
                }
                _ => prober.handle_timeout(now),
            }
            while let Some(output) = prober.poll_output() {
                if let Output::Deliver(probe) = output {
                    probes.push(probe);
                }
            }
        }
        let numbers: BTreeSet<_> = probes.iter().map(|probe| probe.number).collect();
        prop_assert_eq!(numbers.len(), probes.len());
    }
}

#[test]
fn each_jitter_has_its_mean_and_depends_on_the_seed() {
    let hundred = Duration::from_millis(100);
    for (jitter, mean) in [
        (Jitter::None, 100),
        (Jitter::Full, 50),
        (Jitter::Equal, 75),
        (Jitter::Proportional { percent: 30 }, 100),
        // The first delay is between 100 and 300 ms.
        (Jitter::Decorrelated, 200),
    ] {
        let delays = Delays { base: hundred, jitter, ..Delays::default() };
        let first = |seed| Backoff::new(delays, seed).expect("the settings are valid").next_delay();
        let sum: Duration = (0..10_000).map(first).sum();
        let found = sum.as_micros() / 10_000;
        assert!(found.abs_diff(mean * 1000) <= mean * 10, "{jitter:?}: {found} us");
        assert_eq!(first(3), first(3));
        assert!(jitter == Jitter::None || first(3) != first(4));
    }
}

#[test]
fn deposits_expire_after_each_round() {
    let budget = budget(1000, 0);
    for round in 0..3 {
        let now = START + Duration::from_secs(20 * round);
        (0..10).for_each(|_| budget.deposit(now));
        assert_eq!(granted(&budget, 20 * round), 10, "round {round}");
    }
}

#[test]
fn the_ratio_is_exact() {
    for per_thousand in [0, 1, 200, 340, 600, 999, 1000] {
        let budget = budget(per_thousand.max(1), 0);
        (0..1000).for_each(|_| budget.deposit(START));
        assert_eq!(granted(&budget, 0), usize::from(per_thousand.max(1)));
    }
}

fn granted(budget: &Budget, seconds: u64) -> usize {
    let now = START + Duration::from_secs(seconds);
    (0..100_000).take_while(|_| budget.withdraw(now)).count()
}

fn budget(per_thousand: u16, minimum_per_second: u32) -> Budget {
    let allowance = Allowance { per_thousand, minimum_per_second, ..Allowance::default() };
    Budget::new(allowance).expect("the settings are valid")
}

#[test]
fn a_budget_is_exact_under_many_threads() {
    let allowance = Allowance { minimum_per_second: 0, ..Allowance::default() };
    let budget = Budget::new(allowance).expect("the settings are valid");
    let granted = AtomicU64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                (0..1000).for_each(|_| budget.deposit(START));
                let count = (0..1000).filter(|_| budget.withdraw(START)).count();
                granted.fetch_add(count as u64, Ordering::Relaxed);
            });
        }
    });
    let left = budget.balance(START).left;
    assert_eq!(granted.into_inner() + left, 1600);
    let refused = budget.balance(START).refused;
    assert_eq!((0..8000).filter(|_| budget.withdraw(START)).count() as u64, left);
    let balance = budget.balance(START);
    assert_eq!((balance.left, balance.refused - refused), (0, 8000 - left));
}

#[test]
fn invalid_settings_are_rejected() {
    let zero = Duration::ZERO;
    let hour = seconds(3600);
    let delays = Delays::default();
    let backoff = |delays| Backoff::new(delays, 0).map(drop).map_err(|error| error.field);
    assert_eq!(backoff(Delays { base: zero, ..delays }), Err("base"));
    assert_eq!(backoff(Delays { factor: 0, ..delays }), Err("factor"));
    assert_eq!(backoff(Delays { base: hour, ..delays }), Err("cap"));
    assert_eq!(backoff(Delays { floor: hour, ..delays }), Err("floor"));
    let jitter = Jitter::Proportional { percent: 101 };
    assert_eq!(backoff(Delays { jitter, ..delays }), Err("jitter.percent"));
    let policy = |config| Policy::new(config).map(drop).map_err(|error| error.field);
    assert_eq!(policy(Config { per_try: Some(zero), ..Config::default() }), Err("per_try"));
    let budget = |allowance| Budget::new(allowance).map(drop).map_err(|error| error.field);
    let allowance = Allowance::default();
    assert_eq!(budget(Allowance { per_thousand: 1001, ..allowance }), Err("per_thousand"));
    assert_eq!(budget(Allowance { ttl: zero, ..allowance }), Err("ttl"));
    let most = Allowance { minimum_per_second: u32::MAX, ttl: Duration::MAX, ..allowance };
    assert_eq!(budget(most), Ok(()));
    let prober = |config| Prober::new(config, 0).map(drop).map_err(|error| error.field);
    assert_eq!(prober(ProbeConfig { interval: zero, ..Default::default() }), Err("interval"));
    assert_eq!(prober(ProbeConfig { timeout: hour, ..Default::default() }), Err("timeout"));
    let outliers = |config| Outliers::new(config).map(drop).map_err(|error| error.field);
    let config = OutlierConfig::default();
    assert_eq!(outliers(OutlierConfig { consecutive: 0, ..config }), Err("consecutive"));
    assert_eq!(outliers(OutlierConfig { ejected_for: hour, ..config }), Err("ejected_for_max"));
}

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}
