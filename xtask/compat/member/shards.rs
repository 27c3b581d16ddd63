//! `Shards` on redb, with ranges so small that a few keys split them.

use quorate::{Query, StateMachine};
use quorate_redb::Redb;
use quorate_shards::{KeyRange, Layout, Shards};
use serde::{Deserialize, Serialize};

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;
use crate::raft;

pub(crate) struct Ranges(pub(crate) Shards<Cell>);

impl Adapter for Ranges {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let tune = |config: &mut quorate::Tuning| config.max_range_bytes = 2000;
        let mut config = arguments.config();
        tune(&mut config);

        let layout = Layout::ordered();
        let shards = match arguments.part() {
            Some((host, name)) => Shards::on_with(host, name, layout, Redb::new(), tune).await?,
            None => Shards::start(config, layout, Redb::new()).await?,
        };
        shards.serve::<Get>();
        Ok(Self(shards))
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        Ok(self.0.write(key, value.map(str::to_owned)).await?)
    }

    async fn contents(&self) -> Result<Contents> {
        // Other nodes would answer for a node whose replicas are still being rebuilt.
        self.0.settle().await?;

        let mut contents = Contents::new();
        let mut first = Some("".into());
        while let Some(start) = first {
            let page = self.0.scan(KeyRange { start, end: None }, 1000, Get).await?;
            for (key, cell) in page.items {
                if let Some(value) = cell.value {
                    let description = format!("{value} after {} changes", cell.changes);
                    contents.insert(key.escape_ascii().to_string(), description);
                }
            }
            first = page.next;
        }
        Ok(contents)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        raft::answer!(self.0, words)
    }
}

/// The state of one key.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Cell {
    value: Option<String>,
    changes: u64,
}

impl StateMachine for Cell {
    type Command = Option<String>;
    type Answer = ();

    fn apply(&mut self, value: Option<String>) {
        self.value = value;
        self.changes += 1;
    }
}

#[derive(Deserialize, Serialize)]
struct Get;

impl Query<Cell> for Get {
    const NAME: &str = "get";
    type Answer = Cell;

    fn run(self, cell: &Cell) -> Cell {
        cell.clone()
    }
}
