//! `Node`, with `Some(None)` in each command and in each value of its state.

use std::collections::BTreeMap;

use quorate::{Node, StateMachine};
use serde::{Deserialize, Serialize};

use crate::adapter::{Adapter, Contents, Result};
use crate::arguments::Arguments;
use crate::raft;
use crate::table::Change;

pub(crate) struct Nested(pub(crate) Node<Patches>);

impl Adapter for Nested {
    async fn start(arguments: &Arguments) -> Result<Self> {
        Ok(Self(Node::<Patches>::start(arguments.config()).await?))
    }

    async fn write(&self, key: &str, value: Option<&str>) -> Result {
        let options = vec![None, Some(None), Some(Some(7))];
        Ok(self.0.write(Patch { change: Change::new(key, value), options }).await?)
    }

    async fn contents(&self) -> Result<Contents> {
        let mut contents = Contents::new();
        for (key, Patch { change, options }) in self.0.read(Patches::clone).await?.0 {
            if let Some(value) = change.value {
                contents.insert(key, format!("{value} with {options:?}"));
            }
        }
        Ok(contents)
    }

    async fn answer(&self, words: &[&str]) -> Result<String> {
        raft::answer!(self.0, words)
    }
}

/// The last command for each key.
#[derive(Clone, Default, Deserialize, Serialize)]
pub(crate) struct Patches(BTreeMap<String, Patch>);

#[derive(Clone, Deserialize, Serialize)]
pub(crate) struct Patch {
    change: Change,
    options: Vec<Option<Option<u8>>>,
}

impl StateMachine for Patches {
    type Command = Patch;
    type Answer = ();

    fn apply(&mut self, patch: Patch) {
        self.0.insert(patch.change.key.clone(), patch);
    }
}
