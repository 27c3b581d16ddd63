//! A rollback to a program that lacks a field of an internally tagged enum.

use std::path::Path;

use quorate::{Config, Node, NodeId, StateMachine, StopError};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A state that keeps the last command, and answers with it.
#[derive(Clone, Deserialize, Serialize)]
struct Last<C>(Option<C>);

impl<C> Default for Last<C> {
    fn default() -> Self {
        Self(None)
    }
}

impl<C: Clone + Serialize + DeserializeOwned + Send + 'static> StateMachine for Last<C> {
    type Command = C;
    type Answer = C;

    fn apply(&mut self, command: C) -> C {
        self.0.insert(command).clone()
    }
}

async fn start<S: StateMachine>(data: &Path) -> Node<S> {
    let mut config = Config::new(NodeId(1), data, [(NodeId(1), "127.0.0.1:0")]);
    config.program = Some(1);
    Node::start(config).await.expect("the node starts")
}

#[tokio::test]
async fn an_old_program_drops_no_field_of_a_tagged_enum() {
    #[derive(Clone, Deserialize, Serialize)]
    #[serde(tag = "op")]
    enum Old {
        Buy { price: u64 },
    }

    #[derive(Clone, Deserialize, Serialize)]
    #[serde(tag = "op")]
    enum New {
        Buy { price: u64, discount: u64 },
    }
    let data = tempfile::tempdir().expect("it can be created");
    let new = start::<Last<New>>(data.path()).await;
    assert!(new.write(New::Buy { price: 100, discount: 0 }).await.is_ok());
    assert!(new.write(New::Buy { price: 100, discount: 30 }).await.is_ok());
    new.stop().await;
    let old = start::<Last<Old>>(data.path()).await;
    assert!(old.read(|_| ()).await.is_err());
    let error = old.stopped().await.expect_err("it would drop a field");
    let StopError::Unreadable { reason, .. } = error else { panic!("{error}") };
    assert!(reason.contains("`discount`"), "{reason}");
}
