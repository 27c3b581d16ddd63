//! Cases with peers that do not keep the protocol.

use std::pin::pin;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::future::{Either, join, select};
use futures::{AsyncReadExt as _, AsyncWriteExt as _};
use quorate_core::{NodeId, Runtime, SplitMix64, Timer as _};
use quorate_transport::rpc::RequestError::{NotSent, Unknown};
use quorate_transport::rpc::{Cause, Request, Server};
use quorate_transport::{Frame, Hello};

use super::cases::answers;
use super::{PATIENCE, Place, echo, simulate};

/// Returns the hello of `node`, followed by `frames`.
fn stream(node: u64, frames: impl IntoIterator<Item = Frame>) -> BytesMut {
    let hello = Hello { node: NodeId(node), cluster: 0, epoch: 0, max_frame_bytes: 8 << 20 };
    let mut hello = hello.encode().to_vec();
    hello[36] = 100; // `max_requests`
    let mut bytes = BytesMut::new();
    [Frame::Hello(hello.into())].into_iter().chain(frames).for_each(|it| it.encode(&mut bytes));
    bytes
}

async fn send<R: Runtime>(place: &Place<R>, server: &Server, bytes: &[u8]) -> R::Stream {
    let mut stream =
        place.runtime.connect(&server.address().to_string()).await.expect("it listens");
    // The server may close the connection before the last byte.
    _ = stream.write_all(bytes).await;
    stream
}

/// With TLS, each of these is plain text on its port.
pub(super) async fn invalid_bytes_close_only_their_connection<R: Runtime>(place: Place<R>) {
    let server = place.with(|it| it.max_body_bytes = 100).server(echo);
    let client = place.client(server.address());
    answers(&client).await;
    let request = |body: Vec<u8>| Frame::Request { id: 1, budget_ms: 0, body: body.into() };
    let mut random = SplitMix64::new(1);
    let mut flipped = stream(u64::MAX, [request(vec![7])]);
    flipped[100] ^= 1;
    let invalid = [
        (0..1000).map(|_| random.next_u64().to_le_bytes()[0]).collect(),
        BytesMut::from("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"),
        flipped,
        stream(u64::MAX, []).into_iter().chain([255; 8]).collect(),
        stream(u64::MAX, [request(vec![7; 101])]),
        stream(1, []),                               // a node of `Tcp`
        stream(1, [request(vec![7])]).split_off(76), // no hello
    ];
    for (count, bytes) in (1..).zip(invalid) {
        _ = send(&place, &server, &bytes).await.read_to_end(&mut Vec::new()).await;
        let closed = || server.stats().bad_frames + server.stats().refused;
        place.eventually("the connection is counted", || closed() == count).await;
    }
    answers(&client).await;
    assert_eq!((server.stats().responses, client.stats().connections), (2, 1));
}

pub(super) async fn silent_connections_are_limited_and_closed<R: Runtime>(place: Place<R>) {
    let limited = place.with(|it| (it.max_connections, it.handshake_timeout) = (5, PATIENCE));
    let server = limited.server(echo);
    let mut silent = Vec::new();
    for _ in 0..50 {
        silent.push(send(&place, &server, &[]).await);
    }
    place.eventually("the surplus is refused", || server.stats().refused == 45).await;

    let server = place.with(|it| it.handshake_timeout = Duration::from_millis(20)).server(echo);
    _ = send(&place, &server, &[]).await.read_to_end(&mut Vec::new()).await;
    place.eventually("the connection is counted", || server.stats().refused == 1).await;
}

pub(super) async fn a_call_to_a_silent_peer_is_not_sent<R: Runtime>(place: Place<R>) {
    let (_listener, address) = place.runtime.listen(([127, 0, 0, 1], 0).into()).expect("a port");
    let client = place.with(|it| it.handshake_timeout = PATIENCE).client(address);
    let outcome = client.call("tea", Duration::from_millis(20)).await;
    assert!(matches!(outcome, Err(NotSent(Cause::Deadline))), "{outcome:?}");

    let client = place.with(|it| it.handshake_timeout = Duration::from_millis(20)).client(address);
    let outcome = client.call("tea", Duration::MAX).await;
    assert!(matches!(outcome, Err(NotSent(Cause::Unreachable(_)))), "{outcome:?}");
}

#[test]
fn calls_to_a_server_that_reads_nothing_and_trickles_end_at_their_deadline() {
    simulate(async |place| {
        let (listener, address) = place.runtime.listen(([127, 0, 0, 1], 0).into()).expect("a port");
        let inner = place.clone();
        place.runtime.spawn(async move {
            let (mut socket, _) = inner.runtime.accept(&listener).await.expect("the client dials");
            let bytes =
                stream(u64::MAX, [Frame::Response { id: 1, status: 0, body: "late".into() }]);
            _ = socket.write_all(&bytes[..76]).await;
            for byte in &bytes[76..] {
                inner.sleep(1000).await;
                _ = socket.write_all(&[*byte]).await;
            }
        });
        let client = place.client(address);
        let within = Duration::from_secs(10);
        let until = place.runtime.now() + within;
        let outcomes =
            join(client.call(vec![7; 1 << 20], within), client.call("tea", within)).await;
        let is_right =
            matches!(outcomes, (Err(Unknown(Cause::Deadline)), Err(NotSent(Cause::Deadline))));
        assert!(is_right, "{outcomes:?}");
        assert_eq!(place.runtime.now(), until);
    });
}

/// The server waits 8 s for the 64 KiB in the socket, and then 25 s. Pings do not extend that.
#[test]
fn a_client_that_reads_nothing_is_served_no_further_and_then_disconnected() {
    for (requests, sends_pings) in [(1000, false), (20, true)] {
        simulate(async |place| {
            let large = Bytes::from(vec![7; 100_000]);
            let server = place.server(move |request: Request| {
                std::future::ready(if request.body == "tea" { request.body } else { large.clone() })
            });
            let batch = Frame::Batch((1..=requests).map(|id| (id, 0, Bytes::new())).collect());
            let mut socket = send(&place, &server, &stream(u64::MAX, [batch])).await;
            place.sleep(1000).await;
            assert!((1..10).contains(&server.stats().responses), "{:?}", server.stats());
            answers(&place.client(server.address())).await;
            for _ in 0..34 {
                place.sleep(1000).await;
                if sends_pings {
                    _ = socket.write_all(&stream(u64::MAX, [Frame::Ping { id: 0 }])[76..]).await;
                }
            }
            _ = socket.take(1_500_000).read_to_end(&mut Vec::new()).await;
            assert!(server.stats().responses < 10, "{:?}", server.stats());
        });
    }
}

/// Returns a server that answers `tea` at once, and other requests after a second with 1 MiB.
fn slow_and_large<R: Runtime>(place: &Place<R>) -> Server {
    let large = Bytes::from(vec![7; 1 << 20]);
    let inner = place.clone();
    place.server(move |request: Request| {
        let place = inner.clone();
        let large = large.clone();
        async move {
            if request.body == "tea" {
                return request.body;
            }
            place.sleep(1000).await;
            large
        }
    })
}

/// All requests start before the first response exists.
#[test]
fn running_requests_of_a_client_that_reads_nothing_make_only_a_few_mib_of_responses() {
    simulate(async |place| {
        let server = slow_and_large(&place);
        let batch = Frame::Batch((1..=500).map(|id| (id, 0, Bytes::new())).collect());
        let mut socket = send(&place, &server, &stream(u64::MAX, [batch])).await;
        for seconds in 1..=30 {
            place.sleep(1000).await;
            _ = socket.write_all(&stream(u64::MAX, [Frame::Ping { id: 0 }])[76..]).await;
            assert!(server.stats().responses <= 10 + 1, "{:?}", server.stats());
            if seconds == 5 {
                answers(&place.client(server.address())).await;
                assert!(server.stats().open >= 490, "{:?}", server.stats());
            }
        }
        // The connection is still open, but its requests hold no locks and no places.
        assert_eq!(server.stats().open, 0);
    });
}

/// Simulated sockets are too slow for this many bytes.
#[tokio::test]
async fn a_client_that_reads_gets_all_of_many_large_responses() {
    let place = Place::new(quorate_transport::Tokio);
    let server = slow_and_large(&place);
    let client = place.client(server.address());
    let calls = (0..20).map(|_| client.call("large", PATIENCE));
    for outcome in futures::future::join_all(calls).await {
        assert_eq!(outcome.map(|it| it.body.len()).expect("it is only deferred"), 1 << 20);
    }
}

#[test]
fn a_server_whose_answers_wait_reads_only_a_few_further_requests() {
    simulate(async |place| {
        let server = place.server(async |_| vec![7; 1 << 20]);
        let request = |id| Frame::Request { id, budget_ms: 0, body: vec![7; 10_000].into() };
        let bytes = stream(u64::MAX, (1..=100).map(request));
        let written = write_until_blocked(&place, &server, &bytes, 1000).await;
        // The socket holds 64 KiB, and the server 256 KiB.
        assert!((200_000..400_000).contains(&written), "{written} bytes");
    });
}

#[test]
fn a_server_whose_answers_are_stuck_reads_no_more_than_it_has_announced() {
    for (max_requests, max_bytes) in [(50, 64 << 20), (1024, 500_000)] {
        simulate(async |place| {
            let limited = place.with(|it| {
                it.max_requests = max_requests;
                it.max_request_bytes = max_bytes;
            });
            let server = limited.server(async |_| vec![7; 1 << 20]);
            let request = |id| Frame::Request { id, budget_ms: 0, body: vec![7; 10_000].into() };
            let bytes = stream(u64::MAX, (1..=100).map(request));

            let written = write_until_blocked(&place, &server, &bytes, 10_000).await;
            assert!((500_000..700_000).contains(&written), "{written} bytes");
        });
    }
}

/// Returns how many of `bytes` a new connection takes before a write waits for `millis`.
async fn write_until_blocked<R: Runtime>(
    place: &Place<R>,
    server: &Server,
    bytes: &[u8],
    millis: u64,
) -> usize {
    let mut socket = send(place, server, &[]).await;
    let mut written = 0;
    while written < bytes.len()
        && let Either::Left((count, _)) =
            select(socket.write(&bytes[written..]), pin!(place.sleep(millis))).await
    {
        written += count.expect("the connection is open");
    }
    written
}

#[test]
fn a_client_does_not_call_a_node_of_tcp() {
    use quorate_transport::tcp::{Config, Tcp};

    simulate(async |place| {
        let config = Config::new(NodeId(2), ([127, 0, 0, 1], 0).into(), [].into(), 1);
        let node = Tcp::start(place.runtime.clone(), config).expect("there are free ports");
        let outcome = place.client(node.local_address()).call("tea", PATIENCE).await;
        assert!(matches!(outcome, Err(NotSent(Cause::Unreachable(_)))), "{outcome:?}");
        place.eventually("the node counts it", || node.stats().refused == 1).await;
    });
}

#[test]
fn a_goaway_that_arrives_with_the_hello_gets_no_request() {
    let place = Place::new(quorate_transport::Tokio);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("there is room for a runtime").block_on(async {
        let (listener, address) = place.runtime.listen(([127, 0, 0, 1], 0).into()).expect("a port");
        let client = place.client(address);
        let serve = async {
            let (mut socket, _) = place.runtime.accept(&listener).await.expect("the client dials");
            drop(listener);
            let goaway = Frame::Goaway { reason: 2, epoch: 0, text: String::new() };
            socket.write_all(&stream(u64::MAX, [goaway])).await.expect("the client waits");
            socket.read_to_end(&mut Vec::new()).await.expect("the client leaves")
        };
        let (outcome, received) = join(client.call("tea", PATIENCE), serve).await;
        assert!(matches!(outcome, Err(NotSent(Cause::Unreachable(_)))), "{outcome:?}");
        assert_eq!(received, 76, "only the hello was sent");
    });
}
