//! `Replica`. Each entry is a change in JSON, and only the primary accepts writes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate::replication::{Index, Replica, ReplicaConfig};
use quorate_replication::Copies;

use crate::adapter::{Adapter, Contents, FILLER_BYTES, FILLER_KEY, Result, report, write_filler};
use crate::arguments::Arguments;
use crate::table::Change;

pub(crate) struct Log {
    pub(crate) replica: Replica,
    node: quorate::NodeId,
}

/// The last entry that has set a key.
struct Latest {
    value: String,
    index: Index,
}

impl Adapter for Log {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let tune = |config: &mut ReplicaConfig| {
            // Below the defaults, so that segments are freed and failovers end sooner.
            config.log.segment_bytes = 1 << 20;
            config.replica.max_lag = Duration::from_secs(3);
        };

        let config = arguments.config();
        let replica = match arguments.part() {
            Some((host, name)) => Replica::on_with(host, name, tune).await?,
            None if arguments.recover => Replica::recover(config, tune).await?,
            None => Replica::start_with(config, tune).await?,
        };
        Ok(Self { replica, node: arguments.node() })
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        let entry = serde_json::to_vec(&Change::new(key, value))?;
        self.replica.append(entry.into(), Copies::Quorum).await?;
        Ok(())
    }

    async fn contents(&self) -> Result<Contents> {
        if !self.replica.status().log.is_complete {
            return Err("the replica is being rebuilt".into());
        }

        let mut contents = Contents::new();
        for (key, Latest { value, index }) in self.replay().await? {
            contents.insert(key, format!("{value} in entry {}", index.0));
        }
        Ok(contents)
    }

    /// A replica has no snapshots. Its primary appends all keys again, so that each replica can
    /// remove the earlier entries.
    async fn fill(&self) -> Result {
        if self.replica.primary().await? == self.node {
            write_filler(self, FILLER_BYTES).await?;
            for (key, latest) in self.replay().await? {
                // The commit index may not have reached its deletion yet.
                if key != FILLER_KEY {
                    self.write(&key, Some(&latest.value)).await?;
                }
            }
        }

        if let Some(first) = self.replay().await?.values().map(|latest| latest.index).min() {
            self.replica.compact(first).await?;
        }
        Ok(())
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        if words == ["take-over"] {
            self.replica.take_over().await?;
            return Ok(String::new());
        }
        report(words, self.replica.stopped(), async { Ok(self.replica.status()) }).await
    }
}

impl Log {
    /// Reads all committed entries.
    async fn replay(&self) -> Result<BTreeMap<String, Latest>> {
        let status = self.replica.status().log;
        let mut keys = BTreeMap::new();
        let mut next = status.first;
        while next <= status.commit_index {
            for entry in self.replica.read(next).await?.iter() {
                let Change { key, value } = serde_json::from_slice(&entry.data)?;
                match value {
                    Some(value) => keys.insert(key, Latest { value, index: entry.index }),
                    None => keys.remove(&key),
                };
                next = entry.index.next();
            }
        }
        Ok(keys)
    }
}
