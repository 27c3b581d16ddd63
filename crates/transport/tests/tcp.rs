//! TCP transports and invalid peers, on loopback sockets.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::{NodeId, Transport as _};
use quorate_harness::Ports;
use quorate_transport::tcp::{Config, Tcp, tcp};
use quorate_transport::{Frame, Hello};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

type AnyError = Box<dyn std::error::Error>;

/// A node that runs until it is dropped.
struct Node {
    tcp: Tcp,
    task: JoinHandle<()>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Node {
    fn start(
        id: u64,
        addresses: &BTreeMap<NodeId, SocketAddr>,
        epoch: u64,
    ) -> Result<Self, AnyError> {
        Self::start_with(id, addresses, epoch, |_| {})
    }

    fn start_with(
        id: u64,
        addresses: &BTreeMap<NodeId, SocketAddr>,
        epoch: u64,
        change: impl FnOnce(&mut Config),
    ) -> Result<Self, AnyError> {
        let listen = addresses[&NodeId(id)];
        let mut config = Config::new(NodeId(id), listen, addresses.clone(), epoch);
        change(&mut config);
        let (tcp, running) = tcp(config)?;
        Ok(Self { tcp, task: tokio::spawn(running) })
    }

    /// Stops the node, and closes its sockets.
    async fn stop(mut self) {
        self.task.abort();
        _ = (&mut self.task).await;
    }

    async fn receive(&self) -> Result<(NodeId, Bytes), AnyError> {
        Ok(timeout(PATIENCE, self.tcp.recv()).await??)
    }

    /// Sends `word` to `to` until it arrives.
    async fn send_until_received(
        &self,
        to: &Self,
        id: u64,
        word: &'static str,
    ) -> Result<(), AnyError> {
        for _ in 0..1000 {
            self.tcp.send(NodeId(id), word.into()).await;
            if let Ok(received) = timeout(Duration::from_millis(20), to.tcp.recv()).await
                && received?.1 == word
            {
                return Ok(());
            }
        }
        Err(format!("{word} was never received").into())
    }
}

/// The time limit for each step. Only failing tests reach it.
const PATIENCE: Duration = Duration::from_secs(20);

/// Reserves a port for each node.
fn addresses(count: usize) -> Result<(BTreeMap<NodeId, SocketAddr>, Ports), AnyError> {
    let ports = Ports::for_test(count);
    let addresses = (1..).map(NodeId).zip(ports.addresses().iter().copied()).collect();
    Ok((addresses, ports))
}

#[tokio::test]
async fn frames_go_both_ways_over_one_socket() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let one = Node::start(1, &addresses, 1)?;
    let two = Node::start(2, &addresses, 1)?;
    for number in 0..100_u8 {
        one.tcp.send(NodeId(2), vec![number; 1000].into()).await;
        two.tcp.send(NodeId(1), vec![number; 10].into()).await;
    }
    for number in 0..100_u8 {
        assert_eq!(two.receive().await?, (NodeId(1), vec![number; 1000].into()));
        assert_eq!(one.receive().await?, (NodeId(2), vec![number; 10].into()));
    }
    assert_eq!((one.tcp.stats().sessions, two.tcp.stats().sessions), (1, 1));
    assert_eq!(two.tcp.stats().dials, 0, "the lower id dials");
    Ok(())
}

#[tokio::test]
async fn connections_are_restored_after_a_restart_of_either_node() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let one = Node::start(1, &addresses, 1)?;
    let two = Node::start(2, &addresses, 1)?;
    one.send_until_received(&two, 2, "hello").await?;
    two.stop().await;
    let two = Node::start(2, &addresses, 2)?;
    one.send_until_received(&two, 2, "again").await?;
    // The same for the node that dials.
    one.stop().await;
    let one = Node::start(1, &addresses, 3)?;
    two.send_until_received(&one, 1, "and again").await
}

#[tokio::test]
async fn the_queue_to_an_absent_peer_is_bounded() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let one = Node::start_with(1, &addresses, 1, |config| config.max_queued_frames = 10)?;
    for _ in 0..100 {
        one.tcp.send(NodeId(2), "hello".into()).await;
    }
    one.tcp.send(NodeId(9), "unknown".into()).await;
    assert_eq!(one.tcp.stats().dropped, 91);
    Ok(())
}

#[tokio::test]
async fn a_peer_can_be_added_later() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let alone = |config: &mut Config| config.peers.clear();
    let one = Node::start_with(1, &addresses, 1, alone)?;
    let two = Node::start_with(2, &addresses, 1, alone)?;
    one.tcp.send(NodeId(2), "unknown".into()).await;
    assert_eq!(one.tcp.stats().dropped, 1);
    one.tcp.set_peer(NodeId(2), addresses[&NodeId(2)]);
    // Node 2 rejects node 1 until it knows it.
    two.tcp.set_peer(NodeId(1), addresses[&NodeId(1)]);
    one.send_until_received(&two, 2, "hello").await?;
    two.send_until_received(&one, 1, "hello").await
}

/// Without the new address, the next attempt to connect would begin after an hour.
#[tokio::test]
async fn a_peer_with_a_new_address_is_dialed_at_once() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let one = Node::start_with(1, &addresses, 1, |config| {
        config.peers.clear();
        (config.min_backoff, config.max_backoff) = (HOUR, HOUR);
    })?;
    one.tcp.set_peer(NodeId(2), "an address without a port");
    one.tcp.send(NodeId(2), "hello".into()).await;
    while one.tcp.stats().dials == 0 {
        sleep(Duration::from_millis(1)).await;
    }
    let two = Node::start(2, &addresses, 1)?;
    let port = addresses[&NodeId(2)].port();
    one.tcp.set_peer(NodeId(2), format!("an address without a port,localhost:{port}"));
    assert_eq!(two.receive().await?.1, "hello");
    // An open connection is kept.
    one.tcp.set_peer(NodeId(2), "another address");
    one.tcp.send(NodeId(2), "still here".into()).await;
    assert_eq!(two.receive().await?.1, "still here");
    assert_eq!(two.tcp.stats().sessions, 1);
    Ok(())
}

#[tokio::test]
async fn an_address_of_another_node_does_not_hide_the_right_one() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(3)?;
    let one = Node::start(1, &addresses, 1)?;
    let two = Node::start(2, &addresses, 1)?;
    let three = Node::start(3, &addresses, 1)?;
    let both = format!("{},{}", addresses[&NodeId(2)], addresses[&NodeId(3)]);
    one.tcp.set_peer(NodeId(2), &both);
    one.tcp.set_peer(NodeId(3), &both);
    one.send_until_received(&two, 2, "hello").await?;
    one.send_until_received(&three, 3, "hello").await
}

const HOUR: Duration = Duration::from_secs(3600);

/// Each connection sends something invalid. The node rejects and counts it, and other connections
/// still work.
#[tokio::test]
async fn invalid_connections_are_rejected_and_counted() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(3)?;
    let two = Node::start(2, &addresses, 1)?;
    let hello =
        |node, cluster| Hello { node: NodeId(node), cluster, epoch: 9, max_frame_bytes: 99 };
    let frame = |hello: Hello| encode(&Frame::Hello(hello.encode()));
    let mut newer = hello(1, 0).encode().to_vec();
    newer[4..6].copy_from_slice(&[7, 9]);
    let mut flipped = frame(hello(1, 0));
    flipped[30] ^= 1;
    let mut version = encode(&Frame::Message("x".into()));
    version[8] = 2;

    let refused = [
        frame(hello(1, 7)),                      // another cluster
        frame(hello(8, 0)),                      // an unknown node
        frame(hello(3, 0)),                      // a node that must be dialed
        encode(&Frame::Hello(newer.into())),     // no common version
        encode(&Frame::Message("early".into())), // no hello first
    ];
    let bad = [
        BytesMut::from(&b"GET / HTTP/1.1\r\n\r\n"[..]), // an invalid length
        flipped,
        version,
    ];
    let refused_count = refused.len() as u64;
    let bad_count = bad.len() as u64;
    for bytes in refused.into_iter().chain(bad) {
        let mut stream = TcpStream::connect(addresses[&NodeId(2)]).await?;
        stream.write_all(&bytes).await?;
        // The node sends its hello, and then closes the connection.
        let mut reply = Vec::new();
        _ = timeout(PATIENCE, stream.read_to_end(&mut reply)).await?;
    }
    let stats = two.tcp.stats();
    assert_eq!((stats.refused, stats.bad_frames, stats.sessions), (refused_count, bad_count, 0));

    let one = Node::start(1, &addresses, 1)?;
    one.send_until_received(&two, 2, "hello").await
}

#[tokio::test]
async fn after_an_invalid_frame_the_peer_can_connect_again() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let two = Node::start(2, &addresses, 1)?;
    let hello = Hello { node: NodeId(1), cluster: 0, epoch: 1, max_frame_bytes: 9999 };
    let mut bytes = encode(&Frame::Hello(hello.encode()));
    Frame::Message("good".into()).encode(&mut bytes);
    let at = bytes.len();
    Frame::Message("bad".into()).encode(&mut bytes);
    bytes[at + 5] ^= 1;
    Frame::Message("late".into()).encode(&mut bytes);
    let mut stream = TcpStream::connect(addresses[&NodeId(2)]).await?;
    stream.write_all(&bytes).await?;
    assert_eq!(two.receive().await?.1, "good");
    let one = Node::start(1, &addresses, 2)?;
    one.send_until_received(&two, 2, "again").await?;
    assert_eq!(two.tcp.stats().bad_frames, 1);
    Ok(())
}

#[tokio::test]
async fn an_older_connection_does_not_replace_a_newer_one() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let two = Node::start(2, &addresses, 1)?;
    let one = Node::start(1, &addresses, 100)?;
    one.send_until_received(&two, 2, "hello").await?;
    let hello = Hello { node: NodeId(1), cluster: 0, epoch: 5, max_frame_bytes: 9999 };
    let mut stream = TcpStream::connect(addresses[&NodeId(2)]).await?;
    stream.write_all(&encode(&Frame::Hello(hello.encode()))).await?;
    let mut reply = Vec::new();
    _ = timeout(PATIENCE, stream.read_to_end(&mut reply)).await?;
    assert_eq!(two.tcp.stats().refused, 1);
    one.send_until_received(&two, 2, "still here").await?;
    assert_eq!(two.tcp.stats().sessions, 1);
    Ok(())
}

#[tokio::test]
async fn the_error_for_a_port_in_use_names_the_address() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(1)?;
    let _one = Node::start(1, &addresses, 1)?;
    let error = Node::start(1, &addresses, 1).err().ok_or("two nodes listen on one port")?;
    assert_eq!(error.to_string(), format!("cannot listen at {}", addresses[&NodeId(1)]));
    Ok(())
}

#[tokio::test]
async fn a_full_inbox_stops_reading_from_the_peer() -> Result<(), AnyError> {
    let (addresses, _ports) = addresses(2)?;
    let slow = |config: &mut Config| config.max_received_frames = 4;
    let two = Node::start_with(2, &addresses, 1, slow)?;
    let one = Node::start(1, &addresses, 1)?;
    for number in 0..50_u8 {
        one.tcp.send(NodeId(2), vec![number; 100_000].into()).await;
    }
    sleep(Duration::from_millis(200)).await;
    assert!(two.tcp.stats().received <= 5, "{:?}", two.tcp.stats());
    for number in 0..50_u8 {
        assert_eq!(two.receive().await?.1, vec![number; 100_000]);
    }
    Ok(())
}

/// Forwards the bytes of `from` to `to`, each after `delay`.
async fn carry(
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
    delay: Duration,
) {
    let (sender, mut late) = tokio::sync::mpsc::unbounded_channel::<(Instant, BytesMut)>();
    let read = async move {
        loop {
            let mut bytes = BytesMut::with_capacity(1 << 16);
            if !from.read_buf(&mut bytes).await.is_ok_and(|count| 0 < count) {
                break;
            }
            _ = sender.send((Instant::now() + delay, bytes));
        }
    };
    let write = async move {
        while let Some((due, bytes)) = late.recv().await {
            sleep_until(due).await;
            if to.write_all(&bytes).await.is_err() {
                break;
            }
        }
    };
    tokio::join!(read, write);
}

/// Half a round trip takes longer than three ping intervals, and the peer has not sent any data
/// yet.
#[tokio::test]
async fn a_connection_with_a_long_round_trip_is_kept() -> Result<(), AnyError> {
    let (mut addresses, _ports) = addresses(2)?;
    let ping_interval = Duration::from_millis(200);
    let delay = Duration::from_millis(1_000);
    let change = |config: &mut Config| {
        (config.ping_interval, config.handshake_timeout) = (ping_interval, PATIENCE);
    };
    let two = Node::start_with(2, &addresses, 1, change)?;
    let proxy = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    let target = addresses.insert(NodeId(2), proxy.local_addr()?).ok_or("node 2 has no address")?;
    let carrying = tokio::spawn(async move {
        while let Ok((dialer, _)) = proxy.accept().await {
            let Ok(listener) = TcpStream::connect(target).await else { break };
            let ((from, back), (answers, to)) = (dialer.into_split(), listener.into_split());
            tokio::spawn(carry(from, to, delay));
            tokio::spawn(carry(answers, back, delay));
        }
    });
    let one = Node::start_with(1, &addresses, 1, change)?;
    one.tcp.send(NodeId(2), "hello".into()).await;
    assert_eq!(two.receive().await?.1, "hello");
    assert_eq!((one.tcp.stats().sessions, two.tcp.stats().sessions), (1, 1));
    carrying.abort();
    Ok(())
}

/// A socket has room for more data only after the peer has confirmed earlier data, which takes a
/// round trip.
#[tokio::test]
async fn a_write_that_waits_for_a_round_trip_does_not_end_the_connection() -> Result<(), AnyError> {
    let (mut addresses, _ports) = addresses(1)?;
    let two = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
    addresses.insert(NodeId(2), two.local_addr()?);
    let one = Node::start_with(1, &addresses, 1, |config| {
        (config.ping_interval, config.handshake_timeout) = (Duration::from_millis(50), PATIENCE);
    })?;
    let (mut stream, _) = timeout(PATIENCE, two.accept()).await??;
    let hello = Hello { node: NodeId(2), cluster: 0, epoch: 1, max_frame_bytes: 8 << 20 };
    stream.write_all(&encode(&Frame::Hello(hello.encode()))).await?;
    let frames = 16;
    let frame_bytes = 4 << 20;
    for _ in 0..frames {
        one.tcp.send(NodeId(2), vec![7; frame_bytes].into()).await;
    }
    sleep(Duration::from_millis(500)).await;
    let mut left = frames * frame_bytes;
    let mut bytes = BytesMut::with_capacity(1 << 20);
    while 0 < left {
        bytes.clear();
        let count = timeout(PATIENCE, stream.read_buf(&mut bytes)).await??;
        assert!(0 < count, "the connection was closed {left} bytes before the end");
        left = left.saturating_sub(count);
    }
    Ok(())
}

fn encode(frame: &Frame) -> BytesMut {
    let mut out = BytesMut::new();
    frame.encode(&mut out);
    out
}
