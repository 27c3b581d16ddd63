//! Durable replicated writes and linearizable reads. Three nodes run in this process, with TCP on
//! the loopback interface and logs on the disk of the build directory.

mod settings;

use std::net::TcpListener;
use std::path::Path;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use futures::future::join_all;
use quorate::{Config, Node, NodeId, StateMachine};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;

/// The number of bytes in all commands.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Total(usize);

impl StateMachine for Total {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, text: String) {
        self.0 += text.len();
    }
}

fn cluster(c: &mut Criterion) {
    let runtime = Runtime::new().unwrap();
    // Temporary files of the system may be in memory.
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let nodes = runtime.block_on(start(directory.path()));
    let leader = runtime.block_on(leader(&nodes));
    let command = "x".repeat(128);

    let mut group = c.benchmark_group("node/3 nodes over TCP");
    for callers in [1, 64] {
        group.throughput(Throughput::Elements(callers));
        group.bench_function(BenchmarkId::new("durable write of 128 B", callers), |b| {
            let write = async || leader.write(command.clone()).await.unwrap();
            b.iter(|| runtime.block_on(join_all((0..callers).map(|_| write()))));
        });
        group.bench_function(BenchmarkId::new("linearizable read", callers), |b| {
            let read = async || leader.read(|total| total.0).await.unwrap();
            b.iter(|| runtime.block_on(join_all((0..callers).map(|_| read()))));
        });
    }
    group.finish();
    runtime.block_on(join_all(nodes.iter().map(Node::stop)));
}

async fn start(directory: &Path) -> Vec<Node<Total>> {
    // The listeners find three different free ports, and release them for the nodes.
    let listeners = [1, 2, 3].map(|id| (NodeId(id), TcpListener::bind("127.0.0.1:0").unwrap()));
    let peers = listeners.map(|(id, listener)| (id, listener.local_addr().unwrap().to_string()));
    let mut nodes = Vec::new();
    for (id, _) in &peers {
        let config = Config::new(*id, directory.join(id.to_string()), peers.clone());
        nodes.push(Node::start(config).await.unwrap());
    }
    nodes
}

async fn leader(nodes: &[Node<Total>]) -> &Node<Total> {
    // A write waits for the first election.
    nodes[0].write(String::new()).await.unwrap();
    let id = nodes[0].status().await.unwrap().raft.leader.unwrap();
    &nodes[usize::try_from(id.0 - 1).unwrap()]
}

criterion_group!(name = benches; config = settings::short(); targets = cluster);
criterion_main!(benches);
