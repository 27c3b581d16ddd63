//! `Node`, with its state in memory.

use quorate::{Node, StateMachine};

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;
use crate::raft;
use crate::table::{Change, Table};

pub(crate) struct InMemory(pub(crate) Node<Table>);

impl Adapter for InMemory {
    async fn start(arguments: &Arguments) -> Result<Self> {
        let node = match arguments.part() {
            Some((host, name)) => Node::<Table>::on(host, name).await?,
            None => Node::<Table>::start(arguments.config()).await?,
        };
        Ok(Self(node))
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        Ok(self.0.write(Change::new(key, value)).await?)
    }

    async fn contents(&self) -> Result<Contents> {
        Ok(self.0.read(Table::contents).await?)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        raft::answer!(self.0, words)
    }
}

impl StateMachine for Table {
    type Command = Change;
    type Answer = ();

    fn apply(&mut self, change: Change) {
        self.change(change);
    }
}
