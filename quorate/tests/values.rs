//! Commands and states that serde does not read back as it has written them.

use std::net::IpAddr;

use quorate::{Node, StateMachine, WriteError};
use serde::{Deserialize, Serialize};

use crate::site::{Site, start, until};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Tagged {
    writes: u64,
    /// Without `default`, a state that lacks this field cannot be read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<String>,
}

impl StateMachine for Tagged {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String) {
        self.writes += 1;
    }
}

#[tokio::test]
async fn a_snapshot_that_does_not_read_back_never_replaces_the_log() {
    let site = Site::new();
    let node = start::<Tagged>(site.config_among(1, &[1])).await;
    fill_log(&node).await;
    let status = until(&node, |status| status.failed_snapshots > 0).await;
    assert!(status.snapshot_error.is_some_and(|error| error.contains("tags")));
    assert_eq!(status.raft.snapshot_index.0, 0);
    node.stop().await;
    let node = start::<Tagged>(site.config_among(1, &[1])).await;
    assert_eq!(node.read(|state| state.writes).await, Ok(WRITES));
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(tag = "type")]
enum Buffered {
    #[default]
    Nothing,
    Packet {
        data: Vec<u8>,
        from: IpAddr,
    },
}

impl StateMachine for Buffered {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String) {
        *self = Self::Packet { data: vec![1, 2, 200], from: [10, 0, 0, 7].into() };
    }
}

#[tokio::test]
async fn a_snapshot_takes_the_first_form_that_reads_back() {
    let site = Site::new();
    let node = start::<Buffered>(site.config_among(1, &[1])).await;
    fill_log(&node).await;
    let status = until(&node, |status| status.raft.start_index.0 > 0).await;
    assert_eq!((status.failed_snapshots, status.snapshot_error), (0, None));
    let before = node.read(Buffered::clone).await;
    node.stop().await;
    let node = start::<Buffered>(site.config_among(1, &[1])).await;
    assert_eq!(node.read(Buffered::clone).await, before);
}

#[derive(Clone, Debug, Deserialize, PartialEq, Serialize)]
#[serde(untagged)]
enum Value {
    Text(String),
    Bytes(Vec<u8>),
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Echo;

impl StateMachine for Echo {
    type Command = Value;
    type Answer = Value;

    fn apply(&mut self, value: Value) -> Value {
        value
    }
}

#[tokio::test]
async fn apply_gets_the_variant_that_was_written() {
    let site = Site::new();
    let node = start::<Echo>(site.config_among(1, &[1])).await;
    for value in [Value::Bytes(b"abc".to_vec()), Value::Text("abc".to_owned())] {
        assert_eq!(node.write(value.clone()).await, Ok(value));
    }
}

#[derive(Deserialize, Serialize)]
enum Formula {
    Leaf,
    Not(Box<Self>),
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Formulas(u64);

impl StateMachine for Formulas {
    type Command = Formula;
    type Answer = u64;

    fn apply(&mut self, _: Formula) -> u64 {
        self.0 += 1;
        self.0
    }
}

#[tokio::test]
async fn a_command_that_is_too_deep_is_refused_with_the_reason() {
    let site = Site::new();
    let node = start::<Formulas>(site.config_among(1, &[1])).await;
    let nested = |depth| (0..depth).fold(Formula::Leaf, |inner, _| Formula::Not(Box::new(inner)));
    assert_eq!(node.write(nested(10_000)).await, Err(WriteError::Unreadable));
    let error = node.status().await.expect("the node runs").command_error;
    assert!(error.as_ref().is_some_and(|error| error.contains("Not")), "{error:?}");
    assert_eq!(node.write(nested(200)).await, Ok(1));
}

/// Writes enough for a snapshot.
async fn fill_log<S: StateMachine<Command = String>>(node: &Node<S>) {
    for _ in 0..WRITES {
        assert!(node.write("x".repeat(1_000_000)).await.is_ok());
    }
}

const WRITES: u64 = 44;
