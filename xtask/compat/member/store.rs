//! `Store`, which has no leader.

use std::time::Duration;

use quorate::replication::Store;
use quorate_replication::{Copies, leaderless};

use crate::adapter::{Adapter, Contents, Result, report};
use crate::arguments::Arguments;

pub(crate) struct Quorums(pub(crate) Store);

impl Adapter for Quorums {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let tune = |config: &mut leaderless::Config| {
            // Below the default, so that a replica soon gets the writes that it has missed.
            config.exchange_interval = Duration::from_secs(1);
        };

        let store = match arguments.part() {
            Some((host, name)) => Store::on_with(host, name, tune).await?,
            None => Store::start_with(arguments.config(), tune).await?,
        };
        Ok(Self(store))
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        match value {
            Some(value) => self.0.put(key, value, Copies::Quorum).await?,
            None => self.0.delete(key, Copies::Quorum).await?,
        };
        Ok(())
    }

    /// A scan asks no peer, so it shows what this replica has.
    async fn contents(&self) -> Result<Contents> {
        let mut contents = Contents::new();
        for (key, values) in self.0.scan(None, usize::MAX).await? {
            let mut siblings: Vec<_> =
                values.iter().map(|value| value.escape_ascii().to_string()).collect();
            siblings.sort();
            contents.insert(key.escape_ascii().to_string(), siblings.join(" or "));
        }
        Ok(contents)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        report(words, self.0.stopped(), async { Ok(self.0.status().await?) }).await
    }
}
