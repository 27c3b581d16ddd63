//! Commands and states that serde does not read back as it has written them.

use std::net::IpAddr;

use quorate::simulated::Options;
use quorate::{ClientError, Node, NodeId, Query, RequestKey, StateMachine, WriteError};
use serde::{Deserialize, Serialize};

use crate::hosts::simulate;
use crate::lockstep::Cluster;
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

#[test]
fn apply_gets_the_variant_that_was_written() {
    simulate(async |_, [host]| {
        let node = Node::<Echo>::on(&host, "node").await.expect("the name is free");
        for value in [Value::Bytes(b"abc".to_vec()), Value::Text("abc".to_owned())] {
            assert_eq!(node.write(value.clone()).await, Ok(value));
        }
    });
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

#[test]
fn a_command_that_is_too_deep_is_refused_with_the_reason() {
    simulate(async |_, [host]| {
        let node = Node::<Formulas>::on(&host, "node").await.expect("the name is free");
        let nested =
            |depth| (0..depth).fold(Formula::Leaf, |inner, _| Formula::Not(Box::new(inner)));
        let plain = node.write(nested(10_000)).await;
        for result in [plain, node.write_once("key", nested(10_000)).await] {
            let Err(WriteError::TooDeep { reason }) = result else { panic!("{result:?}") };
            // The frames of a debug build may reach the limit of the stack first.
            let limits = ["deeper than 1024 levels", "too deeply for the stack"];
            assert!(limits.iter().any(|limit| reason.contains(limit)), "{reason}");
        }
        let error = node.status().await.expect("the node runs").command_error;
        assert!(error.as_ref().is_some_and(|error| error.contains("Not")), "{error:?}");
        assert_eq!(node.write(nested(200)).await, Ok(1));
    });
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Packets;

impl StateMachine for Packets {
    type Command = Buffered;
    type Answer = Buffered;

    fn apply(&mut self, packet: Buffered) -> Buffered {
        packet
    }
}

#[test]
fn a_repeat_gets_an_answer_that_needs_another_form() {
    simulate(async |_, [host]| {
        let node = Node::<Packets>::on(&host, "node").await.expect("the name is free");
        let key = RequestKey { client: 7, number: 1 };
        let packet = Buffered::Packet { data: vec![1, 200], from: [10, 0, 0, 7].into() };
        assert_eq!(node.write_once(key, packet.clone()).await.as_ref(), Ok(&packet));
        assert_eq!(node.write_once(key, packet.clone()).await, Ok(packet));
        assert_eq!(node.write_once(key, Buffered::Nothing).await, Err(WriteError::Mismatch));
    });
}

/// The commands so far.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Flags(Vec<Option<()>>);

impl StateMachine for Flags {
    type Command = Option<()>;
    type Answer = Option<()>;

    fn apply(&mut self, flag: Option<()>) -> Option<()> {
        self.0.push(flag);
        flag
    }
}

#[derive(Deserialize, Serialize)]
struct EqualTo(Option<()>);

impl Query<Flags> for EqualTo {
    const NAME: &str = "equal-to";
    type Answer = Vec<Option<()>>;

    fn run(self, flags: &Flags) -> Self::Answer {
        flags.0.iter().copied().filter(|flag| *flag == self.0).collect()
    }
}

#[tokio::test]
async fn nodes_and_clients_keep_a_some_around_nil() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    let node = start::<Flags>(config).await;
    node.serve::<EqualTo>();
    assert_eq!(node.write(Some(())).await, Ok(Some(())));

    let client = site.client::<Flags>(&[1]);
    assert_eq!(tokio::join!(client.write(None), client.write(Some(()))), (Ok(None), Ok(Some(()))));
    assert_eq!(client.read(EqualTo(Some(()))).await, Ok(vec![Some(()); 2]));
    quorate::assert_deterministic::<Flags>([Some(()), None]);
}

#[test]
fn a_new_member_keeps_a_some_around_nil_while_a_voter_is_down() {
    let mut cluster = Cluster::<Flags>::of(&[1, 2, 3]);
    cluster.nodes.remove(&NodeId(3));
    cluster.start(4, &[]);
    let (relay, application) = cluster.nodes.get_mut(&NodeId(1)).expect("it runs");
    drop(application.change(relay, cluster.now, NodeId(4), true));
    cluster.run();

    cluster.write(4, &Some(()));
    cluster.restart_with(1, Options::default());
    cluster.run();
    cluster.write(1, &Some(()));
    for id in [1, 2, 4] {
        assert_eq!(cluster.state(id).0, [Some(()); 2]);
    }
}

#[derive(Clone, Default, Deserialize, Serialize)]
struct Patches;

impl StateMachine for Patches {
    type Command = Vec<Option<()>>;
    type Answer = ();

    fn apply(&mut self, _: Self::Command) {}
}

#[tokio::test]
async fn a_command_that_fits_only_without_its_somes_is_too_large() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    config.max_command_bytes = 2000;
    let node = start::<Patches>(config).await;
    let client = site.client::<Patches>(&[1]);
    assert_eq!(node.write(vec![None; 1000]).await, Ok(()));

    let refused = node.write(vec![Some(()); 1000]).await;
    assert_eq!(refused, Err(WriteError::TooLarge { bytes: 5009, max: 2000 }));
    let refused = client.write(vec![Some(()); 1000]).await;
    assert_eq!(refused, Err(ClientError::TooLarge { bytes: 5009, max: 2000 }));
}

/// Writes enough for a snapshot.
async fn fill_log<S: StateMachine<Command = String>>(node: &Node<S>) {
    for _ in 0..WRITES {
        assert!(node.write("x".repeat(1_000_000)).await.is_ok());
    }
}

const WRITES: u64 = 44;
