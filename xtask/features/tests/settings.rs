//! Configurations in serde.

use std::fmt::Debug;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use quorate_consensus::{Instant, Majority, Membership, NodeId, groups, paxos, raft};
use quorate_membership::{Exponential, FailureDetector, PhiAccrual, Swim};
use quorate_replication::{leaderless, primary};
use quorate_transactions::{
    Receiver, TwoPhaseCommit, lock, mvcc, percolator, receiver, saga, two_phase,
};
use quorate_transport::{rpc, tcp};
use quorate_wal::{Memory, Wal};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

#[test]
fn settings_of_logs_are_valid_or_refused() {
    check(json!({}), quorate_wal::Config::default(), |mut config| {
        // Valid sizes would fill gigabytes of memory with zeros.
        config.preallocate = quorate_wal::Preallocate::None;
        // An empty disk lacks every expected record.
        config.expect_at_least = None;
        Wal::open_on(Memory::new(), config).unwrap();
    });
    check(json!({}), quorate_wal::SnapshotConfig::default(), drop);
    check(json!({}), quorate_wal::Compaction::default(), drop);
    check(json!({}), quorate_object_store::Config::default(), drop);
    check(json!({}), quorate_wal::Retention::default(), drop);
    check(json!({"id": 1}), primary::Config::new(N1), drop);
    check(json!({"id": 1, "replicas": [1]}), leaderless::Config::new(N1, [N1]), drop);
}

#[test]
fn settings_of_consensus_are_valid_or_refused() {
    check(json!({"id": 1}), raft::Config::new(N1), |config| {
        let founders = Membership::of([config.id]);
        raft::Raft::new(config, founders, 1, NOW).unwrap();
    });
    check(json!({"id": 1}), paxos::Config::new(N1), |config| {
        let quorum = Majority::new([config.id]).unwrap();
        paxos::Register::new(config, quorum, [], 1, NOW).unwrap();
    });
    check(json!({"node": 1}), groups::Config::new(1), |config| {
        drop(groups::Groups::new(config, 1, NOW))
    });
}

#[test]
fn settings_of_membership_are_valid_or_refused() {
    let address = ADDRESS.parse().unwrap();
    let start = |mut config: MemberConfig| {
        // `Cluster::start` replaces port 0.
        config.address.set_port(1);
        Swim::new(config, 1, NOW).unwrap();
    };
    check(json!({"node": 1, "address": ADDRESS}), MemberConfig::new(N1, address), start);
    check(json!({"name": "a", "address": ADDRESS}), MemberConfig::named("a", address), start);
    check(json!({}), PhiAccrual::default(), |it| drop(FailureDetector::phi(it).unwrap()));
    check(json!({}), Exponential::cassandra(), |it| {
        drop(FailureDetector::exponential(it).unwrap())
    });
}

#[test]
fn settings_of_transactions_are_valid_or_refused() {
    check(json!({}), lock::Config::default(), |it| drop(lock::Table::with_config(it)));
    check(json!({}), mvcc::Config::default(), |it| drop(mvcc::Store::with_config(it)));
    check(json!({}), receiver::Config::default(), |it| drop(Receiver::new(it)));
    check(json!({}), percolator::Config::default(), drop);
    check(json!({}), percolator::ShardConfig::default(), |it| {
        drop(percolator::Shard::new(it, [], NOW).unwrap())
    });
    check(json!({}), saga::Config::new([]), |it| drop(saga::Executor::new(it, [], NOW).unwrap()));
    check(json!({"node": 1}), two_phase::Config::new(N1), |it| {
        drop(TwoPhaseCommit::new(it, [], NOW).unwrap())
    });
}

#[test]
fn a_missing_epoch_is_the_time_of_the_start() {
    let settings = json!({"node": 1, "listen": ADDRESS, "peers": {}});
    let config: tcp::Config = serde_json::from_value(settings).unwrap();
    assert!(config.epoch >> 16 > 1_700_000_000_000);

    let constructed = tcp::Config::new(N1, ADDRESS.parse().unwrap(), [].into(), config.epoch);
    assert_same(&config, &constructed);
}

#[test]
fn settings_of_transports_are_valid_or_refused() {
    // The defaults of `epoch` and `seed` follow the clock, and have the test above.
    let tcp = tcp::Config::new(N1, ADDRESS.parse().unwrap(), [].into(), 7);
    let given = json!({"node": 1, "listen": ADDRESS, "peers": {}, "epoch": 7, "seed": tcp.seed});
    check(given, tcp, drop);
    check(json!({}), rpc::Config::default(), drop);
    check(json!({}), quorate_transport::BatchConfig::default(), drop);
    check(json!({}), quorate_transport::MultiplexerConfig::default(), drop);
}

#[test]
fn settings_of_nodes_are_valid_or_refused() {
    let files = json!({"domain": "d", "authorities": "a", "certificate": "c", "key": "k"});
    let required = json!({"node": 1, "data": "d", "peers": {"1": ADDRESS}, "tls": files});
    let mut node = quorate::Config::new(N1, "d", [(N1, ADDRESS)]);
    node.tls = Some(quorate::TlsConfig::new("d", "a", "c", "k"));
    node.founding = quorate::host::Founding::ByInit;

    check(required, node, drop);
    check(json!({"addresses": [ADDRESS]}), quorate::ClientConfig::new([ADDRESS]), drop);
    check(json!({"ranges": {"hashed": 4}}), quorate_shards::Layout::hashed(4), drop);
    check(json!({}), quorate_shards::transactions::TransactionsConfig::default(), drop);
}

#[test]
fn configurations_are_sections_of_the_toml_of_a_user() {
    #[derive(serde::Deserialize)]
    struct Settings {
        log: quorate_wal::Config,
        member: MemberConfig,
        register: quorate::host::Config,
        node: quorate::Config,
    }

    let text = r#"
        log = { durability = { interval = "50ms" }, idle_mark = "none" }
        member = { name = "cache-a", address = "127.0.0.1:0", metadata = "west" }
        register = { node = 1, data = "d", peers = { 1 = "127.0.0.1:7100" } }

        [node]
        node = "n1"
        data = "d"
        peers = { 1 = "127.0.0.1:7100" }
        election_timeout = "3s"
        max_command_bytes = "64 KiB"
    "#;
    let Settings { log, member, register, node } = toml::from_str(text).unwrap();

    assert_eq!(log.durability, quorate_wal::Durability::Interval(Duration::from_millis(50)));
    assert_eq!(member.node, NodeId::from_name("cache-a"));
    assert_eq!(member.metadata, "west");
    assert_eq!(register.peers, node.peers);
    assert_eq!(node.election_timeout, Duration::from_secs(3)..Duration::from_secs(6));
    assert_eq!(node.max_command_bytes, 64 << 10);
}

#[test]
fn an_error_names_the_invalid_setting() {
    let peers = json!({"1": ADDRESS});
    let node = |key: &str, value: &str| json!({"node": 1, "data": "d", "peers": peers, key: value});
    for (message, expected) in [
        (error::<quorate::Config>(node("request_timeout", OVERFLOW)), "`request_timeout`"),
        (error::<quorate::Config>(node("heartbeat_interval", "1h")), "heartbeat"),
        (error::<quorate::Config>(json!({"node": 1})), "`data` is missing"),
        (error::<quorate::ClientConfig>(json!({"addresses": []})), "addresses"),
        (error::<quorate::host::Config>(node("cluster", "a b")), "cluster"),
        (error::<MemberConfig>(json!({"address": ADDRESS})), "`name` or `node`"),
        (error::<primary::Config>(json!({"id": 1, "max_lag": "1s"})), "max_lag"),
        (error::<leaderless::Config>(json!({"id": 1, "replicas": [2]})), "replicas"),
        (error::<quorate_wal::SnapshotConfig>(json!({"snapshots": 0})), "snapshots"),
        (error::<quorate_shards::Layout>(json!({"ranges": {"hashed": 0}})), "ranges"),
    ] {
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn secrets_are_read_but_neither_written_nor_quoted() {
    for (key, digits) in [("key", "77".repeat(16)), ("keyring", "77".repeat(32))] {
        let with = |value| json!({"node": 1, "address": ADDRESS, key: value});
        let config: MemberConfig = from_json(&with(json!(digits))).unwrap();
        assert_eq!(config.key == [0x77; 16], key == "key");
        assert_eq!(config.keyring, digits.parse().ok());
        assert!(serde_json::to_string(&config).is_err());

        for wrong in [json!(digits[1..]), json!(7777), json!([digits])] {
            let message = error::<MemberConfig>(with(wrong));
            assert!(!message.contains("777"), "{message}");
        }
    }
}

#[test]
fn settings_with_a_private_key_are_not_written() {
    let issued = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let certificate = issued.cert.pem();
    let key = issued.signing_key.serialize_pem();
    let tls = quorate_transport::Tls::from_pem(
        certificate.as_bytes(),
        certificate.as_bytes(),
        key.as_bytes(),
    )
    .unwrap();

    let mut calls = rpc::Config::default();
    calls.tls = Some(tls.clone());
    assert!(serde_json::to_string(&calls).is_err());
    let mut peers = tcp::Config::new(N1, ADDRESS.parse().unwrap(), [].into(), 7);
    peers.tls = Some(tls);
    assert!(serde_json::to_string(&peers).is_err());
}

type MemberConfig = quorate_membership::Config;

/// Checks that the `required` keys give `defaults`, and that unknown keys are refused. Changed
/// settings must be refused, or round-trip and pass the constructor `start`.
fn check<T: Debug + DeserializeOwned + Serialize>(mut required: Value, defaults: T, start: fn(T)) {
    assert_same(&from_json(&required).unwrap(), &defaults);
    required["misspelled"] = json!(1);
    assert!(error::<T>(required).contains("misspelled"));

    let accept = |config: T| {
        assert_same(&from_json(&json!(config)).unwrap(), &config);
        assert_same(&postcard::from_bytes(&postcard::to_vec(&config).unwrap()).unwrap(), &config);
        start(config);
    };
    let table = json!(defaults);
    let bytes = postcard::to_vec(&defaults).unwrap();
    accept(defaults);

    for_changes(&table, &bytes, &|table, bytes| {
        if let Ok(config) = from_json(table) {
            accept(config);
        }
        if let Ok(config) = postcard::from_bytes(bytes) {
            accept(config);
        }
    });
}

/// Calls `test` with random changes of both forms. It is not generic, so it is compiled once.
fn for_changes(table: &Value, bytes: &[u8], test: &dyn Fn(&Value, &[u8])) {
    let keys: Vec<String> = table.as_object().unwrap().keys().cloned().collect();
    let value = prop_oneof![
        (0..64_u32).prop_map(|shift| json!(u64::MAX >> shift)),
        (0..64_u32).prop_map(|shift| json!(format!("{}ms", u64::MAX >> shift))),
        select(&["", "none", "0s", "1ns", "forever", OVERFLOW][..]).prop_map(Value::from),
        select(vec![json!(0), json!(u64::MAX), json!(-1), json!(null), json!(true), json!([])]),
        select(&["0s", "5s", "forever"][..]).prop_map(|end| json!({"start": "1s", "end": end})),
    ];
    let changes = vec((select(keys), value), 1..3);

    proptest!(|(changes in changes, at in any::<Index>(), byte in any::<u8>())| {
        let mut table = table.clone();
        table.as_object_mut().unwrap().extend(changes);
        let mut bytes = bytes.to_vec();
        *at.get_mut(&mut bytes) = byte;
        test(&table, &bytes);
    });
}

/// Some configurations have no `PartialEq`, and some hide fields from `Debug`.
fn assert_same<T: Debug + Serialize>(found: &T, expected: &T) {
    assert_eq!(format!("{found:?}"), format!("{expected:?}"));
    assert_eq!(json!(found), json!(expected));
}

pub(crate) fn error<T: Debug + DeserializeOwned>(input: Value) -> String {
    from_json::<T>(&input).unwrap_err().to_string()
}

pub(crate) fn from_json<T: DeserializeOwned>(input: &Value) -> serde_json::Result<T> {
    serde_json::from_str(&input.to_string())
}

const N1: NodeId = NodeId(1);
const NOW: Instant = Instant::from_nanos(1);
const ADDRESS: &str = "127.0.0.1:7100";

/// A duration at which the parser of `humantime` panics.
const OVERFLOW: &str = "18446744073709551615s 1000ms";
