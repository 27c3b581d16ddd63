//! Channels of a multiplexer: routing, limits and closing.

use std::iter;

use futures::FutureExt as _;
use futures::executor::{LocalPool, block_on};
use futures::task::SpawnExt as _;
use proptest::prelude::*;
use quorate_sim::kit;
use quorate_transport::{
    Bytes, Channel, ChannelId, Closed, Memory, Multiplexer, MultiplexerConfig, Network, NodeId,
    Transport,
};

#[test]
fn a_channel_passes_the_test_kit() {
    let make = || {
        let network = Network::new();
        [LOCAL, PEER].map(|id| {
            let (multiplexer, routing) = Multiplexer::new(network.join(id));
            smol::spawn(routing).detach();
            (id, multiplexer.open(ChannelId(7)))
        })
    };
    kit::transport::check(make).expect_passed();
}

#[test]
fn a_frame_begins_with_the_id_of_its_channel() {
    let pair = Pair::new(4, 4);
    block_on(pair.multiplexer.open(ChannelId(0x0102)).send(PEER, "hi".into()));
    assert_eq!(block_on(pair.peer.recv()), Ok((LOCAL, "\x02\x01\0\0\0\0\0\0hi".into())));
}

#[test]
fn short_frames_and_those_for_unknown_channels_are_counted() {
    let mut pair = Pair::new(4, 4);
    let channel = pair.multiplexer.open(ChannelId(0));
    for length in 0..8 {
        pair.send_raw(vec![0; length].into());
    }
    pair.send(1, b"a");
    pair.send(0, b"b");
    assert_eq!(drain(&channel), ["b"]);
    let stats = pair.multiplexer.stats();
    assert_eq!((stats.malformed, stats.unknown, stats.delivered), (8, 1, 1));
}

#[test]
fn a_stalled_channel_keeps_its_newest_frames_and_delays_no_other() {
    let mut pair = Pair::new(2, 100);
    let [stalled, working] = [1, 2].map(|id| pair.multiplexer.open(ChannelId(id)));
    for frame in ["a", "b", "c", "d", "e"] {
        pair.send(1, frame.as_bytes());
        pair.send(2, frame.as_bytes());
        assert_eq!(drain(&working), [frame]);
    }
    pair.send(1, &[0; 2 * SMALL_FRAME_BYTES]);
    assert_eq!(drain(&stalled), ["d", "e"], "an oversized frame displaces nothing");
    assert_eq!(pair.multiplexer.stats().overflowed, 4);
}

#[test]
fn the_longest_backlog_makes_room_at_the_total_limit() {
    let mut pair = Pair::new(4, 4);
    let [long, short, new] = [1, 2, 3].map(|id| pair.multiplexer.open(ChannelId(id)));
    for (id, frame) in [(2, b"a"), (1, b"b"), (1, b"c"), (1, b"d"), (3, b"e")] {
        pair.send(id, frame);
    }
    assert_eq!(drain(&long), ["c", "d"]);
    assert_eq!(drain(&short), ["a"]);
    assert_eq!(drain(&new), ["e"]);
}

#[test]
fn a_backlog_does_not_keep_receive_buffers_alive() {
    let mut pair = Pair::new(100, 100);
    let _stalled = pair.multiplexer.open(ChannelId(0));
    let buffers: Vec<Bytes> = (0..50).map(|_| vec![0; 4096].into()).collect();
    for buffer in &buffers {
        pair.send_raw(buffer.slice(..9));
    }
    assert_eq!(buffers.iter().filter(|buffer| !buffer.is_unique()).count(), 2);
}

#[test]
fn a_replaced_channel_cannot_disturb_its_successor() {
    let mut pair = Pair::new(4, 4);
    let former = pair.multiplexer.open(ChannelId(1));
    pair.send(1, b"a");
    let successor = pair.multiplexer.open(ChannelId(1));
    pair.send(1, b"b");
    assert_eq!(former.recv().now_or_never(), Some(Err(Closed)));
    block_on(former.send(PEER, "late".into()));
    assert_eq!(pair.peer.recv().now_or_never(), None);
    drop(former);
    assert_eq!(drain(&successor), ["b"]);
}

#[test]
fn each_way_of_closing_wakes_the_receiver() {
    let ways: [fn(&Pair); 3] = [
        |pair| pair.multiplexer.close(ChannelId(1)),
        |pair| drop(pair.multiplexer.open(ChannelId(1))),
        |pair| drop(pair.network.join(LOCAL)),
    ];
    for close in ways {
        let mut pair = Pair::new(4, 4);
        let channel = pair.multiplexer.open(ChannelId(1));
        let receiver = pair.tasks.spawner().spawn_with_handle(async move { channel.recv().await });
        pair.tasks.run_until_stalled();
        close(&pair);
        pair.tasks.run_until_stalled();
        assert_eq!(receiver.unwrap().now_or_never(), Some(Err(Closed)));
    }
}

#[test]
fn dropping_the_routing_closes_present_and_later_channels() {
    let (multiplexer, routing) = Multiplexer::new(Network::new().join(LOCAL));
    let present = multiplexer.open(ChannelId(1));
    drop(routing);
    for channel in [present, multiplexer.open(ChannelId(2))] {
        assert_eq!(channel.recv().now_or_never(), Some(Err(Closed)));
    }
}

#[test]
fn routing_yields_during_a_burst() {
    let network = Network::new();
    let (multiplexer, routing) = Multiplexer::new(network.join(LOCAL));
    let peer = network.join(PEER);
    for _ in 0..1000 {
        block_on(peer.send(LOCAL, Bytes::new()));
    }
    assert_eq!(routing.now_or_never(), None);
    assert!((1..1000).contains(&multiplexer.stats().malformed));
}

proptest! {
    #[test]
    fn a_channel_that_reads_loses_nothing_among_stalled_ones(
        frames in prop::collection::vec((0..8_u64, 0..400_usize), 1..200),
    ) {
        let mut pair = Pair::new(8, 12);
        let channels: Vec<_> = (0..8).map(|id| pair.multiplexer.open(ChannelId(id))).collect();
        for (id, length) in frames {
            pair.send(id, &vec![0; length]);
            prop_assert!(pair.multiplexer.stats().queued_bytes <= 12 * SMALL_FRAME_BYTES);
            prop_assert_eq!(drain(&channels[0]).len(), usize::from(id == 0));
        }
        drop(channels);
        let stats = pair.multiplexer.stats();
        prop_assert_eq!((stats.channels, stats.queued_bytes), (0, 0));
    }
}

/// A multiplexer, and a peer that sends and receives frames with their prefix.
struct Pair {
    network: Network,
    multiplexer: Multiplexer<Memory>,
    peer: Memory,
    tasks: LocalPool,
}

impl Pair {
    /// The limits are given in frames of one byte.
    fn new(channel_frames: usize, total_frames: usize) -> Self {
        let mut config = MultiplexerConfig::default();
        config.max_channel_bytes = channel_frames * SMALL_FRAME_BYTES;
        config.max_total_bytes = total_frames * SMALL_FRAME_BYTES;
        let network = Network::new();
        let (multiplexer, routing) = Multiplexer::with_config(network.join(LOCAL), config);
        let tasks = LocalPool::new();
        tasks.spawner().spawn(routing).expect("the pool exists");
        Self { peer: network.join(PEER), network, multiplexer, tasks }
    }

    fn send(&mut self, id: u64, frame: &[u8]) {
        self.send_raw([&id.to_le_bytes(), frame].concat().into());
    }

    fn send_raw(&mut self, frame: Bytes) {
        block_on(self.peer.send(LOCAL, frame));
        self.tasks.run_until_stalled();
    }
}

fn drain(channel: &Channel<Memory>) -> Vec<Bytes> {
    let waiting = iter::from_fn(|| channel.recv().now_or_never());
    waiting.map(|received| received.expect("the channel is open").1).collect()
}

const LOCAL: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);

/// The size at which the limits count a frame of one byte.
const SMALL_FRAME_BYTES: usize = 65;
