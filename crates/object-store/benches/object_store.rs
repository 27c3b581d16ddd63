//! The cost of this crate itself, on a store in memory. `cargo xtask peers stores` uses a server.
#![expect(clippy::unwrap_used, reason = "a benchmark is no library")]

use criterion::{Criterion, criterion_group, criterion_main};
use futures::executor::block_on;
use futures::future::try_join_all;
use quorate_object_store::Bucket;

fn in_memory(c: &mut Criterion) {
    let bucket = block_on(Bucket::from_url("memory://")).unwrap();

    let election = bucket.election("billing");
    c.bench_function("object store/campaign and unlock", |b| {
        b.iter(|| block_on(async { election.campaign().await?.unlock().await }).unwrap());
    });

    let log = block_on(bucket.log("orders", quorate_object_store::Generation(1))).unwrap();
    c.bench_function("object store/append 1,000 records of 128 B, and collect them", |b| {
        b.iter(|| {
            let indexes = block_on(try_join_all((0..1000).map(|_| log.append([0; 128])))).unwrap();
            block_on(log.truncate_prefix(indexes[999])).unwrap();
        });
    });
}

criterion_group!(benches, in_memory);
criterion_main!(benches);
