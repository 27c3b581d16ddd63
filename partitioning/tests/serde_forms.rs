//! Placements, range maps and settings in JSON and in a binary format.

use std::fmt::Debug;
use std::time::Duration;

use proptest::collection::vec;
use proptest::prelude::*;
use quorate_core::{BytesMut, Wire as _};
use quorate_partitioning::hash::{CassandraMurmur3, Xxh64};
use quorate_partitioning::range_map::{Descriptor, RestoreError};
use quorate_partitioning::{
    Assignment, Goal, HashRing, JumpNodes, LoadFactor, Maglev, Memento, NamedRangeMap, Node,
    NodeId, Placement, RangeId, RangeMap, Rendezvous, Ring, RouteConfig, SplitConfig, TableSize,
    Xxh3, ZoneRule, host, mover, plan,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::serde_laws::{assert_refused, check};

#[test]
fn descriptors_must_cover_each_key_once() {
    let mut map = RangeMap::default();
    map.split(RangeId(1), b"m", RangeId(2)).unwrap();
    let restored_after = |change: fn(&mut Vec<Descriptor>)| {
        let mut descriptors = map.iter().cloned().collect();
        change(&mut descriptors);
        RangeMap::from_descriptors(descriptors)
    };

    assert_eq!(restored_after(|all| all.reverse()).as_ref(), Ok(&map));
    assert_eq!(restored_after(Vec::clear), Err(RestoreError::NoLastRange));
    assert_eq!(restored_after(|all| all.truncate(1)), Err(RestoreError::NoLastRange));

    let misplaced = Err(RestoreError::Misplaced(RangeId(2)));
    assert_eq!(restored_after(|all| _ = all.remove(0)), misplaced);
    assert_eq!(restored_after(|all| all[0].range.end = None), misplaced);
    assert_eq!(restored_after(|all| all[1].range.end = Some("m".into())), misplaced);

    let first = RangeId(1);
    assert_eq!(restored_after(|all| all[1].id.0 = 1), Err(RestoreError::Duplicate(first)));
    assert_eq!(restored_after(|all| all[0].epoch.version = 0), Err(RestoreError::Epoch(first)));
}

#[test]
fn the_json_of_rings_and_range_maps_never_changes() {
    let mut ring = HashRing::from_iter(["a"]);
    ring.add_weighted("b", 2).unwrap();
    assert_eq!(json!(ring), json!(["a", {"node": "b", "weight": 2}]));

    let mut ranges = NamedRangeMap::new();
    ranges.assign("", ["db-a"]).unwrap();
    let mut range = json!({"id": 1, "start": "", "end": null, "nodes": ["db-a"]});
    range["epoch"] = json!({"version": 1, "replicas": 2});
    assert_eq!(json!(ranges), json!({"ranges": [range], "last_id": 1}));

    range["nodes"] = json!([NodeId::from_name("db-a")]);
    assert_eq!(json!(ranges.ranges()), json!([range]));
}

#[test]
fn the_json_of_placements_never_changes() {
    let nodes = [Node::new(1).with_weight(0), Node::new(2).in_zone(3)];
    let listed = r#""nodes":[{"id":1,"weight":0,"zone":null},{"id":2,"weight":1,"zone":3}]"#;
    let xxh3 = r#"{"hash":{"name":"xxh3-64","settings":null},"#;
    let xxh64 = r#"{"hash":{"name":"xxh64","settings":{"seed":7}},"#;

    let rendezvous = Rendezvous::new(Xxh64 { seed: 7 }, nodes).unwrap();
    assert_json(&rendezvous, &[xxh64, listed, "}"]);

    let maglev = Maglev::new(Xxh3, &nodes, TableSize::new(3).unwrap()).unwrap();
    assert_json(&maglev, &[xxh3, listed, r#","entries":[1,1,1]}"#]);

    let mut jump = JumpNodes::new(CassandraMurmur3, [Node::new(1), Node::new(2)]).unwrap();
    jump.remove(NodeId(1)).unwrap();
    let stored = [
        r#"{"hash":{"name":"cassandra-murmur3","settings":null},"#,
        r#""nodes":[{"id":2,"weight":1,"zone":null}],"#,
        r#""buckets":{"size":2,"removed":[0]},"owners":[1,2]}"#,
    ];
    assert_json(&jump, &stored);

    // `conformance.rs` has the bytes of this ring.
    let ring = Ring::with_tokens().tokens(Node::new(1), [9]).build().unwrap();
    let mut encoded = BytesMut::new();
    ring.encode(&mut encoded);
    let numbers = serde_json::to_string(&encoded.to_vec()).unwrap();
    assert_json(&ring, &[xxh3, r#""encoded":"#, &numbers, "}"]);

    assert_json(&TableSize::new(13).unwrap(), &["13"]);
    assert_json(&LoadFactor::new(1_250).unwrap(), &["1250"]);
}

#[track_caller]
fn assert_json<T: Debug + DeserializeOwned + PartialEq + Serialize>(value: &T, parts: &[&str]) {
    let stored = parts.concat();
    assert_eq!(serde_json::to_string(value).expect("JSON can hold it"), stored);
    assert_eq!(serde_json::from_str::<T>(&stored).expect("JSON can hold it"), *value);
}

#[test]
fn the_binary_form_of_a_ring_of_names_never_changes() {
    let mut ring = HashRing::from_iter(["a".to_owned()]);
    ring.add_weighted("b".to_owned(), 2).unwrap();
    let stored = [2, 1, b'a', 1, 1, b'b', 2];
    assert_eq!(postcard::to_vec(&ring).unwrap(), stored);
    assert_eq!(postcard::from_bytes::<HashRing<String>>(&stored).unwrap(), ring);
}

#[test]
fn input_passes_the_checks_of_the_constructors() {
    assert_refused::<HashRing>(r#"["a", {"node": "a", "weight": 2}]"#, "same name");
    assert_refused::<HashRing>(r#"[{"node": "a", "weight": 0}]"#, "between 1 and 1000");
    assert_refused::<mover::Config>(r#"{"partitions": 4, "retry_after": "0s"}"#, "retry_after");
    assert_refused::<Goal>(r#"{"replicas": 0}"#, "at least one replica");
    assert_refused::<TableSize>("65536", "prime");
    assert_refused::<LoadFactor>("999", "between");
    assert_refused::<Memento>(r#"{"size": 4294967295, "removed": [0]}"#, "at most");

    let heavy: Vec<_> = (0..200).map(|node| json!({"node": node, "weight": 1_000})).collect();
    assert_refused::<HashRing<u32>>(&json!(heavy).to_string(), "points");
    let stored = json!(Rendezvous::new(Xxh3, [Node::new(1)]).unwrap()).to_string();
    assert_refused::<Rendezvous<CassandraMurmur3>>(&stored, "another hash");
}

#[test]
fn missing_settings_keep_their_defaults() {
    let settings = json!({"partitions": 4, "serve_lease": "3s", "limit": {"total": 5}});
    let mut expected = mover::Config::new(4);
    expected.serve_lease = Some(Duration::from_secs(3));
    expected.limit.total = 5;
    assert_eq!(serde_json::from_value::<mover::Config>(settings).unwrap(), expected);
    assert_eq!(serde_json::from_value::<Node>(json!({"id": 1})).unwrap(), Node::new(1));
}

fn look_up(placement: impl Placement) {
    for key in 0..8 {
        let owner = placement.owner(&[key]);
        assert_eq!(placement.preference_list(&[key], 2)[0], owner);
        assert!(placement.nodes().iter().any(|node| node.id == owner));
    }
}

proptest! {
    #[test]
    fn placements_round_trip(count in 2..5_u64, seed: u64) {
        let nodes: Vec<Node> = (0..count).map(Node::new).collect();
        let hash = Xxh64 { seed };
        check(&Ring::hashed(2).hash(hash).nodes(nodes.clone()).build().unwrap(), seed, look_up);
        check(&Rendezvous::new(hash, nodes.clone()).unwrap(), seed, look_up);
        check(&Maglev::new(Xxh3, &nodes, TableSize::new(13).unwrap()).unwrap(), seed, look_up);

        let goal = Goal { replicas: 2, zones: ZoneRule::Spread, slack: 0 };
        let planned = plan(&Assignment::empty(3), &nodes, &goal).unwrap();
        check(&(goal, planned.target().clone(), planned.moves().to_vec()), seed, drop);

        let mut jump = JumpNodes::new(Xxh3, nodes).unwrap();
        jump.remove(NodeId(seed % count)).unwrap();
        check(&jump, seed, |mut read| {
            _ = read.add(Node::new(9));
            look_up(read);
        });
    }

    #[test]
    fn rings_of_names_round_trip(names in vec("\\PC{8,20}", 0..3), seed: u64) {
        check(&HashRing::from_iter(names), seed, |read| {
            assert_eq!(read.get("key").is_none(), read.is_empty());
        });
    }

    #[test]
    fn range_maps_round_trip(changes in vec(("[a-d]?", vec("[x-z]", 0..3)), 0..6), seed: u64) {
        let mut ranges = NamedRangeMap::new();
        for (start, nodes) in changes {
            ranges.assign(start, nodes).unwrap();
        }
        ranges.remove("b");

        check(ranges.ranges(), seed, |read| assert!(read.locate(b"b").range.contains(b"b")));
        check(&ranges, seed, |mut read| {
            read.assign("bb", ["w"]).unwrap();
            assert_eq!(read.get("bb"), Some("w"));
            assert!(read.remove("bb"));
        });
    }

    #[test]
    fn settings_round_trip(partitions: u32, time: Duration, seed: u64) {
        check(&mover::Config::new(partitions), seed, drop);
        check(&host::Config { partitions, serve_lease: Some(time), max_outputs: 1 }, seed, drop);
        check(&SplitConfig { merge_delay: time, ..SplitConfig::default() }, seed, drop);
        check(&RouteConfig { life: time, ..RouteConfig::default() }, seed, drop);
    }
}
