//! The time to make entries of Raft durable, on the disk of the build directory. A sync takes most
//! of it, so a batch of 64 entries costs little more than one.

mod settings;

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use futures::executor::block_on;
use quorate_consensus::raft::{Config, Raft};
use quorate_consensus::{Membership, NodeId};
use quorate_core::{Instant, Output, Protocol as _, Storage as _};
use quorate_raft_store::RaftStore;

fn commit(c: &mut Criterion) {
    // Temporary files of the system may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let (store, _) = RaftStore::open(directory.path(), quorate_wal::Config::default()).unwrap();
    let id = NodeId(1);
    let mut raft = Raft::new(Config::new(id), Membership::of([id]), 1, Instant::default()).unwrap();

    // The only voter elects itself.
    let now = raft.poll_timeout().unwrap_or_default();
    raft.handle_timeout(now);
    persist_all(&mut raft, &store, now);

    let payload = Bytes::from(vec![7; 128]);
    let mut group = c.benchmark_group("raft_store/durable 128 B");
    for entries in [1, 64] {
        group.throughput(Throughput::Elements(entries));
        group.bench_function(BenchmarkId::from_parameter(entries), |b| {
            b.iter(|| {
                let committed = raft.status().commit_index;
                for _ in 0..entries {
                    raft.propose(now, payload.clone()).unwrap();
                }
                persist_all(&mut raft, &store, now);
                assert_eq!(raft.status().commit_index.0, committed.0 + entries);
            });
        });
    }
    group.finish();
}

/// Appends and syncs the records of `raft` until it has no more.
fn persist_all(raft: &mut Raft, store: &RaftStore, now: Instant) {
    loop {
        let mut has_appended = false;
        while let Some(output) = raft.poll_output() {
            if let Output::Persist { write, record } = output {
                store.append(write, record).unwrap();
                has_appended = true;
            }
        }
        if !has_appended {
            return;
        }
        raft.handle_persisted(now, block_on(store.sync()).unwrap());
    }
}

criterion_group!(name = benches; config = settings::short(); targets = commit);
criterion_main!(benches);
