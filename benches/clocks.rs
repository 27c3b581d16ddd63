//! The cost of each operation of the clocks. Reading the system clock takes most of the time of
//! `now`. `benches/peers` measures threads that share a clock.

mod settings;

use std::hint::black_box;
use std::num::NonZeroU16;

use criterion::{BatchSize, BenchmarkId, Criterion, criterion_group, criterion_main};
use quorate_clocks::source::CachedSource;
use quorate_clocks::{
    CausalContext, DvvSet, HybridClock, IntervalTreeClock, NodeId, Revision, RevisionStore,
    SystemSource, Timestamp, VersionVector, VersionedStore,
};

fn hybrid(c: &mut Criterion) {
    let mut group = c.benchmark_group("clocks/hybrid");
    let clock = HybridClock::builder(SystemSource::default()).build().unwrap();
    group.bench_function("now", |b| b.iter(|| clock.now()));
    let source = CachedSource::new(SystemSource::default());
    let cached = HybridClock::builder(source).build().unwrap();
    group.bench_function("now_cached", |b| b.iter(|| cached.now()));
    let count = NonZeroU16::new(64).unwrap();
    group.bench_function("reserve_64", |b| b.iter(|| clock.reserve(count)));
    let old = clock.now().unwrap();
    group.bench_function("observe_old", |b| b.iter(|| clock.observe(black_box(old))));
    group.finish();
}

fn vectors(c: &mut Criterion) {
    let mut group = c.benchmark_group("clocks/vector");
    for count in [3, 10, 100] {
        let vector = |from: u64| -> VersionVector {
            (0..count).map(|id| (NodeId(id), from + id % 2)).collect()
        };
        let one = vector(1);
        let other = vector(2);
        group.bench_function(BenchmarkId::new("compare", count), |b| {
            b.iter(|| black_box(&one).partial_cmp(black_box(&other)));
        });
        group.bench_function(BenchmarkId::new("merge", count), |b| {
            b.iter_batched_ref(|| one.clone(), |one| one.merge(&other), BatchSize::SmallInput);
        });
        let seen = CausalContext::from(&one);
        let more = CausalContext::from(&other);
        group.bench_function(BenchmarkId::new("context_union", count), |b| {
            b.iter_batched_ref(|| seen.clone(), |seen| seen.union(&more), BatchSize::SmallInput);
        });
    }
    group.finish();
}

fn siblings(c: &mut Criterion) {
    let mut group = c.benchmark_group("clocks/siblings");
    let mut cell = DvvSet::default();
    (1..=3).for_each(|id| _ = cell.update(&VersionVector::default(), id, NodeId(id)).unwrap());
    let context = cell.context();
    group.bench_function("update", |b| {
        b.iter_batched_ref(
            || cell.clone(),
            |cell| cell.update(&context, 7, NodeId(1)),
            BatchSize::SmallInput,
        );
    });
    group.finish();
}

fn interval_trees(c: &mut Criterion) {
    let mut group = c.benchmark_group("clocks/interval_tree");
    let mut clock = IntervalTreeClock::seed();
    let mut forks: Vec<_> = (0..8).map(|_| clock.fork()).collect();
    forks.iter_mut().for_each(|fork| fork.event().unwrap());
    forks.iter().for_each(|fork| clock.join(&fork.peek()));
    group.bench_function("event", |b| {
        b.iter_batched_ref(|| clock.clone(), IntervalTreeClock::event, BatchSize::SmallInput);
    });
    group.bench_function("compare", |b| b.iter(|| clock.compare(black_box(&forks[3]))));
    group.finish();
}

fn versions(c: &mut Criterion) {
    let mut group = c.benchmark_group("clocks/versions");
    let mut store = VersionedStore::default();
    let mut revisions = RevisionStore::default();
    for time in 1..=10 {
        let mut batch = revisions.begin();
        for key in 0..1_000_u64 {
            store.put_at(key, Timestamp::from_u64(time), key).unwrap();
            batch.put(key, key);
        }
        batch.commit().unwrap();
    }
    let at = Timestamp::from_u64(5);
    group.bench_function("get_at", |b| b.iter(|| store.get_at(black_box(&500), at).is_ok()));
    group.bench_function("range_at_1000", |b| {
        b.iter(|| store.range_at(0..1_000, black_box(at)).unwrap().count());
    });
    group.bench_function("revision_get_at", |b| {
        b.iter(|| revisions.get_at(black_box(&500), Revision(5)).is_ok());
    });
    group.finish();
}

criterion_group! {
    name = benches;
    config = settings::short();
    targets = hybrid, vectors, siblings, interval_trees, versions
}
criterion_main!(benches);
