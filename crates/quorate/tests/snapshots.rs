//! Snapshots that are longer than the buffer of the core, or late.

use quorate::quorate_consensus::raft::Record;
use quorate::quorate_core::{Output, Protocol as _};
use quorate::simulated::{Delivery, Limits, Options};
use quorate::{Node, NodeId, StateMachine};
use serde::{Deserialize, Serialize};

use crate::hosts::simulate;
use crate::lockstep::Cluster;
use crate::site::{Site, Words, ends, start};

#[derive(Clone, Default, Deserialize, PartialEq, Serialize)]
struct Lines(Vec<String>);

impl StateMachine for Lines {
    /// Padding for the log.
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String) {
        self.0 = (0..700).map(|line| format!("{line:10}").repeat(1000)).collect();
    }
}

/// Saves a snapshot of 7 MB, checks it by a restart, and returns the number of refills.
fn refills(piece_bytes: usize, is_disk_full: bool) -> usize {
    let limits = Limits { min_log_bytes: 5000, kept_bytes: 0, piece_bytes, ..Limits::default() };
    let mut cluster = Cluster::<Lines>::default();
    cluster.start_with(1, &[1], Options { limits, ..Options::default() });
    cluster.run();
    let mut now = cluster.now;
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("the node runs");
    drop(application.write(relay, now, &" ".repeat(10_000)));
    let mut refills = 0;
    while let Some(output) = relay.poll_output() {
        match output {
            Output::Persist { write, record } => {
                if is_disk_full && matches!(record, Record::SnapshotChunk { offset: 0, .. }) {
                    relay.handle_storage_full(now, true);
                    now = now + std::time::Duration::from_secs(1);
                    relay.handle_timeout(now);
                    relay.handle_storage_full(now, false);
                }
                cluster.disks.get_mut(&NodeId(1)).expect("the node runs").records.push(record);
                relay.handle_persisted(now, write);
            }
            Output::Deliver(delivery) => {
                if matches!(delivery, Delivery::RefillDue { .. }) {
                    refills += 1;
                }
                application.deliver(relay, now, delivery);
            }
            _ => {}
        }
    }
    assert!(relay.raft().expect("the node runs").status().snapshot_index.0 > 0);
    let saved = cluster.state(1).clone();
    cluster.restart_with(1, Options::default());
    cluster.run();
    assert!(*cluster.state(1) == saved);
    refills
}

#[test]
fn a_snapshot_is_loaded_in_parts_for_any_size_of_pieces() {
    assert_eq!(refills(256 << 10, false), 3);
    assert_eq!(refills(100_003, false), 3);
    assert_eq!(refills(4 << 20, false), 2);
}

#[test]
fn on_a_full_disk_the_rest_of_a_snapshot_leaves_its_file_at_once() {
    assert_eq!(refills(256 << 10, true), 1);
}

#[test]
fn a_node_with_room_notices_that_its_peers_hold_entries_back() {
    let mut cluster = Cluster::<Words>::of(&[1, 2, 3]);
    for id in [1, 2] {
        let limits = Limits { max_postponed_bytes: 10_000, ..Limits::default() };
        cluster.restart_with(id, Options { limits, ..Options::default() });
    }
    cluster.run();

    cluster.is_state_slow = true;
    cluster.write(3, &"x".repeat(20_000));
    cluster.run();
    let warnings = cluster.relay(3).status().warnings.concat();
    assert!(warnings.starts_with("writes are stalled: the logs have no room"), "{warnings}");

    cluster.is_state_slow = false;
    cluster.run();
    assert_eq!(cluster.relay(3).status().warnings, [""; 0]);
}

/// A state that is nested as deeply as the last command says.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Chain(Vec<Self>);

impl StateMachine for Chain {
    type Command = usize;
    type Answer = ();

    fn apply(&mut self, levels: usize) {
        *self = (0..levels).fold(Self::default(), |inner, _| Self(vec![inner]));
    }
}

#[tokio::test]
async fn the_health_names_a_state_that_is_too_deep_before_a_snapshot_is_due() {
    let site = Site::new();
    let node: Node<Chain> = start(site.config_among(1, &[1])).await;
    // A busy machine may finish the encoding only after the check that has begun it.
    let until_reason = async |holds: fn(Option<&str>) -> bool| {
        while !holds(node.health().await.reason.as_deref()) {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    assert_eq!(node.write(100).await, Ok(()));
    ends(until_reason(|reason| reason.is_none())).await;
    assert_eq!(node.write(17_000).await, Ok(()));
    ends(until_reason(|reason| reason.is_some_and(|it| it.contains("deeper than 16384")))).await;
    assert_eq!(node.write(100).await, Ok(()));
    ends(until_reason(|reason| reason.is_none())).await;
    node.stop().await;
}

/// A state that cannot be encoded after its first command.
#[derive(Clone, Default, Deserialize, Serialize)]
enum Broken {
    #[default]
    Empty,
    #[serde(skip)]
    Counted(usize),
}

impl StateMachine for Broken {
    type Command = String;
    type Answer = ();

    fn apply(&mut self, _: String) {
        *self = Self::Counted(if let Self::Counted(count) = self { *count + 1 } else { 1 });
    }
}

#[test]
fn the_first_check_of_the_health_names_a_state_that_cannot_be_saved() {
    simulate(async |_, [host]| {
        let node = Node::<Broken>::on(&host, "node").await.expect("the name is free");
        assert!(node.read(|_| ()).await.is_ok());
        assert_eq!(node.health().await.reason, None);
        assert_eq!(node.write(String::new()).await, Ok(()));
        let reason = node.health().await.reason.unwrap_or_default();
        assert!(reason.starts_with("snapshots fail: the value cannot be serialized"), "{reason}");
    });
}

#[test]
fn a_log_that_no_snapshot_covers_is_never_cut() {
    let limits = Limits {
        min_log_bytes: 500,
        kept_bytes: 0,
        max_postponed_bytes: 2000,
        ..Limits::default()
    };
    let mut cluster = Cluster::<Broken>::default();
    cluster.start_with(1, &[1], Options { limits, ..Options::default() });
    cluster.run();
    for _ in 0..20 {
        cluster.write(1, &"x".repeat(1000));
    }
    assert!(cluster.relay(1).status().failed_snapshots > 1);
    cluster.restart_with(1, Options::default());
    cluster.run();
    assert!(matches!(cluster.state(1), Broken::Counted(20)));
}
