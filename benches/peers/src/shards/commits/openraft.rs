//! `openraft`: one `Raft` for each replica, and one `raft-engine` for all replicas of a node.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;

use futures::future::try_join_all;
use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::{
    Config, Entry, EntryPayload, LogId, OptionalSend, Raft, RaftLogReader, SnapshotPolicy, Vote,
};
use raft::eraftpb;
use raft_engine::LogBatch;
use tokio::sync::oneshot;

use super::writer::Writer;
use super::{Cluster, NODES, Size, leader_of};
use crate::adapters::openraft::{self as adapter, Log, Machine, Network, StorageResult, Types};
use crate::adapters::raft::Entries;
use crate::shards::{Outcome, engine};

/// The three replicas of each group.
pub struct Nodes(Vec<Vec<Raft<Types>>>);

impl Nodes {
    fn replica(&self, group: u32, node: u32) -> &Raft<Types> {
        &self.0[group as usize][node as usize - 1]
    }

    fn last_applied(&self, group: u32, node: u32) -> u64 {
        self.replica(group, node).metrics().borrow().last_applied.map_or(0, |id| id.index)
    }

    fn groups(&self) -> impl Iterator<Item = u32> {
        0..self.0.len() as u32
    }
}

impl Cluster for Nodes {
    async fn start(directory: &Path, size: Size) -> Outcome<Self> {
        // Groups cannot sleep, so they have long intervals, like those of TiKV.
        let config = Config {
            heartbeat_interval: 3_000,
            election_timeout_min: 10_000,
            election_timeout_max: 20_000,
            max_payload_entries: 1024,
            snapshot_policy: SnapshotPolicy::Never,
            ..Config::default()
        };
        let config = Arc::new(config.validate()?);
        let mut writers = Vec::new();
        for node in NODES {
            let engine =
                engine::with_recycled_files(&directory.join(node.to_string()), size.entries)?;
            writers.push(Arc::new(Writer::start(engine)));
        }
        let groups = (0..size.groups).map(|group| found(group, &config, &writers));
        Ok(Self(try_join_all(groups).await?))
    }

    async fn is_elected(&self) -> Outcome<bool> {
        Ok(self.groups().all(|group| self.last_applied(group, leader_of(group)) == BLANK_INDEX))
    }

    async fn write(&self, group: u32, payload: Vec<u8>) -> Outcome<()> {
        self.replica(group, leader_of(group)).client_write(payload.into()).await?;
        Ok(())
    }

    async fn applied(&self, node: u32) -> Outcome<Vec<u64>> {
        let applied = |group| self.last_applied(group, node).saturating_sub(BLANK_INDEX);
        Ok(self.groups().map(applied).collect())
    }
}

async fn found(
    group: u32,
    config: &Arc<Config>,
    writers: &[Arc<Writer>],
) -> Outcome<Vec<Raft<Types>>> {
    let members = adapter::Nodes::default();
    let mut replicas = Vec::new();
    for (id, writer) in (1..).zip(writers) {
        let log =
            DurableLog { group: group.into(), cache: Log::default(), writer: Arc::clone(writer) };
        let network = Network(Arc::clone(&members));
        let raft = Raft::new(id, Arc::clone(config), network, log, Machine::default()).await?;
        members.lock().expect("no thread panics while it holds the lock").insert(id, raft.clone());
        replicas.push(raft);
    }
    let voters = BTreeSet::from(NODES.map(u64::from));
    replicas[leader_of(group) as usize - 1].initialize(voters).await?;
    Ok(replicas)
}

/// The log of one replica. All reads are served from memory.
struct DurableLog {
    group: u64,
    cache: Log,
    writer: Arc<Writer>,
}

impl RaftLogReader<Types> for DurableLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> StorageResult<Vec<Entry<Types>>> {
        self.cache.try_get_log_entries(range).await
    }
}

impl RaftLogStorage<Types> for DurableLog {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> StorageResult<LogState<Types>> {
        self.cache.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Log {
        self.cache.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> StorageResult<()> {
        let fields = [vote.leader_id.term, vote.leader_id.node_id, vote.committed.into()];
        let value = fields.map(u64::to_le_bytes).concat();
        let mut batch = LogBatch::default();
        batch.put(self.group, b"vote".to_vec(), value).expect("the key is not reserved");
        let (done, is_done) = oneshot::channel();
        self.writer.write(batch, move || _ = done.send(()));
        is_done.await.expect("the disk has no errors");
        self.cache.save_vote(vote).await
    }

    async fn read_vote(&mut self) -> StorageResult<Option<Vote<u64>>> {
        self.cache.read_vote().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> StorageResult<()>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut stored = Vec::new();
        self.cache.insert(entries.into_iter().inspect(|entry| stored.push(to_stored(entry))));
        let mut batch = LogBatch::default();
        batch.add_entries::<Entries>(self.group, &stored).expect("the batch is small");
        self.writer.write(batch, move || callback.log_io_completed(Ok(())));
        Ok(())
    }

    async fn truncate(&mut self, _id: LogId<u64>) -> StorageResult<()> {
        unreachable!("no leader changes")
    }

    async fn purge(&mut self, _id: LogId<u64>) -> StorageResult<()> {
        unreachable!("no replica takes a snapshot")
    }
}

fn to_stored(entry: &Entry<Types>) -> eraftpb::Entry {
    let data = match &entry.payload {
        EntryPayload::Blank => Default::default(),
        EntryPayload::Normal(data) => data.clone(),
        EntryPayload::Membership(members) => {
            members.voter_ids().flat_map(u64::to_le_bytes).collect()
        }
    };
    // The indexes of openraft begin at 0, and those of raft-engine at 1.
    let index = entry.log_id.index + 1;
    eraftpb::Entry { index, term: entry.log_id.leader_id.term, data, ..Default::default() }
}

/// The entry with which the first leader begins, after the membership.
const BLANK_INDEX: u64 = 1;
