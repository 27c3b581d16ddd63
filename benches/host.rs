//! Requests to a hosted core, on the disk of the build directory. A read costs two changes of the
//! thread. A write also costs a sync, which concurrent writes share.

mod settings;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use futures::executor::block_on;
use futures::future::try_join_all;
use quorate::NodeId;
use quorate::crdt::Replicated;
use quorate::host::Config;
use quorate_crdt::OrSet;

fn named_set(c: &mut Criterion) {
    // Temporary files of the system may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
    let set = block_on(Replicated::start(config)).unwrap().value::<OrSet<u64>>("set");
    let filled = set.write(|set| {
        for element in 0..10_000 {
            set.add(element);
        }
    });
    block_on(filled).unwrap();
    c.bench_function("host/read", |b| b.iter(|| block_on(set.read(OrSet::len)).unwrap()));

    let mut group = c.benchmark_group("host/durable add to a set of 10,000");
    for writers in [1, 64] {
        group.throughput(Throughput::Elements(writers));
        group.bench_function(BenchmarkId::from_parameter(writers), |b| {
            let add = |element| set.write(move |set| set.add(element));
            b.iter(|| block_on(try_join_all((0..writers).map(add))).unwrap());
        });
    }
    group.finish();
}

criterion_group!(name = benches; config = settings::short(); targets = named_set);
criterion_main!(benches);
