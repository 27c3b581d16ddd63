//! Limits for the cost of our guards: the time of the atomic exchanges that any breaker needs, and
//! no allocations.

use std::future::ready;
use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use allocation_counter::measure;
use futures::FutureExt as _;
use quorate_resilience::balance::{
    EwmaConfig, LeastRequests, PeakEwma, PowerOfTwo, Random, Rendezvous, RoundRobin, Smooth,
    StaticStride,
};
use quorate_resilience::breaker::Window;
use quorate_resilience::rate::Keyed;
use quorate_resilience::retry::{Budget, Class, Policy, Retry, retry};
use quorate_resilience::{Balancer, CircuitBreaker, Endpoint, Endpoints, Gcra, Instant, Quota};
use quorate_sim::VirtualTime;

use super::breakers::{breaker, consecutive, last_48, one_minute, succeed};
use super::{COUNT, FAMILY, SECOND, answer};
use crate::report::{Peer, Row, peer, time};

pub(super) fn rows(rounds: usize) -> Vec<Row> {
    let now = black_box(Instant::default());
    let counting = breaker(last_48());
    let consecutive = breaker(consecutive());
    // There is no guarded call, because it would take longer than the guard.
    let guard = |breaker: &CircuitBreaker| {
        breaker.acquire(now).expect("the breaker is closed").success(now);
    };
    let word = AtomicU64::new(0);
    let mut next = 0;
    let mut exchange = || {
        let new = Ordering::AcqRel;
        let old = Ordering::Acquire;
        _ = black_box(word.compare_exchange(next, next + 1, new, old));
        next += 1;
    };
    let mut rows = vec![FAMILY.row(
        "closed, success, rate of 48 calls",
        peer("3 compare-exchanges", "", 1.0),
        rounds,
        || time(COUNT, || guard(&counting)),
        || 3.0 * time(COUNT, &mut exchange),
    )];
    rows.push(FAMILY.row(
        "closed, success, in a row",
        peer("a compare-exchange", "", 1.0),
        rounds,
        || time(COUNT, || guard(&consecutive)),
        || time(COUNT, &mut exchange),
    ));
    rows.push(full_window(rounds));
    rows
}

/// Compares a window of a minute that has a million calls with one that has few.
fn full_window(rounds: usize) -> Row {
    let now = black_box(Instant::default());
    let few = breaker(one_minute());
    let many = breaker(one_minute());
    (0..1_000_000).for_each(|_| succeed(&many, now));
    let chunks = 10;
    let as_few = Peer { target: Some(1.0 / 1.5), ..peer("ours with 10 calls", "", 0.0) };
    FAMILY.row(
        "closed, success, rate of 60 s with 1,000,000 calls",
        as_few,
        rounds,
        || (0..chunks).map(|_| time(1_000, || succeed(&many, now))).sum::<f64>() / 10.0,
        || {
            let chunk = |_| {
                few.reset(now);
                (0..10).for_each(|_| succeed(&few, now));
                time(1_000, || succeed(&few, now))
            };
            (0..chunks).map(chunk).sum::<f64>() / 10.0
        },
    )
}

/// Counts the allocations of 1,000 calls of each kind. Returns a text with the counts, and an error
/// if any call allocates.
pub(super) fn allocations() -> (String, Option<String>) {
    let counts = [breakers(), limits(), retries(), balancers()].concat();
    let item = |(name, count): &(String, u64)| format!("{name}: {count}");
    let list = counts.iter().map(item).collect::<Vec<_>>().join("; ");
    let text = format!("\n- Allocations of 1,000 calls: {list}.\n");
    let has_any = counts.iter().any(|(_, count)| 0 < *count);
    (text, has_any.then(|| format!("a guarded call allocates: {list}")))
}

/// Returns the name and the number of allocations of 1,000 calls.
fn count(name: impl Into<String>, mut call: impl FnMut()) -> (String, u64) {
    (name.into(), measure(|| (0..1_000).for_each(|_| call())).count_total)
}

fn breakers() -> Vec<(String, u64)> {
    let window = |(name, window): (&str, Window)| {
        let closed = breaker(window);
        let failing = breaker(window);
        let now = black_box(Instant::default());
        // The first failures open the breaker. It rejects the other calls.
        let fail = || _ = failing.acquire(now).map(|permit| permit.failure(now));
        [
            count(format!("success, {name}"), || succeed(&closed, now)),
            count(format!("failure, {name}"), fail),
        ]
    };
    let windows = [
        ("last 48 calls", last_48()),
        ("one minute", one_minute()),
        ("consecutive calls", consecutive()),
    ];
    windows.into_iter().flat_map(window).collect()
}

fn limits() -> Vec<(String, u64)> {
    let mut now = Instant::default();
    let quota = Quota::new(1_000, SECOND, 1).expect("the settings are valid");
    let one = Gcra::new(quota);
    let keyed = Keyed::<str>::new(quota, 10, 7).expect("the settings are valid");
    _ = keyed.check(now, "ada", 1);
    let mut next = || {
        // Every other call is allowed.
        now = now + Duration::from_micros(500);
        now
    };
    let one = count("check", || _ = black_box(one.check(next(), 1)));
    vec![one, count("check of a key", || _ = black_box(keyed.check(next(), "ada", 1)))]
}

fn retries() -> Vec<(String, u64)> {
    let timer = VirtualTime::new().timer();
    let policy = Policy::default();
    let budget = Budget::new(Default::default()).expect("the settings are valid");
    let call = || {
        let attempts = Retry::new(&policy, 7, None);
        let call = |_| ready(answer());
        let result = retry(&timer, attempts, Some(&budget), |_| Class::Permanent, call);
        _ = black_box(result.now_or_never());
    };
    // The first call may allocate.
    call();
    vec![count("retry", call)]
}

fn balancers() -> Vec<(String, u64)> {
    let endpoints = Endpoints::new((0..16).map(Endpoint::new));
    let ewma = PeakEwma::new(EwmaConfig::default(), 7).expect("the settings are valid");
    let balancers: [(&str, &dyn Balancer); 8] = [
        ("RoundRobin", &RoundRobin::new(7)),
        ("StaticStride", &StaticStride::new(7)),
        ("Smooth", &Smooth::new(7)),
        ("Random", &Random::new(7)),
        ("PowerOfTwo", &PowerOfTwo::new(7)),
        ("PeakEwma", &ewma),
        ("LeastRequests", &LeastRequests::new(7)),
        ("Rendezvous", &Rendezvous::new(7)),
    ];
    let picks = balancers.into_iter().map(|(name, balancer)| {
        let pick = || drop(black_box(balancer.pick(&endpoints, Instant::default(), Some(7))));
        // Some balancers allocate when they first see their endpoints.
        pick();
        count(format!("pick, {name}"), pick)
    });
    picks.collect()
}
