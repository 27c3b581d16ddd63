//! A node of `raft`, and its log in memory.

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{Config, GetEntriesContext, RaftState, RawNode, Result, Storage, StorageError};
use raft_engine::MessageExt;

/// Creates one of `voters` nodes.
pub fn make(id: u64, voters: u64) -> RawNode<Store> {
    let config = Config {
        id,
        election_tick: 10,
        heartbeat_tick: HEARTBEAT_TICKS,
        max_size_per_msg: 1 << 20,
        max_inflight_msgs: 256,
        pre_vote: true,
        check_quorum: true,
        batch_append: true,
        // Followers learn of a commit with the next append, as ours do.
        skip_bcast_commit: true,
        ..Config::default()
    };
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let store = Store { voters, ..Store::default() };
    RawNode::new(&config, store, &logger).expect("the configuration is valid")
}

/// A log in memory that keeps only the newest entries.
#[derive(Default)]
pub struct Store {
    pub hard_state: HardState,
    entries: VecDeque<Entry>,
    /// The last entry that was removed, and its term.
    removed_index: u64,
    removed_term: u64,
    voters: u64,
}

impl Store {
    pub fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first() else { return };
        let kept = self.place(first.index);
        self.entries.truncate(kept);
        self.entries.extend(entries);
        while KEPT_MAX < self.entries.len() {
            let entry = self.entries.pop_front().expect("the log is not empty");
            self.removed_index = entry.index;
            self.removed_term = entry.term;
        }
    }

    /// Returns the place of the entry `index` in memory.
    fn place(&self, index: u64) -> usize {
        usize::try_from(index - self.removed_index - 1).expect("the log fits memory")
    }
}

impl Storage for Store {
    fn initial_state(&self) -> Result<RaftState> {
        let voters: Vec<u64> = (1..=self.voters).collect();
        let conf_state = ConfState { voters, ..ConfState::default() };
        Ok(RaftState { hard_state: self.hard_state.clone(), conf_state })
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _context: GetEntriesContext,
    ) -> Result<Vec<Entry>> {
        if low <= self.removed_index {
            return Err(StorageError::Compacted.into());
        }
        let range = self.place(low)..self.place(high);
        let mut entries: Vec<Entry> = self.entries.range(range).cloned().collect();
        raft::util::limit_size(&mut entries, max_size.into());
        Ok(entries)
    }

    fn term(&self, index: u64) -> Result<u64> {
        if index == self.removed_index {
            return Ok(self.removed_term);
        }
        if index < self.removed_index {
            return Err(StorageError::Compacted.into());
        }
        let entry = self.entries.get(self.place(index));
        Ok(entry.ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> Result<u64> {
        Ok(self.removed_index + 1)
    }

    fn last_index(&self) -> Result<u64> {
        Ok(self.removed_index + self.entries.len() as u64)
    }

    fn snapshot(&self, _request_index: u64, _to: u64) -> Result<Snapshot> {
        unreachable!("no follower lags")
    }
}

/// Lets `raft-engine` store the entries of `raft`.
pub struct Entries;

impl MessageExt for Entries {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

pub const HEARTBEAT_TICKS: usize = 3;

/// The number of entries that stay in memory. No follower needs older ones.
pub const KEPT_MAX: usize = 10_000;
