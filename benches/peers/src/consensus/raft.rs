//! `raft` of TiKV, with the cheapest log that its interface allows: entries are moved to it without
//! a copy.

use std::collections::VecDeque;

use bytes::{BufMut as _, BytesMut};
use protobuf::CodedOutputStream;
use raft::eraftpb::{Entry, Message};
use raft::{RawNode, StateRole};

use super::Cluster;
use super::disk::Disk;
use crate::adapters::raft::{HEARTBEAT_TICKS, Store, make};

pub struct Nodes {
    nodes: Vec<RawNode<Store>>,
    network: VecDeque<Message>,
    applied: Vec<u64>,
    reads: u64,
    /// The logs of the nodes. If it is empty, writes are durable at once.
    pub disks: Vec<Disk>,
}

impl Cluster for Nodes {
    fn elect(_depth: usize, _bytes: usize) -> Self {
        let mut cluster = Self {
            nodes: (1..=3).map(|id| make(id, 3)).collect(),
            network: VecDeque::new(),
            applied: vec![0; 3],
            reads: 0,
            disks: Vec::new(),
        };
        cluster.nodes[0].campaign().expect("the node is a voter");
        cluster.settle();
        assert_eq!(cluster.nodes[0].raft.state, StateRole::Leader);
        cluster
    }

    fn commit(&mut self, payloads: Vec<Vec<u8>>) -> u64 {
        for payload in payloads {
            self.nodes[0].propose(Vec::new(), payload).expect("the node is the leader");
        }
        self.settle();
        self.applied[0]
    }

    fn read(&mut self) -> bool {
        let before = self.reads;
        self.nodes[0].read_index(self.reads.to_le_bytes().to_vec());
        self.settle();
        assert_eq!(self.reads, before + 1);
        true
    }

    fn finish(&mut self) -> Vec<u64> {
        // A heartbeat tells followers what is committed.
        for _ in 0..HEARTBEAT_TICKS {
            self.nodes[0].tick();
        }
        self.settle();
        self.applied.clone()
    }
}

/// Handles everything that `node` has ready: calls `send` with its messages, and `apply` with
/// committed entries. Returns the number of reads that are answered.
fn drain(
    node: &mut RawNode<Store>,
    mut disk: Option<&mut Disk>,
    mut send: impl FnMut(Message),
    mut apply: impl FnMut(&[Entry]),
) -> u64 {
    let mut reads = 0;
    while node.has_ready() {
        let mut ready = node.ready();
        reads += ready.read_states().len() as u64;
        ready.take_messages().into_iter().for_each(&mut send);
        apply(&ready.take_committed_entries());
        let entries = ready.take_entries();
        // The cheapest use of the log: one record for each sync, and none for a commit index alone.
        if let Some(disk) = &mut disk
            && ready.must_sync()
        {
            disk.write(|out| {
                for entry in &entries {
                    encode(entry, out);
                }
                if let Some(state) = ready.hs() {
                    encode(state, out);
                }
            });
            disk.sync();
        }
        if let Some(state) = ready.hs() {
            node.mut_store().hard_state = state.clone();
        }
        node.mut_store().append(entries);
        ready.take_persisted_messages().into_iter().for_each(&mut send);
        let mut light = node.advance(ready);
        if let Some(commit) = light.commit_index() {
            node.mut_store().hard_state.set_commit(commit);
        }
        light.take_messages().into_iter().for_each(&mut send);
        apply(&light.take_committed_entries());
        node.advance_apply();
    }
    reads
}

/// Appends the length and the bytes of `message`, without a buffer in between.
fn encode(message: &impl protobuf::Message, out: &mut BytesMut) {
    let bytes = message.compute_size();
    out.put_u32_le(bytes);

    let start = out.len();
    out.resize(start + bytes as usize, 0);
    let mut stream = CodedOutputStream::bytes(&mut out[start..]);
    message.write_to_with_cached_sizes(&mut stream).expect("the buffer has the computed size");
}

impl Nodes {
    /// Advances the virtual time by 100 ms.
    pub fn tick(&mut self) {
        for index in 0..self.nodes.len() {
            if self.nodes[index].tick() {
                self.drain(index);
            }
        }
        self.settle();
    }

    /// Delivers messages until there are none left.
    fn settle(&mut self) {
        self.drain(0);
        while let Some(message) = self.network.pop_front() {
            let index = usize::try_from(message.to - 1).expect("the id is small");
            self.nodes[index].step(message).expect("the message is valid");
            self.drain(index);
        }
    }

    fn drain(&mut self, index: usize) {
        let network = &mut self.network;
        let applied = &mut self.applied[index];
        self.reads += drain(
            &mut self.nodes[index],
            self.disks.get_mut(index),
            |message| network.push_back(message),
            |entries| *applied += entries.iter().filter(|it| !it.data.is_empty()).count() as u64,
        );
    }
}
