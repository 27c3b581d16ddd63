//! A calm world that a test steers by hand, to moments that random faults rarely find.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate::{ClientError, OnDisk};
use quorate_consensus::groups::ReplicaId;
use quorate_consensus::raft::{Raft, Role};
use quorate_core::{Protocol as _, Wire as _, varint};
use quorate_shards::RangeInfo;
use quorate_shards::simulated::{Core, Message};
use quorate_sim::{NodeId, Plan, World};

use super::cluster::Cluster;
use super::counter::Counter;
use super::laws::is_at_rest;

/// Nodes are named by their numbers.
pub(super) struct Scene {
    pub(super) world: World<Cluster>,
}

impl Scene {
    /// Returns once the cluster is founded, and all of its groups sleep.
    pub(super) fn new(cluster: Cluster, nodes: usize) -> Self {
        Self::with_plan(cluster, Plan::calm(nodes))
    }

    pub(super) fn with_plan(cluster: Cluster, plan: Plan) -> Self {
        let world = super::suite("scene", cluster).world(plan).without_story();
        let mut scene = Self { world };
        scene.run_for(1);
        scene.run_until(|scene| (1..=3).all(|node| scene.core(node).directory_id().is_some()));
        scene.run_to_rest();
        scene
    }

    #[track_caller]
    pub(super) fn run_until(&mut self, is_reached: impl Fn(&Self) -> bool) {
        let end = self.world.now() + Duration::from_secs(30);
        while !is_reached(self) {
            let has_stepped = self.world.step().unwrap();
            let unrest = || is_at_rest(&self.world);
            assert!(has_stepped && self.world.now() < end, "the moment never came: {:?}", unrest());
        }
    }

    pub(super) fn run_for(&mut self, millis: u64) {
        self.world.run_for(Duration::from_millis(millis)).unwrap();
    }

    pub(super) fn run_to_rest(&mut self) {
        for _ in 0..300 {
            self.run_for(100);
            if is_at_rest(&self.world).is_ok() {
                return;
            }
        }
        is_at_rest(&self.world).unwrap();
    }

    pub(super) fn with<T>(
        &mut self,
        node: u32,
        command: impl FnOnce(&mut Core<OnDisk<Counter>>) -> T,
    ) -> T {
        self.world.with(id(node), |node| command(&mut node.core)).unwrap()
    }

    pub(super) fn crash(&mut self, node: u32) {
        self.world.crash(id(node)).unwrap();
    }

    pub(super) fn restart(&mut self, node: u32) {
        self.world.restart(id(node)).unwrap();
    }

    /// Increments the counter of `key`, and returns the count.
    #[track_caller]
    pub(super) fn write(&mut self, node: u32, key: &[u8]) -> Result<usize, ClientError> {
        let request = self.begin_write(node, key);
        self.result(node, request)
    }

    pub(super) fn begin_write(&mut self, node: u32, key: &[u8]) -> u64 {
        self.world.with(id(node), |it| it.core.write(it.now(), key, &None)).unwrap().unwrap()
    }

    #[track_caller]
    pub(super) fn result(&mut self, node: u32, request: u64) -> Result<usize, ClientError> {
        let result = |scene: &Self| {
            scene.world.node(id(node)).unwrap().application.results.get(&request).cloned()
        };
        self.run_until(|scene| result(scene).is_some());
        result(self).unwrap()
    }

    /// Makes the founder `node` the leader of a group in which all replicas have `number`.
    pub(super) fn elect(&mut self, number: u32, node: u32) {
        if !self.leads(node, number) {
            self.transfer(number, node);
            self.run_to_rest();
        }
    }

    /// Returns as soon as `node` leads.
    pub(super) fn transfer(&mut self, number: u32, node: u32) {
        let leader = (1..=3).find(|node| self.leads(*node, number)).unwrap();
        let target = ReplicaId { node, number }.member();
        let transfer = |it: &mut quorate_sim::Node<Cluster>| {
            let now = it.now();
            let raft = it.core.groups_mut().get_mut(now, ReplicaId { node: leader, number });
            raft.unwrap().transfer_leadership(now, Some(target)).unwrap();
        };
        self.world.with(id(leader), transfer).unwrap();
        self.run_until(|scene| scene.leads(node, number));
    }

    /// Returns once the catalog has begun to split the first range, which n2 leads, at `key`.
    pub(super) fn split(&mut self, key: u8) {
        let parent = self.core(2).replicas().find(|replica| replica.range == RANGE).unwrap();
        self.tell(2, 1, &[9, 7, parent.epoch.try_into().unwrap(), 1, key]);
        self.run_until(|scene| scene.ranges(1)[0].is_changing);
    }

    /// Returns once the catalog has begun to merge the range of `key` with the next one.
    pub(super) fn merge(&mut self, key: &[u8]) {
        for _ in 0..5000 {
            if self.ranges(2).iter().any(|range| range.is_changing) {
                return;
            }
            self.with(2, |core| core.merge(key));
            self.run_for(1);
        }
        panic!("no merge begins");
    }

    /// Passes an encoded note to `node`, as if `from` had sent it.
    pub(super) fn tell(&mut self, from: u32, node: u32, note: &[u8]) {
        let message = self.frame(note, 0);
        self.world
            .with(id(node), |it| it.core.handle_message(it.now(), id(from), message))
            .unwrap();
    }

    /// Returns a frame of a founder with one encoded note, and the cluster time `time`.
    pub(super) fn frame(&self, note: &[u8], time: u64) -> Message {
        let cluster = self.world.nodes().iter().find_map(|node| node.core.cluster()).unwrap();
        let mut frame = BytesMut::from(&[&[2, 1], note].concat()[..]);
        // The sender has the first directory, leads no range, and names no program.
        for field in [cluster, 1, time, 0, 0] {
            varint::put(field, &mut frame);
        }
        Message::decode(&mut Bytes::from(frame)).unwrap()
    }

    pub(super) fn core(&self, node: u32) -> &Core<OnDisk<Counter>> {
        &self.world.node(id(node)).unwrap().core
    }

    pub(super) fn raft(&self, node: u32, number: u32) -> Option<&Raft> {
        self.world.node(id(node))?.core.groups().get(ReplicaId { node, number })
    }

    pub(super) fn leads(&self, node: u32, number: u32) -> bool {
        self.raft(node, number).is_some_and(|raft| raft.status().role == Role::Leader)
    }

    pub(super) fn ranges(&self, node: u32) -> Vec<RangeInfo> {
        self.core(node).ranges().collect()
    }
}

pub(super) fn id(node: u32) -> NodeId {
    NodeId(node.into())
}

/// The numbers of the founders' replicas of the catalog, and of the first range.
pub(super) const CATALOG: u32 = 1;
pub(super) const RANGE: u32 = 2;
