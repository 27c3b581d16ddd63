//! `omnipaxos`, with a queue as its log. Entries that are proposed together share a message, up to
//! 64.

use std::collections::VecDeque;

use bytes::Bytes;
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::messages::Message;
use omnipaxos::storage::{Entry, NoSnapshot, StopSign, Storage, StorageOp, StorageResult};
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, ServerConfig};

use super::Cluster;
use crate::adapters::raft::KEPT_MAX;

/// An entry. Clones share its data.
#[derive(Clone, Debug)]
pub struct Value(Bytes);

impl Entry for Value {
    type Snapshot = NoSnapshot;
}

pub struct Nodes {
    nodes: Vec<OmniPaxos<Value, Log>>,
    buffer: Vec<Message<Value>>,
    applied: Vec<usize>,
}

impl Cluster for Nodes {
    fn elect(depth: usize, _bytes: usize) -> Self {
        let nodes = vec![1, 2, 3];
        let cluster = ClusterConfig { configuration_id: 1, nodes, flexible_quorum: None };
        // An incomplete batch would wait for a tick.
        let batch_size = if depth.is_multiple_of(BATCH) { BATCH } else { 1 };
        let make = |pid| {
            let server = ServerConfig { pid, batch_size, ..ServerConfig::default() };
            cluster
                .clone()
                .build_for_server(server, Log::default())
                .expect("the configuration is valid")
        };
        let nodes = (1..=3).map(make).collect();
        let mut cluster = Self { nodes, buffer: Vec::new(), applied: vec![0; 3] };
        for _ in 0..TICKS_MAX {
            match cluster.nodes[0].get_current_leader() {
                Some((1, true)) => return cluster,
                Some((2 | 3, true)) => cluster.nodes[0].try_become_leader(),
                _ => cluster.nodes.iter_mut().for_each(OmniPaxos::tick),
            }
            cluster.settle();
        }
        panic!("there is no leader after {TICKS_MAX} ticks");
    }

    fn commit(&mut self, payloads: Vec<Vec<u8>>) -> u64 {
        for payload in payloads {
            let proposed = self.nodes[0].append(Value(payload.into()));
            assert!(proposed.is_ok(), "the node is the leader");
        }
        self.settle();
        self.applied[0] as u64
    }

    fn finish(&mut self) -> Vec<u64> {
        self.settle();
        self.applied.iter().map(|it| *it as u64).collect()
    }
}

impl Nodes {
    /// Delivers messages until there are none left, and applies decided entries.
    fn settle(&mut self) {
        loop {
            for node in &mut self.nodes {
                node.take_outgoing_messages(&mut self.buffer);
            }
            if self.buffer.is_empty() {
                break;
            }
            for message in self.buffer.drain(..) {
                let index = usize::try_from(message.get_receiver() - 1).expect("the id is small");
                self.nodes[index].handle_incoming(message);
            }
        }
        for (node, applied) in self.nodes.iter().zip(&mut self.applied) {
            let decided = node.read_decided_suffix(*applied).unwrap_or_default();
            let is_data = |it: &&LogEntry<Value>| match it {
                LogEntry::Decided(Value(data)) => !data.is_empty(),
                _ => false,
            };
            *applied += decided.iter().filter(is_data).count();
        }
    }
}

/// Keeps the newest [`KEPT_MAX`] entries, as the logs of the other libraries do.
#[derive(Default)]
struct Log {
    entries: VecDeque<Value>,
    /// The number of entries before `entries`.
    evicted: usize,
    promise: Option<Ballot>,
    accepted: Option<Ballot>,
    decided: usize,
    stop_sign: Option<StopSign>,
}

impl Log {
    fn evict(&mut self) {
        let count = self.entries.len().saturating_sub(KEPT_MAX);
        self.entries.drain(..count);
        self.evicted += count;
    }
}

impl Storage<Value> for Log {
    fn write_atomically(&mut self, operations: Vec<StorageOp<Value>>) -> StorageResult<()> {
        operations.into_iter().try_for_each(|operation| match operation {
            StorageOp::AppendEntry(entry) => self.append_entry(entry),
            StorageOp::AppendEntries(entries) => self.append_entries(entries),
            StorageOp::AppendOnPrefix(from, entries) => self.append_on_prefix(from, entries),
            StorageOp::SetPromise(ballot) => self.set_promise(ballot),
            StorageOp::SetDecidedIndex(index) => self.set_decided_idx(index),
            StorageOp::SetAcceptedRound(ballot) => self.set_accepted_round(ballot),
            StorageOp::SetStopsign(sign) => self.set_stopsign(sign),
            StorageOp::SetCompactedIdx(_) | StorageOp::Trim(_) | StorageOp::SetSnapshot(_) => {
                unreachable!("the log is never compacted")
            }
        })
    }

    fn append_entry(&mut self, entry: Value) -> StorageResult<()> {
        self.entries.push_back(entry);
        self.evict();
        Ok(())
    }

    fn append_entries(&mut self, entries: Vec<Value>) -> StorageResult<()> {
        self.entries.extend(entries);
        self.evict();
        Ok(())
    }

    fn append_on_prefix(&mut self, from: usize, entries: Vec<Value>) -> StorageResult<()> {
        self.entries.truncate(from - self.evicted);
        self.append_entries(entries)
    }

    fn set_promise(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.promise = Some(ballot);
        Ok(())
    }

    fn set_decided_idx(&mut self, index: usize) -> StorageResult<()> {
        self.decided = index;
        Ok(())
    }

    fn get_decided_idx(&self) -> StorageResult<usize> {
        Ok(self.decided)
    }

    fn set_accepted_round(&mut self, ballot: Ballot) -> StorageResult<()> {
        self.accepted = Some(ballot);
        Ok(())
    }

    fn get_accepted_round(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.accepted)
    }

    fn get_entries(&self, from: usize, to: usize) -> StorageResult<Vec<Value>> {
        Ok(self.entries.range(from - self.evicted..to - self.evicted).cloned().collect())
    }

    fn get_log_len(&self) -> StorageResult<usize> {
        Ok(self.evicted + self.entries.len())
    }

    fn get_suffix(&self, from: usize) -> StorageResult<Vec<Value>> {
        self.get_entries(from, self.get_log_len()?)
    }

    fn get_promise(&self) -> StorageResult<Option<Ballot>> {
        Ok(self.promise)
    }

    fn set_stopsign(&mut self, sign: Option<StopSign>) -> StorageResult<()> {
        self.stop_sign = sign;
        Ok(())
    }

    fn get_stopsign(&self) -> StorageResult<Option<StopSign>> {
        Ok(self.stop_sign.clone())
    }

    fn trim(&mut self, _index: usize) -> StorageResult<()> {
        unreachable!("the log is never compacted")
    }

    fn set_compacted_idx(&mut self, _index: usize) -> StorageResult<()> {
        unreachable!("the log is never compacted")
    }

    fn get_compacted_idx(&self) -> StorageResult<usize> {
        Ok(0)
    }

    fn set_snapshot(&mut self, _snapshot: Option<NoSnapshot>) -> StorageResult<()> {
        unreachable!("the log is never compacted")
    }

    fn get_snapshot(&self) -> StorageResult<Option<NoSnapshot>> {
        Ok(None)
    }
}

const BATCH: usize = 64;
const TICKS_MAX: usize = 1000;
