//! The peak resident memory of a node that saves, backs up and loads a large state.
#![cfg(test)]
#![cfg(target_os = "linux")]

use std::fs;
use std::time::Duration;

use quorate::{Config, Node, NodeId, StateMachine};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[derive(Clone, Default, Deserialize, Serialize)]
struct Table<R>(Vec<R>);

trait Row: Clone + Default + From<String> + Serialize + DeserializeOwned + Send + 'static {}

impl Row for String {}

impl Row for Blanks {}

/// A text of this length, which needs memory only in its encoded form.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(from = "String", into = "String")]
struct Blanks(usize);

impl From<String> for Blanks {
    fn from(text: String) -> Self {
        Self(text.len())
    }
}

impl From<Blanks> for String {
    fn from(blanks: Blanks) -> Self {
        " ".repeat(blanks.0)
    }
}

impl<R: Row> StateMachine for Table<R> {
    /// Padding for the log.
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String) {
        self.0.resize(ROWS, " ".repeat(ROW_BYTES).into());
    }
}

/// Returns the peak resident memory since the last call, in MiB.
fn take_peak() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).unwrap();
    fs::write("/proc/self/clear_refs", "5").unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() >> 10
}

/// Returns the peak of each step, in MiB.
async fn peaks<R: Row>() -> [(&'static str, usize); 3] {
    let root = tempfile::tempdir().unwrap();
    let mut config = Config::new(NodeId(1), root.path().join("1"), [(NodeId(1), "127.0.0.1:0")]);
    config.request_timeout = Duration::from_secs(300);
    config.program = Some(1);
    let node = Node::<Table<R>>::start(config.clone()).await.unwrap();
    // A snapshot is due after at most 40 MiB.
    for _ in 0..82 {
        node.write(" ".repeat(512 << 10)).await.unwrap();
    }
    while node.status().await.unwrap().raft.snapshot_index.0 == 0 {
        assert_eq!(node.status().await.unwrap().snapshot_error, None);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // This write is durable only after the last piece of the snapshot.
    node.write(String::new()).await.unwrap();
    let saving = take_peak();

    let info = node.backup().await.unwrap().save(root.path().join("backup")).await.unwrap();
    assert!(info.bytes > (ROWS * ROW_BYTES) as u64);
    node.stop().await;
    let backup = take_peak();

    let node = Node::<Table<R>>::start(config).await.unwrap();
    assert_eq!(node.read(|table| table.0.len()).await, Ok(ROWS));
    node.stop().await;
    [("snapshot", saving), ("backup", backup), ("restart", take_peak())]
}

#[tokio::test]
#[ignore = "campaign"]
async fn a_node_never_holds_its_encoded_state() {
    let peaks = peaks::<Blanks>().await;
    println!("{peaks:?}");
    let encoded = (ROWS * ROW_BYTES) >> 20;
    assert!(peaks.iter().all(|(_, peak)| *peak < encoded * 3 / 4), "{peaks:?}");
}

#[tokio::test]
#[ignore = "a measurement, which must run alone"]
async fn the_peaks_of_a_state_of_texts() {
    println!("{:?}", peaks::<String>().await);
}

/// The encoded state has 256 MiB.
const ROWS: usize = 1 << 15;
const ROW_BYTES: usize = 8 << 10;
