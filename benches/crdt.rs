//! The cost of changing, merging and synchronizing CRDTs in memory.

mod settings;

use std::hint::black_box;
use std::ops::Range;

use criterion::{BatchSize, BenchmarkId, Criterion, criterion_group, criterion_main};
use quorate_crdt::{Crdt as _, OrSet, PnCounter, ReplicaId};

fn counters(c: &mut Criterion) {
    let mut counter = PnCounter::new(ReplicaId(1));
    for id in 2..=100 {
        let mut other = PnCounter::new(ReplicaId(id));
        other.add(1);
        counter.merge(&other);
    }
    let mut group = c.benchmark_group("crdt/counter of 100 replicas");
    group.bench_function("add", |b| b.iter(|| counter.add(black_box(1))));
    group.bench_function("value", |b| b.iter(|| black_box(&counter).value()));
    group.finish();
}

fn sets(c: &mut Criterion) {
    let mut group = c.benchmark_group("crdt/set");
    for size in [1_000, 10_000] {
        let other = set(ReplicaId(2), size / 2..size / 2 + size);
        group.bench_function(BenchmarkId::new("merge", size), |b| {
            let own = || set(ReplicaId(1), 0..size);
            b.iter_batched_ref(own, |own| own.merge(&other), BatchSize::LargeInput);
        });

        let mut writer = set(ReplicaId(1), 0..size);
        let mut reader = OrSet::new(ReplicaId(2));
        reader.merge(&writer);
        let mut element = 0;
        group.bench_function(BenchmarkId::new("add and apply the delta", size), |b| {
            b.iter(|| {
                element = (element + 1) % size;
                let ((), delta) = writer.mutate(|set| set.add(element));
                assert!(reader.apply(delta));
            });
        });

        let file = other.save();
        group.bench_function(BenchmarkId::new("load", size), |b| {
            b.iter(|| OrSet::<u64>::load(ReplicaId(3), black_box(&file)).unwrap());
        });
    }
    group.finish();
}

fn set(id: ReplicaId, elements: Range<u64>) -> OrSet<u64> {
    let mut set = OrSet::new(id);
    for element in elements {
        set.add(element);
    }
    set
}

criterion_group!(name = benches; config = settings::short(); targets = counters, sets);
criterion_main!(benches);
