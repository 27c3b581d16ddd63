//! A service built on `quorate-crdt`: replicators on logs and TCP, behind slow relays.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::{NodeId, Storage as _, Timer as _};
use quorate_crdt::{Config, Crdt as _, OrSet, Record, Replicator};
use quorate_transport::{Driver, Handle, TokioTimer, drive, tcp};
use quorate_wal::RecordStore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::link::{Link, setting};

type Cart = Replicator<OrSet<String>>;

/// `BYTES_PER_SECOND=16000 KILOBYTES=1200` runs the slowest link with a large set.
#[tokio::test]
async fn carts_converge_over_slow_links_and_after_a_lost_disk() {
    let bytes_per_second = setting("BYTES_PER_SECOND", 250_000);
    let kilobytes = setting("KILOBYTES", 300);
    let limit = Duration::from_secs(60 + 4000 * kilobytes / bytes_per_second);
    timeout(limit, share_carts(bytes_per_second, kilobytes)).await.expect("the carts converge");
}

async fn share_carts(bytes_per_second: u64, kilobytes: u64) {
    let directory = tempfile::tempdir().expect("there is room");
    let link = Link::new(bytes_per_second);
    let first = Node::start(1, &directory.path().join("1"));
    let second = Node::start(2, &directory.path().join("2"));
    first.connect(&second, &link).await;

    // Both directions of the link are busy.
    for node in [&first, &second] {
        let id = node.id;
        let items = (0..kilobytes).map(move |number| format!("{id}{number:x>1000}"));
        let written = node.handle.with(move |cart, (), now| {
            cart.write(now, |cart| items.for_each(|item| cart.add(item)))
        });
        written.expect("there is room").await.expect("the node runs").expect("it is valid");
    }
    wait_for(2 * kilobytes, [&first, &second]).await;
    // Otherwise the first node would repeat its unacknowledged items after the restart.
    while !first.is_acknowledged().await {
        sleep(Duration::from_millis(20)).await;
    }
    let carried_bytes = link.take_carried_bytes();
    println!("{carried_bytes} bytes for twice {kilobytes} kB");
    assert!(carried_bytes < 2 * 1200 * kilobytes, "{carried_bytes} bytes");

    // The second node loses its disk, and gets all items back, including its own.
    second.stop().await;
    let second = Node::start(2, &directory.path().join("new disk"));
    first.connect(&second, &link).await;
    wait_for(2 * kilobytes, [&first, &second]).await;
    let carried_bytes = link.take_carried_bytes();
    assert!(carried_bytes < 2 * 1200 * kilobytes, "{carried_bytes} bytes");
}

/// Waits until both nodes have the same `count` items.
async fn wait_for(count: u64, nodes: [&Node; 2]) {
    loop {
        let (one, other) = (nodes[0].content().await, nodes[1].content().await);
        if one == other && one.0 == count {
            return;
        }
        sleep(Duration::from_millis(200)).await;
    }
}

struct Node {
    id: NodeId,
    handle: Handle<Cart, ()>,
    tcp: tcp::Tcp,
    tasks: JoinSet<()>,
}

impl Node {
    fn start(id: u64, directory: &Path) -> Self {
        let id = NodeId(id);
        let config = tcp::Config::new(id, (Ipv4Addr::LOCALHOST, 0).into(), BTreeMap::new(), 1);
        let (tcp, sockets) = tcp::tcp(config).expect("a port is free");
        let (log, _) = RecordStore::open(directory, quorate_wal::Config::default())
            .expect("the directory is new");
        let records: Vec<Record<_>> = log.replay().collect::<Result<_, _>>().expect("it is whole");
        let timer = TokioTimer::new();
        let seed = RandomState::new().hash_one(0);
        let cart = Cart::new(Config::new(id, [1, 2].map(NodeId)), records, seed, timer.now());
        let (driver, handle) = Driver::new(cart, (), 100);
        let mut tasks = JoinSet::new();
        tasks.spawn(sockets);
        let transport = tcp.clone();
        tasks.spawn(async move { drive(driver, transport, log, timer).await.expect("it runs") });
        Self { id, handle, tcp, tasks }
    }

    /// Lets this node dial `other` through a relay.
    async fn connect(&self, other: &Self, link: &Arc<Link>) {
        other.tcp.set_peer(self.id, self.tcp.local_address());
        self.tcp.set_peer(other.id, link.to(other.tcp.local_address()).await);
    }

    /// Returns the number of items and the fingerprint.
    async fn content(&self) -> (u64, u64) {
        let read = |cart: &Cart| (cart.value().len() as u64, cart.value().fingerprint());
        let content = self.handle.with(move |cart, (), _| read(cart));
        content.expect("there is room").await.expect("the node runs")
    }

    /// Returns whether this node knows that its peer has its last change.
    async fn is_acknowledged(&self) -> bool {
        let has_holder = self.handle.with(|cart, (), _| {
            cart.last_change().is_some_and(|change| cart.holders(change).next().is_some())
        });
        has_holder.expect("there is room").await.expect("the node runs")
    }

    async fn stop(mut self) {
        self.tasks.shutdown().await;
    }
}
