//! `Replicated`, with one map of registers.

use quorate::crdt::{Replicated, Value};
use quorate_crdt::OrMap;

use crate::adapter::{Adapter, Contents, Result, report};
use crate::arguments::Arguments;
use crate::table::Change;

pub(crate) struct Map {
    pub(crate) node: Replicated,
    map: Value<OrMap<String, String>>,
}

impl Adapter for Map {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let node = match arguments.part() {
            Some((host, name)) => Replicated::on(host, name).await?,
            None => Replicated::start(arguments.config()).await?,
        };
        let map = node.value("table");
        Ok(Self { node, map })
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        let Change { key, value } = Change::new(key, value);
        let written = self.map.write(|map| match value {
            Some(value) => map.write([key], value),
            None => _ = map.delete([key]),
        });
        written.await?;

        // A write also succeeds if no peer has stored it.
        Ok(self.node.flush().await?)
    }

    async fn contents(&self) -> Result<Contents> {
        let read = self.map.read(|map| {
            let mut contents = Contents::new();
            for key in map.keys(Vec::<String>::new()) {
                let siblings: Vec<&str> = map.register([key]).map(String::as_str).collect();
                contents.insert(key.clone(), siblings.join(" or "));
            }
            contents
        });
        Ok(read.await?)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        report(words, self.node.stopped(), async { Ok(self.node.status()) }).await
    }
}
