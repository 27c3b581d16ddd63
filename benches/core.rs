//! The cost of the parts that every protocol uses: its queue of outputs, its timers and the numbers
//! in its messages.

mod settings;

use std::hint::black_box;
use std::time::Duration;

use bytes::BytesMut;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use quorate_core::{Deadlines, Instant, NodeId, Output, Outputs, varint};

fn outputs(c: &mut Criterion) {
    let mut outputs = Outputs::<Output<u64, u64>>::default();
    c.bench_function("core/outputs/persist, then send", |b| {
        b.iter(|| {
            let write = outputs.persist(black_box(7));
            outputs.send_when_durable(NodeId(2), black_box(7));
            let record = outputs.poll().unwrap();
            outputs.handle_persisted(write);
            let message = outputs.poll().unwrap();
            (record, message)
        });
    });
}

fn deadlines(c: &mut Criterion) {
    let mut now = Instant::default();
    let mut deadlines = Deadlines::new();
    for key in 0..10_000_u64 {
        deadlines.set(key, now);
    }
    c.bench_function("core/deadlines/renew one of 10,000", |b| {
        b.iter(|| {
            let key = deadlines.pop_due(now).unwrap();
            now = now + Duration::from_micros(1);
            deadlines.set(key, now);
        });
    });
}

fn varints(c: &mut Criterion) {
    let mut group = c.benchmark_group("core/varint");
    group.throughput(Throughput::Elements(64));
    group.bench_function("encode and decode", |b| {
        b.iter(|| {
            let mut out = BytesMut::with_capacity(640);
            for bit in 0..64 {
                varint::put(black_box(1 << bit), &mut out);
            }
            let mut input = out.freeze();
            for bit in 0..64 {
                assert_eq!(varint::take("number", &mut input).unwrap(), 1 << bit);
            }
        });
    });
    group.finish();
}

criterion_group!(name = benches; config = settings::short(); targets = outputs, deadlines, varints);
criterion_main!(benches);
