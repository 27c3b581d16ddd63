//! Hybrid Clock: five nodes stamp their messages, and the clock of one node is an hour ahead. The
//! other nodes reject its stamps, keep working, and find out which clock is wrong.
//!
//! ```text
//! cargo example clocks_hybrid
//! ```

use std::error::Error;
use std::time::Duration;

use quorate_clocks::{
    HybridClock, Instant, ManualSource, NodeId, ObserveError, Sample, SkewMonitor, Stamp,
    TimeSource as _, Verdict, Wall,
};

struct Node {
    id: NodeId,
    clock: HybridClock<ManualSource>,
    /// A wall clock with the same time as that of `clock`.
    wall: ManualSource,
    monitor: SkewMonitor,
    rejected: u32,
}

/// The node whose clock is an hour ahead.
const FAST: NodeId = NodeId(3);

fn main() -> Result<(), Box<dyn Error>> {
    stamp_a_message()?;

    let start = Wall(1_700_000_000_000_000_000);
    let mut nodes = Vec::new();
    for id in (1..=5).map(NodeId) {
        let ahead =
            if id == FAST { Duration::from_secs(3600) } else { Duration::from_millis(id.0) };
        let read = || {
            let source = ManualSource::new(start);
            source.advance(ahead);
            source
        };
        let clock = HybridClock::builder(read()).build()?;
        let monitor = SkewMonitor::new(Duration::from_millis(250));
        nodes.push(Node { id, clock, wall: read(), monitor, rejected: 0 });
    }

    // Each node sends a message to each other node, 20 times. Answers arrive after a millisecond.
    let mut messages = 0;
    let mut lost_order = 0;
    let now = Instant::default();
    for _ in 0..20 {
        for (from, to) in (0..5).flat_map(|from| (0..5).map(move |to| (from, to))) {
            if from == to {
                continue;
            }
            let sent = nodes[from].wall.wall();
            let stamp = nodes[from].clock.now()?;
            let sender = nodes[from].id;
            match nodes[to].clock.observe(Stamp { time: stamp, by: sender }) {
                Ok(()) => lost_order += u32::from(nodes[to].clock.now()? <= stamp),
                Err(ObserveError::RemoteAhead { by, .. }) => {
                    assert_eq!(by, Some(FAST));
                    nodes[to].rejected += 1;
                }
                Err(error) => return Err(error.into()),
            }
            let remote = nodes[to].wall.wall();
            let received = Wall(sent.0 + 1_000_000);
            let peer = nodes[to].id;
            nodes[from].monitor.record(now, peer, Sample { sent, remote, received });
            messages += 1;
        }
    }

    let mut suspecting = 0;
    for node in &nodes {
        let verdict = node.monitor.verdict(now);
        println!("{} rejected {} messages. Its verdict: {verdict}", node.id, node.rejected);
        if let Verdict::Suspect { peers } = verdict {
            assert_eq!(peers, [FAST]);
            suspecting += 1;
        }
    }
    println!(
        "{messages} messages, {suspecting} nodes suspect {FAST}, {lost_order} stamps out of order"
    );
    assert_eq!((suspecting, lost_order), (4, 0));
    println!("ok");
    Ok(())
}

/// Stamps one message and its effect.
fn stamp_a_message() -> Result<(), Box<dyn Error>> {
    // book: hybrid-clock
    let sender = HybridClock::default();
    let receiver = HybridClock::default();

    // Send the stamp with the message.
    let sent = sender.now()?;

    // The receiver observes it first. All of its later stamps are greater.
    receiver.observe(sent)?;
    assert!(receiver.now()? > sent);
    // book: end
    Ok(())
}
