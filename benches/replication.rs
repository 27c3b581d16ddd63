//! Values of 256 bytes on three hosted replicas, over TCP and on the disk of the build directory.

mod settings;

use std::net::TcpListener;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use futures::executor::block_on;
use futures::future::try_join_all;
use quorate::NodeId;
use quorate::host::Config;
use quorate::replication::{Replica, Store};
use quorate_replication::{Bytes, Copies};
use tempfile::TempDir;

fn appends(c: &mut Criterion) {
    let (_directory, configs) = three_nodes();
    let replicas = block_on(try_join_all(configs.map(Replica::start))).unwrap();
    let data = Bytes::from(vec![7; 256]);

    let mut group = c.benchmark_group("replication/append");
    for copies in [Copies::All, Copies::Number(2), Copies::One] {
        for writers in [1, 64] {
            group.throughput(Throughput::Elements(writers));
            group.bench_function(BenchmarkId::new(format!("copies={copies}"), writers), |b| {
                let append = |_| replicas[0].append(data.clone(), copies);
                b.iter(|| block_on(try_join_all((0..writers).map(append))).unwrap());
            });
        }
    }
    group.finish();
}

fn leaderless(c: &mut Criterion) {
    let (_directory, configs) = three_nodes();
    let stores = block_on(try_join_all(configs.map(Store::start))).unwrap();
    block_on(try_join_all(stores.iter().map(Store::ready))).unwrap();
    let put = |key: u64, copies| stores[0].put(key.to_be_bytes(), [7; 256], copies);
    let get = |key: u64, copies| stores[0].get(key.to_be_bytes(), copies);
    block_on(try_join_all((0..64).map(|key| put(key, Copies::All)))).unwrap();

    let mut group = c.benchmark_group("replication/leaderless");
    for copies in [Copies::Quorum, Copies::One] {
        for clients in [1, 64] {
            group.throughput(Throughput::Elements(clients));
            group.bench_function(BenchmarkId::new(format!("put/copies={copies}"), clients), |b| {
                b.iter(|| block_on(try_join_all((0..clients).map(|it| put(it, copies)))).unwrap());
            });
            group.bench_function(BenchmarkId::new(format!("get/copies={copies}"), clients), |b| {
                b.iter(|| block_on(try_join_all((0..clients).map(|it| get(it, copies)))).unwrap());
            });
        }
    }
    group.finish();
}

fn three_nodes() -> (TempDir, [Config; 3]) {
    // Temporary files of the system may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let listeners = [1, 2, 3].map(|id| (NodeId(id), TcpListener::bind("127.0.0.1:0").unwrap()));
    let peers = listeners.map(|(id, listener)| (id, listener.local_addr().unwrap()));
    let configs =
        peers.map(|(id, _)| Config::new(id, directory.path().join(id.to_string()), peers));
    (directory, configs)
}

criterion_group!(name = benches; config = settings::short(); targets = appends, leaderless);
criterion_main!(benches);
