//! Hosts in virtual time, for the tests of a handle that need no socket and no file.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{Either, join_all, select};
use parking_lot::Mutex;
use quorate::{Config, Host, NodeId};
use quorate_core::Timer as _;
use quorate_sim::{Disk, Knobs, Network, VirtualTime};

/// Runs `story` on a new cluster of `N` hosts.
pub(crate) fn simulate<const N: usize>(story: impl AsyncFnOnce(&World, [Host; N])) {
    let time = VirtualTime::new();
    let network = Network::new(&time, N, 1, &Knobs::calm());
    let ids = (1..).map(NodeId).take(N).collect();
    let world = World { time, network, ids, disks: Arc::default() };

    let hosts = world.time.run(join_all(world.ids.iter().map(|id| world.start(*id))));
    world.time.run(hosts[0].init()).expect("all hosts run");
    let hosts = hosts.try_into().expect("each id has a host");
    let story = pin!(story(&world, hosts));
    if let Either::Right(_) = world.time.run(select(story, pin!(world.sleep(PATIENCE)))) {
        panic!("the test has hung");
    }
}

/// The time, the network and the disks, which outlive the hosts.
pub(crate) struct World {
    time: VirtualTime,
    network: Network,
    ids: Vec<NodeId>,
    /// The disk of each part of each host.
    disks: Arc<Mutex<BTreeMap<(NodeId, String), Disk>>>,
}

#[cfg_attr(
    not(any(
        feature = "consensus",
        feature = "crdt",
        feature = "replication",
        feature = "transactions"
    )),
    expect(dead_code, reason = "only the tests of these modules restart and wait")
)]
impl World {
    /// Stops `host`, and starts it again without parts.
    pub(crate) async fn restart(&self, host: Host) -> Host {
        host.stop().await;
        self.start(host.node()).await
    }

    pub(crate) async fn until(&self, mut holds: impl AsyncFnMut() -> bool) {
        while !holds().await {
            self.sleep(Duration::from_millis(10)).await;
        }
    }

    async fn sleep(&self, duration: Duration) {
        self.time.timer().sleep_until(self.time.now() + duration).await;
    }

    async fn start(&self, id: NodeId) -> Host {
        let peers = self.ids.iter().map(|peer| (*peer, format!("10.0.0.{}:7100", peer.0)));
        let config = Config::new(id, "data", peers);

        let disks = Arc::clone(&self.disks);
        let open = move |part: &str| Ok(disks.lock().entry((id, part.into())).or_default().clone());
        let builder = Host::builder(config).runtime(self.network.runtime(id)).disks(open);
        builder.start().await.expect("the settings are valid")
    }
}

const PATIENCE: Duration = Duration::from_secs(300);
