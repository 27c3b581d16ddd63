//! Byte streams over a transport that loses, repeats and reorders frames, in virtual time.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use futures::future::join;
use futures::io::copy;
use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _};
use quorate_core::{NodeId, Runtime, Transport as _};
use quorate_sim::{Bandwidth, Knobs, Network, Ratio, VirtualRuntime, VirtualTime};
use quorate_transport::rpc::{Client, Server};
use quorate_transport::tcp::{self, Tcp};
use quorate_transport::{Bytes, Streams};

use crate::calls::echo;

type Node = Streams<VirtualRuntime>;

struct Pair {
    time: VirtualTime,
    network: Network,
    one: Node,
    two: Node,
}

const ANY: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);
const MINUTE: Duration = Duration::from_secs(60);

impl Pair {
    fn new(seed: u64, faults_per_million: u32) -> Self {
        let mut knobs = Knobs::calm();
        knobs.is_stream = false;
        knobs.max_extra = Duration::from_millis(200);
        knobs.loss = Ratio::per_million(faults_per_million);
        knobs.repeat = knobs.loss;
        knobs.reorder = knobs.loss;
        knobs.corrupt = Ratio::per_million(faults_per_million / 10);

        let time = VirtualTime::new();
        let network = Network::new(&time, 3, seed, &knobs);
        let [one, two] = [1, 2].map(|node| start(&network, node, seed));
        Self { time, network, one, two }
    }

    fn connect(&self) -> [<Node as Runtime>::Stream; 2] {
        let (listener, _) = self.two.listen(ANY).expect("there is no listener");
        let dialed = self.time.run(self.one.connect("n2")).expect("the peer listens");
        [dialed, self.time.run(self.two.accept(&listener)).expect("the transport is open").0]
    }
}

fn start(network: &Network, node: u64, seed: u64) -> Node {
    let id = NodeId(node);
    let (streams, pump) = Streams::over(network.runtime(id), network.join(id), seed * 4 + node);
    streams.spawn(pump);
    streams
}

#[test]
fn bytes_arrive_in_order_after_a_drop_and_idle_streams_are_silent() {
    let sent = Vec::from_iter(0..=250).repeat(6000);
    for seed in 0..20 {
        let pair = Pair::new(seed.into(), seed * 10_000);
        let [mut dialed, mut accepted] = pair.connect();
        let mut received = Vec::new();
        let write = async {
            dialed.write_all(&sent).await.unwrap();
            drop(dialed);
        };
        pair.time.run(join(write, copy(&mut accepted, &mut received))).1.unwrap();
        assert!(received == sent, "seed {seed}");

        let _idle = pair.connect();
        pair.time.advance(MINUTE);
        let before = pair.network.stats().sent;
        pair.time.advance(10 * MINUTE);
        assert_eq!(pair.network.stats().sent, before, "seed {seed}");
        assert_eq!(pair.one.bad_frames() + pair.two.bad_frames(), 0);
    }
}

#[test]
fn calls_and_links_work_under_faults_and_after_a_restart() {
    for seed in 0..20 {
        let Pair { time, network, one, .. } = Pair::new(seed, 50_000);
        let client = Client::new(one.clone(), "n2:1");
        for run in 100..102 {
            let _server = Server::start(start(&network, 2, run), ANY, echo).unwrap();
            time.advance(MINUTE);
            let body = Bytes::from(vec![7; 50_000]);
            assert_eq!(time.run(client.call(body.clone(), MINUTE)).unwrap().body, body);
        }
        drop(client);

        let nodes = [(1, one), (2, start(&network, 2, 200))].map(|(id, streams)| {
            let tcp = Tcp::start(streams, tcp::Config::new(NodeId(id), ANY, [].into(), 1)).unwrap();
            tcp.try_set_peer(NodeId(3 - id), format!("n{}:1", 3 - id)).unwrap();
            tcp
        });
        time.advance(MINUTE / 6);
        time.run(nodes[0].send(NodeId(2), "tea".into()));
        assert_eq!(time.run(nodes[1].recv()), Ok((NodeId(1), "tea".into())));
    }
}

#[test]
fn a_bulk_stream_fills_a_slow_link_and_lets_heartbeats_pass() {
    let pair = Pair::new(1, 0);
    pair.network.throttle(NodeId(1), NodeId(2), Bandwidth::new(100_000));
    let [mut bulk, mut sink] = pair.connect();
    let [mut beats, mut heard] = pair.connect();
    pair.one.spawn(async move { bulk.write_all(&vec![1; 3_000_000]).await.unwrap() });
    let (task, done) = async move { copy(&mut sink, &mut Vec::new()).await }.remote_handle();
    pair.two.spawn(task);

    for _ in 0..170 {
        pair.time.run(beats.write_all(b"!")).unwrap();
        pair.time.advance(Duration::from_millis(200));
        assert!(matches!(heard.read(&mut [0]).now_or_never(), Some(Ok(1))), "{}", pair.time.now());
    }
    assert_eq!(done.now_or_never().unwrap().unwrap(), 3_000_000);
}

#[test]
fn a_writer_waits_for_its_reader_until_that_is_dropped() {
    let pair = Pair::new(1, 0);
    let [mut dialed, mut accepted] = pair.connect();
    pair.time.run(accepted.close()).unwrap();
    let mut written = 0;
    while let Some(count) = dialed.write(&[1; 50_000]).now_or_never() {
        written += count.unwrap();
        pair.time.advance(5 * MINUTE);
    }
    assert_eq!(written, (1 << 20) + (64 << 10));

    drop(accepted);
    let error = pair.time.run(dialed.write_all(&vec![1; 2 << 20])).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionReset);
}

#[test]
fn each_failure_has_its_error() {
    let pair = Pair::new(1, 0);
    let error = |address| pair.time.run(pair.one.connect(address)).unwrap_err().kind();
    assert_eq!(error("two"), ErrorKind::InvalidInput);
    assert_eq!(error("n2"), ErrorKind::ConnectionRefused);
    assert_eq!(error("n3"), ErrorKind::TimedOut);

    let mut open: Vec<_> = (0..256).map(|_| pair.connect()).collect();
    assert_eq!(error("n2"), ErrorKind::Other);

    let _restarted = start(&pair.network, 2, 9);
    pair.time.run(open[0][0].write_all(b"?")).unwrap();
    let ends = open[0].each_mut().map(|it| pair.time.run(it.read(&mut [0])).unwrap_err().kind());
    assert_eq!(ends, [ErrorKind::ConnectionReset, ErrorKind::ConnectionAborted]);
}

#[test]
fn stored_frames_make_a_stream_only_once() {
    let pair = Pair::new(1, 0);
    let raw = pair.network.join(NodeId(3));
    let send = |kind: u8, to: u64, sequence: u64, payload: &[u8]| {
        let fields = [to, 77, 0, 0, sequence, 0].map(u64::to_le_bytes).concat();
        let frame = [&[b'S', 1, kind], &fields[..], payload].concat();
        pair.time.run(raw.send(NodeId(2), frame.into()));
        pair.time.advance(MINUTE / 60);
    };
    let (listener, _) = pair.two.listen(ANY).unwrap();
    send(0, 0, 0, b"");
    let answer = pair.time.run(raw.recv()).unwrap().1;
    let id = u64::from_le_bytes(answer[11..19].try_into().unwrap());
    send(1, id, 2, b"");
    send(0, id, 1, b"tea");
    let mut stream = pair.time.run(pair.two.accept(&listener)).unwrap().0;
    let mut text = String::new();
    pair.time.run(stream.read_to_string(&mut text)).unwrap();
    assert_eq!(text, "tea");

    send(9, id, 3, b"");
    send(0, id, u64::MAX, b"");
    send(0, id, 3, &[0; 32 << 10]);
    assert_eq!(pair.two.bad_frames(), 3);

    send(3, id, 0, b"");
    drop(stream);
    send(0, 0, 0, b"");
    send(0, id, 1, b"tea");
    assert!(pair.two.accept(&listener).now_or_never().is_none());
}
