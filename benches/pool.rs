//! One call over loopback, through a pool with its placement, breaker and retries.

mod settings;

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};

use criterion::{Criterion, criterion_group, criterion_main};
use quorate_membership::{Cluster, Config, NodeId};
use quorate_pool::{Call, Pool};
use quorate_transport::Tokio;
use quorate_transport::rpc::{self, Request, Server};

fn calls(c: &mut Criterion) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _context = runtime.enter();
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let echo = |request: Request| async { request.body };
    let server = Server::with_config(Tokio, any_port, echo, rpc::Config::default()).unwrap();
    let socket = UdpSocket::bind(any_port).unwrap();
    let mut config = Config::new(NodeId(1), socket.local_addr().unwrap());
    config.metadata = server.address().to_string().into();
    let cluster = Cluster::join("bench", config, socket, &[], |_| {}).unwrap();
    let pool = Pool::with_config(Tokio, cluster.changes(), Default::default()).unwrap();
    c.bench_function("pool/by the balancer", |b| {
        b.iter(|| runtime.block_on(pool.call(Call::new("get"))).unwrap());
    });
    c.bench_function("pool/by key", |b| {
        b.iter(|| runtime.block_on(pool.call(Call::new("get").key("cart:7"))).unwrap());
    });
}

criterion_group!(name = benches; config = settings::short(); targets = calls);
criterion_main!(benches);
