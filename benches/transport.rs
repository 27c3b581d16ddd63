//! The cost of frames, and of calls over TCP on the loopback interface. For a frame, checksums take
//! most of the time, followed by the copy to or from the buffer of the connection.

mod settings;

use std::hint::black_box;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use futures::future::join_all;
use quorate_transport::rpc::{Client, Request, Server};
use quorate_transport::{Decoder, Frame, Tokio};

fn frame(c: &mut Criterion) {
    let mut group = c.benchmark_group("transport/frame");
    for body_bytes in [64, 4 << 10, 64 << 10] {
        let frame = Frame::Message(Bytes::from(vec![7; body_bytes]));
        group.throughput(Throughput::Bytes(body_bytes as u64));

        let mut out = BytesMut::new();
        group.bench_function(BenchmarkId::new("encode", body_bytes), |b| {
            b.iter(|| {
                out.clear();
                black_box(&frame).encode(&mut out);
            });
        });

        let mut decoder = Decoder::new(1 << 20);
        out.clear();
        frame.encode(&mut out);
        group.bench_function(BenchmarkId::new("decode", body_bytes), |b| {
            b.iter(|| {
                decoder.buffer().extend_from_slice(black_box(&out));
                decoder.next_frame().unwrap().unwrap()
            });
        });
    }
    group.finish();
}

fn call(c: &mut Criterion) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let _context = runtime.enter();
    let echo = |request: Request| async move { request.body };
    let server = Server::start(Tokio, "127.0.0.1:0".parse().unwrap(), echo).unwrap();
    let client = Client::new(Tokio, server.address());
    let body = Bytes::from(vec![7; 64]);
    let call = async || client.call(body.clone(), Duration::from_secs(10)).await.unwrap();

    let mut group = c.benchmark_group("transport/call of 64 B");
    for callers in [1, 16] {
        group.throughput(Throughput::Elements(callers));
        group.bench_function(BenchmarkId::from_parameter(callers), |b| {
            b.iter(|| runtime.block_on(join_all((0..callers).map(|_| call()))));
        });
    }
    group.finish();
}

criterion_group!(name = benches; config = settings::short(); targets = frame, call);
criterion_main!(benches);
