//! `raft-io`, with a queue as its log.

use std::collections::VecDeque;

use raft_io::{Action, Event, HardState, LogEntry, Message, RaftConfig, RaftLog, RaftNode};

use super::Cluster;
use crate::adapters::raft::KEPT_MAX;

pub struct Nodes {
    nodes: Vec<RaftNode<Log>>,
    network: VecDeque<(usize, Message)>,
    applied: Vec<u64>,
    reads: u64,
}

impl Cluster for Nodes {
    fn elect(_depth: usize, _bytes: usize) -> Self {
        let make = |id: u64| {
            let config = RaftConfig::new(id, [0, 1, 2]).with_seed(id);
            // The first node has the shortest timeout, so it becomes the leader.
            let timeout_ticks = if id == 0 { 10 } else { 100_000 };
            let config = config.with_election_timeout(timeout_ticks, timeout_ticks + 1);
            let config = config.with_max_batch(BATCH_MAX).with_snapshot_threshold(usize::MAX);
            RaftNode::with_log(config, Log::default())
        };
        let nodes = (0..3).map(make).collect();
        let applied = vec![0; 3];
        let mut cluster = Self { nodes, network: VecDeque::new(), applied, reads: 0 };
        while !cluster.nodes[0].is_leader() {
            cluster.handle(0, Event::Tick);
        }
        cluster
    }

    fn commit(&mut self, payloads: Vec<Vec<u8>>) -> u64 {
        for payload in payloads {
            self.step(0, Event::Propose(payload));
        }
        self.settle();
        self.applied[0]
    }

    fn read(&mut self) -> bool {
        let before = self.reads;
        self.handle(0, Event::Read { id: before });
        assert_eq!(self.reads, before + 1);
        true
    }

    fn finish(&mut self) -> Vec<u64> {
        // A heartbeat tells followers what is committed.
        for _ in 0..10 {
            self.handle(0, Event::Tick);
        }
        self.applied.clone()
    }
}

impl Nodes {
    /// Passes `event` to a node, and delivers messages until there are none left.
    fn handle(&mut self, index: usize, event: Event) {
        self.step(index, event);
        self.settle();
    }

    fn settle(&mut self) {
        while let Some((to, message)) = self.network.pop_front() {
            self.step(to, Event::Message(message));
        }
    }

    fn step(&mut self, index: usize, event: Event) {
        for action in self.nodes[index].step(event).expect("a log in memory has no errors") {
            match action {
                Action::Send { to, message } => {
                    self.network
                        .push_back((usize::try_from(to).expect("the id is small"), message));
                }
                Action::Apply { command, .. } => {
                    self.applied[index] += u64::from(!command.is_empty());
                }
                Action::ReadReady { .. } => self.reads += 1,
                _ => {}
            }
        }
    }
}

/// Keeps the newest [`KEPT_MAX`] entries, as the logs of the other libraries do.
#[derive(Default)]
struct Log {
    entries: VecDeque<LogEntry>,
    /// The number of entries before `entries`.
    evicted: u64,
    hard_state: HardState,
}

impl Log {
    fn get(&self, index: u64) -> Option<&LogEntry> {
        let offset = index.checked_sub(self.evicted + 1)?;
        self.entries.get(usize::try_from(offset).ok()?)
    }
}

impl RaftLog for Log {
    fn last_index(&self) -> u64 {
        self.evicted + self.entries.len() as u64
    }

    fn last_term(&self) -> u64 {
        self.entries.back().map_or(0, |entry| entry.term)
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        if index == 0 { Some(0) } else { self.get(index).map(|entry| entry.term) }
    }

    fn entry(&self, index: u64) -> Option<LogEntry> {
        self.get(index).cloned()
    }

    fn append(&mut self, entries: &[LogEntry]) -> raft_io::Result<()> {
        for entry in entries {
            if self.entries.len() == KEPT_MAX {
                self.entries.pop_front();
                self.evicted += 1;
            }
            self.entries.push_back(entry.clone());
        }
        Ok(())
    }

    fn truncate(&mut self, _from: u64) -> raft_io::Result<()> {
        unreachable!("the leader never changes")
    }

    fn hard_state(&self) -> HardState {
        self.hard_state
    }

    fn set_hard_state(&mut self, state: HardState) -> raft_io::Result<()> {
        self.hard_state = state;
        Ok(())
    }

    fn sync(&mut self) -> raft_io::Result<()> {
        Ok(())
    }
}

const BATCH_MAX: usize = 1024;
