//! Throttled links, and the law that limits repeated bytes.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::{NodeId, Transport as _};
use quorate_sim::{Bandwidth, ByteLimit, Delay, Knobs, Network, Plan, VirtualTime, World};

use crate::promises::pulse::{Beat, Flaw, Pulse, Pulses};

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const SECOND: Duration = Duration::from_secs(1);

/// Sends three frames of 1,000 bytes over a link without delay. Calls `between` after the second
/// one. Returns the seconds at which the first `arrivals` frames arrive.
fn arrival_seconds(bandwidth: Bandwidth, between: fn(&Network), arrivals: usize) -> Vec<u64> {
    let time = VirtualTime::new();
    let mut knobs = Knobs::calm();
    knobs.delay = Delay::Uniform { min_nanos: 0, end_nanos: 1 };
    let network = Network::new(&time, 2, 0, &knobs);
    network.throttle(ONE, TWO, bandwidth);
    let one = network.join(ONE);
    let two = network.join(TWO);
    let frame = Bytes::from(vec![0; 1000]);
    let seconds = time.run(async {
        one.send(TWO, frame.clone()).await;
        one.send(TWO, frame.clone()).await;
        between(&network);
        one.send(TWO, frame.clone()).await;
        let mut seconds = Vec::new();
        for _ in 0..arrivals {
            two.recv().await.expect("the endpoint is open");
            seconds.push(time.now().as_nanos() / 1_000_000_000);
        }
        seconds
    });
    assert_eq!(network.stats().lost, 3 - arrivals as u64);
    assert_eq!((network.sent_bytes(ONE, TWO), network.sent_bytes(TWO, ONE)), (3000, 0));
    seconds
}

#[test]
fn frames_wait_for_the_bandwidth_of_their_link() {
    assert_eq!(arrival_seconds(Bandwidth::new(1000), |_| {}, 3), [1, 2, 3]);
    assert_eq!(arrival_seconds(Bandwidth::new(1000), Network::calm, 3), [1, 2, 3]);
}

#[test]
fn a_full_queue_drops_frames() {
    assert_eq!(arrival_seconds(Bandwidth::new(1000).with_queue(2000), |_| {}, 2), [1, 2]);
    assert_eq!(arrival_seconds(Bandwidth::new(1000).with_queue(1), |_| {}, 1), [1]);
}

#[test]
fn a_clog_stops_the_transmission() {
    let clog = |network: &Network| network.clog(ONE, TWO, SECOND);
    assert_eq!(arrival_seconds(Bandwidth::new(1000), clog, 3), [1, 2, 4]);
}

#[test]
fn a_world_throttles_one_direction() {
    let mut world = World::new(Pulses::new(Flaw::None), Plan::calm(2));
    // Each node sends 100 messages of 64 bytes in a second.
    world.throttle(ONE, TWO, Bandwidth::new(640));
    world.run_for(SECOND + SECOND / 200).expect("there are no laws");
    let received = |id| Pulse::received(world.node(id).expect("the node runs"));
    assert_eq!((received(ONE), received(TWO)), (101, 10));
}

#[test]
fn repeats_above_the_limit_break_the_law_of_bytes() {
    // Every tenth message repeats the one before it.
    let parts = |beat: &Beat| vec![(beat.0 - u64::from(beat.0.is_multiple_of(10)), 100)];
    let run = |law: ByteLimit<Beat, u64>| {
        let mut world = World::new(Pulses::new(Flaw::None), Plan::calm(2)).with_law(law);
        world.run_for(SECOND).map_err(|violation| violation.to_string())?;
        let law = world.law::<ByteLimit<Beat, u64>>().expect("it was added");
        Ok::<_, String>(law.sent_bytes(ONE, TWO))
    };
    assert_eq!(run(ByteLimit::new(120, parts)), Ok(10_100));
    assert_eq!(run(ByteLimit::new(100, parts).with_slack(1000)), Ok(10_100));
    let violation = run(ByteLimit::new(110, parts)).expect_err("a ninth is repeated");
    assert!(violation.contains("has sent 1000 bytes to n2, which needs 900"), "{violation}");
}
