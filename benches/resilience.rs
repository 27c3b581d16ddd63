//! The time that each guard adds to a call. The guarded calls do nothing.

mod settings;

use std::hint::black_box;
use std::num::{NonZeroU8, NonZeroU16};
use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use futures::FutureExt as _;
use quorate_core::{Instant, NodeId, Output, Protocol as _};
use quorate_resilience::adaptive::{AdaptiveLimiter, Vegas};
use quorate_resilience::balance::{
    EwmaConfig, LeastRequests, PeakEwma, PowerOfTwo, Random, Rendezvous, RoundRobin, Smooth,
    StaticStride,
};
use quorate_resilience::breaker::{Config, Window};
use quorate_resilience::health::{OutlierConfig, Outliers, ProbeConfig, Prober};
use quorate_resilience::hedge::hedge;
use quorate_resilience::rate::Keyed;
use quorate_resilience::retry::{Budget, Class, Policy, Retry, retry};
use quorate_resilience::traffic::{Route, Router};
use quorate_resilience::{
    Balancer, Bulkhead, CircuitBreaker, Codel, Endpoint, Endpoints, Fallback, Flight, Gcra, Hedge,
    Idempotent, Outcome, Quota, Shedder, SlidingWindow,
};
use quorate_sim::VirtualTime;

fn breaker(c: &mut Criterion) {
    let size = |size| NonZeroU16::new(size).expect("the number is not 0");
    let buckets = NonZeroU8::new(60).expect("the number is not 0");
    let mut group = c.benchmark_group("resilience/breaker");
    for (name, window) in [
        ("48 calls", Window::Count(size(48))),
        ("1,000 calls", Window::Count(size(1_000))),
        ("a minute", Window::Time { buckets, width: Duration::from_secs(1) }),
        ("5 consecutive calls", Window::Consecutive(size(5))),
    ] {
        let config = Config { window, ..Config::default() };
        let breaker = CircuitBreaker::new(config, ()).expect("the settings are valid");
        let mut now = Instant::default();
        group.bench_function(format!("success, {name}"), |b| {
            b.iter(|| {
                now = now + Duration::from_micros(100);
                breaker.acquire(black_box(now)).expect("the breaker is closed").success(now);
            });
        });
    }
    let breaker = CircuitBreaker::new(Config::default(), ()).expect("the defaults are valid");
    let now = Instant::default();
    (0..10).for_each(|_| breaker.acquire(now).expect("the breaker is closed").failure(now));
    group.bench_function("rejected", |b| b.iter(|| breaker.acquire(black_box(now)).is_err()));
}

fn limits(c: &mut Criterion) {
    let mut group = c.benchmark_group("resilience/limits");
    let second = Duration::from_secs(1);
    let mut now = Instant::default();
    let quota = Quota::new(1_000_000, second, 1_000).expect("the settings are valid");
    let mut after = |time| {
        now = now + time;
        now
    };
    let micro = Duration::from_micros(1);
    let gcra = Gcra::new(quota);
    group.bench_function("rate, allowed", |b| b.iter(|| gcra.check(after(micro), 1)));
    let spent = Gcra::new(Quota::new(1, second, 1).expect("the settings are valid"));
    group.bench_function("rate, rejected", |b| b.iter(|| spent.check(after(Duration::ZERO), 1)));
    let keyed = Keyed::<u64>::new(quota, 100_000, 7).expect("the settings are valid");
    let mut key = 0;
    group.bench_function("rate of one of 64 k keys", |b| {
        b.iter(|| {
            key = (key + 40_503) % 65_536;
            keyed.check(after(micro), &key, 1)
        });
    });
    let window = SlidingWindow::new(u32::MAX, second).expect("the settings are valid");
    group.bench_function("sliding window", |b| b.iter(|| window.check(after(micro), 1)));
    let bulkhead = Bulkhead::new(10, 10).expect("the settings are valid");
    group.bench_function("bulkhead", |b| b.iter(|| drop(black_box(bulkhead.acquire()))));
    let limiter = AdaptiveLimiter::new(Vegas::new(10, 1..=100, 7).expect("the settings are valid"));
    group.bench_function("adaptive limit", |b| {
        b.iter(|| {
            let permit = limiter.acquire(after(micro)).expect("there are no other calls");
            permit.succeed(after(micro))
        });
    });
}

fn retries(c: &mut Criterion) {
    let mut group = c.benchmark_group("resilience/retry");
    let timer = VirtualTime::new().timer();
    let policy = Policy::default();
    let budget = Budget::new(Default::default()).expect("the settings are valid");
    for (name, budget) in [("first success", None), ("first success, budget", Some(&budget))] {
        group.bench_function(name, |b| {
            b.iter(|| {
                let tries = Retry::new(&policy, 7, None);
                let call = async |_| Ok::<_, ()>(black_box(7));
                retry(&timer, tries, budget, |()| Class::Permanent, call).now_or_never()
            });
        });
    }
}

fn balancers(c: &mut Criterion) {
    let now = Instant::default();
    let balancers: [(&str, Box<dyn Balancer>); 8] = [
        ("round robin", Box::new(RoundRobin::new(7))),
        ("static stride", Box::new(StaticStride::new(7))),
        ("smooth", Box::new(Smooth::new(7))),
        ("random", Box::new(Random::new(7))),
        ("two choices", Box::new(PowerOfTwo::new(7))),
        (
            "peak EWMA",
            Box::new(PeakEwma::new(EwmaConfig::default(), 7).expect("the settings are valid")),
        ),
        ("least requests", Box::new(LeastRequests::new(7))),
        ("rendezvous", Box::new(Rendezvous::new(7))),
    ];
    for count in [16, 1_024] {
        let mut group = c.benchmark_group(format!("resilience/pick of {count}"));
        let endpoints = Endpoints::new((0..count).map(Endpoint::new));
        for (name, balancer) in &balancers {
            let mut key = 0_u64;
            group.bench_function(*name, |b| {
                b.iter(|| {
                    key += 1;
                    let pick = balancer
                        .pick(&endpoints, now, Some(key))
                        .expect("all endpoints are healthy");
                    balancer.complete(pick, now, Outcome::Success);
                });
            });
        }
    }
}

fn routes(c: &mut Criterion) {
    let mut group = c.benchmark_group("resilience/traffic");
    let split = Route::split([("stable", 90), ("canary", 10)]).expect("the weights are valid");
    let testers = Route::to("canary").when_header("x-canary", "always");
    let headers = [("accept", "*/*"), ("x-client", "customer-417")];
    for (name, route) in [
        ("by weight", split.clone()),
        ("sticky", split.clone().sticky_by("x-client")),
        ("with aborts", split.with_abort(10).expect("the percentage is valid")),
    ] {
        let router = Router::new([testers.clone(), route], 7);
        group.bench_function(name, |b| b.iter(|| router.decide(black_box(&headers), |_| true)));
    }
}

fn health(c: &mut Criterion) {
    let mut group = c.benchmark_group("resilience/health");
    let nodes = || (0..1_000).map(NodeId);
    let outliers = Outliers::new(OutlierConfig::default()).expect("the defaults are valid");
    outliers.set_nodes(nodes());
    let now = Instant::default();
    group.bench_function("record a result", |b| {
        b.iter(|| outliers.record(now, black_box(NodeId(7)), Outcome::Success));
    });
    let mut prober = Prober::new(ProbeConfig::default(), 7).expect("the defaults are valid");
    nodes().for_each(|node| prober.insert(now, node));
    group.bench_function("probe one of 1,000 nodes", |b| {
        b.iter(|| {
            loop {
                match prober.poll_output() {
                    Some(Output::Deliver(probe)) => return prober.answered(now, probe, true),
                    Some(_) => {}
                    None => prober.handle_timeout(prober.poll_timeout().expect("there are nodes")),
                }
            }
        });
    });
}

fn answers(c: &mut Criterion) {
    let mut group = c.benchmark_group("resilience/answers");
    let timer = VirtualTime::new().timer();
    let now = Instant::default();
    let mut queue = Shedder::new(1_000, Codel::default()).expect("the settings are valid");
    (0..500).for_each(|item| _ = queue.push(now, 0, item));
    group.bench_function("push and pop, queue of 500", |b| {
        b.iter(|| (queue.push(now, 0, black_box(7)), queue.pop(now)));
    });
    let policy = Hedge::new(Default::default()).expect("the defaults are valid");
    (0..1_000).for_each(|millis| policy.completed(now, Duration::from_millis(millis)));
    group.bench_function("hedge, first call in time", |b| {
        b.iter(|| {
            let call = Idempotent(async || Ok::<_, ()>(black_box(7)));
            hedge(&timer, &policy, call).now_or_never()
        });
    });
    let flight = Flight::default();
    group.bench_function("flight with one caller", |b| {
        b.iter(|| flight.run(black_box(7), async || 7).now_or_never());
    });
    let fallback = Fallback::new(Duration::from_secs(1));
    group.bench_function("fallback, successful call", |b| {
        b.iter(|| fallback.answer(now, Ok::<_, ()>(black_box(7))));
    });
}

criterion_group! {
    name = benches;
    config = settings::short();
    targets = breaker, limits, retries, balancers, routes, health, answers
}
criterion_main!(benches);
