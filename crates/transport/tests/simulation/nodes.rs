//! Three `Tcp` nodes send numbered frames to each other, while links fail, nodes crash, and peers
//! are removed and added again.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Buf as _, Bytes};
use parking_lot::Mutex;
use quorate_core::{NodeId, Runtime as _, SplitMix64, Transport as _};
use quorate_harness::campaign;
use quorate_sim::{check_seeds, mix};
use quorate_transport::tcp::{Config, Tcp};

use super::faults::{Site, address, millis};

/// The number of the last frame on each link, by sender and receiver.
type Received = Arc<Mutex<Result<BTreeMap<(u64, u64), u64>, String>>>;

fn start(site: &Site, node: u64, received: &Received) -> Tcp {
    let peers = (1..=3).map(|node| (NodeId(node), address(node))).collect();
    let epoch = (site.time.now().as_nanos() / 1_000_000) << 16;
    let config = Config::new(NodeId(node), address(node), peers, epoch);
    let tcp = Tcp::start(site.machine(node), config).expect("the port is free");
    let receiver = tcp.clone();
    let received = Arc::clone(received);
    site.machine(node).spawn(async move {
        while let Ok((NodeId(from), bytes)) = receiver.recv().await {
            let number = bytes.clone().try_get_u64().unwrap_or(0);
            let mut received = received.lock();
            let Ok(links) = &mut *received else { return };
            let last = links.insert((from, node), number).unwrap_or(0);
            if bytes != frame(from, node, number) || number <= last {
                *received = Err(format!("n{node} got a wrong frame {number} after {last}"));
            }
        }
    });
    tcp
}

/// The content and the length of a frame follow from its link and its number.
fn frame(from: u64, to: u64, number: u64) -> Bytes {
    let random = mix(number, from, to);
    let words = if random.is_multiple_of(50) { random % 20_000 } else { random % 10 };
    let filler = (0..words).map(|word| random ^ word);
    [number].into_iter().chain(filler).flat_map(u64::to_be_bytes).collect()
}

async fn run(site: &Site, seed: u64) -> Result<String, String> {
    let received: Received = Arc::new(Mutex::new(Ok(BTreeMap::new())));
    let mut nodes: BTreeMap<u64, Tcp> =
        (1..=3).map(|it| (it, start(site, it, &received))).collect();
    let mut random = SplitMix64::new(!seed);
    let send_all = async |nodes: &BTreeMap<u64, Tcp>, number| {
        for (from, tcp) in nodes {
            for to in (1..=3).filter(|to| to != from) {
                tcp.send(NodeId(to), frame(*from, to, number)).await;
            }
        }
    };
    for number in 1..=100 {
        send_all(&nodes, number).await;
        site.sleep(millis(random.below(80))).await;
        let [node, other] = [(); 2].map(|()| 1 + random.below(3));
        match random.below(30) {
            0 => {
                site.machine(node).inner.crash();
                site.sleep(millis(1 + random.below(300))).await;
                nodes.insert(node, start(site, node, &received));
            }
            1 => {
                nodes[&node].remove_peer(NodeId(other));
                site.sleep(millis(random.below(2) * random.below(300))).await;
                nodes[&node].set_peer(NodeId(other), address(other));
            }
            2..8 => site.disturb(&mut random),
            _ => {}
        }
    }
    site.calm().await;
    // The longest backoff has 2 s.
    site.sleep(millis(3000)).await;
    send_all(&nodes, 101).await;
    site.sleep(millis(1000)).await;
    let links = received.lock().clone()?;
    if links.values().filter(|number| **number == 101).count() != 6 {
        return Err(format!("the nodes have not found each other: {links:?}"));
    }
    Ok(format!("{:?}", nodes.values().map(Tcp::stats).collect::<Vec<_>>()))
}

#[test]
fn nodes_deliver_whole_frames_and_find_each_other() {
    let name = "simulation::nodes::nodes_deliver_whole_frames_and_find_each_other";
    check_seeds(env!("CARGO_PKG_NAME"), name, campaign::seeds(30), |seed| {
        let site = Site::new(seed, 3);
        site.time.run(run(&site, seed))
    });
}

#[test]
fn a_removed_peer_is_disconnected_and_refused() {
    for (remover, removed) in [(1, 2), (2, 1)] {
        let site = Site::without_faults(3);
        let received: Received = Arc::new(Mutex::new(Ok(BTreeMap::new())));
        let nodes = BTreeMap::from([1, 2].map(|node| (node, start(&site, node, &received))));
        let exchange = |number| {
            site.time.run(async {
                nodes[&1].send(NodeId(2), frame(1, 2, number)).await;
                nodes[&2].send(NodeId(1), frame(2, 1, number)).await;
                site.sleep(millis(10_000)).await;
            });
            received.lock().clone().map(|links| links.into_values().collect::<Vec<_>>())
        };
        assert_eq!(exchange(1), Ok(vec![1, 1]));
        nodes[&remover].remove_peer(NodeId(removed));
        site.time.advance(millis(10));
        assert_eq!(exchange(2), Ok(vec![1, 1]));
        nodes[&remover].set_peer(NodeId(removed), address(removed));
        assert_eq!(exchange(3), Ok(vec![3, 3]));
    }
}

/// Node 2 receives nothing, so node 1 cannot write, and does not look at its queue.
#[test]
fn a_blocked_connection_ends_when_its_peer_is_removed() {
    let site = Site::without_faults(2);
    let [one, two] = [1, 2].map(|node| {
        let peers = (1..=2).map(|node| (NodeId(node), address(node))).collect();
        let mut config = Config::new(NodeId(node), address(node), peers, 1);
        config.max_received_frames = 1;
        Tcp::start(site.machine(node), config).expect("the port is free")
    });
    (0..10).for_each(|_| site.time.run(one.send(NodeId(2), vec![7; 100_000].into())));
    site.time.advance(millis(1000));
    one.remove_peer(NodeId(2));
    site.time.run(two.send(NodeId(1), "late".into()));
    site.time.advance(millis(1000));
    assert_eq!((one.stats().sessions, one.stats().received), (1, 0));
}

#[test]
fn the_port_of_a_node_is_free_after_close_and_after_its_last_clone() {
    let site = Site::without_faults(1);
    let start =
        || Tcp::start(site.machine(1), Config::new(NodeId(1), address(1), BTreeMap::new(), 1));
    let first = start().expect("the port is free");
    drop(first.clone());
    site.time.advance(millis(1));
    assert!(start().is_err(), "a clone is left");
    first.close();
    site.time.advance(millis(1));
    drop(start().expect("the node was closed"));
    site.time.advance(millis(1));
    start().expect("the node was dropped");
}
