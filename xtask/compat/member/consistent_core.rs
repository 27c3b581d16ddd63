//! `ConsistentCore`.

use std::cmp::Ordering;

use quorate::coordination::{Compare, ConsistentCore, Txn};

use crate::adapter::{Adapter, Contents, FILLER_BYTES, FILLER_KEY, Result};
use crate::arguments::Arguments;
use crate::raft;

pub(crate) struct Keys {
    pub(crate) core: ConsistentCore,
}

impl Adapter for Keys {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let core = match arguments.part() {
            Some((host, name)) => ConsistentCore::on(host, name).await?,
            None => ConsistentCore::start(arguments.config()).await?,
        };
        Ok(Self { core })
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        if let Some(value) = value {
            self.core.put(key, value).await?;
        } else {
            self.core.delete(key).await?;
        }
        Ok(())
    }

    async fn contents(&self) -> Result<Contents> {
        let mut contents = Contents::new();
        for found in self.core.list(quorate::coordination::Keys::all()).await? {
            let description = format!(
                "{} version {} created at {} changed at {}",
                found.value.escape_ascii(),
                found.version,
                found.create_revision.0,
                found.mod_revision.0,
            );
            contents.insert(found.key.escape_ascii().to_string(), description);
        }
        Ok(contents)
    }

    /// The condition fails, because the history in a snapshot would keep a written filler.
    async fn fill(&self) -> Result {
        let exists = Compare::version(FILLER_KEY, Ordering::Greater, 0);
        self.core.txn(Txn::new().when(exists).put(FILLER_KEY, vec![b'x'; FILLER_BYTES])).await?;
        Ok(())
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        raft::answer!(self.core.node(), words)
    }
}
