//! Requests and connections that share a task or a queue take turns.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use quorate_core::{NodeId, Runtime, Transport as _};
use quorate_transport::Tokio;
use quorate_transport::rpc::Request;
use quorate_transport::tcp::{Config, Tcp};
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::yield_now;
use tokio::time::{sleep, timeout};

use crate::calls::{PATIENCE, Place, simulate};
use crate::spy::Spy;

/// A busy request never runs out of items, so it uses up the budget of the task in every poll.
async fn drain_or_sleep(request: Request) -> Bytes {
    let (sender, mut receiver) = unbounded_channel();
    while request.body == "drain" && sender.send(()).is_ok() {
        receiver.recv().await;
    }
    for _ in 0..3 {
        if request.body == "sleep" {
            sleep(Duration::from_millis(1)).await;
        } else {
            yield_now().await;
        }
    }
    request.body
}

#[tokio::test]
async fn a_request_that_sleeps_is_answered_between_busy_ones() {
    for busy_count in [1, 2, 10] {
        let place = Place::new(Tokio);
        let server = place.server(drain_or_sleep);
        let client = place.client(server.address());
        let busy = || join_all((0..busy_count).map(|_| client.call("drain", 2 * PATIENCE)));
        // Short requests keep arriving, with ever greater ids.
        let short = join_all(
            (0..4).map(|_| async { while client.call("short", 2 * PATIENCE).await.is_ok() {} }),
        );
        tokio::select! {
            biased;
            outcomes = busy() => panic!("{outcomes:?}"),
            outcome = client.call("sleep", PATIENCE) => assert!(outcome.is_ok(), "{outcome:?}"),
            outcomes = busy() => panic!("{outcomes:?}"),
            _ = short => panic!("a short request has failed"),
        }
    }
}

/// Node 2 dials node 3, and is dialed by node 1.
#[tokio::test]
async fn a_busy_dialed_connection_does_not_starve_the_accepted_ones() {
    let spy = Spy::new(Tokio);
    let two = node(spy.clone(), 2, |_| {});
    let [one, three] = [1, 3].map(|id| node(Tokio, id, |_| {}));
    introduce((2, &two), (3, &three));
    Place::new(Tokio).eventually("node 2 has dialed", || two.stats().sessions == 1).await;
    spy.state.lock().dialed_streams_are_busy = true;
    three.send(NodeId(2), "wakes the connection".into()).await;
    sleep(Duration::from_millis(20)).await;
    introduce((1, &one), (2, &two));
    one.send(NodeId(2), "hello".into()).await;
    let received = timeout(PATIENCE, two.recv()).await.expect("node 1 gets its turns");
    assert_eq!(received, Ok((NodeId(1), "hello".into())));
}

/// The inbox of node 2 is always full. Its other peer must not wait until the flood ends, whether
/// its frames are as small as those of the flood or larger than the room that one of them leaves.
#[test]
fn a_flood_of_one_peer_does_not_keep_the_frames_of_another_out() {
    for (flooder, other, other_bytes) in [(1, 3, 10), (3, 1, 10), (1, 3, 90), (3, 1, 90)] {
        simulate(async |place| {
            let two = node(place.runtime.clone(), 2, |config| config.max_received_bytes = 100);
            let peers = [flooder, other].map(|id| node(place.runtime.clone(), id, |_| {}));
            introduce((flooder, &peers[0]), (2, &two));
            introduce((other, &peers[1]), (2, &two));
            for _ in 0..1000 {
                peers[0].send(NodeId(2), vec![7; 10].into()).await;
            }
            place.sleep(200).await;
            for _ in 0..10 {
                peers[1].send(NodeId(2), vec![7; other_bytes].into()).await;
            }
            place.sleep(200).await;
            let mut from_other = 0;
            for taken in 1..=50 {
                let (from, _) = two.recv().await.expect("the node runs");
                from_other += u64::from(from == NodeId(other));
                place.sleep(1).await;
                // The limit has room for 10. Each peer adds at most one, and holds one.
                assert!(two.stats().received <= taken + 14, "{taken}: {:?}", two.stats());
            }
            assert_eq!(from_other, 10, "n{flooder} floods");
        });
    }
}

#[tokio::test]
async fn a_node_counts_each_failure_to_accept() {
    let spy = Spy::new(Tokio);
    spy.state.lock().failing_accepts = 3;
    let two = node(spy, 2, |config| config.min_backoff = Duration::from_millis(1));
    let one = node(Tokio, 1, |_| {});
    introduce((1, &one), (2, &two));
    Place::new(Tokio).eventually("node 2 accepts", || two.stats().sessions == 1).await;
    assert_eq!(two.stats().accept_errors, 3);
}

fn node(runtime: impl Runtime, id: u64, change: impl FnOnce(&mut Config)) -> Tcp {
    let mut config = Config::new(NodeId(id), ([127, 0, 0, 1], 0).into(), [].into(), 1);
    change(&mut config);
    Tcp::start(runtime, config).expect("there are free ports")
}

fn introduce(one: (u64, &Tcp), other: (u64, &Tcp)) {
    one.1.set_peer(NodeId(other.0), other.1.local_address());
    other.1.set_peer(NodeId(one.0), one.1.local_address());
}
