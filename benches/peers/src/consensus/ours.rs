//! `quorate-consensus`.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_consensus::raft::{Config, Delivery, Message, Output, Raft, ReadPolicy};
use quorate_consensus::{Entry, Instant, Membership, NodeId, Payload, Protocol as _};
use quorate_core::Wire as _;

use super::Cluster;
use super::disk::Disk;
use crate::adapters::raft::KEPT_MAX;

pub struct Nodes {
    nodes: Vec<Raft>,
    network: VecDeque<(NodeId, NodeId, Message)>,
    now: Instant,
    applied: Vec<u64>,
    reads: u64,
    /// The logs of the nodes. If it is empty, writes are durable at once.
    pub disks: Vec<Disk>,
}

impl Cluster for Nodes {
    fn elect(_depth: usize, bytes: usize) -> Self {
        let founders = Membership::of((1..=3).map(NodeId));
        let make = |id: u64| {
            let mut config = Config::new(NodeId(id));
            config.heartbeat_interval = Duration::from_millis(300);
            config.cached_bytes = KEPT_MAX * (32 + bytes);
            config.max_uncommitted_bytes = usize::MAX;
            config.max_unpersisted_bytes = usize::MAX;
            Raft::new(config, founders.clone(), id, Instant::default())
                .expect("there are three voters")
        };
        let mut cluster = Self {
            nodes: (1..=3).map(make).collect(),
            network: VecDeque::new(),
            now: Instant::default(),
            applied: vec![0; 3],
            reads: 0,
            disks: Vec::new(),
        };
        cluster.nodes[0].campaign(cluster.now);
        cluster.settle();
        cluster
    }

    fn commit(&mut self, payloads: Vec<Vec<u8>>) -> u64 {
        for payload in payloads {
            self.nodes[0].propose(self.now, Bytes::from(payload)).expect("the node is the leader");
        }
        self.settle();
        self.applied[0]
    }

    fn read(&mut self) -> bool {
        let before = self.reads;
        self.nodes[0].read(self.now, ReadPolicy::Index).expect("the queue has room");
        self.settle();
        assert_eq!(self.reads, before + 1);
        true
    }

    fn finish(&mut self) -> Vec<u64> {
        self.now = self.nodes[0].poll_timeout().expect("a leader sends heartbeats");
        self.nodes[0].handle_timeout(self.now);
        self.settle();
        self.applied.clone()
    }
}

impl Nodes {
    /// Advances the virtual time by `time`, without proposals.
    pub fn idle(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let due = self
                .nodes
                .iter()
                .enumerate()
                .filter_map(|(index, node)| Some((node.poll_timeout()?, index)));
            let Some((at, index)) = due.min().filter(|(at, _)| *at <= end) else { break };
            self.now = at;
            self.nodes[index].handle_timeout(at);
            self.drain(index);
            self.settle();
        }
        self.now = end;
    }

    /// Delivers messages until there are none left.
    fn settle(&mut self) {
        self.drain(0);
        while let Some((from, to, message)) = self.network.pop_front() {
            let index = usize::try_from(to.0 - 1).expect("the id is small");
            self.nodes[index].handle_message(self.now, from, message);
            self.drain(index);
        }
    }

    /// Handles all outputs of a node. One sync makes all of its writes durable.
    fn drain(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let from = NodeId(index as u64 + 1);
        loop {
            let mut last_write = None;
            while let Some(output) = node.poll_output() {
                match output {
                    Output::Send { to, message } => self.network.push_back((from, to, message)),
                    Output::Persist { write, record } => {
                        last_write = Some(write);
                        if let Some(disk) = self.disks.get_mut(index) {
                            disk.write(|out| record.encode(out));
                        }
                    }
                    Output::Deliver(Delivery::Committed(entries)) => {
                        let is_data = |it: &&Entry| matches!(it.payload, Payload::Data(_));
                        self.applied[index] += entries.iter().filter(is_data).count() as u64;
                    }
                    Output::Deliver(Delivery::Read { outcome, .. }) => {
                        self.reads += u64::from(outcome.is_ok());
                    }
                    Output::Deliver(_) | Output::Event(_) => {}
                    Output::Fetch { .. } => unreachable!("no follower lags"),
                }
            }
            let Some(write) = last_write else { break };
            self.disks.get_mut(index).into_iter().for_each(Disk::sync);
            node.handle_persisted(self.now, write);
        }
    }
}
