//! `RaftStore`, as the driver of a user has it.

use quorate_consensus::raft::{Config, Record};
use quorate_consensus::{Entry, Instant};
use quorate_core::Storage as _;
use quorate_raft_store::RaftStore;

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;

pub(crate) struct RaftLog(pub(crate) RaftStore);

impl Adapter for RaftLog {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let (store, _) = RaftStore::open(&arguments.data, quorate_wal::Config::default())?;
        Ok(Self(store))
    }

    async fn contents(&self) -> Result<Contents> {
        let mut contents = Contents::new();
        for (number, record) in self.0.replay().enumerate() {
            let text = match record? {
                Record::Entries(entries) => {
                    let describe =
                        |it: &Entry| format!("{}@{} {:?}", it.index, it.term, it.payload);
                    Vec::from_iter(entries.iter().map(describe)).join(", ")
                }
                Record::SnapshotChunk { meta, data, .. } => format!("{data:?} at {}", meta.last),
                other => other.to_string(),
            };
            contents.insert(format!("record {number}"), text);
        }
        Ok(contents)
    }

    async fn resume(&self) -> Result {
        let raft = self.0.restore(Config::new(quorate::NodeId(1)), 7, Instant::default())?;
        raft.ok_or("the log restores no node")?;
        Ok(())
    }
}
