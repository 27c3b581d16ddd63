//! `Node`, with its state in redb.

use quorate::{Data, DiskMachine, Node, OnDisk};
use quorate_redb::Redb;

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;
use crate::raft;
use crate::table::Change;

pub(crate) struct OnRedb(pub(crate) Node<OnDisk<Pairs>>);

impl Adapter for OnRedb {
    async fn start(arguments: &Arguments) -> Result<Self> {
        Ok(Self(match arguments.part() {
            Some((host, name)) => Node::<OnDisk<Pairs>>::on_disk(host, name, Redb::new()).await?,
            None => Node::<OnDisk<Pairs>>::start_on(arguments.config(), Redb::new()).await?,
        }))
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        Ok(self.0.write(Change::new(key, value)).await?)
    }

    async fn contents(&self) -> Result<Contents> {
        let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
        let read =
            move |data: &Data| data.iter().map(|(key, it)| (text(&key), text(&it))).collect();
        Ok(self.0.read(read).await?)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        raft::answer!(self.0, words)
    }
}

pub(crate) struct Pairs;

impl DiskMachine for Pairs {
    type Command = Change;
    type Answer = ();

    fn apply(data: &mut Data, change: Change) {
        let Some(value) = change.value else {
            data.delete(change.key);
            return;
        };

        // With the former values in it, the value shows a change that is applied twice.
        match data.get(&change.key) {
            Some(former) => data.put(change.key, [value.as_bytes(), b" after ", &former].concat()),
            None => data.put(change.key, value),
        }
    }
}
