//! Six nodes, each with room for 80 keys, get 120 keys.

use std::time::Duration;

use quorate::simulated::NodeConfig;
use quorate::{Data, DiskMachine, NodeId, OnDisk};
use quorate_book::{Bars, Color, Picture, contrast};
use quorate_core::Instant;
use quorate_partitioning::Xxh3;
use quorate_partitioning::hash::KeyHash as _;
use quorate_raft_store::GroupStore;
use quorate_redb::Redb;
use quorate_shards::Layout;
use quorate_shards::simulated::{Core, Limits, Options};
use quorate_sim::Disk;

use super::lockstep::Lockstep;
use super::user_keys;

struct Profile;

impl DiskMachine for Profile {
    type Command = String;
    type Answer = ();

    fn apply(data: &mut Data, name: String) {
        data.put("name", name);
    }
}

#[test]
fn each_node_has_a_part_of_the_keys() {
    contrast("sharding", ["One group on all nodes", "12 groups of three replicas"], scene);
}

fn scene(is_sharded: bool) -> Picture {
    let layout = if is_sharded { Layout::hashed(12) } else { Layout::hashed(1).with_replicas(6) };
    let nodes = (1..=6).map(|node| start(node, layout)).collect();
    let mut cluster = Lockstep {
        nodes,
        now: Instant::default(),
        deliver: |core, now, it| _ = core.deliver(now, it),
    };
    cluster.run(4);
    let hashes = Vec::from_iter(user_keys(120).iter().map(|key| Xxh3.hash(key).to_be_bytes()));
    let mut bars = Bars::new("keys in the replicas of a node", 120.0);
    let mut most = 0;
    for (node, core) in (1..).zip(&cluster.nodes) {
        // Range 1 is the catalog.
        let is_held =
            |hash: &&[u8; 8]| core.replicas().any(|it| it.range > 1 && it.keys.contains(*hash));
        let keys = u32::try_from(hashes.iter().filter(is_held).count()).unwrap();
        bars.bar(
            &format!("n{node}"),
            if keys > ROOM { Color::Red } else { Color::Blue },
            0.0..keys.into(),
            keys,
        );
        most = most.max(keys);
    }
    bars.finish(most <= ROOM, format!("the fullest node needs {most} keys; {ROOM} fit"))
}

fn start(node: u64, layout: Layout) -> Core<OnDisk<Profile>> {
    let mut log = quorate_wal::Config::default();
    log.initial_state = node.to_le_bytes().to_vec().into();
    let (log, _) = GroupStore::open_inline(Disk::new(), log).unwrap();
    let config = NodeConfig::new(NodeId(node), "", (1..=6).map(|peer| (NodeId(peer), peer)));
    let options = Options {
        config,
        layout,
        limits: Limits::default(),
        seed: node,
        max_lag: Duration::from_millis(1),
    };
    Core::start(options, Redb::on(Disk::new()), &log, Instant::default()).unwrap()
}

const ROOM: u32 = 80;
