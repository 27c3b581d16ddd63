//! The cost of keys and locks in a cluster of one member, with its log on the disk of the build
//! directory. `node.rs` measures replication, and `million_keys.rs` a large store.

mod settings;

use criterion::{Criterion, criterion_group, criterion_main};
use quorate::coordination::ConsistentCore;
use quorate::{Config, NodeId};
use tokio::runtime::Runtime;

fn member(c: &mut Criterion) {
    let runtime = Runtime::new().unwrap();
    // Temporary files of the system may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let config = Config::new(NodeId(1), directory.path(), [(NodeId(1), "127.0.0.1:0")]);
    let core = runtime.block_on(ConsistentCore::start(config)).unwrap();
    runtime.block_on(core.put("key", VALUE)).unwrap();

    let mut group = c.benchmark_group("coordination");
    group.bench_function("put", |b| b.iter(|| runtime.block_on(core.put("key", VALUE)).unwrap()));
    group.bench_function("get", |b| b.iter(|| runtime.block_on(core.get("key")).unwrap().unwrap()));
    group.bench_function("lock and unlock", |b| {
        b.iter(|| {
            let lock = runtime.block_on(core.lock("lock")).unwrap();
            runtime.block_on(lock.unlock()).unwrap();
        });
    });
    group.finish();
    runtime.block_on(core.stop());
}

const VALUE: [u8; 100] = [b'x'; 100];

criterion_group!(name = benches; config = settings::short(); targets = member);
criterion_main!(benches);
