//! Sends any bytes to a client and to a server, in virtual time. Most of them get a valid length
//! and checksum, so that they reach the code after the decoder.
//!
//! Each call must end by its deadline. The server must keep its limit, free all requests, and
//! answer another client afterwards.

#![no_main]

use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use futures::future::{join, join_all};
use futures::{AsyncWrite, AsyncWriteExt as _};
use libfuzzer_sys::fuzz_target;
use quorate_core::{NodeId, Runtime as _, Timer as _};
use quorate_sim::{Knobs, Network, VirtualRuntime, VirtualTime};
use quorate_transport::Hello;
use quorate_transport::rpc::{Client, Config, Request, Server};

/// The kind, the flags, the budget, the id, the pause before the frame in ms, and the body.
type Piece<'a> = (u8, bool, u8, u8, u8, &'a [u8]);

fuzz_target!(|input: (bool, [u8; 3], Vec<Piece<'_>>)| {
    let (is_for_server, limits, pieces) = input;
    let time = VirtualTime::new();
    let runtime = Network::new(&time, 1, 0, &Knobs::calm()).runtime(NodeId(1));
    if is_for_server {
        time.run(feed_server(&runtime, limits, &pieces));
    } else {
        time.run(feed_client(&runtime, limits, &pieces));
    }
    runtime.crash();
});

async fn feed_server(runtime: &VirtualRuntime, limits: [u8; 3], pieces: &[Piece<'_>]) {
    let mut config = Config::default();
    config.max_requests = 3;
    config.max_body_bytes = 100;
    let clock = runtime.clone();
    let service = move |request: Request| {
        assert!(request.context.until.is_none_or(|until| clock.now() < until));
        let clock = clock.clone();
        async move {
            sleep(&clock, request.body.first().copied().unwrap_or(0)).await;
            request.body
        }
    };
    let server = Server::with_config(runtime.clone(), ([0; 4], 0).into(), service, config).unwrap();
    let mut socket = runtime.connect(&server.address().to_string()).await.unwrap();
    send(runtime, &mut socket, limits, pieces).await;
    sleep(runtime, 5).await;
    assert!(server.stats().open <= 3);
    drop(socket);
    sleep(runtime, 20).await;
    assert_eq!(server.stats().open, 0);
    let client = Client::new(runtime.clone(), server.address());
    assert_eq!(client.call("tea", Duration::from_secs(1)).await.unwrap().body, "tea");
}

async fn feed_client(runtime: &VirtualRuntime, limits: [u8; 3], pieces: &[Piece<'_>]) {
    let (listener, address) = runtime.listen(([0; 4], 0).into()).unwrap();
    let client = Client::new(runtime.clone(), address);
    let call = async |number: u8| {
        sleep(runtime, 10 * number).await;
        let within = Duration::from_millis(50 * u64::from(number + 1));
        let until = runtime.now() + within;
        _ = client.call(vec![7; number.into()], within).await;
        assert!(runtime.now() <= until);
    };
    let serve = async {
        let (mut socket, _) = runtime.accept(&listener).await.unwrap();
        send(runtime, &mut socket, limits, pieces).await;
        socket
    };
    join(join_all((0..6).map(call)), serve).await;
    let stats = client.stats();
    assert_eq!(stats.responses + stats.not_sent + stats.rejected + stats.unknown, 6);
    assert_eq!(stats.open, 0);
}

/// Sends a hello with these limits, and then the pieces. Kind 0 means bytes without a frame.
async fn send(
    runtime: &VirtualRuntime,
    socket: &mut (impl AsyncWrite + Unpin),
    limits: [u8; 3],
    pieces: &[Piece<'_>],
) {
    let max_frame_bytes = u32::from(limits[0]) << 10;
    let hello = Hello { node: NodeId(u64::MAX), cluster: 0, epoch: 0, max_frame_bytes };
    let mut hello = hello.encode().to_vec();
    hello[36] = limits[1];
    hello[40] = limits[2];
    for (kind, is_traced, budget, id, pause, body) in
        [(1, false, 0, 0, 0, &*hello)].iter().chain(pieces)
    {
        let mut frame = BytesMut::new();
        if kind % 12 != 0 {
            frame.put_u64_le(16 + body.len() as u64);
            frame.put_slice(&[1, kind % 12, u8::from(*is_traced), 0]);
            frame.put_u32_le((*budget).into());
            frame.put_u64_le((id % 8).into());
            let crc = crc32fast::hash(&[&frame[..4], &frame[8..], body].concat());
            frame[4..8].copy_from_slice(&crc.to_le_bytes());
        }
        frame.put_slice(body);
        sleep(runtime, pause % 32).await;
        _ = socket.write_all(&frame).await;
    }
}

async fn sleep(runtime: &VirtualRuntime, millis: u8) {
    runtime.sleep_until(runtime.now() + Duration::from_millis(millis.into())).await;
}
