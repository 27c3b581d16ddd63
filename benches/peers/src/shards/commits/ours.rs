//! `Groups` and `GroupStore`, with the driver of `quorate-transport` and all defaults.

use std::path::Path;

use quorate_consensus::groups::{self, Groups, OfReplica, ReplicaId};
use quorate_consensus::raft::{Config, Delivery, Raft, Role};
use quorate_consensus::{Membership, NodeId, Payload, Proposals};
use quorate_core::{Instant, Timer as _};
use quorate_raft_store::GroupStore;
use quorate_transport::{Application, Driver, Handle, Network, TokioTimer, drive};
use tokio::sync::oneshot::{Sender, channel};

use super::{Cluster, NODES, Size, leader_of};
use crate::shards::Outcome;

pub struct Nodes(Vec<Handle<Groups, Replicas>>);

/// The application of one node, by group.
struct Replicas(Vec<Replica>);

struct Replica {
    callers: Proposals<Sender<()>>,
    applied: u64,
}

impl Nodes {
    fn handle(&self, node: u32) -> &Handle<Groups, Replicas> {
        &self.0[node as usize - 1]
    }
}

impl Cluster for Nodes {
    async fn start(directory: &Path, size: Size) -> Outcome<Self> {
        let network = Network::new();
        let timer = TokioTimer::new();
        let mut handles = Vec::new();
        let mut drivers = Vec::new();
        let open =
            |node: u32| GroupStore::open(directory.join(node.to_string()), Default::default());
        for (node, opened) in NODES.into_iter().zip(NODES.map(open)) {
            let (store, _) = opened?;
            let groups = found(node, size.groups, timer.now())?;
            let replica = |_| Replica { callers: Proposals::new(WAITING_MAX), applied: 0 };
            let replicas = Replicas((0..size.groups).map(replica).collect());
            let (driver, handle) = Driver::new(groups, replicas, WAITING_MAX);
            drivers.push(drive(driver, network.join(NodeId(node.into())), store, timer));
            handles.push(handle);
        }
        // All nodes have joined the network, so no request for a vote is lost.
        for driver in drivers {
            tokio::spawn(driver);
        }
        Ok(Self(handles))
    }

    async fn is_elected(&self) -> Outcome<bool> {
        for handle in &self.0 {
            let leads_its_groups = handle.with(|groups, _, _| {
                let mut own = groups.iter().filter(|(id, _)| leader_of(id.number) == id.node);
                own.all(|(_, raft)| raft.status().role == Role::Leader)
            })?;
            if !leads_its_groups.await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn write(&self, group: u32, payload: Vec<u8>) -> Outcome<()> {
        let leader = ReplicaId { node: leader_of(group), number: group };
        let (done, is_done) = channel();
        let propose = move |groups: &mut Groups, replicas: &mut Replicas, now| {
            let raft = groups.get_mut(now, leader).expect("each node has all groups");
            // After an error, the caller sees that `done` was dropped.
            if let Ok(id) = raft.propose(now, payload.into()) {
                _ = replicas.0[group as usize].callers.insert(id, done);
            }
        };
        drop(self.handle(leader.node).with(propose)?);
        is_done.await.map_err(|_| format!("{leader} has not committed a proposal").into())
    }

    async fn applied(&self, node: u32) -> Outcome<Vec<u64>> {
        let handle = self.handle(node);
        Ok(handle.with(|_, replicas, _| replicas.0.iter().map(|it| it.applied).collect())?.await?)
    }
}

fn found(node: u32, count: u32, now: Instant) -> Outcome<Groups> {
    let mut groups = Groups::new(groups::Config::new(node), node.into(), now);
    for number in 0..count {
        let member = ReplicaId { node, number }.member();
        let founders = Membership::of(NODES.map(|node| ReplicaId { node, number }.member()));
        let mut raft = Raft::new(Config::new(member), founders, member.0, now)?;
        if leader_of(number) == node {
            raft.campaign(now);
        }
        groups.insert(now, raft);
    }
    Ok(groups)
}

impl Application<Groups> for Replicas {
    fn deliver(&mut self, OfReplica { replica: id, output: delivery }: OfReplica<Delivery>) {
        let Delivery::Committed(entries) = delivery else { return };
        let replica = &mut self.0[id.number as usize];
        for entry in &entries {
            if matches!(entry.payload, Payload::Data(_)) {
                replica.applied += 1;
            }
            for (caller, outcome) in replica.callers.settle(entry) {
                if outcome == quorate_consensus::Outcome::Committed {
                    _ = caller.send(());
                }
            }
        }
    }
}

const WAITING_MAX: usize = 10_000;
