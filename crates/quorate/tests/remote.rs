//! Clients in other processes, over real sockets.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use futures::future::join_all;
use quorate::internal::client_runtime;
use quorate::quorate_core::{Certainty as _, Wire as _};
use quorate::{Client, ClientConfig, ClientError, Node, NodeId, Query, StartError, StateMachine};
use quorate_transport::any_runtime::AnyRuntime;
use quorate_transport::{Tokio, rpc};
use serde::{Deserialize, Serialize};

use crate::load::Load;
use crate::site::{Count, Site, Words, ends, start, stop_all, transfer, until, until_voter, write};

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_share_entries_and_have_their_own_answers() {
    let site = Site::new();
    let nodes = site.serve_three().await;
    let client = site.client::<Words>(&[1, 2, 3]);
    let writes = (0..500).map(|number| client.write(number.to_string()));
    let answers: BTreeSet<usize> =
        join_all(writes).await.into_iter().map(|it| it.expect("there is a leader")).collect();
    assert!(answers.into_iter().eq(1..=500));
    assert_eq!(client.read(Count(0)).await, Ok(500));
    let entries = until_voter(&nodes[0]).await.raft.last_index.0;
    assert!(entries < 50, "500 writes have taken {entries} entries");
    stop_all(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_write_is_applied_once_while_leaders_are_killed() {
    let site = Site::new();
    let mut nodes = site.serve_three().await.map(Some);
    let client = site.client::<Words>(&[1, 2, 3]);
    let load = Load::start(&client);
    for _ in 0..3 {
        load.progress().await;
        let survivor = nodes.iter().flatten().next().expect("all nodes run");
        let leader = until_voter(survivor).await.raft.leader.expect("it has a leader").0;
        let place = &mut nodes[usize::try_from(leader - 1).expect("it is small")];
        // Dropping a node ends it without a handover.
        *place = None;
        load.progress().await;
        *place = Some(site.serve(site.config(leader)).await);
    }
    let written = load.stop().await;
    let nodes = nodes.map(|node| node.expect("all nodes run"));
    let mut words = nodes[0].read(|words| words.0.clone()).await.expect("there is a leader");
    words.sort();
    assert_eq!(words, written);
    stop_all(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_address_of_a_follower_is_enough() {
    let site = Site::new();
    let nodes = site.serve_three().await;
    transfer(&nodes[0], 1).await;
    let client = site.client::<Words>(&[2]);
    assert_eq!(client.write("tea".to_owned()).await, Ok(1));
    assert_eq!(client.read_stale(Duration::MAX, Count(0)).await, Ok(1));
    let status = client.status().await.expect("the node runs");
    assert!(status.to_string().starts_with("n2 follows n1 in term "), "{status}");
    let json = serde_json::to_value(&status).expect("a status has only plain values");
    assert_eq!((&json["raft"]["role"], &json["raft"]["leader"]), (&"follower".into(), &1.into()));
    stop_all(&nodes).await;
}

#[derive(Deserialize, Serialize)]
struct First;

impl Query<Words> for First {
    const NAME: &str = "first";
    type Answer = String;

    fn run(self, words: &Words) -> String {
        words.0[0].clone()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_finds_the_node_that_serves_it_and_may_panic() {
    let site = Site::new();
    let nodes = site.serve_three().await;
    let client = site.client::<Words>(&[1, 2, 3]);
    let unknown = ClientError::UnknownQuery { name: "first".to_owned() };
    assert_eq!(client.read(First).await, Err(unknown));
    nodes[1].serve::<First>();
    let panicked = ClientError::Refused { reason: "the query has panicked".to_owned() };
    assert_eq!(client.read(First).await, Err(panicked));
    client.write("tea".to_owned()).await.expect("there is a leader");
    assert_eq!(client.read(First).await, Ok("tea".to_owned()));
    stop_all(&nodes).await;
}

#[tokio::test]
async fn a_query_waits_for_a_node_that_has_not_called_serve_yet() {
    let site = Site::new();
    let node = site.serve(site.config_among(1, &[1])).await;
    let mut config = site.client_config(&[1]);
    config.timeout = Duration::from_secs(3600);
    let client = Client::<Words>::new(config).expect("the address is valid");
    client.write("tea".to_owned()).await.expect("there is a leader");
    let (first, ()) = tokio::join!(ends(client.read(First)), async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        node.serve::<First>();
    });
    assert_eq!(first, Ok("tea".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_waits_for_the_only_node_that_serves_it() {
    let site = Site::new();
    let mut config = site.config(1);
    // This node says `NoLeader` until the last founder runs.
    config.request_timeout = Duration::from_millis(200);
    let serving = site.serve(config).await;
    let mut config = site.config(2);
    config.client_address = Some(site.client_address(2));
    let other = start::<Words>(config).await;
    // Each client begins at a random address.
    let reads = (0..16).map(async |_| site.client::<Words>(&[1, 2]).read(Count(0)).await);
    let (counts, last) = tokio::join!(join_all(reads), async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        site.start::<Words>(3).await
    });
    assert_eq!(counts, vec![Ok(0); 16]);
    stop_all(&[serving, other, last]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_or_a_node_a_write_is_refused_for_certain() {
    let site = Site::new();
    let node = site.serve(site.config(1)).await;
    let mut config = ClientConfig::new([site.client_address(1), site.client_address(2)]);
    config.timeout = Duration::from_secs(3);
    let client = Client::<Words>::new(config).expect("the addresses are valid");
    let refusal = client.write("tea".to_owned()).await.expect_err("n1 is alone");
    assert!(refusal.is_definite(), "{refusal}");
    let health = node.health().await;
    assert!(health.is_live && !health.is_ready, "{health:?}");

    node.stop().await;
    assert!(!node.health().await.is_live);
    assert!(matches!(client.status().await, Err(ClientError::Unreachable { .. })));
}

/// The state of a client whose commands differ from those of `Words`.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Mistaken;

#[derive(Deserialize, Serialize)]
#[serde(untagged)]
enum WordOrNumber {
    Word(String),
    Number(u64),
}

impl StateMachine for Mistaken {
    type Command = WordOrNumber;
    type Answer = usize;

    fn apply(&mut self, _: WordOrNumber) -> usize {
        0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_command_ends_only_its_own_write() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.max_command_bytes = 1000;
    let node = site.serve(config).await;
    let client = site.client::<Mistaken>(&[1]);
    let word = |word: &str| WordOrNumber::Word(word.to_owned());
    let commands =
        [word("tea"), WordOrNumber::Number(4711), word(&"x".repeat(2000)), word("coffee")];
    let results = join_all(commands.map(|command| client.write(command))).await;
    assert!(results[0].is_ok() && results[3].is_ok(), "{results:?}");
    let Err(error @ ClientError::NotUpgraded { .. }) = &results[1] else { panic!("{results:?}") };
    assert!(!error.to_string().contains("4711"), "{error}");
    // An untagged value has a prefix of two bytes, and a long text a head of three.
    assert_eq!(results[2], Err(ClientError::TooLarge { bytes: 2005, max: 1000 }));
    assert_eq!(node.read(|words| words.0.len()).await, Ok(2));
    node.stop().await;
}

/// A state that takes any nested value.
#[derive(Clone, Default, Deserialize, Serialize)]
struct Documents(u64);

impl StateMachine for Documents {
    type Command = serde_json::Value;
    type Answer = String;

    /// Answers with as many bytes as a number asks for.
    fn apply(&mut self, document: serde_json::Value) -> String {
        self.0 += 1;
        "x".repeat(document.as_u64().map_or(0, |it| it.try_into().expect("it is small")))
    }
}

/// Returns the call that writes `command`, with the first number and stamp of `client`.
fn raw_write(client: u128, command: &[u8]) -> Bytes {
    let mut call = bytes::BytesMut::new();
    call.put_u8(130);
    call.put_u64_le(0);
    call.put_u64_le(u64::MAX);
    call.put_u8(0);
    call.put_u128_le(client);
    call.put_u64_le(1);
    call.extend_from_slice(&[1, 0, 0]);
    Bytes::copy_from_slice(command).encode(&mut call);
    call.freeze()
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_and_deep_commands_are_refused_and_counted() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    let node = start::<Documents>(config).await;
    let nested = |levels| [vec![0x91; levels], vec![0xc0]].concat();
    let raw = rpc::Client::new(
        client_runtime(&AnyRuntime::new(Tokio), "main").expect("the name is valid"),
        site.client_address(1),
    );
    let calls = [
        raw_write(1, &nested(500)),
        raw_write(2, &nested(500_000)),
        raw_write(3, &[0xdd, 0xff, 0xff, 0xff, 0xff]),
        Bytes::from_static(&[130; 40]),
        Bytes::new(),
    ];
    for call in calls {
        raw.call(call, Duration::from_secs(60)).await.expect("each call has a reply");
    }
    assert_eq!(node.read(|documents| documents.0).await, Ok(1));
    until(&node, |status| status.refused_calls == 4).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn answers_that_overflow_a_reply_are_fetched_and_not_applied_again() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    let node = start::<Documents>(config).await;
    let client = site.client::<Documents>(&[1]);
    for answer in join_all((0..4).map(|_| client.write(3_000_000.into()))).await {
        assert_eq!(answer.map(|text| text.len()), Ok(3_000_000));
    }
    assert_eq!(node.read(|documents| documents.0).await, Ok(4));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_was_forgotten_writes_again() {
    let site = Site::new();
    let node = site.serve(site.config_among(1, &[1])).await;
    node.set_max_clients(std::num::NonZeroU32::MIN).await.expect("there is a leader");
    let clients = [1, 1, 1].map(|id| site.client::<Words>(&[id]));
    for count in 1..=9 {
        assert_eq!(clients[count % 3].write("tea".to_owned()).await, Ok(count));
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_client_does_not_keep_a_dropped_node_running() {
    let site = Site::new();
    let config = site.config_among(1, &[1]);
    let node = site.serve(config.clone()).await;
    let client = site.client::<Words>(&[1]);
    client.read(Count(0)).await.expect("there is a leader");
    let waiting = tokio::spawn(async move { client.wait_for(Count(1)).await });
    until_voter(&node).await;
    drop(node);
    let node = site.serve(config).await;
    node.write("tea".to_owned()).await.expect("there is a leader");
    assert_eq!(ends(waiting).await.expect("it does not panic"), Ok(1));
    node.stop().await;
}

#[tokio::test]
async fn without_tls_the_port_for_clients_stays_on_loopback() {
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some("0.0.0.0:0".to_owned());
    let refused = Node::<Words>::start(config.clone()).await;
    assert!(
        matches!(
            refused,
            Err(StartError::Config(quorate::ConfigError::Invalid { key: "tls", .. }))
        ),
        "{refused:?}"
    );
    assert!(!config.data.exists());
    for addresses in [&[][..], &["db-1"], &["http://user:secret@db-1:7200"]] {
        let error = Client::<Words>::new(ClientConfig::new(addresses)).expect_err("it is wrong");
        assert!(!error.to_string().contains("secret"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_text_that_a_node_takes_for_a_variant_is_not_quoted() {
    crate::site::sum!(Choices, Result<u64, u64>, |_| 0);
    let site = Site::new();
    let mut config = site.config_among(1, &[1]);
    config.client_address = Some(site.client_address(1));
    let node = start::<Choices>(config).await;
    let refused = site.client::<Words>(&[1]).write("secret".to_owned()).await;
    let error = refused.expect_err("the node has another command").to_string();
    assert!(error.contains("unknown variant") && !error.contains("secret"), "{error}");
    node.stop().await;
}

#[tokio::test]
async fn a_command_of_any_excess_size_hears_the_limit_of_the_node() {
    let site = Site::new();
    let node = site.serve(site.config_among(1, &[1])).await;
    write(&node, "first").await;
    for length in [20 << 20, 5 << 20, 2 << 20] {
        let written = site.client::<Words>(&[1]).write("x".repeat(length)).await;
        assert_eq!(written, Err(ClientError::TooLarge { bytes: length + 5, max: 1 << 20 }));
    }
    node.stop().await;
}

#[tokio::test]
async fn a_client_whose_addresses_span_two_clusters_changes_neither() {
    let site = Site::new();
    let mut nodes = Vec::new();
    for id in [1, 2] {
        let node = site.serve(site.config_among(id, &[id])).await;
        write(&node, "own").await;
        nodes.push(node);
    }

    // Nothing listens at the third address.
    for reads_first in [false, true] {
        let client = site.client::<Words>(&[1, 2, 3]);
        if reads_first {
            assert_eq!(client.read(Count(0)).await, Ok(1));
        }
        for _ in 0..2 {
            let written = client.write("stray".to_owned()).await;
            assert!(matches!(written, Err(ClientError::OtherCluster { .. })), "{written:?}");
        }
        let removed = client.remove(NodeId(5)).await;
        assert!(matches!(removed, Err(ClientError::OtherCluster { .. })), "{removed:?}");
    }

    let mut config = site.client_config(&[1, 2, 3]);
    config.identity = nodes[1].summary().identity;
    let client = Client::<Words>::new(config).expect("the addresses are valid");
    assert_eq!(client.write("named".to_owned()).await, Ok(2));
    assert_eq!(site.client::<Words>(&[1, 3]).write("alone".to_owned()).await, Ok(2));
    stop_all(&nodes).await;
}
