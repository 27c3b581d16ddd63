//! Counts the memory of connections. Clients and servers run on the thread of the test.

use std::time::Duration;

use allocation_counter::measure;
use bytes::BytesMut;
use futures::future::join_all;
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use quorate_core::{NodeId, Runtime as _, Timer as _};
use quorate_sim::{Knobs, Network, VirtualRuntime, VirtualTime};
use quorate_transport::rpc::{Client, Config, Request, Server};
use quorate_transport::{Frame, Hello, Tokio};

const PATIENCE: Duration = Duration::from_secs(20);

/// Returns a server that has answered one call, so that the buffer of the thread exists.
fn start() -> (VirtualTime, VirtualRuntime, Server) {
    let time = VirtualTime::new();
    let runtime = Network::new(&time, 1, 7, &Knobs::calm()).runtime(NodeId(1));
    let service = async |request: Request| request.body;
    let server = Server::start(runtime.clone(), ([0, 0, 0, 0], 0).into(), service);
    let server = server.expect("there are free ports");
    let client = Client::new(runtime.clone(), server.address());
    time.run(client.call("tea", PATIENCE)).expect("the server runs");
    (time, runtime, server)
}

/// Simulated sockets would add their own buffers, so this test uses real ones.
#[test]
fn both_ends_of_an_idle_connection_together_take_at_most_16_kib() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("the system has room for a runtime");
    let _guard = runtime.enter();
    let service = async |request: Request| request.body;
    let mut config = Config::default();
    config.ping_interval = Duration::from_millis(400);
    let server = Server::with_config(Tokio, ([127, 0, 0, 1], 0).into(), service, config.clone());
    let server = server.expect("a port is free");
    let client = || Client::with_config(Tokio, server.address(), config.clone());
    let mut clients = vec![client()];
    runtime.block_on(clients[0].call("tea", PATIENCE)).expect("the server runs");
    for body_bytes in [64, 100_000] {
        let used = measure(|| {
            let new: Vec<_> = (0..20).map(|_| client()).collect();
            let calls = new.iter().map(|client| client.call(vec![7; body_bytes], PATIENCE));
            assert!(runtime.block_on(join_all(calls)).iter().all(Result::is_ok));
            clients.extend(new);
            runtime.block_on(Tokio.sleep_until(Tokio.now() + 2 * config.ping_interval));
        });
        let each = used.bytes_current / 20;
        println!("after a call of {body_bytes} bytes: {each} bytes");
        assert!(each <= 16 << 10, "after a call of {body_bytes} bytes: {each} bytes");
    }
}

#[test]
fn a_length_reserves_no_memory_before_its_bytes_arrive() {
    let (time, runtime, server) = start();
    for length in [8 << 20, u32::MAX] {
        let mut bytes = hello();
        bytes.extend(length.to_le_bytes().into_iter().chain([0; 100]));
        let used = measure(|| {
            let mut socket =
                time.run(runtime.connect(&server.address().to_string())).expect("it listens");
            time.run(socket.write_all(&bytes)).expect("the connection is open");
            time.advance(Duration::from_secs(1));
        });
        assert!(used.bytes_max < 16 << 10, "{length}: {used:?}");
    }
}

/// The server allows one request, which never ends, so all other calls expire in the queue.
#[test]
fn ended_calls_leave_nothing_in_the_queue() {
    let (time, runtime, _) = start();
    let mut config = Config::default();
    config.max_requests = 1;
    let service = |_| std::future::pending::<&str>();
    let server = Server::with_config(runtime.clone(), ([0, 0, 0, 0], 0).into(), service, config);
    let server = server.expect("there are free ports");
    let client = Client::new(runtime.clone(), server.address());
    for _ in 0..2 {
        let client = client.clone();
        runtime.spawn(async move { _ = client.call("waits", Duration::MAX).await });
    }
    time.advance(Duration::from_secs(1));
    let used = measure(|| {
        for _ in 0..10_000 {
            assert!(time.run(client.call("tea", Duration::from_millis(2))).is_err());
        }
    });
    assert!(used.bytes_current < 8 << 10, "{used:?}");
}

#[test]
fn a_small_request_does_not_keep_the_memory_of_a_large_one() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("the system has room for a runtime");
    let _guard = runtime.enter();
    let service = async |request: Request| {
        if request.body == "waits" {
            std::future::pending::<()>().await;
        }
        request.body.len().to_string()
    };
    let server = Server::start(Tokio, ([127, 0, 0, 1], 0).into(), service).expect("a port is free");
    let client = Client::new(Tokio, server.address());
    runtime.block_on(client.call("tea", PATIENCE)).expect("the server runs");
    let used = measure(|| {
        for _ in 0..10 {
            let [large, small] = [vec![7; 1 << 20], b"waits".to_vec()].map(|body| {
                let client = client.clone();
                runtime.spawn(async move { client.call(body, PATIENCE).await })
            });
            drop(small);
            assert!(runtime.block_on(large).is_ok_and(|outcome| outcome.is_ok()));
        }
    });
    assert!(used.bytes_current < 4 << 20, "{used:?}");
}

#[test]
fn a_server_frees_the_memory_of_a_burst() {
    let (time, runtime, _) = start();
    let clock = runtime.clone();
    let service = move |_| {
        let clock = clock.clone();
        async move {
            clock.sleep_until(clock.now() + Duration::from_secs(1)).await;
            ""
        }
    };
    let server = Server::start(runtime.clone(), ([0, 0, 0, 0], 0).into(), service);
    let server = server.expect("there are free ports");
    let used = measure(|| {
        let mut socket =
            time.run(runtime.connect(&server.address().to_string())).expect("it listens");
        let mut bytes = hello();
        Frame::Batch((1..=1000).map(|id| (id, 5000, "".into())).collect()).encode(&mut bytes);
        time.run(socket.write_all(&bytes)).expect("the connection is open");
        time.run(socket.read_exact(&mut vec![0; 76 + 26 * 1000])).expect("all are answered");
        runtime.spawn(async move { _ = socket.read_to_end(&mut Vec::new()).await });
        time.advance(Duration::from_secs(6));
    });
    assert!(used.bytes_current < 16 << 10, "{used:?}");
}

fn hello() -> BytesMut {
    let hello = Hello { node: NodeId(u64::MAX), cluster: 0, epoch: 0, max_frame_bytes: 1 << 20 };
    let mut bytes = BytesMut::new();
    Frame::Hello(hello.encode()).encode(&mut bytes);
    bytes
}
